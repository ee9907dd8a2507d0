//! Runs the commands of `docs/start/cluster.md` in a shell, on other ports. They need OpenSSL 3 and
//! curl.

use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::cluster::cli;

/// The last three digits of the page's ports.
const PORTS: [u16; 9] = [1, 2, 3, 101, 102, 103, 201, 202, 203];

struct Host(Child);

impl Drop for Host {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

/// The page's commands, each with the first line of its output if the page shows one.
fn commands(page: &str) -> Vec<(String, Option<String>)> {
    let page = page.replace("\\\n", "");
    let lines: Vec<_> = page.lines().map(str::trim).collect();
    let mut commands = Vec::new();
    for (line, next) in lines.iter().zip(&lines[1..]) {
        if let Some(command) = line.strip_prefix("$ ") {
            let is_output = !next.starts_with(['$', '`']);
            commands.push((command.to_owned(), is_output.then(|| (*next).to_owned())));
        }
    }
    commands
}

/// A multiple of 1,000 from which all ports are free, above those of the other tests.
fn free_ports() -> u16 {
    let is_free = |base: &u16| PORTS.iter().all(|port| TcpListener::bind(("127.0.0.1", base + port)).is_ok());
    [28_000, 29_000, 30_000, 31_000].into_iter().find(is_free).unwrap()
}

fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < Duration::from_mins(2), "{what}: never");
        sleep(Duration::from_millis(200));
    }
}

fn shell(dir: &Path, script: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-ec", script]).current_dir(dir).env("no_proxy", "127.0.0.1");
    command.env("CLI", cli()).env("BROKER", env!("CARGO_BIN_EXE_partitions"));
    command
}

fn first_line(dir: &Path, script: &str) -> String {
    let output = shell(dir, script).output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).unwrap().lines().next().unwrap_or_default().to_owned()
}

#[test]
fn the_commands_of_the_tutorial_work() {
    // The CLI may have to be built first, and the ports may be taken meanwhile.
    cli();
    let dir = tempfile::tempdir().unwrap();
    let base = free_ports();
    let page = include_str!("../../../../docs/start/cluster.md");
    let page = page.replace("127.0.0.1:7", &format!("127.0.0.1:{}", base / 1000));
    // The commands that change the shell's state are repeated before each later one.
    let mut setup = String::new();
    let mut hosts = Vec::new();
    for (command, expected) in commands(&page) {
        if command.starts_with("export ") || command.contains(" cd ") {
            setup = format!("{setup}{command}\n");
        } else if let Some(arguments) = command.strip_prefix("cargo run -p partitions -- ") {
            for id in 1..=3 {
                let script = format!("{setup}N={id}\nexec \"$BROKER\" {arguments}");
                hosts.push(Host(shell(dir.path(), &script).spawn().unwrap()));
                wait_until("the host serves", || TcpStream::connect(("127.0.0.1", base + 200 + id)).is_ok());
            }
        } else {
            let script = format!("{setup}{}", command.replace("seawall cluster", "\"$CLI\" cluster"));
            let run = || first_line(dir.path(), &script);
            match expected {
                // The topic's last field names the hosts that were the fastest.
                Some(expected) => {
                    let stable = expected.split("\"created_on\"").next().unwrap();
                    let line = run();
                    assert!(line.starts_with(stable), "{command}: {line}");
                }
                None => drop(run()),
            }
        }
    }
    assert_eq!(hosts.len(), 3);
}
