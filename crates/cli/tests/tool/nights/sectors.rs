//! A lost sector of live entries is repaired within its segment, like a flipped byte.

use raft::eraftpb::{ConfState, Entry, HardState};
use seawall::groups::repair::RepairPlan;
use seawall::io::sim::{Rng, SimDisk};
use seawall::repair::{Consent, Diagnosis, Request};
use seawall::{LogView, Options};
use seawall_test_support::search;

use super::contents::{Contents, Layer, Log};
use super::simulated::{files, on};

const SEGMENT: u64 = 128 << 10;

fn open(node: u64, disk: &SimDisk) -> Log {
    Log::open(Layer::Raft, node, Options::new().segment_size(SEGMENT).threads(false), on(disk)).unwrap()
}

/// A log in which each commit has entries and HardStates of some groups, as a multi-raft node
/// writes.
fn member(node: u64, seed: u64) -> (SimDisk, Contents) {
    let mut rng = Rng::new(seed);
    let disk = SimDisk::new();
    let member = open(node, &disk);
    let Log::Raft(log) = &member else { unreachable!() };
    let groups = 1 + rng.below(12);
    let longest = [60, 1000, 6000][rng.below(3) as usize];
    (0..groups).for_each(|id| drop(log.create_group(id, ConfState::from((vec![1, 2, 3], vec![]))).unwrap()));
    while log.wal().segments().len() < 8 {
        let mut batch = log.batch();
        let first = rng.below(groups);
        for id in first..=first + rng.below(groups - first) {
            let last = log.group(id).unwrap().recovered().last_index;
            let mut entries = vec![Entry::default(); 1 + rng.below(3) as usize];
            for (entry, index) in entries.iter_mut().zip(last + 1..) {
                entry.index = index;
                entry.term = 1;
                entry.data = vec![rng.draw() as u8 | 1; rng.below(longest) as usize].into();
            }
            let mut hard = HardState::default();
            hard.term = 1;
            hard.commit = last;
            batch.append(id, &entries).unwrap();
            batch.set_hard_state(id, &hard).unwrap();
            if rng.below(4) == 0 {
                batch.set_applied(id, last, last.min(1)).unwrap();
            }
        }
        log.commit(batch).unwrap();
    }
    let contents = member.contents();
    member.close();
    (disk, contents)
}

/// Repairs the log, and returns the space that its plan has stated.
fn repair(disk: &SimDisk, peer: &SimDisk) -> u64 {
    let request = Request { sources: vec![on(peer)], ..Request::default() };
    let diagnosis = Diagnosis::locked(&on(disk), request).unwrap();
    let mut plan = RepairPlan::of(diagnosis, Some(seawall::raft::repair::rules())).unwrap();
    assert!(!plan.has_loss());
    let needed = plan.space_needed(Consent::Lossless).unwrap();
    plan.apply(Consent::Lossless, None).unwrap();
    needed.undo + needed.log
}

#[test]
fn a_lost_sector_needs_no_more_space_than_a_flipped_byte() {
    let mut sectors = 0;
    let mut in_place = 0;
    for seed in search::seeds(0..6) {
        let (intact, contents) = member(1, seed);
        let (peer, _) = member(2, seed);
        let view = LogView::open_on(&on(&intact)).unwrap();
        let mut rng = Rng::new(seed);
        for _ in 0..6 {
            let segment = &view.segments()[1 + rng.below(5) as usize];
            let size = [512, 4096][rng.below(2) as usize];
            let heads: Vec<_> = segment.heads().map(Result::unwrap).collect();
            let record = heads[rng.below(heads.len() as u64) as usize].lsn;
            let offset = seawall::format::DATA_START + record.distance_from(segment.first_lsn()).unwrap();
            let disk = intact.kill();
            let mut bytes = disk.contents(segment.file_name()).unwrap();
            bytes[offset as usize / size * size..][..size].fill([0, 0xa5][rng.below(2) as usize]);
            disk.put(segment.file_name(), bytes);
            let corrupt = files(&disk);

            let needed = repair(&disk, &peer);
            sectors += 1;
            // The undo copies are the corrupt segment, the newest ones and the superblock.
            in_place += u32::from(needed < 5 * SEGMENT);
            assert!(seawall::inspect::verify_on(&on(&disk)).unwrap().is_ok(), "seed {seed}, offset {offset}");
            assert!(open(1, &disk.kill()).contents() == contents, "seed {seed}, offset {offset}");
            if needed < 5 * SEGMENT {
                // Without the footer, the next open has only the rebuilt records.
                let scanned = disk.kill();
                let mut bytes = scanned.contents(segment.file_name()).unwrap();
                bytes[segment.used_bytes() as usize..].fill(0);
                scanned.put(segment.file_name(), bytes);
                assert!(open(1, &scanned).contents() == contents, "seed {seed}, offset {offset}");
            }
            seawall::repair::undo(&on(&disk), &on(&disk).open_dir("repair-1").unwrap()).unwrap();
            assert!(files(&disk) == corrupt, "seed {seed}, offset {offset}");
        }
    }
    println!("{in_place} of {sectors} sectors were repaired in place");
    assert!(in_place * 4 >= sectors * 3, "{in_place} of {sectors}");
}
