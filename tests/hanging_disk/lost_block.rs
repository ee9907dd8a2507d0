//! W19: a file system may report a sync as successful, lose its block, and fail only the next call.

use std::sync::Arc;
use std::time::Duration;

use seawall::inspect::verify_on;
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, Trigger};
use seawall::io::{Disk, Failover, Pair};
use seawall::{Options, Wal};
use seawall_test_support::gated_disk::DEADLINE;

fn pair(machine: &SimDisk, back_after: Duration) -> Arc<dyn Disk> {
    let [first, second] = ["first", "second"].map(|name| machine.subdir(name).unwrap());
    Arc::new(Pair::new(first, second, Failover { back_after, ..Failover::NEVER }))
}

fn open(machine: &SimDisk, back_after: Duration) -> seawall::Result<Wal> {
    Options::new().segment_size(64 << 10).threads(false).open_on(pair(machine, back_after))
}

fn record(n: u8) -> [u8; 3000] {
    [n + 1; 3000]
}

fn assert_holds(wal: &Wal, records: u8) {
    let found: Vec<_> = wal.iter().map(|record| record.unwrap().payload().to_vec()).collect();
    assert!(found == (0..records).map(record).collect::<Vec<_>>(), "{} of {records}", found.len());
}

fn copies(machine: &SimDisk) -> Vec<String> {
    machine.files().into_iter().filter(|name| name.ends_with(".last")).collect()
}

/// Appends `before` records, and one more whose write fails. Returns `None` if that write was not
/// a block's, but one that prepares the next segment.
fn fail_over_after(machine: &SimDisk, before: u8, back_after: Duration) -> Option<Wal> {
    let wal = open(machine, back_after).unwrap();
    for n in 0..before {
        wal.append(record(n)).unwrap();
    }
    machine.keep_history();
    machine.plan(FaultPlan::none().with(Trigger::Nth(Call::Write, 0), Fault::Os(5)));
    wal.append(record(before)).unwrap();
    (!copies(machine).is_empty()).then_some(wal)
}

/// Zeroes the block of record `n` on the primary, as an extent that is still unwritten reads.
fn lose_block(machine: &SimDisk, n: u8) {
    for name in machine.files().iter().filter(|name| name.starts_with("first/") && name.ends_with(".seg")) {
        let mut bytes = machine.contents(name).unwrap();
        if let Some(block) =
            bytes.chunks_mut(4096).find(|page| page.get(100..2000) == Some(&record(n)[..1900]))
        {
            block.fill(0);
            machine.put(name, bytes);
            return;
        }
    }
    panic!("record {n} is not on the primary");
}

#[test]
fn block_before_an_error_is_restored_from_the_standby() {
    let mut tested = 0;
    // The lost block takes each position in its segment.
    for before in 1..36 {
        let machine = SimDisk::new();
        let Some(_wal) = fail_over_after(&machine, before, DEADLINE) else { continue };
        let crashed = machine.crash(CrashStyle::LoseAll);
        lose_block(&crashed, before - 1);
        let report = verify_on(&pair(&crashed, DEADLINE)).unwrap();
        assert!(report.is_ok() && report.foreign.is_empty(), "{before}: {report}");
        assert_holds(&open(&crashed, DEADLINE).unwrap(), before + 1);
        assert_eq!(copies(&crashed), [""; 0]);
        assert_holds(&open(&crashed.crash(CrashStyle::LoseAll), DEADLINE).unwrap(), before + 1);
        tested += 1;
    }
    assert!(tested >= 25, "{tested}");
}

#[test]
fn power_failure_while_the_block_is_saved_or_restored() {
    let styles = |seed| [CrashStyle::LoseAll, CrashStyle::KeepAll, CrashStyle::Chaos(seed)];
    let machine = SimDisk::new();
    let _wal = fail_over_after(&machine, 5, DEADLINE).unwrap();
    for call in machine.history() {
        for style in styles(call) {
            let wal = open(&machine.before(call).unwrap().crash(style), DEADLINE).unwrap();
            assert_holds(&wal, if wal.iter().count() > 5 { 6 } else { 5 });
        }
    }
    let crashed = machine.crash(CrashStyle::LoseAll);
    lose_block(&crashed, 4);
    crashed.keep_history();
    drop(open(&crashed, DEADLINE).unwrap());
    for call in crashed.history() {
        for style in styles(call) {
            assert_holds(&open(&crashed.before(call).unwrap().crash(style), DEADLINE).unwrap(), 6);
        }
    }
}

#[test]
fn copy_is_deleted_after_failback() {
    let machine = SimDisk::new();
    let wal = fail_over_after(&machine, 5, Duration::ZERO).unwrap();
    for n in 6..80 {
        wal.append(record(n)).unwrap();
    }
    assert_eq!(copies(&machine), [""; 0]);
    assert_holds(&wal, 80);
}
