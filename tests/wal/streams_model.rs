//! A seeded model test of streams, in which the environment misbehaves.
//!
//! Each seed draws its steps from a random subset of [`ACTIONS`], and applies them to a log and to
//! a plain list per stream. The invariants are those in the documentation of `seawall::streams`,
//! and each has a mutant.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use seawall::Flush;
use seawall::groups::repair::DropPlan;
use seawall::groups::{EntryKind, Field, Position, State};
use seawall::io::sim::{Rng, SECTOR, SimDisk};
use seawall::repair::{Choice, Plan, undo};
use seawall::streams::{Keep, Stream, Streams};
use seawall_test_support::search::{seeds, sized};
use seawall_test_support::{damage, golden};

use crate::streams_support::{Env, HOUR, SEGMENT, START, YEAR, fill_segments, for_an_hour};

/// Keeps everything, so its records are relocated again and again. It is never removed.
const AUDIT: &str = "audit";
const NAMES: [&str; 5] = [AUDIT, "a", "b", "c", "d"];

/// The application's own group.
const OWN: u64 = 1 << 40;

#[derive(Clone, Debug)]
struct Record {
    offsets: Range<u64>,
    payload: Vec<u8>,
    /// The true time, whatever the log's clock said.
    time: u64,
    is_corrupt: bool,
}

#[derive(Clone, Debug, Default)]
struct Model {
    /// `None` after an event that may reuse offsets. No other event may change the id.
    id: Option<u64>,
    /// The serial number of every record that leads up to `end`, trimmed ones included.
    history: Vec<u64>,
    end: u64,
    records: VecDeque<Record>,
    positions: BTreeMap<String, u64>,
}

type Models = BTreeMap<&'static str, Model>;

struct Backup {
    disk: SimDisk,
    models: Models,
}

/// The ways in which a write to a stream's group can discard the stream's newest records.
#[derive(Clone, Copy, Debug)]
enum Rewind {
    Truncate,
    Overwrite,
    Reset,
}

/// The way in which a run's clock goes wrong. The guide states what is lost if a trim runs while
/// the clock is ahead or an append while it is behind, so the model does neither.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Skew {
    None,
    AheadDuringAppends,
    BehindDuringTrims,
}

struct Run {
    rng: Rng,
    env: Env,
    handles: [Streams; 2],
    models: Models,
    ids: BTreeSet<u64>,
    /// For each id that a stream ever had, the history that a consumer has read under that id. Such
    /// a consumer keeps its offset outside the log, and may come back at any time.
    consumed: BTreeMap<u64, Vec<u64>>,
    backup: Option<Backup>,
    now: u64,
    skew: Skew,
    serial: u64,
}

fn handles(env: &Env) -> [Streams; 2] {
    let first = env.open();
    [Streams::of(first.log().clone()).unwrap(), first]
}

fn policy(name: &str) -> Keep {
    if name == AUDIT { Keep::all() } else { for_an_hour() }
}

impl Run {
    fn new(seed: u64) -> Run {
        let env = Env::new();
        let handles = handles(&env);
        let state = State::new().with(Field::ALL[11], Position::default(), b"a");
        let own = handles[0].log().create_group_with(OWN, None, state).unwrap();
        own.append(&["the application's"]).unwrap().1.wait().unwrap();
        let skew = [Skew::None, Skew::AheadDuringAppends, Skew::BehindDuringTrims][(seed % 3) as usize];
        let mut run = Run {
            rng: Rng::new(seed),
            env,
            handles,
            models: Models::new(),
            ids: BTreeSet::new(),
            consumed: BTreeMap::new(),
            backup: None,
            now: START,
            skew,
            serial: 0,
        };
        run.restart(|_| {});
        run
    }

    fn streams(&mut self) -> Streams {
        self.handles[self.rng.below(2) as usize].clone()
    }

    fn name(&mut self) -> &'static str {
        NAMES[self.rng.below(NAMES.len() as u64) as usize]
    }

    fn stream(&mut self, name: &'static str) -> Stream {
        let stream = self.streams().stream(name).unwrap();
        if !self.models.contains_key(name) {
            assert!(self.ids.insert(stream.id()), "an id was reused");
            self.models.insert(name, Model { id: Some(stream.id()), ..Model::default() });
        }
        stream
    }

    fn payload(&mut self, name: &str) -> Vec<u8> {
        self.serial += 1;
        let mut payload = format!("<record {:06}>", self.serial).into_bytes();
        payload.resize(payload.len() + if name == AUDIT { 0 } else { self.rng.below(9000) as usize }, 7);
        payload
    }

    fn record(&mut self, name: &str, offsets: Range<u64>, payload: Vec<u8>) {
        let model = self.models.get_mut(name).unwrap();
        assert!(offsets.start == model.end && !offsets.is_empty(), "{name}: {offsets:?} after {}", model.end);
        model.end = offsets.end;
        self.serial += 1;
        model.history.push(self.serial);
        model.records.push_back(Record { offsets, payload, time: self.now, is_corrupt: false });
    }

    fn advance(&mut self, seconds: u64) {
        self.now += seconds;
        self.env.set_clock(self.now);
    }

    fn append(&mut self) {
        let name = self.name();
        let stream = self.stream(name);
        let payload = self.payload(name);
        let count = 1 + self.rng.below(500);
        if self.skew == Skew::AheadDuringAppends && self.rng.below(4) == 0 {
            self.env.set_clock(self.now + 5 * YEAR);
        }
        let (offsets, ticket) = stream.write(&payload, count).unwrap();
        ticket.wait().unwrap();
        self.env.set_clock(self.now);
        self.record(name, offsets, payload);
    }

    fn write_to_the_group(&mut self) {
        let name = self.name();
        let stream = self.stream(name);
        let payload = self.payload(name);
        let log = self.streams().log().clone();
        let id = stream.group().id();
        let mut batch = log.batch();
        let next = batch.end_index(id).unwrap();
        batch.append(id, next).unwrap().push(0, EntryKind::ZERO, &[&payload]).unwrap();
        log.commit(batch).unwrap();
        let end = self.models[name].end;
        self.record(name, end..end + 1, payload);
        // This is what the loser of a race for a name submits.
        log.create_group_with(OWN + 1000, None, stream.group().state().unwrap()).unwrap_err();
    }

    fn batch(&mut self) {
        let from = self.name();
        let to = self.name();
        let source = self.stream(from);
        let target = self.stream(to);
        let payload = self.payload(to);
        let consumer = format!("consumer {}", self.rng.below(3));
        let offset = self.rng.below(self.models[from].end + 1);
        let streams = self.streams();
        let mut batch = streams.batch();
        batch.append(&target, payload.clone(), 2);
        batch.set_position(&source, &consumer, offset);
        let offsets = streams.commit(&batch).unwrap().remove(0);
        self.record(to, offsets, payload);
        self.models.get_mut(from).unwrap().positions.insert(consumer, offset);
    }

    /// Three threads create and append to one stream, while others trim and replace another stream.
    fn race(&mut self) {
        let name = self.name();
        let work = [(); 3].map(|()| (self.streams(), self.payload(name)));
        let [trimmer, remover] = &self.handles;
        let mut appended = std::thread::scope(|scope| {
            scope.spawn(|| trimmer.trim(policy).unwrap());
            scope.spawn(|| assert!(remover.stream("brief").is_ok() && remover.remove("brief").unwrap()));
            let append = |(streams, payload): (Streams, Vec<u8>)| {
                scope.spawn(move || (streams.stream(name).unwrap().append(&payload).unwrap(), payload))
            };
            work.map(append).map(|thread| thread.join().unwrap())
        });
        appended.sort();
        self.stream(name);
        appended.into_iter().for_each(|(offset, payload)| self.record(name, offset..offset + 1, payload));
        self.follow_trim(false);
    }

    fn remove(&mut self) {
        let name = self.name();
        if name == AUDIT {
            return;
        }
        let streams = self.streams();
        let existed = self.models.remove(name).is_some();
        match streams.find(name).filter(|_| self.rng.below(2) == 0) {
            // This leaves the consumer positions behind.
            Some(stream) => streams.log().remove_group(stream.group().id()).unwrap(),
            None => assert_eq!(streams.remove(name).unwrap(), existed),
        }
    }

    fn trim(&mut self) {
        let is_behind = self.skew == Skew::BehindDuringTrims && self.rng.below(2) == 0;
        if is_behind {
            self.env.set_clock(self.now - 5 * YEAR);
        }
        if self.env.quarantined() > 0 {
            // A trim restores the records of tombstones only after it has planned what to drop.
            self.streams().trim(policy).unwrap();
        }
        self.streams().trim(policy).unwrap();
        self.env.set_clock(self.now);
        self.follow_trim(self.skew == Skew::None);
    }

    /// Drops from the model what a trim has dropped, which must have expired.
    fn follow_trim(&mut self, must_be_complete: bool) {
        for (name, model) in &mut self.models {
            let stream = self.handles[0].find(name).unwrap();
            let first = stream.offsets().unwrap().start;
            let has_expired = |record: &Record| *name != AUDIT && record.time + HOUR < self.now;
            while let Some(record) = model.records.front().filter(|record| record.offsets.start < first) {
                assert!(
                    has_expired(record),
                    "{name}: {:?} of {} was dropped at {}",
                    record.offsets,
                    record.time,
                    self.now
                );
                model.records.pop_front();
            }
            // The time of a corrupt record or a tombstone is known only roughly.
            let unreadable = stream.group().corrupt_entries().unwrap();
            let is_overdue = |(record, index): &(&Record, u64)| {
                has_expired(record) && !record.is_corrupt && unreadable.iter().all(|at| at.index != *index)
            };
            let overdue = model.records.iter().zip(stream.group().indexes().unwrap()).find(is_overdue);
            assert!(!must_be_complete || overdue.is_none(), "{name}: an expired record was kept");
        }
    }

    /// Discards some of the newest records of a stream through its group.
    fn rewind(&mut self) {
        let name = self.name();
        let stream = self.stream(name);
        let how = [Rewind::Truncate, Rewind::Overwrite, Rewind::Reset][self.rng.below(3) as usize];
        let indexes = stream.group().indexes().unwrap();
        if indexes.is_empty() {
            return;
        }
        let kept = self.rng.below(indexes.end - indexes.start);
        let from = indexes.start + kept;
        let group = stream.group();
        let log = group.log();
        let payload = self.payload(name);
        let mut batch = log.batch();
        match how {
            Rewind::Truncate => batch.truncate(group.id(), from).unwrap(),
            Rewind::Overwrite => {
                batch.append(group.id(), from).unwrap().push(0, EntryKind::ZERO, &[&payload]).unwrap();
            }
            Rewind::Reset => batch.reset(group.id(), None, group.state().unwrap()).unwrap(),
        }
        log.commit(batch).unwrap();
        match how {
            Rewind::Truncate => self.follow_rewind(name, kept as usize),
            Rewind::Overwrite => {
                self.follow_rewind(name, kept as usize);
                let end = self.models[name].end;
                self.record(name, end..end + 1, payload);
            }
            Rewind::Reset => {
                let model = self.models.get_mut(name).unwrap();
                let positions = model.positions.keys().map(|consumer| (consumer.clone(), 0)).collect();
                *model = Model { positions, ..Model::default() };
            }
        }
    }

    /// Keeps only this many of a stream's records in the model. A stored position must not skip the
    /// records that will take the freed offsets.
    fn follow_rewind(&mut self, name: &str, kept: usize) {
        let model = self.models.get_mut(name).unwrap();
        model.id = None;
        model.end = model.records[kept].offsets.start;
        model.history.truncate(model.history.len() - (model.records.len() - kept));
        model.records.truncate(kept);
        model.positions.values_mut().for_each(|position| *position = model.end.min(*position));
    }

    /// Replaces all records of a stream after a trim has planned to drop some of them. The
    /// replacements have the same offsets, and have not expired.
    fn rewind_during_a_trim(&mut self) {
        let stream = self.stream("a");
        self.stream("b");
        let counts: Vec<u64> =
            self.models["a"].records.iter().map(|record| record.offsets.end - record.offsets.start).collect();
        if counts.is_empty() {
            return;
        }
        let payloads: Vec<_> = counts.iter().map(|_| self.payload(AUDIT)).collect();
        let streams = self.streams();
        let replace = || {
            let mut batch = streams.log().batch();
            batch.truncate(stream.group().id(), stream.group().indexes().unwrap().start).unwrap();
            streams.log().commit(batch).unwrap();
            let mut batch = streams.batch();
            payloads.iter().zip(&counts).for_each(|(payload, count)| batch.append(&stream, payload, *count));
            streams.commit(&batch).unwrap();
        };
        // Streams are planned in the order of their names.
        let replace_after_planning = |name: &str| {
            if name == "b" {
                replace();
            }
            policy(name)
        };
        streams.trim(replace_after_planning).unwrap();
        self.follow_rewind("a", 0);
        for (payload, count) in payloads.into_iter().zip(counts) {
            let end = self.models["a"].end;
            self.record("a", end..end + count, payload);
        }
        self.follow_trim(false);
    }

    /// Takes a backup. A restore from an archive finishes its copy in the same way.
    fn back_up(&mut self) {
        let dir = tempfile::tempdir().unwrap();
        match self.handles[0].log().backup(dir.path()) {
            Ok(_) => {}
            Err(seawall::groups::Error::Log(seawall::Error::Corruption(_))) => return,
            Err(e) => panic!("{e}"),
        }
        let disk = damage::disk_of(&golden::files_in(dir.path()));
        self.backup = Some(Backup { disk, models: self.models.clone() });
    }

    /// Replaces the log by a copy of the backup, which can be restored again later.
    fn restore(&mut self) {
        let Some(backup) = &self.backup else { return };
        let models = backup.models.clone();
        self.env.disk = backup.disk.kill();
        self.handles = handles(&self.env);
        self.roll_back_to(models);
    }

    fn roll_back_to(&mut self, models: Models) {
        self.models = models;
        self.models.values_mut().for_each(|model| model.id = None);
    }

    /// Appends a record to a stream of its own, and returns a text that only this record has.
    fn append_victim(&mut self) -> Vec<u8> {
        let needle = self.payload(AUDIT);
        self.streams().stream("victim").unwrap().append(&needle).unwrap();
        needle
    }

    /// Appends a few records, which the consumers read.
    fn append_and_consume(&mut self) {
        for _ in 0..3 {
            self.append();
        }
        self.consume();
    }

    fn has_corruption(&self) -> bool {
        !seawall::inspect::verify_on(&self.env.as_disk()).unwrap().is_ok() || !self.env.verify().is_empty()
    }

    /// Corrupts a record, and repairs the log by truncating it there.
    fn cut(&mut self) {
        if self.has_corruption() {
            // The repair would truncate at the earlier corruption.
            return;
        }
        let models = self.models.clone();
        let needle = self.append_victim();
        self.append_and_consume();
        self.restart(|env| {
            env.flip(&needle, 3);
            Plan::of(&env.as_disk(), Choice::Cut).unwrap().apply(Some(&Env::new().as_disk())).unwrap();
        });
        self.streams().remove("victim").unwrap();
        self.roll_back_to(models);
    }

    /// Drops a corrupt stream, which must not affect the others. Then undoes that repair, which
    /// discards the records appended since.
    fn undo_a_repair(&mut self) {
        if self.has_corruption() {
            // The repair would drop other streams too.
            return;
        }
        let models = self.models.clone();
        let needle = self.append_victim();
        let undo_dir = Env::new().as_disk();
        self.restart(|env| {
            env.write_footers();
            env.flip(&needle, 3);
            DropPlan::of(&env.as_disk(), &env.options()).unwrap().apply(Some(&undo_dir)).unwrap();
        });
        self.append_and_consume();
        self.restart(|env| drop(undo(&env.as_disk(), &undo_dir).unwrap()));
        self.streams().remove("victim").unwrap();
        self.roll_back_to(models);
    }

    fn restart(&mut self, while_closed: impl FnOnce(&Env)) {
        self.handles[0].log().close().unwrap();
        while_closed(&self.env);
        self.handles = handles(&self.env);
    }

    fn kill(&mut self) {
        self.env.disk = self.env.disk.kill();
        self.handles = handles(&self.env);
    }

    fn corrupt(&mut self) {
        let name = self.name();
        let draw = self.rng.draw() as usize;
        let Some(records) = self.models.get_mut(name).map(|model| &mut model.records) else { return };
        let nth = draw % records.len().max(1);
        let Some(record) = records.get_mut(nth).filter(|record| !record.is_corrupt) else { return };
        record.is_corrupt = true;
        let needle = record.payload[..15].to_vec();
        self.restart(|env| {
            env.write_footers();
            env.flip(&needle, 3);
        });
    }

    /// Makes the sectors of a record unreadable while the log grows and is trimmed. That must cost
    /// nothing, and must not stop the freeing of space.
    fn fail_reads_for_a_while(&mut self) {
        let Some(record) = self.models.get(AUDIT).and_then(|model| model.records.back()) else { return };
        let needle = record.payload.clone();
        self.restart(Env::write_footers);
        for (file, offset) in self.env.find(&needle) {
            self.env.disk.break_sector(&file, offset / SECTOR);
        }
        let streams = self.streams();
        let oldest = streams.log().wal().first_lsn();
        let live = streams.log().space().unwrap().live_bytes;
        fill_segments(&streams, &streams.stream("filler").unwrap(), (4 + 3 * live / SEGMENT) as usize);
        streams.remove("filler").unwrap();
        streams.trim(policy).unwrap();
        assert!(streams.log().wal().first_lsn() > oldest, "nothing was freed");
        self.follow_trim(false);
        self.env.disk.heal_sectors();
    }

    /// Fills the disk. Once the records have expired, trimming must make space.
    fn fill_the_disk(&mut self) {
        let all = NAMES.map(|name| self.stream(name));
        self.env.disk.set_space(Some(self.env.used_bytes() + 8 * SEGMENT));
        for n in (1..NAMES.len()).cycle() {
            let payload = self.payload(NAMES[n]);
            match all[n].submit(&payload, 1, Flush::WithNext) {
                Ok((offsets, _)) => self.record(NAMES[n], offsets, payload),
                Err(e) if e.is_full() => break,
                Err(e) => panic!("{e}"),
            }
        }
        self.handles[0].log().wal().commit(seawall::Batch::new()).unwrap();
        if self.rng.below(2) == 0 {
            self.drain_an_outbox(&all[1]);
        }
        if self.rng.below(2) == 0 {
            // This spends part of the reserve.
            match self.streams().remove("d") {
                Ok(_) => drop(self.models.remove("d")),
                // The rest of the reserve is the trim's headroom for this many groups.
                Err(e) => assert!(e.is_full() && self.streams().log().groups().len() > 16, "{e}"),
            }
        }
        match self.rng.below(3) {
            0 => self.restart(|_| {}),
            1 => self.kill(),
            _ => {}
        }
        self.advance(2 * HOUR);
        self.streams().trim(policy).unwrap();
        self.follow_trim(self.skew == Skew::None);
        let payload = self.payload("a");
        let offset = self.stream("a").append(&payload).expect("the disk is still full");
        self.record("a", offset..offset + 1, payload);
        self.env.disk.set_space(None);
    }

    /// On a full disk, a consumer tries to store its position after each message. The first and the
    /// last attempt must succeed, and together they must leave the trim enough of the reserve.
    fn drain_an_outbox(&mut self, stream: &Stream) {
        let consumer = format!("consumer {}", self.rng.below(5));
        let streams = self.streams();
        let model = self.models.get_mut(stream.name()).unwrap();
        let first = model.end.saturating_sub(40);
        // With more than 16 groups, the trim needs all of this tiny reserve until it has grown.
        let has_grown = self.env.disk.contents("reserve").unwrap().len() as u64 > SEGMENT;
        let is_spared = || !has_grown && streams.log().groups().len() > 16;
        for offset in first..=model.end {
            let mut batch = streams.batch();
            batch.set_position(stream, &consumer, offset);
            match streams.commit(&batch) {
                Ok(_) => drop(model.positions.insert(consumer.clone(), offset)),
                Err(e) if e.is_full() && ((first < offset && offset < model.end) || is_spared()) => {}
                Err(e) => panic!("cannot store position {offset} of {}: {e}", model.end),
            }
        }
    }

    /// A consumer that finds the id unchanged continues at its offset, so everything that it has
    /// read must still lead up to the stream's end.
    fn consume(&mut self) {
        for (name, model) in &mut self.models {
            let id = self.handles[0].find(name).unwrap().id();
            assert_eq!(*model.id.get_or_insert(id), id, "{name}: the id changed without a reason");
            let consumed = self.consumed.entry(id).or_default();
            assert!(model.history.starts_with(consumed), "{name}: offsets are reused under the same id");
            consumed.clone_from(&model.history);
        }
    }

    fn check(&mut self) {
        let streams = self.streams();
        let all = streams.all();
        assert!(all.iter().map(Stream::name).eq(self.models.keys().copied()), "{all:?}");
        self.consume();
        assert_eq!(streams.log().group(OWN).unwrap().indexes().unwrap(), 0..1);
        for (stream, model) in all.iter().zip(self.models.values()) {
            let first = model.records.front().map_or(model.end, |record| record.offsets.start);
            assert_eq!(stream.offsets().unwrap(), first..model.end, "{}", stream.name());
            assert_eq!(stream.positions().unwrap(), model.positions, "{}", stream.name());
            for record in &model.records {
                let read = stream.read(record.offsets.end - 1, 1).map(|mut messages| messages.remove(0));
                let expected = (!record.is_corrupt).then_some((&record.offsets, &record.payload[..]));
                assert!(
                    read.as_ref().ok().map(|m| (&m.offsets, &m.payload[..])) == expected,
                    "{}, {:?}: {:?}",
                    stream.name(),
                    record.offsets,
                    read.map(|message| message.offsets)
                );
            }
        }
    }

    /// With a correct clock and regular trims, everything expires and its space is freed.
    fn drain(&mut self) {
        for _ in 0..4 {
            self.streams().trim(policy).unwrap();
            self.follow_trim(false);
            self.advance(HOUR + 1);
        }
        assert!(self.models.iter().all(|(name, model)| *name == AUDIT || model.records.is_empty()));
        // The bound is in bytes, because each kill leaves a segment of a few pages.
        let segments = self.handles[0].log().wal().segments();
        let bytes: u64 = segments.iter().map(|segment| segment.file_bytes - segment.footer_bytes).sum();
        assert!(bytes <= 4 * SEGMENT, "{bytes} bytes are left in {} segments", segments.len());
        self.check();
    }
}

struct Action {
    name: &'static str,
    weight: usize,
    run: fn(&mut Run),
}

const fn action(name: &'static str, weight: usize, run: fn(&mut Run)) -> Action {
    Action { name, weight, run }
}

/// Every seed has the first action.
const ACTIONS: &[Action] = &[
    action("append", 12, Run::append),
    action("write to the group", 3, Run::write_to_the_group),
    action("batch", 5, Run::batch),
    action("race", 3, Run::race),
    action("remove", 2, Run::remove),
    action("trim", 5, Run::trim),
    action("advance", 5, |run| {
        let seconds = 1 + run.rng.below(5) * 500;
        run.advance(seconds);
    }),
    action("restart", 1, |run| run.restart(|_| {})),
    action("kill", 1, Run::kill),
    action("corrupt", 2, Run::corrupt),
    action("fail reads", 1, Run::fail_reads_for_a_while),
    action("fill the disk", 1, Run::fill_the_disk),
    action("rewind", 2, Run::rewind),
    action("rewind during a trim", 1, Run::rewind_during_a_trim),
    action("back up", 1, Run::back_up),
    action("restore", 2, Run::restore),
    action("cut", 1, Run::cut),
    action("undo a repair", 1, Run::undo_a_repair),
];

#[test]
fn streams_match_the_model() {
    for seed in seeds(0..sized(3, 12)) {
        let mut run = Run::new(seed);
        let others = ACTIONS[1..].iter().filter(|_| run.rng.below(3) > 0);
        let subset = ACTIONS[..1].iter().chain(others);
        let weighted: Vec<_> = subset.flat_map(|action| std::iter::repeat_n(action, action.weight)).collect();
        for step in 0..100 {
            let action = weighted[run.rng.below(weighted.len() as u64) as usize];
            println!("seed {seed}, step {step}: {}", action.name);
            (action.run)(&mut run);
            run.check();
        }
        run.drain();
    }
}
