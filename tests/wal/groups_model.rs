//! Model test of `GroupLog`: after any operations and reopens, the log matches the model. Groups
//! start at index 0 or after any entry, and are truncated, purged beyond their end and reset. They
//! and the log have keys, and some batches are merged from two parts. Segments are small, so purges
//! relocate and release constantly.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestRunner};
use seawall::groups::inspect::GroupView;
use seawall::groups::{
    EntryKind, Error, Field, GroupLog, GroupOptions, KeyScope, Position, ScanOrder, Space, State, WriteBatch,
};
use seawall::io::sim::SimDisk;
use seawall::{Flush, LogView, Options};
use seawall_test_support::search::cases;

const SEGMENT: u64 = 32 << 10;

fn options(segment: u64) -> GroupOptions {
    let wal = Options::new()
        .segment_size(segment)
        .block_align(512)
        .mmap(false)
        .threads(false)
        .idle_marker(Duration::from_hours(1));
    GroupOptions::new().wal(wal)
}

fn open(disk: &SimDisk) -> GroupLog {
    options(SEGMENT).open_on(Arc::new(disk.clone())).unwrap()
}

/// The expected state of a group.
#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    before: Option<Position>,
    entries: Vec<(u64, u8, Vec<u8>)>,
    fields: BTreeMap<Field, (Position, Vec<u8>)>,
    keys: Keys,
}

type Keys = BTreeMap<Vec<u8>, Vec<u8>>;

/// The expected state of the log.
#[derive(Clone, Debug, Default, PartialEq)]
struct Models {
    groups: BTreeMap<u64, Model>,
    log_keys: Keys,
}

impl Model {
    fn first(&self) -> u64 {
        self.before.map_or(0, |before| before.index + 1)
    }

    fn end(&self) -> u64 {
        self.first() + self.entries.len() as u64
    }

    fn term(&self, index: u64) -> Option<u64> {
        match self.before {
            Some(before) if before.index == index => Some(before.term),
            _ => self.entries.get(usize::try_from(index.checked_sub(self.first())?).unwrap()).map(|e| e.0),
        }
    }

    fn truncate(&mut self, from: u64) {
        self.entries.truncate(usize::try_from(from - self.first()).unwrap());
    }

    fn purge(&mut self, to: Position) {
        if to.index < self.first() {
            return;
        }
        let gone = (to.index + 1 - self.first()).min(self.entries.len() as u64);
        self.entries.drain(..usize::try_from(gone).unwrap());
        self.before = Some(to);
    }
}

#[derive(Clone, Debug)]
enum Op {
    Create {
        after: Option<(u64, u64)>,
    },
    Remove,
    Append {
        back: u64,
        count: u64,
        term: u64,
        kind: u8,
        size: usize,
    },
    Truncate {
        back: u64,
    },
    Purge {
        at: u64,
        beyond: u64,
        term: u64,
    },
    Reset {
        after: Option<(u64, u64)>,
        field: u8,
    },
    Set {
        field: u8,
        at: (u64, u64),
        size: usize,
    },
    /// Puts a value of this size, or deletes the key.
    Key {
        is_of_log: bool,
        key: usize,
        size: Option<usize>,
    },
}

fn op() -> impl Strategy<Value = Op> {
    let position = || proptest::option::of((0u64..40, 0u64..4));
    prop_oneof![
        2 => position().prop_map(|after| Op::Create { after }),
        1 => Just(Op::Remove),
        9 => (0u64..4, 0u64..6, 0u64..4, 0u8..32, 0usize..700)
            .prop_map(|(back, count, term, kind, size)| Op::Append { back, count, term, kind, size }),
        2 => (0u64..6).prop_map(|back| Op::Truncate { back }),
        3 => (0u64..12, 0u64..4, 0u64..4).prop_map(|(at, beyond, term)| Op::Purge { at, beyond, term }),
        1 => (position(), 0u8..12).prop_map(|(after, field)| Op::Reset { after, field }),
        3 => (0u8..12, (0u64..100, 0u64..5), 0usize..60)
            .prop_map(|(field, at, size)| Op::Set { field, at, size }),
        8 => (proptest::bool::weighted(0.3), 0usize..5, proptest::option::weighted(0.7, 0usize..700))
            .prop_map(|(is_of_log, key, size)| Op::Key { is_of_log, key, size }),
    ]
}

#[derive(Clone, Debug)]
enum Step {
    Batch(Vec<(u64, Op)>, bool),
    /// Three lists of operations. The first two are staged apart and merged, and the third is then
    /// added.
    Merged([Vec<(u64, Op)>; 3]),
    /// Two concurrent batches that set the same field.
    Conflict(u64),
    Purge,
    Reopen,
    Kill,
}

fn step() -> impl Strategy<Value = Step> {
    // The keys of group 0 have the same stream in their labels as those of no group.
    let ops = |most| proptest::collection::vec((0u64..5, op()), 1..most);
    prop_oneof![
        12 => (ops(6), any::<bool>()).prop_map(|(ops, lazy)| Step::Batch(ops, lazy)),
        4 => [ops(4), ops(4), ops(3)].prop_map(Step::Merged),
        2 => (0u64..5).prop_map(Step::Conflict),
        3 => Just(Step::Purge),
        1 => Just(Step::Reopen),
        1 => Just(Step::Kill),
    ]
}

fn position(at: Option<(u64, u64)>) -> Option<Position> {
    at.map(|(index, term)| Position { index, term })
}

fn bytes(size: usize, seed: u64) -> Vec<u8> {
    (0..size as u64).map(|n| (n.wrapping_mul(31) ^ seed).to_le_bytes()[0]).collect()
}

fn write_key(batch: &mut WriteBatch, scope: KeyScope, keys: &mut Keys, key: usize, size: Option<usize>) {
    let key = bytes(key, 7);
    match size.map(|size| bytes(size, batch.size_in_log())) {
        Some(value) => {
            batch.put(scope, &key, &value).unwrap();
            keys.insert(key, value);
        }
        None => {
            batch.delete(scope, &key).unwrap();
            keys.remove(&key);
        }
    }
}

/// Stages operations in the batch, and applies them to the model.
fn stage(batch: &mut WriteBatch, models: &mut Models, ops: &[(u64, Op)]) {
    let Models { groups: after, log_keys } = models;
    for (id, op) in ops {
        let known = after.get(id).cloned();
        let (first, end) = known.as_ref().map_or((0, 0), |m| (m.first(), m.end()));
        match (op, known) {
            (Op::Key { is_of_log: true, key, size }, _) => {
                write_key(batch, KeyScope::Log, log_keys, *key, *size)
            }
            (Op::Create { after: at }, None) => {
                batch.create_group(*id, position(*at), State::new()).unwrap();
                after.insert(*id, Model { before: position(*at), ..Model::default() });
            }
            (Op::Create { after: at }, Some(_)) => {
                let refused = batch.create_group(*id, position(*at), State::new()).unwrap_err();
                assert_matches!(refused, Error::GroupExists { .. });
            }
            (_, None) => {
                let refused = batch.remove_group(*id).unwrap_err();
                assert_matches!(refused, Error::NoSuchGroup { .. });
            }
            (Op::Key { key, size, .. }, Some(mut model)) => {
                write_key(batch, KeyScope::Group(*id), &mut model.keys, *key, *size);
                after.insert(*id, model);
            }
            (Op::Remove, Some(_)) => {
                batch.remove_group(*id).unwrap();
                after.remove(id);
            }
            (Op::Append { back, count, term, kind, size }, Some(mut model)) => {
                let from = end.saturating_sub(*back).max(first);
                let mut appender = batch.append(*id, from).unwrap();
                for n in 0..*count {
                    if n == 0 {
                        model.truncate(from);
                    }
                    let payload = bytes(*size, from + n + term);
                    let (head, tail) = payload.split_at(size / 3);
                    let index = appender.push(*term, EntryKind::new(*kind).unwrap(), &[head, tail]).unwrap();
                    assert_eq!(index, from + n);
                    model.entries.push((*term, *kind, payload));
                }
                after.insert(*id, model);
                assert_matches!(batch.append(*id, end + count + 1), Err(Error::Gap { .. }));
            }
            (Op::Truncate { back }, Some(mut model)) => {
                let from = end.saturating_sub(*back).max(first);
                batch.truncate(*id, from).unwrap();
                model.truncate(from);
                after.insert(*id, model);
                if first > 0 {
                    assert_matches!(batch.truncate(*id, first - 1), Err(Error::BelowFirst { .. }));
                }
            }
            (Op::Purge { at, beyond, term }, Some(mut model)) => {
                let index = if *at == 0 { end + beyond } else { (first + at - 1).min(end) };
                let to = Position { index, term: model.term(index).unwrap_or(*term) };
                if let Some(true) = model.term(index).map(|_| index >= first) {
                    let other = Position { index, term: to.term + 1 };
                    assert_matches!(batch.purge(*id, other), Err(Error::TermMismatch { .. }));
                }
                batch.purge(*id, to).unwrap();
                model.purge(to);
                after.insert(*id, model);
            }
            (Op::Reset { after: at, field }, Some(Model { keys, .. })) => {
                let field = Field::new(*field).unwrap();
                let value = Position { index: 7, term: 8 };
                batch.reset(*id, position(*at), State::new().with(field, value, b"reset")).unwrap();
                let fields = BTreeMap::from([(field, (value, b"reset".to_vec()))]);
                after.insert(*id, Model { before: position(*at), entries: Vec::new(), fields, keys });
            }
            (Op::Set { field, at, size }, Some(mut model)) => {
                let field = Field::new(*field).unwrap();
                let at = Position { index: at.0, term: at.1 };
                let value = bytes(*size, at.index);
                batch.set(*id, field, at, &value).unwrap();
                model.fields.insert(field, (at, value));
                after.insert(*id, model);
            }
        }
    }
}

fn batch(log: &GroupLog, models: &mut Models, ops: &[(u64, Op)], lazy: bool) {
    let mut batch = log.batch();
    stage(&mut batch, models, ops);
    if lazy {
        drop(log.submit_with(batch, Flush::WithNext).unwrap());
    } else {
        log.commit(batch).unwrap();
    }
}

/// Checks that a merged batch does what its parts do when they are committed in order, which a copy
/// of the log shows.
fn merged(disk: &SimDisk, log: &GroupLog, models: &mut Models, [first, second, third]: &[Vec<(u64, Op)>; 3]) {
    let parts_for = |log: &GroupLog| {
        [first, second].map(|ops| {
            let mut batch = log.batch();
            stage(&mut batch, &mut models.clone(), ops);
            batch
        })
    };
    log.commit(log.batch()).unwrap();
    let copy = open(&disk.kill());
    let [mut batch, mut other] = parts_for(log);
    let [first_alone, second_alone] = parts_for(&copy);
    copy.commit(first_alone).unwrap();
    if batch.merge(&mut other).is_ok() {
        assert!(other.is_empty());
        copy.commit(second_alone).unwrap();
    }
    *models = seen(&copy);
    stage(&mut batch, models, third);
    log.commit(batch).unwrap();
}

/// Checks that the second of two conflicting batches is refused without effect.
fn conflict(log: &GroupLog, models: &mut Models, id: u64) {
    let Some(model) = models.groups.get_mut(&id) else { return };
    let field = Field::ALL[0];
    let at = Position::default();
    let [first, second] = [b"first", b"later"].map(|value| {
        let mut batch = log.batch();
        batch.set(id, field, at, value).unwrap();
        batch
    });
    log.commit(first).unwrap();
    model.fields.insert(field, (at, b"first".to_vec()));
    let refused = log.commit(second).unwrap_err();
    assert_matches!(refused, Error::BatchConflict { group } if group == id);
}

fn keys_of(log: &GroupLog, scope: KeyScope) -> Keys {
    let found = log.scan(scope, .., ScanOrder::Ascending, usize::MAX).unwrap();
    assert!(found.iter().rev().eq(&log.scan(scope, .., ScanOrder::Descending, usize::MAX).unwrap()));
    assert!(found.iter().all(|found| log.get(scope, &found.key).unwrap().as_ref() == Some(&found.value)));
    found.into_iter().map(|found| (found.key, found.value)).collect()
}

/// Reads the log's contents into models.
fn seen(log: &GroupLog) -> Models {
    let of = |id: u64| {
        let group = log.group(id).unwrap();
        let indexes = group.indexes().unwrap();
        let before = indexes
            .start
            .checked_sub(1)
            .map(|index| Position { index, term: group.term(index).unwrap().unwrap() });
        let entries = group.entries(indexes.clone(), u64::MAX).unwrap();
        assert!(entries.iter().map(|e| e.index).eq(indexes.clone()));
        assert!(entries.iter().all(|e| group.term(e.index).unwrap() == Some(e.term)));
        let last = entries.last().map(|e| Position { index: e.index, term: e.term }).or(before);
        assert_eq!(group.last().unwrap(), last);
        let entries = entries.into_iter().map(|e| (e.term, e.kind.get(), e.payload.to_vec())).collect();
        let state = group.state().unwrap();
        let fields = state.fields().map(|(field, at, bytes)| (field, (at, bytes.to_vec()))).collect();
        (id, Model { before, entries, fields, keys: keys_of(log, id.into()) })
    };
    Models { groups: log.groups().into_iter().map(of).collect(), log_keys: keys_of(log, KeyScope::Log) }
}

fn check(log: &GroupLog, disk: &SimDisk, models: &Models) {
    assert_eq!(&seen(log), models);
    // Flush first: a `LogView` does not see staged data, and no segment accounts for it yet.
    log.commit(log.batch()).unwrap();
    let space = log.space().unwrap();
    let recounted = log.recount_space().unwrap();
    let live = |s: &Space| s.segments.iter().map(|s| s.live_bytes).collect::<Vec<_>>();
    assert_eq!((&space.groups, live(&space)), (&recounted.groups, live(&recounted)));
    let view = GroupView::of(&LogView::open_on(&(Arc::new(disk.clone()) as _)).unwrap()).unwrap();
    assert_eq!(view.groups(), models.groups.keys().copied().collect::<Vec<_>>());
    let keys_of =
        |scope| view.keys(scope).map(|(key, value)| (key.to_vec(), value.to_vec())).collect::<Keys>();
    assert_eq!(keys_of(KeyScope::Log), models.log_keys);
    for (id, model) in &models.groups {
        assert_eq!(keys_of(KeyScope::Group(*id)), model.keys);
        assert_eq!(view.indexes(*id), Some(model.first()..model.end()));
        let fields = view.state(*id).unwrap().fields().map(|(f, at, b)| (f, (at, b.to_vec())));
        assert_eq!(fields.collect::<BTreeMap<_, _>>(), model.fields);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(12, 48), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn log_matches_model(steps in proptest::collection::vec(step(), 1..80)) {
        let mut disk = SimDisk::new();
        let mut log = open(&disk);
        let mut models = Models::default();
        for step in steps {
            match step {
                Step::Batch(ops, lazy) => batch(&log, &mut models, &ops, lazy),
                Step::Merged(parts) => merged(&disk, &log, &mut models, &parts),
                Step::Conflict(id) => conflict(&log, &mut models, id),
                Step::Purge => {
                    log.purge().unwrap();
                }
                Step::Reopen => {
                    log.close().unwrap();
                    drop(log);
                    log = open(&disk);
                }
                Step::Kill => {
                    log.commit(log.batch()).unwrap();
                    let killed = disk.kill();
                    drop(log);
                    disk = killed;
                    log = open(&disk);
                }
            }
            prop_assert_eq!(&seen(&log), &models);
        }
        check(&log, &disk, &models);
    }
}

/// Appends to a group of the model, with entries that are large enough to fill segments.
fn append_bulk(log: &GroupLog, models: &mut Models, id: u64, count: u64) {
    for _ in 0..count {
        let append = Op::Append { back: 0, count: 1, term: 0, kind: 0, size: 6000 };
        batch(log, models, &[(id, append)], true);
    }
}

/// A group that never purges keeps all segments from being released, and one that purges at once
/// makes them sparse. So they are shrunk, with whatever the other groups have written to them.
#[test]
fn shrunk_segments_replay_like_their_originals() {
    let histories = proptest::collection::vec((step(), 0..5u64), 60..120);
    let config = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
    // Most histories never shrink a segment that truncates older entries. One of this seed does.
    let known = ProptestConfig { cases: 2, rng_seed: RngSeed::Fixed(4), ..config.clone() };
    let new = ProptestConfig { cases: cases(0, 6), ..config };
    for config in [known, new] {
        TestRunner::new(config).run(&histories, replay_with_shrinking).unwrap();
    }
}

fn replay_with_shrinking(steps: Vec<(Step, u64)>) -> Result<(), TestCaseError> {
    const KEEPS: u64 = 98;
    const PURGES: u64 = 99;
    let open = |disk: &SimDisk| {
        let log = open(disk);
        log.allow_shrinking();
        log
    };
    let mut disk = SimDisk::new();
    let mut log = open(&disk);
    let mut models = Models::default();
    batch(&log, &mut models, &[KEEPS, PURGES].map(|id| (id, Op::Create { after: None })), false);
    append_bulk(&log, &mut models, KEEPS, 60);
    let mut has_shrunk = false;
    for (step, bulk) in steps.into_iter().chain([(Step::Purge, 0), (Step::Kill, 0)]) {
        match step {
            Step::Batch(ops, lazy) => batch(&log, &mut models, &ops, lazy),
            Step::Merged(parts) => batch(&log, &mut models, &parts[0], true),
            Step::Conflict(_) | Step::Purge => {
                log.purge().unwrap();
                has_shrunk |= disk.files().iter().any(|name| name.ends_with(".1.seg"));
                check(&log, &disk, &models);
                // Every state must replay, not only those before a reopen.
                prop_assert_eq!(&seen(&open(&disk.kill())), &models);
            }
            Step::Reopen | Step::Kill => {
                log.sync().unwrap();
                disk = disk.kill();
                log = open(&disk);
            }
        }
        append_bulk(&log, &mut models, PURGES, bulk);
        batch(&log, &mut models, &[(PURGES, Op::Purge { at: 0, beyond: 0, term: 0 })], true);
    }
    check(&log, &disk, &models);
    prop_assert!(has_shrunk);
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(2, 6), failure_persistence: None, max_shrink_iters: 0, ..ProptestConfig::default() })]

    /// W28, on a real directory: entries that were read keep their bytes across purges and reopens.
    /// Each read replaces one of a few kept results, so that files become recyclable again.
    #[test]
    fn kept_entries_never_change(steps in proptest::collection::vec((step(), 0..40usize), 150..200)) {
        let dir = tempfile::tempdir().unwrap();
        let wal = Options::new().segment_size(16 << 10).block_align(512).threads(false);
        let open = || GroupOptions::new().wal(wal.clone()).open(dir.path()).unwrap();
        let mut log = open();
        let mut models = Models::default();
        let mut kept = [(); 4].map(|()| Vec::new());
        for (step, slot) in steps {
            match step {
                // More than two appends may not fit into these small segments.
                Step::Batch(ops, lazy) => ops.chunks(2).for_each(|ops| batch(&log, &mut models, ops, lazy)),
                Step::Merged(parts) => parts.concat().chunks(2).for_each(|ops| batch(&log, &mut models, ops, true)),
                Step::Conflict(id) => conflict(&log, &mut models, id),
                Step::Purge => drop(log.purge().unwrap()),
                Step::Reopen | Step::Kill => {
                    drop(log);
                    log = open();
                }
            }
            if let Some(slot) = kept.get_mut(slot) {
                slot.clear();
                for (id, model) in &models.groups {
                    let entries = log.group(*id).unwrap().entries(model.first()..model.end(), u64::MAX);
                    slot.extend(entries.unwrap().into_iter().zip(model.entries.clone()));
                }
            }
            for (entry, (_, _, payload)) in kept.iter().flatten() {
                prop_assert!(entry.payload == *payload, "entry {} has changed", entry.index);
            }
        }
        prop_assert_eq!(&seen(&log), &models);
    }
}

/// The disk holds at most twice the live bytes plus three segments, with many idle streams and a
/// few that are appended to and purged.
#[test]
fn idle_streams_pin_nothing() {
    // With small segments, the two header pages would be too large a share.
    const SEGMENT: u64 = 64 << 10;
    let log = options(SEGMENT).open_on(Arc::new(SimDisk::new())).unwrap();
    for id in 0..200 {
        log.create_group(id, None).unwrap();
        drop(log.group(id).unwrap().append(&[bytes(100, id)]).unwrap());
    }
    for round in 0..300u64 {
        let group = log.group(round % 5).unwrap();
        let (indexes, ticket) = group.append(&vec![bytes(300, round); 10]).unwrap();
        ticket.wait().unwrap();
        let mut batch = log.batch();
        batch.purge(group.id(), Position { index: indexes.end - 2, term: 0 }).unwrap();
        log.commit(batch).unwrap();
        let report = log.purge().unwrap();
        assert!(
            report.disk_bytes <= 2 * report.live_bytes + 3 * SEGMENT,
            "{} of {}: {report:?}",
            report.disk_bytes,
            report.live_bytes
        );
    }
    for id in 5..200 {
        assert_eq!(log.group(id).unwrap().entries(0..1, u64::MAX).unwrap()[0].payload, bytes(100, id));
    }
}

#[test]
fn concurrent_batches_conflict_only_on_overlap() {
    let disk = SimDisk::new();
    let log = open(&disk);
    let group = log.create_group(1, None).unwrap();
    group.append(&["a", "b", "c"]).unwrap().1.wait().unwrap();
    let at = Position::default();
    let append = || {
        let mut batch = log.batch();
        batch.append(1, 3).unwrap().push(0, EntryKind::ZERO, &[b"d"]).unwrap();
        batch
    };
    let set = |n: usize| {
        let mut batch = log.batch();
        batch.set(1, Field::ALL[n], at, b"x").unwrap();
        batch
    };
    let purge = || {
        let mut batch = log.batch();
        batch.purge(1, at).unwrap();
        batch
    };
    let reset = || {
        let mut batch = log.batch();
        batch.reset(1, None, State::new()).unwrap();
        batch
    };
    type Make<'a> = &'a dyn Fn() -> seawall::groups::WriteBatch;
    let cases: [(Make<'_>, Make<'_>, bool); 8] = [
        (&append, &|| set(4), false),
        (&append, &|| set(8), false),
        (&append, &purge, false),
        (&append, &|| set(0), true),
        (&purge, &|| set(7), true),
        (&reset, &|| set(8), false),
        (&|| set(8), &reset, true),
        (&append, &reset, true),
    ];
    for (n, (make, before, conflicts)) in cases.into_iter().enumerate() {
        let batch = make();
        let other = before();
        log.commit(other).unwrap();
        let refused = log.commit(batch).err();
        let conflict = matches!(refused, Some(Error::BatchConflict { group: 1 }));
        assert_eq!((conflict, refused.is_none()), (conflicts, !conflicts), "case {n}");
        // Restore the initial state.
        let mut batch = log.batch();
        batch.reset(1, None, State::new()).unwrap();
        let mut appender = batch.append(1, 0).unwrap();
        for payload in ["a", "b", "c"] {
            appender.push(0, EntryKind::ZERO, &[payload.as_bytes()]).unwrap();
        }
        log.commit(batch).unwrap();
    }
}
