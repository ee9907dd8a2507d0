//! The scrubber finds corruption before it is needed, and reports it to health and the observer.

use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

use seawall::io::sim::{SECTOR, SimDisk};
use seawall::raft::RaftOptions;
use seawall::{Error, Observer, Options};
use seawall_test_support::bit_rot::*;

#[test]
fn a_pass_finds_every_kind_of_corruption_and_purges_free_the_segment() {
    for case in
        ["nothing", "payload", "header", "sector", "dead", "footer", "first page", "second page", "snapshot"]
    {
        let disk = SimDisk::new();
        let log = open(&disk, 1, options());
        create(&log, &[1], &[1, 1, 1], 3);
        snapshot(&log, 1, b"the state", 1);
        seal(&log);
        let (file, offset) = find(&disk, &entry(2, 1).data);
        match case {
            "payload" => flip(&disk, &file, offset, 1),
            "header" => flip(&disk, &file, offset - 20, 1),
            "sector" => disk.break_sector(&file, offset / SECTOR),
            "dead" => corrupt(&disk, &entry(1, 1).data),
            "footer" => {
                flip(&disk, &file, disk.contents(&file).unwrap().iter().rposition(|b| *b != 0).unwrap(), 1)
            }
            "first page" => flip(&disk, &file, 20, 1),
            "second page" => flip(&disk, &file, 4096 + 20, 1),
            "snapshot" => corrupt(&disk, b"the state"),
            _ => {}
        }
        let report = log.scrub().unwrap();
        let group = log.group(GROUP).unwrap();
        assert!(
            report.bytes > 0 && report.problems.len() == usize::from(case != "nothing"),
            "{case}: {report:?}"
        );
        // One flipped bit in a header is corrected at once.
        let corrupt = group.corrupt_entries().unwrap();
        let loses_entry = ["payload", "sector"].contains(&case);
        assert_eq!(corrupt.contains(&(2, 1)), loses_entry, "{case}");
        assert_eq!(group.corrupt_snapshot().is_some(), case == "snapshot");
        assert_eq!(log.wal().health().is_healthy(), !loses_entry && case != "snapshot", "{case}");
        assert_eq!(log.has_corrupt_segment(), !["nothing", "snapshot"].contains(&case), "{case}");
        corrupt
            .into_iter()
            .for_each(|(index, term)| assert!(group.replace_entry(&entry(index, term)).unwrap()));
        log.purge().unwrap();
        assert_eq!(log.scrub().unwrap().problems.len(), usize::from(case == "snapshot"), "{case}");
    }
}

struct Findings(Sender<String>);

impl Observer for Findings {
    fn corruption(&self, error: &Error) {
        self.0.send(error.to_string()).ok();
    }
}

#[test]
fn the_thread_keeps_to_its_rate_and_stops_with_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let (sender, findings) = channel();
    let wal = Options::new().segment_size(64 << 10).observer(Arc::new(Findings(sender)));
    let options =
        |rate| RaftOptions::new().create_by_default().wal(wal.clone()).scrub(rate, Duration::from_millis(1));
    assert!(options(0).open(dir.path()).is_err());
    // At one byte per second, only a thread that is interrupted lets the log close.
    let log = options(1).open(dir.path()).unwrap();
    create(&log, &[1], &[1, 1], 2);
    seal(&log);
    assert!(log.scrub().unwrap().problems.is_empty());
    let file = log.wal().segment_reader(log.wal().segments()[0].id).unwrap().path().to_owned();
    drop(log);

    let mut bytes = std::fs::read(&file).unwrap();
    let needle = entry(2, 1).data;
    let at = bytes.windows(needle.len()).position(|window| *window == needle[..]).unwrap();
    bytes[at] ^= 1;
    std::fs::write(&file, &bytes).unwrap();
    let begun = Instant::now();
    let log = options(1 << 20).open(dir.path()).unwrap();
    let finding = findings.recv_timeout(Duration::from_mins(1)).unwrap();
    assert!(finding.contains(file.file_name().unwrap().to_str().unwrap()), "{finding}");
    assert!(begun.elapsed() >= Duration::from_millis(60), "64 KiB were read at more than 1 MiB/s");
    assert_eq!(log.wal().health().condition().to_string(), "unreadable entries: group 7 [2..=2]");
}
