//! Fuzzes checkpoints and replays of a plain log, with restarts, backups and repairs in between.
//!
//! A replay must return exactly the records after its checkpoint, or all that are left if a repair
//! has lost it. It may fail only after a release that came before the first checkpoint.

use seawall::error::ReplayProblem;
use seawall::format::PAGE;
use seawall::format::segment::file_name;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::repair::{Choice, Plan};
use seawall::{Compression, Error, Iter, Lsn, Options, Wal};

use super::cursor::Cursor;
use super::directory::shared;
use crate::common;

const MAX_STEPS: usize = 100;

type Records = Vec<(Lsn, Vec<u8>)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kept {
    Checkpoint(Option<Lsn>),
    /// A repair has discarded the checkpoint's record, and all from this LSN on.
    BeyondEnd(Lsn),
    /// A repair has lost the checkpoint. The state lacks the records from this LSN on.
    Lost(Lsn),
}

struct Model {
    options: Options,
    disk: SimDisk,
    wal: Wal,
    /// All records that were submitted, including the released ones.
    records: Records,
    kept: Kept,
    /// The highest LSN that was passed to `release` or `checkpoint`.
    released: Lsn,
}

/// Runs this fuzz target on one input.
pub fn run(input: &[u8]) {
    let input = &mut Cursor::new(input);
    let options = common::options()
        .block_align([4096, 512, 8][input.index(3)])
        .compression([Compression::Never, Compression::Always][usize::from(input.below(2))]);
    let disk = SimDisk::new();
    let wal = options.open_on(shared(&disk)).unwrap();
    let kept = Kept::Checkpoint(None);
    let mut model = Model { options, disk, wal, records: Vec::new(), kept, released: Lsn::ZERO };
    for _ in 0..MAX_STEPS {
        if input.is_empty() {
            break;
        }
        model.step(input);
    }
    model.check_replay();
}

fn collect(records: Iter) -> Records {
    records.map(|record| record.unwrap()).map(|record| (record.lsn(), record.payload().to_vec())).collect()
}

impl Model {
    fn step(&mut self, input: &mut Cursor<'_>) {
        match input.below(16) {
            0..=5 => self.submit(input),
            6..=8 => self.checkpoint(self.any_lsn(input)),
            9 => {
                let lsn = self.any_lsn(input);
                self.wal.release(lsn).unwrap();
                self.released = self.released.max(lsn);
            }
            10 => self.check_replay(),
            11 => {
                let lsn = self.any_lsn(input);
                self.check(Some(lsn), self.wal.replay_after(Some(lsn)));
                self.check(None, self.wal.replay_after(None));
                if let Some(Err(Error::Released { .. })) = self.wal.iter_from(lsn).next() {
                    assert!(lsn < self.wal.first_lsn());
                } else {
                    assert!(collect(self.wal.iter_from(lsn)) == self.records_from(lsn), "from {lsn}");
                }
            }
            12 | 13 => self.restart(input),
            14 => self.rebuild_superblock(),
            _ => self.truncate(input),
        }
    }

    /// A recent record's LSN, or at times an LSN near it.
    fn any_lsn(&self, input: &mut Cursor<'_>) -> Lsn {
        let record = self.records.iter().rev().take(1 + usize::from(input.below(32))).next_back();
        let lsn = record.map_or(Lsn::new(8), |(lsn, _)| *lsn);
        lsn.plus([0, 0, 0, 0, 0, 1, 16, 5000][usize::from(input.below(8))])
    }

    fn has_record(&self, lsn: Lsn) -> bool {
        self.records.iter().any(|(other, _)| *other == lsn)
    }

    fn records_from(&self, from: Lsn) -> Records {
        self.records.iter().filter(|(lsn, _)| *lsn >= from).cloned().collect()
    }

    fn submit(&mut self, input: &mut Cursor<'_>) {
        let mut batch = self.wal.batch();
        let mut pushed = Vec::new();
        for _ in 0..=input.below(3) {
            let byte = input.u8();
            let payload = vec![byte; usize::from(byte % 32) * 150];
            pushed.push((batch.push(&payload), payload));
        }
        let ticket = self.wal.submit(&batch).unwrap();
        self.records.extend(pushed.into_iter().map(|(offset, payload)| (ticket.lsn_of(offset), payload)));
        if input.below(2) == 0 {
            ticket.wait().unwrap();
        }
    }

    fn checkpoint(&mut self, lsn: Lsn) {
        let is_covered = matches!(self.kept, Kept::Checkpoint(kept) if Some(lsn) <= kept);
        let is_valid = self.has_record(lsn) && lsn >= self.wal.first_lsn();
        match self.wal.checkpoint(lsn) {
            Ok(()) if is_covered => {}
            Ok(()) if is_valid => {
                self.kept = Kept::Checkpoint(Some(lsn));
                self.released = self.released.max(lsn);
            }
            Err(Error::NotFound { .. } | Error::Released { .. }) if !is_covered && !is_valid => {}
            wrong => panic!("a checkpoint at {lsn} after {:?}: {wrong:?}", self.kept),
        }
    }

    fn check_replay(&self) {
        match (self.kept, self.wal.replay()) {
            (Kept::Checkpoint(None), replay) => self.check(None, replay),
            (Kept::Checkpoint(checkpoint), Ok(replay)) => self.check(checkpoint, Ok(replay)),
            (Kept::BeyondEnd(end), Ok(replay)) => assert!(collect(replay) == self.records_from(end)),
            (Kept::Lost(needed), Ok(replay)) => {
                let replayed = collect(replay);
                assert!(replayed == self.records_from(self.wal.first_lsn()));
                assert!(replayed.ends_with(&self.records_from(needed)));
            }
            (kept, wrong) => panic!("{kept:?}: {wrong:?}"),
        }
    }

    fn check(&self, checkpoint: Option<Lsn>, replay: Result<Iter, Error>) {
        let is_record = checkpoint.is_none_or(|lsn| self.has_record(lsn));
        match replay {
            Ok(records) if is_record => {
                let expected = self.records_from(checkpoint.map_or(Lsn::ZERO, |lsn| lsn.plus(1)));
                assert!(collect(records) == expected, "wrong records after {checkpoint:?}");
            }
            Err(Error::Replay { .. }) if !is_record => {}
            Err(Error::Replay { problem: ReplayProblem::Released { .. }, .. })
                if checkpoint.unwrap_or_default() < self.released => {}
            wrong => panic!("a replay after {checkpoint:?}: {wrong:?}"),
        }
    }

    fn reopen_on(&mut self, disk: SimDisk) {
        self.wal = self.options.open_on(shared(&disk)).unwrap();
        self.disk = disk;
    }

    fn restart(&mut self, input: &mut Cursor<'_>) {
        self.wal.sync().unwrap();
        let disk = match input.below(4) {
            0 => self.disk.kill(),
            1 => self.disk.crash(CrashStyle::LoseAll),
            2 => self.closed(),
            _ => {
                let backup = SimDisk::new();
                self.wal.capture().unwrap().copy_to(shared(&backup)).unwrap().finish().unwrap();
                backup
            }
        };
        self.reopen_on(disk);
        self.check_replay();
    }

    fn closed(&self) -> SimDisk {
        self.wal.close().unwrap();
        self.disk.kill()
    }

    fn rebuild_superblock(&mut self) {
        if self.wal.segments().is_empty() {
            return;
        }
        let oldest = self.wal.segments().first().map(|segment| segment.id);
        let disk = self.closed();
        disk.take("superblock").unwrap();
        if disk.take("checkpointed").is_some() {
            disk.put("checkpointed", []);
        }
        let plan = Plan::of(&shared(&disk), Choice::RebuildSuperblock { owner: None, oldest });
        plan.unwrap().apply(Some(&shared(&SimDisk::new()))).unwrap();
        match self.kept {
            Kept::Checkpoint(Some(lsn)) => self.kept = Kept::Lost(lsn.plus(1)),
            Kept::BeyondEnd(end) => self.kept = Kept::Lost(end),
            Kept::Checkpoint(None) | Kept::Lost(_) => {}
        }
        self.reopen_on(disk);
    }

    /// Corrupts a segment, and lets a repair truncate the log there. Later records reuse its LSNs.
    fn truncate(&mut self, input: &mut Cursor<'_>) {
        self.wal.sync().unwrap();
        let segments = self.wal.segments();
        // A repair refuses to leave nothing, so the first segment stays intact.
        let Some(segment) = segments.iter().skip(1).rev().nth(usize::from(input.below(2))) else { return };
        let before = segments[0].first_lsn..segment.first_lsn;
        if !self.records.iter().any(|(lsn, _)| before.contains(lsn)) {
            return;
        }
        let disk = self.closed();
        let name = file_name(segment.id, segment.first_lsn);
        let mut bytes = disk.contents(&name).unwrap();
        // No checkpoint covers the header page.
        bytes[PAGE] ^= 1;
        disk.put(&name, bytes);
        Plan::of(&shared(&disk), Choice::Cut).unwrap().apply(Some(&shared(&SimDisk::new()))).unwrap();
        self.records.retain(|(lsn, _)| *lsn < segment.first_lsn);
        if matches!(self.kept, Kept::Checkpoint(Some(lsn)) | Kept::BeyondEnd(lsn) if lsn >= segment.first_lsn)
        {
            self.kept = Kept::BeyondEnd(segment.first_lsn);
        }
        self.reopen_on(disk);
    }
}
