//! The reads of a process, as Linux counts them.

// Each test binary uses its part.
#![allow(dead_code)]

use std::process::Command;

#[derive(Debug)]
pub struct Reads {
    pub bytes: u64,
    pub calls: u64,
}

impl Reads {
    /// The reads of a running process so far.
    pub fn of_process(id: u32) -> Reads {
        Reads::parse(&std::fs::read_to_string(format!("/proc/{id}/io")).unwrap())
    }

    /// Runs the CLI, which must succeed.
    pub fn of_command(args: &[&str]) -> Reads {
        Reads::of_command_with_status(args, 0)
    }

    /// A shell's counters include those of its finished children.
    pub fn of_command_with_status(args: &[&str], status: i32) -> Reads {
        let script = "\"$@\" >/dev/null; status=$?; cat /proc/$$/io; exit $status";
        let mut shell = Command::new("sh");
        let output =
            shell.args(["-c", script, "sh", env!("CARGO_BIN_EXE_seawall")]).args(args).output().unwrap();
        assert_eq!(
            output.status.code(),
            Some(status),
            "{args:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Reads::parse(&String::from_utf8(output.stdout).unwrap())
    }

    fn parse(counters: &str) -> Reads {
        let value =
            |name| counters.lines().find_map(|line| line.strip_prefix(name)).unwrap().parse().unwrap();
        Reads { bytes: value("rchar: "), calls: value("syscr: ") }
    }
}
