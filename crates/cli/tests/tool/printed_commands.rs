//! Commands that the CLI prints can be pasted into a shell, whatever characters the directory's
//! name contains.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::tool_support::{contents, damage_an_entry, edit, raft_log, segments, text};
use seawall_test_support::golden;

const NAMES: [&[u8]; 8] = [
    b"log",
    b"a log",
    b"node's \"log\"",
    b"-log",
    b"--undo",
    b"caf\xe9",
    b"two\nlines",
    b"$(touch oops); touch oops & *",
];

/// A temporary directory that contains a corrupt log with the given name.
struct Above {
    dir: tempfile::TempDir,
    name: OsString,
}

impl Above {
    fn new(name: &[u8], damage: impl FnOnce(&Path)) -> Above {
        let above = Above { dir: tempfile::tempdir().unwrap(), name: OsStr::from_bytes(name).to_owned() };
        raft_log(&above.log()).close().unwrap();
        damage(&above.log());
        above
    }

    fn log(&self) -> PathBuf {
        self.dir.path().join(&self.name)
    }

    /// Runs the CLI in this directory, with these arguments and the name of the log.
    fn seawall(&self, args: &[&str]) -> Output {
        let mut tool = Command::new(env!("CARGO_BIN_EXE_seawall"));
        tool.current_dir(self.dir.path()).args(args).arg("--").arg(&self.name).output().unwrap()
    }

    /// Runs a printed command as a shell does.
    fn paste(&self, command: &str) -> Output {
        let tool = Path::new(env!("CARGO_BIN_EXE_seawall")).parent().unwrap();
        let path = std::env::join_paths(
            [tool.to_owned()].into_iter().chain(std::env::split_paths(&std::env::var_os("PATH").unwrap())),
        );
        let mut shell = Command::new("sh");
        let output =
            shell.current_dir(self.dir.path()).env("PATH", path.unwrap()).args(["-c", command]).output();
        assert!(!self.dir.path().join("oops").exists(), "{command}");
        output.unwrap()
    }
}

/// The last command in a text that repairs, reports or converts: on a line of its own, or in
/// backticks.
fn last_command(text: &str) -> &str {
    let at = text
        .rfind("seawall re")
        .or_else(|| text.rfind("seawall upgrade"))
        .unwrap_or_else(|| panic!("no command in {text}"));
    let command = &text[at..];
    if text[..at].ends_with('`') { command.split('`').next().unwrap() } else { command.trim_end() }
}

#[test]
fn the_printed_undo_command_restores_the_files() {
    for name in NAMES {
        let above = Above::new(name, |log| damage_an_entry(log, 1));
        let before = contents(&above.log());
        let done = above.seawall(&["repair", "--accept-loss", "--yes", "--undo-dir=-copies"]);
        assert_eq!(done.status.code(), Some(0), "{}", text(&done));
        let said = text(&done);
        let said = said.split_once("the log opens and verifies").unwrap().0;
        let undone = above.paste(last_command(said));
        assert_eq!(undone.status.code(), Some(0), "{said}\n{}", text(&undone));
        let mut after = contents(&above.log());
        after.retain(|(name, _)| name != "reserve");
        assert!(before.iter().filter(|(name, _)| name != "reserve").eq(&after), "{said}");
    }
}

/// The command comes from the library's own error message.
#[test]
fn the_repair_command_in_an_error_works() {
    for name in NAMES {
        let above =
            Above::new(name, |log| edit(segments(log).last().unwrap(), |bytes| bytes[8192 + 60] ^= 4));
        for args in [&["verify"][..], &["dump"]] {
            let said = text(&above.seawall(args));
            let shown = above.paste(last_command(&said));
            assert_eq!(shown.status.code(), Some(1), "{said}\n{}", text(&shown));
            assert!(text(&shown).contains("add --yes to apply"), "{said}\n{}", text(&shown));
        }
    }
}

#[test]
fn the_upgrade_command_in_an_error_works() {
    for name in NAMES {
        let above = Above::new(name, |log| {
            std::fs::remove_dir_all(log).unwrap();
            std::fs::rename(golden::copy_of("v0-log-killed").keep(), log).unwrap();
        });
        let said = text(&above.seawall(&["verify"]));
        let done = above.paste(last_command(&said));
        assert_eq!(done.status.code(), Some(0), "{said}\n{}", text(&done));
        assert!(seawall::verify(above.dir.path().join("NEW")).unwrap().is_ok());
    }
}

#[test]
fn the_commands_in_the_report_work() {
    for name in NAMES {
        let above = Above::new(name, |log| damage_an_entry(log, 1));
        above.seawall(&["report"]);
        let page = std::fs::read_to_string(above.dir.path().join("seawall-report.html")).unwrap();
        let commands: Vec<String> = page
            .split("<pre>")
            .skip(1)
            .map(|rest| rest.split("</pre>").next().unwrap())
            .map(|text| {
                text.replace("&lt;", "<").replace("&gt;", ">").replace("&quot;", "\"").replace("&amp;", "&")
            })
            .collect();
        assert!(commands.iter().any(|c| c.starts_with("cp -a")) && commands.len() > 1, "{commands:?}");
        for command in commands {
            let done = above.paste(&command);
            let status = if command.starts_with("cp") { 0 } else { 1 };
            assert_eq!(done.status.code(), Some(status), "{command}\n{}", text(&done));
        }
        let mut copy = above.name.clone();
        copy.push(".damaged");
        assert!(contents(&above.dir.path().join(copy)) == contents(&above.log()));
    }
}
