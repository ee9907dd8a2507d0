//! Random group histories with a crash or an I/O error at every call. Recovery yields the state
//! after the last acknowledged operation, or after the one in progress. `crashes` has a fixed
//! history that exercises each sync.

use std::collections::BTreeMap;

use seawall::io::sim::{Rng, SimDisk};
use seawall_test_support::common::skip_sync::{self, SkippedSync};
use seawall_test_support::crash::controls::SkipSync;
use seawall_test_support::crash::minimise::assert_made_small;
use seawall_test_support::crash::raft::{EncryptedGroups, Groups, Known};
use seawall_test_support::crash::run::search;
use seawall_test_support::crash::standby::OnTwoDisks;
use seawall_test_support::crash::sweep::{Finding, Form, sweep_seed};
use seawall_test_support::crash::{Step, Subject};
use seawall_test_support::raft::model::{LOG_KEYS, Models};
use seawall_test_support::search::sized;

/// More steps than the plain log's sweep, so that the groups make progress.
const FORM: Form = Form { steps: 30, faults: 4, ..Form::QUICK };

#[test]
fn fault_at_every_call() {
    let tally = search(&Groups::new(), &Form { calls: sized(23, 1), ..FORM }, [1]);
    for n in [tally.cut, tally.rewritten, tally.double_crashes, tally.written_on, tally.failures] {
        assert!(n > sized(0, 40), "{tally:?}");
    }
}

#[test]
fn w19_crash_during_disk_stall_or_failure() {
    // This subject has several times as many calls as the others.
    search(&OnTwoDisks(Groups::new()), &Form { calls: sized(101, 5), ..FORM }, [1]);
}

#[test]
fn fault_at_every_call_with_encryption_and_key_rotation() {
    search(&EncryptedGroups::new(), &Form { calls: sized(97, 3), ..FORM }, [1]);
}

#[test]
fn sweep_is_deterministic() {
    let groups = Groups::new();
    let form = Form { steps: 10, calls: sized(41, 19), ..FORM };
    let tallies = [(); 2].map(|()| sweep_seed(&groups, &form, 3));
    assert_eq!(tallies[0].0, tallies[1].0);
}

/// The sweep's runs cover conflicts, saved and installed snapshots, compaction, rotation,
/// recycling, relocation, and the removal and re-creation of groups, including at a non-zero start
/// index.
#[test]
fn sweep_covers_all_operations() {
    let groups = Groups::new();
    let mut seen: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in 1..60 {
        let disk = SimDisk::new();
        let log = groups.open(skip_sync::disk(&disk)).unwrap();
        let mut known = Known::default();
        let mut rng = Rng::new(seed);
        for _ in 0..FORM.steps {
            let before = known.clone();
            assert_eq!(groups.step(&log, &mut known, rng.draw()).unwrap(), Step::Done);
            for (what, n) in differences(&before, &known) {
                *seen.entry(what).or_default() += n;
            }
        }
        let stats = log.wal().stats();
        *seen.entry("rotations").or_default() += stats.rotations;
        *seen.entry("recycled").or_default() += stats.segments_recycled;
        *seen.entry("sealed").or_default() += stats.segments_sealed;
        for segment in log.wal().segments() {
            let reader = log.wal().segment_reader(segment.id).unwrap();
            for label in reader.heads().filter_map(|head| head.unwrap().label) {
                let what = match label.kind {
                    0xa0..=0xbf => "relocated",
                    0xf1 | 0xf5 => "deleted key",
                    0xf2 => "relocated key",
                    0xf6 => "relocated key of no group",
                    _ => continue,
                };
                *seen.entry(what).or_default() += 1;
            }
        }
    }
    println!("{seen:?}");
    let all = [
        "rotations",
        "recycled",
        "sealed",
        "relocated",
        "deleted key",
        "relocated key",
        "relocated key of no group",
        "conflict",
        "snapshot",
        "installed",
        "compacted",
        "removed",
        "created",
        "created behind",
        "went on behind",
    ];
    for what in all {
        assert!(seen.get(what).is_some_and(|n| *n >= 10), "{what}: {seen:?}");
    }
}

fn differences(before: &Known, after: &Known) -> Vec<(&'static str, u64)> {
    let mut all = Vec::new();
    let before = &before.acknowledged;
    let after = &after.acknowledged;
    let only_in =
        |a: &Models, b: &Models| a.keys().filter(|id| **id != LOG_KEYS && !b.contains_key(id)).count() as u64;
    all.push(("removed", only_in(before, after)));
    all.push(("created", only_in(after, before)));
    for (id, now) in after {
        let behind = now.compacted.0 > 0 && now.snapshot.is_none();
        all.push(("created behind", u64::from(behind && !before.contains_key(id))));
        let Some(was) = before.get(id) else { continue };
        all.push(("went on behind", u64::from(behind && now.last().0 > was.last().0)));
        let overwritten = was.entries.iter().any(|e| now.term(e.index).is_some_and(|t| t != e.term));
        let installed = now.entries.is_empty() && now.compacted.0 > was.last().0;
        all.push(("conflict", u64::from(overwritten)));
        all.push(("installed", u64::from(installed)));
        all.push(("snapshot", u64::from(now.snapshot_index() > was.snapshot_index())));
        all.push(("compacted", u64::from(now.compacted.0 > was.compacted.0 && !now.entries.is_empty())));
    }
    all
}

fn finding<S: Subject>(subject: &S) -> Finding {
    let found = (1..20).find_map(|seed| sweep_seed(subject, &FORM, seed).1);
    found.unwrap_or_else(|| panic!("the sweep did not detect the fault"))
}

/// Negative control: the sweep detects a skipped sync and shrinks the case to at most two
/// operations.
#[test]
fn skipped_sync_is_detected_and_shrunk() {
    for skipped in [SkippedSync::BlockSync, SkippedSync::SegmentName] {
        let subject = SkipSync(Groups::new(), skipped);
        let finding = finding(&subject);
        assert_made_small(&subject, &finding, 2);
    }
}

/// Skipping either of a snapshot's syncs is detected too.
#[test]
fn skipped_snapshot_sync_is_detected() {
    for skipped in [SkippedSync::SnapshotSync, SkippedSync::SnapshotName] {
        let finding = finding(&SkipSync(Groups::new(), skipped));
        println!("{skipped:?}: seed {}: {:?}", finding.seed, finding.wrong.kind);
    }
}
