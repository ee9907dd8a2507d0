//! For every command, a failure to write the output is reflected in the exit status.

use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use crate::tool_support::{raft_log, seawall, text};
use seawall_test_support::golden;

/// Every command that prints something. LOG is a log, OLD a log in the legacy format, ARCHIVE an
/// archive, and PLACE a directory to write to.
const COMMANDS: &[&str] = &[
    "verify LOG",
    "inspect LOG",
    "inspect LOG --segment 1",
    "inspect LOG --group 7",
    "groups LOG",
    "dump LOG",
    "tail LOG --from 0 --count 1",
    "map LOG",
    "map LOG --svg PLACE/map.svg",
    "report LOG --html PLACE/log.html",
    "purge LOG",
    "repair LOG --cut",
    "repair LOG",
    "recover LOG --group 7",
    "restore PLACE/member --node 3 --from LOG",
    "archive status ARCHIVE",
    "archive list ARCHIVE",
    "archive verify ARCHIVE",
    "archive promote ARCHIVE 1",
    "archive restore ARCHIVE PLACE/new --dry-run",
    "upgrade OLD --dry-run",
    #[cfg(feature = "encryption")]
    "key needed LOG",
    "bench PLACE --seconds 0.1",
    "completions bash",
    "man",
    "help repair",
    "repair --help",
    "--help",
    "--version",
];

/// Whether the command supports `--json`.
fn has_json(command: &str) -> bool {
    ["LOG", "OLD", "ARCHIVE", "PLACE"].iter().any(|place| command.contains(place))
}

/// `import-raft-engine` is covered by the separate binary `tests/import`, and `cluster` needs
/// hosts.
const ELSEWHERE: &[&str] = &["import-raft-engine", "cluster", "help"];

#[test]
fn every_command_is_covered() {
    let help = text(&seawall(&["--help"]));
    let list = help.split_once("Commands:\n").unwrap().1.split_once("\n\n").unwrap().0;
    // A name is followed by at least two spaces, and longer texts continue in other lines.
    let names: Vec<&str> = list
        .lines()
        .filter_map(|line| line.strip_prefix("  ").filter(|line| !line.starts_with(' ')))
        .map(|line| line.split(' ').next().unwrap())
        .collect();
    assert!(names.len() > 10, "{help}");
    for name in names {
        let is_here = COMMANDS.iter().any(|command| command.split(' ').next() == Some(name));
        assert!(is_here || ELSEWHERE.contains(&name), "{name}");
    }
}

/// Runs each command, with and without `--json`, with its output redirected to `out`.
fn each(out: impl Fn() -> Stdio, check: impl Fn(&str, &Output)) {
    let log = tempfile::tempdir().unwrap();
    let place = tempfile::tempdir().unwrap();
    let old = golden::copy_of("v0-raft-closed");
    let archive = crate::restore::archive();
    raft_log(log.path()).close().unwrap();
    for command in COMMANDS {
        for json in [false, true] {
            if json && !has_json(command) {
                continue;
            }
            let path = |dir: &Path| dir.to_str().unwrap().to_owned();
            let places = [
                ("LOG", log.path()),
                ("OLD", old.path()),
                ("ARCHIVE", archive.path()),
                ("PLACE", place.path()),
            ];
            let args =
                places.iter().fold((*command).to_owned(), |args, (name, dir)| args.replace(name, &path(dir)));
            let mut tool = Command::new(env!("CARGO_BIN_EXE_seawall"));
            tool.args(args.split(' ')).args(json.then_some("--json"));
            check(command, &tool.stdout(out()).stderr(Stdio::piped()).output().unwrap());
            drop(std::fs::remove_dir_all(place.path().join("member")));
        }
    }
}

/// A pipe whose read end is closed.
fn nobody() -> Stdio {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    writer.into()
}

/// The status is the one that a shell reports for SIGPIPE.
const READER_GONE: Option<i32> = Some(141);

#[test]
fn a_closed_pipe_ends_every_command_quietly() {
    each(nobody, |command, output| {
        assert_eq!((output.status.code(), text(output)), (READER_GONE, String::new()), "{command}");
    });
}

#[cfg(target_os = "linux")]
#[test]
fn a_full_disk_is_an_error_of_every_command() {
    let full = || std::fs::File::options().write(true).open("/dev/full").unwrap().into();
    each(full, |command, output| {
        assert_eq!(output.status.code(), Some(2), "{command}: {}", text(output));
        assert!(
            text(output).contains("cannot write the output: No space left"),
            "{command}: {}",
            text(output)
        );
    });
}

/// The exit status is correct even if the error message cannot be written.
#[test]
fn an_unwritable_error_keeps_its_status() {
    for (args, status) in [(&["verify", "/nowhere/at/all"][..], 2), (&["fly"], 2)] {
        let output =
            Command::new(env!("CARGO_BIN_EXE_seawall")).args(args).stderr(nobody()).output().unwrap();
        assert_eq!(output.status.code(), Some(status), "{args:?}");
    }
}

/// Waits for the process, and kills it if it runs for too long.
fn ends(mut tool: Child) -> Output {
    let start = Instant::now();
    while tool.try_wait().unwrap().is_none() {
        if start.elapsed() > Duration::from_mins(1) {
            tool.kill().unwrap();
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    tool.wait_with_output().unwrap()
}

/// `tail` detects a closed pipe even while the log is idle.
#[test]
#[cfg_attr(windows, ignore = "Windows reports a closed pipe only on a write")]
fn a_tail_without_a_reader_ends_although_nothing_is_written() {
    let dir = tempfile::tempdir().unwrap();
    raft_log(dir.path()).close().unwrap();
    let mut tool = Command::new(env!("CARGO_BIN_EXE_seawall"));
    let tail = tool.arg("tail").arg(dir.path()).stdout(nobody()).stderr(Stdio::piped()).spawn().unwrap();
    assert_eq!(ends(tail).status.code(), READER_GONE);
}

/// A file that cannot be written completely is an error, and no partial file remains.
#[test]
#[cfg_attr(windows, ignore = "Windows has no such limit")]
fn files_are_written_whole_or_not_at_all() {
    let log = tempfile::tempdir().unwrap();
    let place = tempfile::tempdir().unwrap();
    raft_log(log.path()).close().unwrap();
    for option in [["report", "--html"], ["map", "--svg"]] {
        let file = place.path().join("picture");
        // Limit files to one block, and ignore SIGXFSZ.
        let script = "trap '' XFSZ; ulimit -f 1; exec \"$@\"";
        let mut tool = Command::new("sh");
        tool.args(["-c", script, "sh", env!("CARGO_BIN_EXE_seawall"), option[0]]).arg(log.path());
        let output = tool.arg(option[1]).arg(&file).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{option:?}: {}", text(&output));
        assert!(text(&output).contains("cannot write"), "{option:?}: {}", text(&output));
        assert!(!file.exists(), "{option:?}");
    }
}
