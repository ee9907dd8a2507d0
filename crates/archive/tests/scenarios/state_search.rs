//! A random search: a program is killed and restored again and again, from any copy of its state,
//! to any point of its history.
//!
//! A restore may succeed only if it has all that the log had when the state was copied, and then it
//! must, unless the copy's time is ambiguous. Its replay has every record that the state lacks.

use std::sync::Arc;

use seawall::io::sim::{Rng, SimDisk};
use seawall::{Lsn, Wal};
use seawall_archive::{Archiver, Error, Moment, Plan, StateAge};
use seawall_test_support::search::seeds;

use crate::world::{World, at, replayed};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Record {
    second: i64,
    lsn: Lsn,
}

struct StateCopy {
    age: StateAge,
    /// All records of the log at the time of the copy.
    log: Vec<Record>,
    /// How many of them the state includes.
    saved: usize,
    /// Whether the log had not been written since a restore, so that its timeline had not begun.
    is_between_timelines: bool,
}

impl StateCopy {
    /// Whether the archive may be unable to tell from the copy's time that it fits.
    fn is_ambiguous(&self, moment: Moment) -> bool {
        match (&self.age, moment) {
            (StateAge::At(time), Moment::At(target)) if target < *time => true,
            (StateAge::At(_), _) => self.is_between_timelines,
            _ => false,
        }
    }
}

struct Process {
    archiver: Archiver,
    wal: Wal,
    disk: SimDisk,
}

impl Process {
    fn start(world: &World, disk: SimDisk) -> Process {
        let options = world.options().segment_size(16 << 10).block_align(256);
        let wal = options.open_on(Arc::new(disk.clone())).unwrap();
        Process { archiver: world.archiver(&wal).keep_until_saved(1 << 30).unwrap(), wal, disk }
    }
}

fn pick(rng: &mut Rng, len: usize) -> usize {
    rng.below(len as u64).try_into().unwrap()
}

/// Returns the number of restores that succeeded.
fn search(seed: u64) -> usize {
    let mut rng = Rng::new(seed);
    let world = World::new();
    let mut process = Process::start(&world, SimDisk::new());
    let mut log = Vec::<Record>::new();
    let mut saved = 0;
    let mut is_between_timelines = false;
    let mut copies = vec![StateCopy { age: StateAge::Empty, log: Vec::new(), saved, is_between_timelines }];
    // The log after each second in which it was written, on whichever timeline.
    let mut writes = Vec::<(i64, Vec<Record>)>::new();
    let mut restores = 0;
    for second in 1..150 {
        world.set_clock(second);
        match rng.below(16) {
            0 | 1 if saved < log.len() => {
                saved += 1 + pick(&mut rng, log.len() - saved);
                process.wal.checkpoint(log[saved - 1].lsn).unwrap();
            }
            2 | 3 => assert_eq!(process.archiver.save().unwrap().last_gap, None, "seed {seed}"),
            4 => {
                let disk = process.disk.kill();
                drop(process);
                process = Process::start(&world, disk);
            }
            5 => copies.push(StateCopy {
                age: world.backup(&process.wal),
                log: log.clone(),
                saved,
                is_between_timelines,
            }),
            6 => copies.push(StateCopy {
                age: StateAge::At(at(second)),
                log: log.clone(),
                saved,
                is_between_timelines,
            }),
            7 | 8 if !log.is_empty() => {
                process.archiver.save().unwrap();
                let copy = &copies[pick(&mut rng, copies.len())];
                let last = log.len() - 1 - pick(&mut rng, log.len().min(12));
                let (moment, target) = match rng.below(3) {
                    0 => (Moment::Latest, log.clone()),
                    1 => (Moment::Below(log[last].lsn.plus(1)), log[..=last].to_vec()),
                    _ => {
                        let (second, then) = &writes[writes.len() - 1 - pick(&mut rng, writes.len().min(12))];
                        (Moment::At(at(*second)), then.clone())
                    }
                };
                let context = format!("seed {seed}, second {second}: {moment:?} for {:?}", copy.age);
                let fits = target.starts_with(&copy.log);
                let plan = match Plan::new(&*world.store, moment).unwrap().for_state(&copy.age) {
                    Ok(plan) => plan,
                    Err(Error::State(_)) if !fits || copy.is_ambiguous(moment) => continue,
                    Err(e) => panic!("{context}: {e}"),
                };
                assert!(fits, "{context}");
                let disk = SimDisk::new();
                match plan.restore_on(Arc::new(disk.clone()), |_| {}) {
                    // A killed process takes the ends of its batches with it.
                    Err(Error::SplitsBatch { .. }) => continue,
                    restored => _ = restored.expect(&context),
                }
                drop(process);
                process = Process::start(&world, disk);
                log = target;
                saved = copy.saved;
                let seconds: Vec<i64> = log.iter().map(|record| record.second).collect();
                let replay = replayed(&process.wal);
                assert!(
                    seconds.ends_with(&replay) && replay.len() >= log.len() - saved,
                    "{context}: {replay:?}"
                );
                is_between_timelines = true;
                restores += 1;
            }
            _ => {
                // Two batches share a block, so that a restore can end between them.
                let submit = |_| {
                    let mut batch = process.wal.batch();
                    batch.push(second.to_le_bytes().repeat(300));
                    process.wal.submit(&batch).unwrap()
                };
                let tickets: Vec<_> = (0..=rng.below(2)).map(submit).collect();
                process.wal.sync().unwrap();
                let written = process.wal.iter().map(|record| record.unwrap().lsn());
                let written: Vec<Lsn> = written.collect();
                log.extend(
                    written[written.len() - tickets.len()..].iter().map(|lsn| Record { second, lsn: *lsn }),
                );
                is_between_timelines = false;
                writes.push((second, log.clone()));
            }
        }
    }
    process.archiver.save().unwrap();
    assert_eq!(seawall_archive::status(&*world.store).unwrap().gaps, [], "seed {seed}");
    restores
}

#[test]
fn a_restore_fits_every_copy_of_the_state_or_is_refused() {
    let restores: usize = seeds(0..6).map(search).sum();
    assert!(restores >= 18, "{restores}");
}
