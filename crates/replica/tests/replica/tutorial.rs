//! Runs the example `counter` as `docs/start/service.md` tells its readers to.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

const RUN: &str = "$ cargo run -p seawall-replica --example counter -- ";

/// The example that `cargo test` has built, or else one that is built now.
fn counter() -> PathBuf {
    let name = format!("examples/counter{}", std::env::consts::EXE_SUFFIX);
    let test = std::env::current_exe().unwrap();
    if let Some(built) = test.ancestors().map(|dir| dir.join(&name)).find(|path| path.is_file()) {
        return built;
    }
    let build = ["build", "--package=seawall-replica", "--example=counter", "--message-format=json"];
    let output = seawall_test_support::process::cargo().args(build).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<serde_json::Value>();
    messages.filter_map(|message| message.unwrap()["executable"].as_str().map(PathBuf::from)).last().unwrap()
}

struct Member {
    process: Child,
    output: BufReader<ChildStdout>,
}

impl Drop for Member {
    fn drop(&mut self) {
        drop(self.process.kill().and_then(|()| self.process.wait()));
    }
}

impl Member {
    fn start(program: &Path, dir: &Path, arguments: &str) -> Member {
        let mut command = Command::new(program);
        command.args(arguments.split(' ')).current_dir(dir).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        Member { process, output }
    }

    fn read_line(&mut self) -> String {
        let mut line = String::new();
        assert_ne!(self.output.read_line(&mut line).unwrap(), 0, "the member has exited");
        line.trim_end().to_owned()
    }

    fn wait_until_up(&mut self) {
        let began = Instant::now();
        while !self.read_line().contains("is up: type") {
            assert!(began.elapsed() < Duration::from_mins(2), "the group is not founded");
        }
    }

    fn add(&mut self, number: u64) -> String {
        writeln!(self.process.stdin.as_ref().unwrap(), "{number}").unwrap();
        self.read_line()
    }

    /// Adds 0, which can be repeated after a timeout.
    fn sum(&mut self) -> u64 {
        (0..24).find_map(|_| self.add(0).parse().ok()).expect("no command succeeds")
    }
}

#[test]
fn the_commands_of_the_tutorial_work() {
    let page = include_str!("../../../../docs/start/service.md");
    let arguments: Vec<_> = page.lines().filter_map(|line| line.trim().strip_prefix(RUN)).collect();
    assert_eq!(arguments.len(), 3);
    let program = counter();
    for port in 7101..=7103 {
        TcpListener::bind(("127.0.0.1", port)).expect("the example's ports must be free");
    }
    let dir = tempfile::tempdir().unwrap();
    let mut members: Vec<_> = arguments.iter().map(|it| Member::start(&program, dir.path(), it)).collect();
    members.iter_mut().for_each(Member::wait_until_up);
    assert_eq!(members[1].sum(), 0);
    assert_eq!(members[1].add(5), "5");

    drop(members.remove(0));
    assert_eq!(members[0].sum(), 5);
    assert_eq!(members[0].add(2), "7");

    std::fs::remove_dir_all(dir.path().join("counter-1")).unwrap();
    let mut restarted = Member::start(&program, dir.path(), "1");
    restarted.wait_until_up();
    assert_eq!(restarted.sum(), 7);

    // Without its identity file, a directory counts as a copy.
    drop((members, restarted));
    std::fs::remove_file(dir.path().join("counter-2/replica/identity")).unwrap();
    let mut copy = Member::start(&program, dir.path(), "2");
    copy.wait_until_up();
    let answer = copy.add(1);
    assert!(answer.contains("`seawall recover --restored`"), "{answer}");
}
