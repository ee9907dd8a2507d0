//! A group, stream, segment or range that does not exist is an error.

use crate::tool_support::{contents, raft_log, seawall, text};

#[test]
fn selecting_what_does_not_exist_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    raft_log(dir.path()).close().unwrap();
    let run = |line: &str| {
        let args: Vec<_> = line.split(' ').chain([dir.path().to_str().unwrap()]).collect();
        seawall(&args)
    };
    let mut accepted = Vec::new();
    for (line, message) in [
        ("dump --group 99999", "group 99999"),
        ("dump --group 99999 --json", "group 99999"),
        ("dump --stream 99999", "99999"),
        ("dump --stream orders", "orders"),
        ("dump --index 500..600", "500"),
        ("dump --group 7 --index 41..", "41"),
        ("dump --index 9..5", "ends before"),
        ("dump --from 99999999", "99999999"),
        ("dump --from 8192 --to 4096", "ends before"),
        ("tail --count 0 --group 99999", "group 99999"),
        ("tail --count 0 --stream 99999", "99999"),
        ("tail --count 0 --from 99999999", "99999999"),
        ("inspect --group 99999", "group 99999"),
        ("inspect --segment 99999", "segment 99999"),
        ("repair --oldest 99999", "99999"),
        ("recover --group 99999", "group 99999"),
        ("recover --restored --group 7,99999", "group 99999"),
        ("recover --restored --group 7,99999 --yes --json", "group 99999"),
    ] {
        let output = run(line);
        if output.status.code() != Some(2) || !output.stdout.is_empty() || !text(&output).contains(message) {
            accepted.push(format!("{line}: {}: {}", output.status, text(&output)));
        }
    }
    assert!(accepted.is_empty(), "{accepted:#?}");
    // A range need not lie wholly in the log, and `tail` waits for later indexes.
    for line in ["dump --group 7 --index 40..600 --to 99999999", "tail --count 0 --group 7 --index 500.."] {
        assert!(run(line).status.success(), "{line}");
    }
}

#[test]
fn a_refused_recovery_unmarks_no_group() {
    let [dir, backup] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let running = raft_log(dir.path());
    running.backup(backup.path()).unwrap();
    let [dir, marked] = [&dir, &backup].map(|dir| dir.path().to_str().unwrap());
    let recover = |args: &[&str]| seawall(&[&["recover", "--restored", "--yes", marked], args].concat());
    let files = || contents(backup.path()).into_iter().filter(|(name, _)| name != "lock").collect::<Vec<_>>();
    let before = files();
    // The second directory is locked.
    for args in [&["--group", "7,99"][..], &[dir, "--group", "7"]] {
        let refused = recover(args);
        assert_eq!(refused.status.code(), Some(2), "{}", text(&refused));
        assert!(files() == before, "{args:?}: {}", text(&refused));
    }
    assert!(text(&recover(&["--group", "7"])).contains("group 7 may vote again"));
}
