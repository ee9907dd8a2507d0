//! What the tool prints arrives, or the exit status says that it did not: for every command, wherever its output goes.

use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use crate::tool_support::{raft_log, seawall, text};
use seawall_test_support::golden;

/// Every command with something to print. LOG is a log, OLD one of before the first release, ARCHIVE an archive, and PLACE a directory to write to.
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
    "repair LOG --cut",
    "repair LOG --drop-groups",
    "recover LOG --group 7",
    "archive status ARCHIVE",
    "archive verify ARCHIVE",
    "archive restore ARCHIVE PLACE/new --dry-run",
    "restore ARCHIVE",
    "upgrade OLD --dry-run",
    "bench PLACE --seconds 0.1",
    "completions bash",
    "man",
    "help repair",
    "repair --help",
    "--help",
    "--version",
];

/// Those that also print documents: all that look at something.
fn has_json(command: &str) -> bool {
    ["LOG", "OLD", "ARCHIVE", "PLACE"].iter().any(|place| command.contains(place))
}

/// Its own test program has `tests/import`.
const ELSEWHERE: &[&str] = &["import-raft-engine", "help"];

#[test]
fn every_command_is_here() {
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

/// Runs each command, with and without `--json`, and with its output going there.
fn each(out: impl Fn() -> Stdio, check: impl Fn(&str, &Output)) {
    let (log, place) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (old, archive) = (golden::copy_of("v0-raft-closed"), crate::restore::archive());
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
        }
    }
}

/// A pipe that nobody reads.
fn nobody() -> Stdio {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    writer.into()
}

/// As a shell reports a program that SIGPIPE ended.
const READER_GONE: Option<i32> = Some(141);

#[test]
fn a_reader_that_has_gone_ends_every_command_quietly() {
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

/// The status says what happened even where no message can.
#[test]
fn an_error_that_nobody_reads_keeps_its_status() {
    for (args, status) in [(&["verify", "/nowhere/at/all"][..], 2), (&["fly"], 2)] {
        let output =
            Command::new(env!("CARGO_BIN_EXE_seawall")).args(args).stderr(nobody()).output().unwrap();
        assert_eq!(output.status.code(), Some(status), "{args:?}");
    }
}

/// Ends the process if it runs for too long.
fn ends(mut tool: Child) -> Output {
    let start = Instant::now();
    while tool.try_wait().unwrap().is_none() {
        if start.elapsed() > Duration::from_secs(60) {
            tool.kill().unwrap();
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    tool.wait_with_output().unwrap()
}

/// `tail` notices it also while the log rests.
#[test]
#[cfg_attr(windows, ignore = "Windows says it only to those who write")]
fn a_tail_without_a_reader_ends_although_nothing_is_written() {
    let dir = tempfile::tempdir().unwrap();
    raft_log(dir.path()).close().unwrap();
    let mut tool = Command::new(env!("CARGO_BIN_EXE_seawall"));
    let tail = tool.arg("tail").arg(dir.path()).stdout(nobody()).stderr(Stdio::piped()).spawn().unwrap();
    assert_eq!(ends(tail).status.code(), READER_GONE);
}

/// A file that does not fit is an error, and no half of it is left.
#[test]
#[cfg_attr(windows, ignore = "Windows has no such limit")]
fn files_are_written_whole_or_not_at_all() {
    let (log, place) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    raft_log(log.path()).close().unwrap();
    for option in [["report", "--html"], ["map", "--svg"]] {
        let file = place.path().join("picture");
        // No file may have more than a block; the signal for that is ignored.
        let script = "trap '' XFSZ; ulimit -f 1; exec \"$@\"";
        let mut tool = Command::new("sh");
        tool.args(["-c", script, "sh", env!("CARGO_BIN_EXE_seawall"), option[0]]).arg(log.path());
        let output = tool.arg(option[1]).arg(&file).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{option:?}: {}", text(&output));
        assert!(text(&output).contains("cannot write"), "{option:?}: {}", text(&output));
        assert!(!file.exists(), "{option:?}");
    }
}
