//! A Raft log wrapper that checks disk usage and write amplification.

use raft::eraftpb::Entry;
use seawall::Options;
use seawall::raft::{PurgeReport, RaftOptions};

use super::{Node, SEGMENT, check_space, conf, count_live, hard, options};

/// A log whose space is monitored: purged each time a segment's worth was appended.
pub struct Watched {
    pub node: Node,
    /// The size of a segment.
    segment: u64,
    /// The approximate bytes appended since the last purge.
    pub since: u64,
    /// The maximum so far of disk bytes minus twice the live bytes, in segments.
    worst: f64,
    purges: usize,
    pub last: PurgeReport,
    /// The number of purges between full recounts of the records.
    recount: usize,
}

impl Watched {
    pub fn new() -> Self {
        Watched::with(options(), SEGMENT)
    }

    pub fn with(options: RaftOptions, segment: u64) -> Self {
        Watched {
            node: Node::with(options.wal(Options::new().segment_size(segment))),
            segment,
            since: 0,
            worst: f64::MIN,
            purges: 0,
            last: PurgeReport::default(),
            recount: 16,
        }
    }

    /// Appends `count` entries of 200 bytes to each group. With `commit`, they are also marked as
    /// committed and applied.
    pub fn append(
        &mut self,
        groups: impl Iterator<Item = u64>,
        from: u64,
        count: u64,
        term: u64,
        commit: bool,
    ) {
        let mut batch = self.node.log().batch();
        let mut staged = 0;
        for id in groups {
            let entries: Vec<Entry> = (from..from + count)
                .map(|index| {
                    let mut e = Entry::default();
                    e.index = index;
                    e.term = term;
                    e.data = vec![id as u8; 200].into();
                    e
                })
                .collect();
            batch.append(id, &entries).unwrap();
            if commit {
                let last = from + count - 1;
                batch.set_hard_state(id, &hard(term, 1, last)).unwrap();
                batch.set_applied(id, last, term).unwrap();
            }
            staged += count * 240 + 104;
            self.since += count * 240;
            // Keep each batch small enough to fit in a segment.
            if staged > self.segment / 3 {
                self.node.log().commit(std::mem::replace(&mut batch, self.node.log().batch())).unwrap();
                staged = 0;
            }
        }
        self.node.log().commit(batch).unwrap();
    }

    /// Saves a small snapshot at `index`, and compacts up to it.
    pub fn compact(&mut self, id: u64, index: u64) {
        self.node.group(id).save_snapshot(index, conf(&[1, 2, 3]), b"state").unwrap();
        self.node.compact(id, index);
        self.since += 8192;
    }

    /// Purges if a purge is due, and then takes the measurements.
    pub fn tick(&mut self) {
        if self.since < self.segment {
            return;
        }
        self.since = 0;
        self.last = self.node.log().purge().unwrap();
        self.purges += 1;
        let segments = self.quiet_segments();
        let disk: u64 = segments.iter().map(|s| s.file_bytes - s.footer_bytes).sum();
        let live = match self.purges % self.recount {
            0 => count_live(self.node.log()).iter().map(|s| s.1).sum(),
            _ => self.last.live_bytes,
        };
        assert_eq!(live, self.last.live_bytes);
        self.worst = self.worst.max((disk as f64 - 2.0 * live as f64) / self.segment as f64);
        assert!(disk <= 2 * live + 3 * self.segment, "{disk} bytes on disk, {live} live: {:?}", self.last);
    }

    /// Lists the segments once the background thread has written the footers of the sealed ones,
    /// which also truncates their files.
    fn quiet_segments(&self) -> Vec<seawall::SegmentInfo> {
        for _ in 0..500 {
            let segments = self.node.log().wal().segments();
            if segments.iter().all(|s| !s.sealed || s.footer_bytes > 0) {
                return segments;
            }
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        self.node.log().wal().segments()
    }

    /// Ends a scenario. `amplification` is the maximum allowed write amplification.
    pub fn done(mut self, name: &str, amplification: f64) {
        self.since = self.segment;
        self.tick();
        let written = self.last.total_relocated as f64 / self.last.total_appended.max(1) as f64;
        println!(
            "{name}: {} purges, appended {} KiB, live {} KiB, disk {} KiB, at most 2 x live + {:.2} segments, \
             {written:.2} bytes relocated for each appended",
            self.purges,
            self.last.total_appended >> 10,
            self.last.live_bytes >> 10,
            self.last.disk_bytes >> 10,
            self.worst,
        );
        assert!(self.purges > 10 && written <= amplification, "{name}: {written}");
        check_space(self.node.log());
        self.node.reopen();
        check_space(self.node.log());
    }
}
