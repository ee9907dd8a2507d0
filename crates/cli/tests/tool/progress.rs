//! Progress on a terminal, which `script` of util-linux provides.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

#[test]
fn a_slow_command_shows_its_elapsed_time_and_erases_it_before_its_output() {
    let dir = tempfile::tempdir().unwrap();
    assert!(Command::new("mkfifo").arg(dir.path().join("keys")).status().unwrap().success());
    let screen = dir.path().join("screen");
    // The command is slow for as long as its key file has no writer.
    let mut terminal = Command::new("script")
        .args(["-qec", "\"$SEAWALL\" inspect log --key-file keys", "/dev/null"])
        .current_dir(dir.path())
        .envs([("SEAWALL", env!("CARGO_BIN_EXE_seawall")), ("TERM", "xterm"), ("SHELL", "/bin/sh")])
        .env_remove("NO_COLOR")
        .stdin(Stdio::piped())
        .stdout(std::fs::File::create(&screen).unwrap())
        .spawn()
        .unwrap();
    let _keyboard = terminal.stdin.take();
    let shown = || String::from_utf8_lossy(&std::fs::read(&screen).unwrap()).into_owned();
    let start = Instant::now();
    while !shown().contains("working") && start.elapsed() < Duration::from_secs(30) {
        std::thread::sleep(Duration::from_millis(10));
    }
    // Opening a FIFO for both reading and writing never blocks.
    while terminal.try_wait().unwrap().is_none() {
        drop(std::fs::File::options().read(true).write(true).open(dir.path().join("keys")).unwrap());
        std::thread::sleep(Duration::from_millis(10));
    }
    let shown = shown();
    let (before, message) = shown.split_once("seawall: ").unwrap();
    assert!(before.contains("working") && !before.contains("00:00:00"), "{shown:?}");
    assert!(before.ends_with("\x1b[2K") && !message.contains("working"), "{shown:?}");
}
