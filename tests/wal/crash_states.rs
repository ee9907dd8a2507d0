//! W1 to W6: after any crash or I/O error, the log holds all acknowledged batches, whole, and
//! nothing that was not submitted. Recovered data is durable, and nothing is acknowledged after a
//! failure.

use std::io::ErrorKind;
use std::sync::Arc;

use seawall::io::sim::{Call, CrashStyle, Fate, Fault, FaultPlan, Rng, SimDisk, SyncFailure, Trigger};
use seawall::io::{Failover, Pair};
use seawall::{Compression, Wal};
use seawall_test_support::common::skip_sync::SkippedSync;
use seawall_test_support::common::{Oracle, open, options};
use seawall_test_support::crash::checkpoints::WithCheckpoints;
use seawall_test_support::crash::controls::{Breach, Broken, SkipSync};
use seawall_test_support::crash::core::Core;
use seawall_test_support::crash::minimise::{assert_made_small, judge, minimise, report};
use seawall_test_support::crash::run::search;
use seawall_test_support::crash::standby::OnTwoDisks;
use seawall_test_support::crash::sweep::{Finding, Form, sweep_seed};
use seawall_test_support::crash::{Kind, Subject};
use seawall_test_support::search::sized;

fn form() -> Form {
    Form { calls: sized(11, 1), ..Form::QUICK }
}

/// For blocks that share sectors.
fn form_without_wipes() -> Form {
    Form { wipes: false, ..form() }
}

#[test]
fn w1_to_w6_fault_at_every_call() {
    // Seed 1 catches the mutant `ReleaseOrder`, which many seeds miss.
    let tally = search(&Core::new(), &form(), [1, 20]);
    // The sweep reaches the intended situations.
    for (what, n) in [
        ("cut", tally.cut),
        ("rewritten", tally.rewritten),
        ("crashed in recovery", tally.double_crashes),
        ("written on", tally.written_on),
        ("failed calls", tally.failures),
        ("all subsets", tally.exhausted),
    ] {
        assert!(n > sized(0, 20), "{what}: {tally:?}");
    }
}

#[test]
fn w1_to_w6_other_segment_layouts() {
    search(&Core::of(options().segment_size(40 << 10)), &form(), [1]);
    search(&Core::of(options().block_align(512)), &form_without_wipes(), [1]);
}

#[test]
fn w1_to_w6_unsynced_writes() {
    search(&Core { early: true, ..Core::new() }, &form(), [1]);
}

#[test]
fn w1_to_w6_encryption() {
    let mut core = Core { early: true, ..Core::new() };
    core.options = core.options.encryption(seawall_test_support::encryption::with_keys(&[1]));
    search(&core, &form(), [1]);
}

#[test]
fn w1_to_w6_compression() {
    let options = || options().compression(Compression::Always);
    search(&Core::of(options().segment_size(40 << 10)), &form(), [1]);
    search(&Core::of(options().block_align(512)), &form_without_wipes(), [1]);
}

#[test]
fn w1_to_w6_oversized_batches() {
    search(&WithCheckpoints(Core::oversized()), &form(), [1]);
    let options = options().compression(Compression::Always).block_align(512);
    search(&Core { options, ..Core::oversized() }, &form_without_wipes(), [2]);
}

#[test]
fn w19_oversized_batches_on_two_disks() {
    search(&OnTwoDisks(Core::oversized()), &Form { calls: sized(73, 1), ..form() }, [1]);
}

#[test]
fn w19_crash_during_disk_stall_or_failure() {
    let form = Form { calls: sized(73, 1), ..form() };
    search(&OnTwoDisks(Core::new()), &form, [1]);
    let early = OnTwoDisks(Core { early: true, ..Core::new() });
    search(&early, &form, [74]);
}

#[test]
fn w31_replay_begins_after_the_checkpoint() {
    search(&WithCheckpoints(Core { early: true, ..Core::new() }), &form(), [1]);
}

#[test]
fn w31_checkpoints_on_two_disks() {
    let form = Form { calls: sized(73, 1), ..form() };
    search(&OnTwoDisks(WithCheckpoints(Core::new())), &form, [1]);
}

fn open_pair(primary: &SimDisk, standby: &SimDisk) -> seawall::Result<Wal> {
    let pair = Pair::new(Arc::new(primary.clone()), Arc::new(standby.clone()), Failover::NEVER);
    options().open_on(Arc::new(pair))
}

/// After `acknowledged` blocks, one more reaches the primary although its sync times out. Returns
/// the states of both disks if the power fails during the failover.
fn crashes_during_failover(acknowledged: usize) -> Vec<(SimDisk, SimDisk)> {
    let primary = SimDisk::new();
    let standby = SimDisk::new();
    let wal = open_pair(&primary, &standby).unwrap();
    for _ in 0..acknowledged {
        wal.append(b"acknowledged").unwrap();
    }
    primary.plan(FaultPlan::none().with(Trigger::From(Call::Sync, 0), Fault::Error(ErrorKind::TimedOut)));
    standby.plan(FaultPlan::none());
    primary.keep_history();
    standby.keep_history();
    let earlier = primary.trace().len();
    wal.append(b"late").unwrap();
    let timed_out = primary.trace()[earlier..].iter().position(|call| call.contains("sync")).unwrap();
    let primary = primary.before(timed_out as u64).unwrap();

    let mut states = Vec::new();
    for standby in standby.history().into_iter().map(|call| standby.before(call).unwrap()) {
        // One of these prefixes of the unsynced sectors is a header page without its block.
        for kept in 0..=standby.unsynced().len().min(20) {
            states.push((
                primary.crash(CrashStyle::KeepAll),
                standby.crash(CrashStyle::Subset((1 << kept) - 1)),
            ));
        }
    }
    assert!(states.len() > 20, "{}", states.len());
    states
}

/// Recovery must adopt a late block. If it ignored the block, an open that no longer sees the
/// standby's segment would bring it back.
#[test]
fn w19_late_block_is_recovered() {
    for (primary, standby) in crashes_during_failover(1) {
        assert_eq!(open_pair(&primary, &standby).unwrap().iter().count(), 2);
    }
}

/// The late block starts a segment, which an empty segment on the standby replaces. The open must
/// durably remove the replaced segment, or its block would return when the replacement is removed.
#[test]
fn w19_replaced_segment_is_removed_first() {
    let records = |primary: &SimDisk, standby: &SimDisk| open_pair(primary, standby).unwrap().iter().count();
    let mut states = crashes_during_failover(4);
    states.retain(|(primary, standby)| records(&primary.kill(), &standby.kill()) == 4);
    assert!(!states.is_empty());
    for (primary, standby) in states {
        let _open = open_pair(&primary, &standby).unwrap();
        let primary = primary.crash(CrashStyle::LoseAll);
        let standby = standby.crash(CrashStyle::KeepAll);
        // From now on, the segment manager may remove the empty segment at any time.
        for name in standby.files().iter().filter(|name| name.ends_with(".seg")) {
            standby.take(name).unwrap();
        }
        assert_eq!(records(&primary, &standby), 4);
    }
}

/// The seed determines the whole run.
#[test]
fn sweep_is_deterministic() {
    let core = Core::new();
    let form = Form { calls: sized(41, 19), ..Form::QUICK };
    let tallies = [(); 2].map(|()| sweep_seed(&core, &form, 7));
    assert_eq!(tallies[0].0, tallies[1].0);
    assert_ne!(tallies[0].0, sweep_seed(&core, &form, 8).0);
}

/// W5: after a kill, the page cache holds unsynced bytes. An open makes them durable before it
/// exposes them.
#[test]
fn w5_recovered_data_is_durable() {
    for seed in 0..sized(30, 200) {
        let mut rng = Rng::new(seed);
        let disk = SimDisk::new();
        let mut oracle = Oracle::default();
        let wal = open(&options(), &disk).unwrap();
        for _ in 0..6 {
            oracle.append(&wal, &mut rng).unwrap();
        }
        // Fail the sync of one more batch. It stays in the page cache, and a later fsync may not
        // write it.
        let failure = if seed % 2 == 0 { SyncFailure::DropsPages } else { SyncFailure::KeepsDirty };
        disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Sync, 0), Fault::Sync(failure)));
        assert!(oracle.append(&wal, &mut rng).is_err());
        drop(wal);
        let disk = disk.kill();
        let wal = open(&options(), &disk).unwrap();
        oracle.check(&wal).unwrap();
        let shown = oracle.acknowledged;
        let lost = disk.crash(CrashStyle::LoseAll);
        let wal = open(&options(), &lost).unwrap();
        oracle.check(&wal).unwrap();
        assert_eq!(oracle.acknowledged, shown);
    }
}

/// W5 for directory entries: the first open is killed before it syncs the directory, so the next
/// open must sync it.
#[test]
fn w5_superblock_entry_is_synced_before_segments() {
    let first = SimDisk::new();
    first.plan(FaultPlan::none().with(Trigger::Nth(Call::SyncDir, 0), Fault::Os(5)));
    open(&options(), &first).unwrap_err();
    let second = first.kill();
    second.keep_history();
    open(&options(), &second).unwrap().append(b"x").unwrap();
    for call in second.history() {
        let before = second.before(call).unwrap();
        for bits in 0..1 << before.unsynced().len().min(10) {
            open(&options(), &before.crash(CrashStyle::Subset(bits))).unwrap();
        }
    }
}

/// Returns the first violation found from seed `first` on, and panics if there is none.
fn finding<S: Subject>(subject: &S, first: u64) -> Finding {
    let form = Form { calls: 7, ..Form::QUICK };
    let found = (first..first + 200).find_map(|seed| sweep_seed(subject, &form, seed).1);
    found.unwrap_or_else(|| panic!("the sweep did not detect the fault"))
}

/// Negative control: the sweep detects a skipped sync and shrinks the case to a single batch.
#[test]
fn skipped_sync_is_detected_and_shrunk() {
    for skipped in [SkippedSync::BlockSync, SkippedSync::SegmentName] {
        let subject = SkipSync(Core::new(), skipped);
        let finding = finding(&subject, 1);
        assert_made_small(&subject, &finding, 1);
        let text = report(&subject, &finding);
        for word in ["seed", "run 1", "0: lock lock", "crash; of what was not synced:", "smallest"] {
            assert!(text.contains(word), "{word} is not in:\n{text}");
        }
    }
}

/// Skipping any of the log's other syncs is detected too.
#[test]
fn every_skipped_sync_is_detected() {
    let cases = [
        (SkippedSync::SegmentSync, 1),
        (SkippedSync::SuperblockSync, 1),
        (SkippedSync::SuperblockName, 1),
        // Fewer seeds expose this one.
        (SkippedSync::OpenNames, 27),
        (SkippedSync::RewriteSync, 1),
        (SkippedSync::RewriteOrder, 1),
        (SkippedSync::RewriteName, 1),
    ];
    for (skipped, first) in cases.into_iter().take(sized(2, usize::MAX)) {
        let finding = finding(&SkipSync(Core::new(), skipped), first);
        println!("{skipped:?}: seed {}: {:?}", finding.seed, finding.wrong.kind);
    }
}

/// The oracle classifies each violated guarantee, and a panic does not abort the sweep.
#[test]
fn oracle_classifies_violations() {
    for (breach, kind) in
        [(Breach::Invents, Kind::Phantom), (Breach::Halves, Kind::Half), (Breach::Panics, Kind::Panic)]
    {
        let broken = Broken(Core::new(), breach);
        let finding = finding(&broken, 1);
        let wrong = finding.wrong.kind;
        // A partial batch looks like a phantom record when another batch follows it.
        let fits = wrong == kind || (kind == Kind::Half && wrong == Kind::Phantom);
        assert!(fits, "{breach:?}: {:?}", finding.wrong);
        let small = minimise(&broken, &finding).unwrap();
        assert!(small.runs.len() <= finding.case.runs.len(), "{small:?}");
        assert_eq!(judge(&broken, &small).unwrap().kind, wrong);
    }
}

/// Two blocks share a sector, and the second is in flight. After a crash the device may hold the
/// earlier version of the sector.
#[test]
fn w1_older_sector_version_keeps_acknowledged_data() {
    let options = options().block_align(512);
    let disk = SimDisk::new();
    let wal = open(&options, &disk).unwrap();
    let lsn = wal.append(b"acknowledged").unwrap();
    let mut older = 0;
    disk.plan(FaultPlan::none().with(Trigger::From(Call::Sync, 0), Fault::Lie));
    for _ in 0..3 {
        wal.append(b"in between").unwrap();
    }
    for (at, unsynced) in disk.unsynced().iter().enumerate() {
        for version in 0..unsynced.older() {
            let mut fates = vec![Fate::Lost; at];
            fates.push(Fate::Older(u8::try_from(version).unwrap()));
            let wal = options.open_on(Arc::new(disk.crash_as(&fates))).unwrap();
            assert_eq!(wal.read(lsn).unwrap().payload(), b"acknowledged");
            assert_eq!(wal.iter().count(), 2 + version);
            older += 1;
        }
    }
    assert_eq!(older, 2);
}
