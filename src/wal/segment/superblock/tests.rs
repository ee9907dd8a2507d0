//! Tests of the two superblock slots after I/O failures, process kills and power failures.

use super::*;
use crate::error::LogUuid;
use crate::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, Trigger};

const END: Lsn = Lsn::new(4096);

/// Performs an update that hits a full disk after writing one of the two slots.
fn half_written(superblock: &mut SuperblockFile, disk: &SimDisk) {
    let full = Fault::Error(std::io::ErrorKind::StorageFull);
    disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Write, 1), full));
    assert!(superblock.update(|sb| sb.durable = END).unwrap_err().is_full());
    assert_eq!(slots_with_the_end(disk), 1);
}

fn slots_with_the_end(disk: &SimDisk) -> usize {
    let bytes = disk.contents(FILE_NAME).unwrap();
    let (pages, _) = bytes.as_chunks::<PAGE>();
    pages.iter().filter(|page| Superblock::decode(page).unwrap().durable == END).count()
}

fn as_disk(disk: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

fn new_log(disk: &SimDisk) -> SuperblockFile {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    SuperblockFile::create(&Dirs::single(&disk), Superblock::of_new_log(LogUuid([7; 16]))).unwrap()
}

#[test]
fn retrying_a_half_written_update_writes_both_slots() {
    let disk = SimDisk::new();
    let mut superblock = new_log(&disk);
    half_written(&mut superblock, &disk);
    superblock.update(|sb| sb.durable = END).unwrap();
    assert_eq!(slots_with_the_end(&disk), 2);
}

#[test]
fn a_half_written_update_is_completed_on_the_standby() {
    let first = SimDisk::new();
    let second = SimDisk::new();
    let mut superblock = new_log(&first);
    superblock.join(&as_disk(&first), &as_disk(&second)).unwrap();
    half_written(&mut superblock, &first);
    superblock.switch_to(Side::Standby);
    superblock.update(|sb| sb.durable = END).unwrap();
    assert_eq!(slots_with_the_end(&second), 2);
}

/// A crash tore the second slot, and the process that repairs it is killed before its sync. Both
/// slots then read as valid, but only the first is durable.
#[test]
fn a_repaired_slot_is_not_relied_on_before_its_sync() {
    for seed in 0..200 {
        let disk = SimDisk::new();
        new_log(&disk);
        let mut torn = disk.contents(FILE_NAME).unwrap();
        torn[PAGE..].fill(7);
        disk.put(FILE_NAME, torn);
        let settle = |disk: &SimDisk, trigger, fault| {
            let found = SuperblockFile::find(&Dirs::single(&as_disk(disk)), Access::ReadWrite).unwrap();
            let FoundSuperblock::Some(mut superblock) = found else { panic!("there is one") };
            disk.plan(FaultPlan::none().with(trigger, fault));
            superblock.settle().unwrap_err();
        };
        settle(&disk, Trigger::Nth(Call::Sync, 0), Fault::PowerOff);
        let disk = disk.kill();
        settle(&disk, Trigger::Nth(Call::Sync, 0), Fault::PowerOff);
        let disk = disk.crash(CrashStyle::Chaos(seed));
        SuperblockFile::read(&as_disk(&disk)).unwrap_or_else(|e| panic!("{seed}: {e}"));
    }
}

/// An update that is retried after a full disk must not make both slots read the same while the
/// second is not durable yet.
#[test]
fn a_failed_update_does_not_copy_the_first_slot_to_the_second() {
    let disk = SimDisk::new();
    let mut superblock = new_log(&disk);
    let full = Fault::Error(std::io::ErrorKind::StorageFull);
    disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Write, 0), full));
    assert!(superblock.update(|sb| sb.durable = END).unwrap_err().is_full());
    disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Sync, 0), Fault::PowerOff));
    superblock.write_again().unwrap_err();
    let bytes = disk.kill().contents(FILE_NAME).unwrap();
    let (pages, _) = bytes.as_chunks::<PAGE>();
    let [first, second] = [0, 1].map(|slot| Superblock::decode(&pages[slot]).unwrap().sequence);
    assert!(second > first, "{second} {first}");
}

/// The peer directory records that the newest slot is durable. If that slot were rewritten, a power
/// failure could leave an older state than the peer has recorded.
#[test]
fn the_slot_that_the_peer_relies_on_is_not_overwritten() {
    let first = SimDisk::new();
    let second = SimDisk::new();
    let disks: [Arc<dyn Disk>; 2] = [Arc::new(first.clone()), Arc::new(second.clone())];
    let mut superblock = new_log(&first);
    superblock.join(&disks[0], &disks[1]).unwrap();
    let older = first.contents(FILE_NAME).unwrap();
    superblock.update(|sb| sb.durable = END).unwrap();
    superblock.switch_to(Side::Standby);
    superblock.update(|sb| sb.owner = Some(1)).unwrap();
    // The slot written last was only in the page cache.
    let mut found = first.contents(FILE_NAME).unwrap();
    found[..PAGE].copy_from_slice(&older[..PAGE]);
    first.put(FILE_NAME, found);

    let [one, other] = disks;
    let pair = Dirs::from(Pair::new(one, other, crate::io::Failover::NEVER));
    let FoundSuperblock::Some(mut superblock) = SuperblockFile::find(&pair, Access::ReadWrite).unwrap()
    else {
        panic!("there is one");
    };
    superblock.switch_to(Side::Primary);
    first.plan(FaultPlan::none().with(Trigger::Nth(Call::Write, 0), Fault::PowerOff));
    superblock.settle().unwrap_err();
    let written = first.trace().into_iter().rfind(|call| call.contains(" write ")).unwrap();
    assert!(written.contains("at 0 of"), "{written}");
}

/// The newest content was on the standby because the primary was full, and the next write to the
/// primary fails too.
#[test]
fn a_failed_detach_does_not_mark_the_primary_as_a_standby() {
    let first = SimDisk::new();
    let second = SimDisk::new();
    let mut superblock = new_log(&first);
    superblock.join(&as_disk(&first), &as_disk(&second)).unwrap();
    superblock.switch_to(Side::Standby);
    superblock.update(|sb| sb.durable = END).unwrap();
    first.plan(FaultPlan::none().with(Trigger::Nth(Call::Write, 0), Fault::Os(5)));
    superblock.part().unwrap_err();
    superblock.update(|sb| sb.owner = Some(1)).unwrap();
    let found = SuperblockFile::read(&as_disk(&first)).unwrap();
    assert_eq!((found.durable, found.owner, found.other), (END, Some(1), None));
    assert!(superblock.part().is_ok());
}

#[test]
fn a_failed_attach_does_not_block_another_standby() {
    let [first, second, third] = [(); 3].map(|()| SimDisk::new());
    let mut superblock = new_log(&first);
    first.plan(FaultPlan::none().with(Trigger::Nth(Call::Write, 1), Fault::Os(5)));
    superblock.join(&as_disk(&first), &as_disk(&second)).unwrap_err();
    superblock.part().unwrap();
    superblock.join(&as_disk(&first), &as_disk(&third)).unwrap();
    assert_eq!(third.files(), [FILE_NAME]);
    superblock.switch_to(Side::Standby);
    superblock.update(|sb| sb.durable = END).unwrap();
    assert_eq!(slots_with_the_end(&third), 2);
}
