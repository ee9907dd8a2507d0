//! A seeded model test of streams, in which the environment misbehaves.
//!
//! Random steps (concurrent creations, appends and trims, batches, direct writes to groups,
//! removals, kills, wrong clocks, corruption, read errors, a full disk) are applied to a log and to
//! a plain list per stream. The invariants are those in the documentation of `seawall::streams`,
//! and each has a mutant. `SEAWALL_SEEDS` sets the number of seeds.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use seawall::Flush;
use seawall::groups::{EntryKind, Field, Position, State};
use seawall::io::sim::{Rng, SECTOR};
use seawall::streams::{Keep, Stream, Streams};

use crate::streams_support::{Env, HOUR, SEGMENT, START, YEAR, fill_segments, for_an_hour};

/// Keeps everything, so its records are relocated again and again. It is never removed.
const AUDIT: &str = "audit";
const NAMES: [&str; 5] = [AUDIT, "a", "b", "c", "d"];

/// The application's own group.
const OWN: u64 = 1 << 40;

#[derive(Debug)]
struct Record {
    offsets: Range<u64>,
    payload: Vec<u8>,
    /// The true time, whatever the log's clock said.
    time: u64,
    is_corrupt: bool,
}

#[derive(Debug, Default)]
struct Model {
    id: u64,
    end: u64,
    records: VecDeque<Record>,
    positions: BTreeMap<String, u64>,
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
    models: BTreeMap<&'static str, Model>,
    ids: BTreeSet<u64>,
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
        let (models, ids) = Default::default();
        let mut run = Run { rng: Rng::new(seed), env, handles, models, ids, now: START, skew, serial: 0 };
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
            self.models.insert(name, Model { id: stream.id(), ..Model::default() });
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
        model.records.push_back(Record { offsets, payload, time: self.now, is_corrupt: false });
    }

    fn advance(&mut self, seconds: u64) {
        self.now += seconds;
        self.env.set_clock(self.now);
    }

    fn append(&mut self) {
        let name = self.name();
        let (stream, payload, count) = (self.stream(name), self.payload(name), 1 + self.rng.below(500));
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
        let (stream, payload, log) = (self.stream(name), self.payload(name), self.streams().log().clone());
        let (id, mut batch) = (stream.group().id(), log.batch());
        let next = batch.end_index(id).unwrap();
        batch.append(id, next).unwrap().push(0, EntryKind::ZERO, &[&payload]).unwrap();
        log.commit(batch).unwrap();
        let end = self.models[name].end;
        self.record(name, end..end + 1, payload);
        // This is what the loser of a race for a name submits.
        log.create_group_with(OWN + 1000, None, stream.group().state().unwrap()).unwrap_err();
    }

    fn batch(&mut self) {
        let (from, to) = (self.name(), self.name());
        let (source, target, payload) = (self.stream(from), self.stream(to), self.payload(to));
        let (consumer, offset) =
            (format!("consumer {}", self.rng.below(3)), self.rng.below(self.models[from].end + 1));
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
        let (streams, existed) = (self.streams(), self.models.remove(name).is_some());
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
        self.streams().trim(policy).unwrap();
        self.env.set_clock(self.now);
        self.follow_trim(self.skew == Skew::None);
    }

    /// Drops from the model what a trim has dropped, which must have expired.
    fn follow_trim(&mut self, must_be_complete: bool) {
        for (name, model) in &mut self.models {
            let first = self.handles[0].find(name).unwrap().offsets().unwrap().start;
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
            // The time of a corrupt record is known only roughly.
            let overdue = model.records.iter().find(|record| has_expired(record) && !record.is_corrupt);
            assert!(!must_be_complete || overdue.is_none(), "{name}: an expired record was kept");
        }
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
        let (name, draw) = (self.name(), self.rng.draw() as usize);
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
            // This spends part of the reserve.
            self.streams().remove("d").unwrap();
            self.models.remove("d");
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

    fn check(&mut self) {
        let streams = self.streams();
        let all = streams.all();
        let expected: Vec<_> = self.models.iter().map(|(name, model)| (*name, model.id)).collect();
        assert_eq!(all.iter().map(|stream| (stream.name(), stream.id())).collect::<Vec<_>>(), expected);
        assert_eq!(streams.log().group(OWN).unwrap().indexes().unwrap(), 0..1);
        for (stream, model) in all.iter().zip(self.models.values()) {
            let first = model.records.front().map_or(model.end, |record| record.offsets.start);
            assert_eq!(stream.offsets().unwrap(), first..model.end, "{}", stream.name());
            assert_eq!(stream.positions().unwrap(), model.positions, "{}", stream.name());
            for record in &model.records {
                let read = stream.read(record.offsets.end - 1, 1).ok().map(|mut messages| messages.remove(0));
                let expected = (!record.is_corrupt).then_some((&record.offsets, &record.payload[..]));
                assert!(
                    read.as_ref().map(|m| (&m.offsets, &m.payload[..])) == expected,
                    "{:?}",
                    record.offsets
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
        let segments = self.handles[0].log().wal().segments().len();
        assert!(segments <= 4, "{segments} segments are left");
        self.check();
    }
}

#[test]
fn streams_match_the_model() {
    let seeds = std::env::var("SEAWALL_SEEDS").map_or(6, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        let mut run = Run::new(seed);
        for step in 0..120 {
            let draw = run.rng.below(41);
            println!("seed {seed}, step {step}: {draw}");
            match draw {
                0..12 => run.append(),
                12..15 => run.write_to_the_group(),
                15..20 => run.batch(),
                20..23 => run.race(),
                23..25 => run.remove(),
                25..30 => run.trim(),
                30..35 => run.advance(1 + draw % 5 * 500),
                35 => run.restart(|_| {}),
                36 => run.kill(),
                37..39 => run.corrupt(),
                39 => run.fail_reads_for_a_while(),
                _ => run.fill_the_disk(),
            }
            run.check();
        }
        run.drain();
    }
}
