//! Every inspection command reports a corrupt log and exits with 1, even if it could have shown its
//! output without reading the corrupt part.

use crate::report::DAMAGE;
use crate::tool_support::{raft_log, seawall, text};

#[test]
fn every_command_reports_a_corrupt_log() {
    for damage in DAMAGE {
        let dir = tempfile::tempdir().unwrap();
        let out = tempfile::tempdir().unwrap();
        let at = dir.path().to_str().unwrap().to_owned();
        raft_log(dir.path()).close().unwrap();
        (damage.make)(dir.path());
        let file = out.path().join("file").to_str().unwrap().to_owned();
        let commands: [&[&str]; 7] = [
            &["verify", &at],
            &["inspect", &at],
            &["inspect", &at, "--segment", "4"],
            &["groups", &at],
            &["map", &at],
            &["map", &at, "--svg", &file],
            &["report", &at, "--html", &file],
        ];
        for command in commands {
            for json in [&[][..], &["--json"]] {
                let output = seawall(&[command, json].concat());
                assert_eq!(output.status.code(), Some(1), "{}: {command:?}: {}", damage.what, text(&output));
            }
        }
        // These two check only the records that they are asked for.
        let status = if damage.hits_records { 1 } else { 0 };
        for command in [&["dump", &at][..], &["tail", &at, "--from", "0", "--count", "85"]] {
            let output = seawall(command);
            assert_eq!(output.status.code(), Some(status), "{}: {command:?}: {}", damage.what, text(&output));
        }
    }
}
