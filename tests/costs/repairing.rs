//! Verifying a corrupt log, and planning its repair.

use std::path::Path;

use seawall::groups::GroupOptions;
use seawall::groups::repair::{RepairPlan, Rules};
use seawall::repair::{Choice, Diagnosis, Plan, Request};
use seawall::{Compression, LogView, Options};
use seawall_test_support::gated_disk::quick_dir;

use crate::{ALONE, Meter};

const RECORDS: u64 = 20_000;

fn options(segment_size: u64) -> Options {
    let options = Options::new().segment_size(segment_size).first_segment_size(segment_size);
    options.threads(false).compression(Compression::Never).newest_format(true)
}

/// Writes the records into one group of a log, and corrupts one of its first segment. Returns the
/// size of the segments' used parts.
fn corrupt_log(dir: &Path, segment_size: u64) -> u64 {
    let log = GroupOptions::new().wal(options(segment_size)).open_on(Meter::default().disk(dir)).unwrap();
    let group = log.create_group(1, None).unwrap();
    for _ in 0..RECORDS / 100 {
        group.append(&[[7; 400]; 100]).unwrap().1.wait().unwrap();
    }
    log.close().unwrap();
    let view = LogView::open(dir).unwrap();
    let first = &view.segments()[0];
    let mut bytes = std::fs::read(first.path()).unwrap();
    let payload = 100_000 + bytes[100_000..].windows(100).position(|part| part == [7; 100]).unwrap();
    bytes[payload..payload + 100].fill(0xff);
    std::fs::write(first.path(), bytes).unwrap();
    view.segments().iter().map(|segment| segment.used_bytes()).sum()
}

#[test]
fn confirming_corruption_reads_no_intact_segment_again() {
    let _alone = ALONE.lock();
    let dir = quick_dir();
    let size = corrupt_log(dir.path(), 256 << 10);
    let meter = Meter::default();
    let disk = meter.disk(dir.path());
    let cost = meter.cost_of(|| assert_eq!(seawall::inspect::verify_on(&disk).unwrap().problems.len(), 1));
    println!("{size} bytes: {cost:?}");
    assert!(cost.bytes_read < size * 3 / 2, "{cost:?}");
}

#[test]
fn a_plan_verifies_the_log_once_and_buffers_its_reads() {
    let _alone = ALONE.lock();
    let dir = quick_dir();
    let size = corrupt_log(dir.path(), 256 << 10);
    let meter = Meter::default();
    let disk = meter.disk(dir.path());
    let plan = |rules| {
        let diagnosis = Diagnosis::of(&disk, Request::default()).unwrap();
        meter.cost_of(|| assert!(RepairPlan::of(diagnosis, rules).unwrap().has_loss()))
    };
    let diagnosis = meter.cost_of(|| drop(Diagnosis::of(&disk, Request::default()).unwrap()));
    let cut = meter.cost_of(|| assert!(Plan::of(&disk, Choice::Cut).unwrap().loss().is_some()));
    let with_groups = plan(Some(Rules::of_plain_groups()));
    let plain = plan(None);
    println!("{size} bytes: {diagnosis:?}, {cut:?}, {with_groups:?}, {plain:?}");
    // A cut also counts the records that it loses. The other plans read what they keep.
    for (cost, passes) in [(diagnosis, 2), (cut, 4), (with_groups, 3), (plain, 3)] {
        assert!(cost.calls < RECORDS / 3 && cost.bytes_read < passes * size, "{cost:?}");
    }
}

/// The newest segment is larger than all the others together, and mostly unwritten.
#[test]
fn a_plan_searches_the_newest_segment_once() {
    const NEWEST: u64 = 16 << 20;
    let _alone = ALONE.lock();
    let dir = quick_dir();
    let size = corrupt_log(dir.path(), 256 << 10);
    let log = GroupOptions::new().wal(options(NEWEST)).open_on(Meter::default().disk(dir.path())).unwrap();
    log.create_group(2, None).unwrap();
    log.close().unwrap();
    let newest = LogView::open(dir.path()).unwrap().segments().last().unwrap().clone();
    assert!(newest.capacity() > size);
    // A plan would also search the preallocated file that follows.
    for file in std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path()) {
        if file.extension().is_some_and(|extension| extension == "seg") && file.as_path() > newest.path() {
            std::fs::remove_file(file).unwrap();
        }
    }
    let meter = Meter::default();
    let disk = meter.disk(dir.path());
    for rules in [None, Some(Rules::of_plain_groups())] {
        let cost = meter.cost_of(|| {
            let diagnosis = Diagnosis::of(&disk, Request::default()).unwrap();
            drop(diagnosis.view().unwrap());
            assert!(RepairPlan::of(diagnosis, rules).unwrap().has_loss());
        });
        println!("{size} bytes: {cost:?}");
        assert!(cost.bytes_read < NEWEST + 3 * size, "{cost:?}");
    }
}

#[test]
fn a_diagnosis_reads_the_chain_once_for_all_its_views() {
    let _alone = ALONE.lock();
    let dir = quick_dir();
    corrupt_log(dir.path(), 256 << 10);
    let meter = Meter::default();
    let diagnosis = Diagnosis::of(&meter.disk(dir.path()), Request::default()).unwrap();
    drop(diagnosis.view().unwrap());
    let cost = meter.cost_of(|| drop(diagnosis.view().unwrap()));
    // The superblock names the standby.
    assert!(cost.bytes_read <= 16 << 10, "{cost:?}");
}

#[test]
fn finding_the_last_block_reads_no_earlier_one() {
    let _alone = ALONE.lock();
    let dir = quick_dir();
    let size = corrupt_log(dir.path(), 10 << 20);
    let meter = Meter::default();
    let disk = meter.disk(dir.path());
    // Each of the two passes reads the segment for evidence and for the groups that are affected.
    // A search from the start for the last block would be a third time.
    let cost = meter.cost_of(|| assert!(LogView::open_damaged_on(&disk).unwrap().damage().is_some()));
    println!("{size} bytes: {cost:?}");
    assert!(cost.bytes_read < size * 6, "{cost:?}");
}

#[test]
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn the_forced_recoveries_of_many_groups_share_their_syncs() {
    use seawall::raft::RaftOptions;
    use seawall::raft::lost_quorum::{NewMembers, Survey};

    let _alone = ALONE.lock();
    let syncs_for = |groups| {
        let dir = quick_dir();
        let meter = Meter::default();
        let disk = meter.disk(dir.path());
        let options = RaftOptions::new().create_by_default().node_id(1).wal(options(1 << 20));
        let log = options.clone().open_on(disk.clone()).unwrap();
        let mut batch = log.batch();
        let members = seawall_test_support::raft::conf(&[1, 2, 3]);
        (1..=groups).for_each(|id| batch.create_group(id, &members).unwrap());
        log.commit(batch).unwrap();
        drop(log);
        let survey = Survey::of(&disk, &options).unwrap();
        let alone = NewMembers::voters([1]);
        let recoveries: Vec<_> = survey.replicas().map(|replica| replica.recovery(&alone).unwrap()).collect();
        meter.cost_of(|| drop(survey.apply(&recoveries, None).unwrap())).syncs
    };
    let (few, many) = (syncs_for(10), syncs_for(210));
    println!("{few} syncs for 10 groups, {many} for 210");
    assert!(many < few + 10);
}
