//! Buffers returned by the log never change, even if their file is recycled or deleted.

use std::sync::Arc;
use std::time::{Duration, Instant};

use seawall::inspect::SegmentReader;
use seawall::{Options, Result, SegmentId, Summarizer, Summary, Wal};
use seawall_test_support::raw_records;

/// A summarizer whose summaries encode the segment id.
struct IdSummarizer;

fn body_of(id: SegmentId) -> Vec<u8> {
    id.get().to_le_bytes().repeat(4096)
}

impl Summarizer for IdSummarizer {
    fn summarize(&self, segment: &SegmentReader, _: u64) -> Result<Summary> {
        Ok(Summary { head: b"head".to_vec().into(), body: body_of(segment.id()).into() })
    }

    fn sealed(&self, _: SegmentId, _: &Summary) {}
}

fn fill(wal: &Wal, rounds: usize) {
    for _ in 0..rounds {
        raw_records::append(wal, [7u8; 9000]).unwrap();
    }
}

/// Footers are written in the background.
fn await_footers(wal: &Wal) {
    let begun = Instant::now();
    while wal.segments().iter().rev().skip(1).any(|segment| segment.footer_bytes == 0) {
        assert!(begun.elapsed() < Duration::from_mins(1), "a footer is not written: {:?}", wal.segments());
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn summary_survives_recycling() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options::new().segment_size(32 << 10).spare_segments(2);
    let disk = options.disk(dir.path()).unwrap();
    let wal = options.open_with_summarizer(disk, Arc::new(IdSummarizer)).unwrap();
    let mut held = Vec::new();
    for _ in 0..20 {
        fill(&wal, 6);
        await_footers(&wal);
        let sealed = wal.segments().into_iter().filter(|s| s.sealed);
        held.extend(sealed.filter_map(|s| wal.summary(s.id).unwrap().map(|summary| (s.id, summary.body))));
        wal.release_for_layer(wal.durable_lsn()).unwrap();
    }
    assert!(held.len() > 10, "{} summaries were held", held.len());
    for (id, body) in &held {
        assert!(body[..] == body_of(*id)[..], "the summary of segment {id} changed");
    }
    // The control: files that are not held are recycled.
    drop(held);
    for _ in 0..10 {
        fill(&wal, 6);
        wal.release_for_layer(wal.durable_lsn()).unwrap();
    }
    assert!(wal.stats().segments_recycled > 0, "{:?}", wal.stats());
}

#[test]
#[cfg_attr(windows, ignore = "files are not mapped on Windows, so that a record holds no space")]
fn space_pinned_by_buffers_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    // A marker block after the first record would leave its segment no room for a second one.
    let options = Options::new().idle_marker(Duration::from_hours(1));
    let wal = options.segment_size(32 << 10).spare_segments(0).open(dir.path()).unwrap();
    fill(&wal, 9);
    // Until its footer is written, the log itself may hold a segment.
    await_footers(&wal);
    assert_eq!((wal.stats().unfreed_bytes, wal.unfreed_segments().len()), (0, 0));
    let first = wal.segments()[0];
    let held = wal.iter().next().unwrap().unwrap().into_bytes();
    wal.release(wal.durable_lsn()).unwrap();
    assert!(wal.stats().segments_removed > 1);
    let unfreed = wal.unfreed_segments();
    assert_eq!(unfreed.len(), 1, "{unfreed:?}");
    assert_eq!((unfreed[0].id, unfreed[0].first_lsn), (first.id, first.first_lsn));
    assert!(wal.stats().unfreed_bytes >= 27_000);
    assert_eq!(held[..], [7; 9000]);
    drop(held);
    assert_eq!((wal.stats().unfreed_bytes, wal.unfreed_segments().len()), (0, 0));
}
