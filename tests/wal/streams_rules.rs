//! The rules of streams hold for every handle, and for direct writes to their groups.

use std::assert_matches;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use seawall::Flush;
use seawall::groups::{ContentProblem, EntryKind, Error as GroupError, Field, Position, State};
use seawall::streams::{Error, Keep, Streams};
use seawall_test_support::golden;

use crate::streams_support::{Env, HOUR, START, YEAR, at, contents, for_an_hour};

const NAME: Field = Field::ALL[11];

#[test]
fn an_entry_with_term_0_takes_the_next_offset() {
    let env = Env::new();
    let streams = env.open();
    let stream = streams.stream("orders").unwrap();
    stream.write("many", 500).unwrap().1.wait().unwrap();
    let mut batch = streams.log().batch();
    batch.append(stream.group().id(), 1).unwrap().push(0, EntryKind::ZERO, &[b"batch"]).unwrap();
    streams.log().commit(batch).unwrap();
    stream.group().append(&["group"]).unwrap().1.wait().unwrap();
    assert_eq!(stream.append("stream").unwrap(), 502);
    streams.log().close().unwrap();
    let offsets: Vec<_> = contents(&env.open().stream("orders").unwrap()).into_iter().map(|m| m.0).collect();
    assert_eq!(offsets, [0..500, 500..501, 501..502, 502..503]);
}

#[test]
fn a_group_batch_cannot_lower_offsets_or_change_the_name() {
    let streams = Env::new().open();
    let stream = streams.stream("orders").unwrap();
    stream.write("many", 500).unwrap().1.wait().unwrap();
    let id = stream.group().id();
    let mut batch = streams.log().batch();
    for term in [498, u64::MAX] {
        batch.append(id, 1).unwrap().push(term, EntryKind::ZERO, &[b""]).unwrap_err();
    }
    batch.purge(id, Position { index: 5, term: 0 }).unwrap_err();
    batch.set(id, NAME, Position::default(), b"other").unwrap_err();
    batch.reset(id, None, State::new()).unwrap_err();
    assert!(batch.is_empty());

    batch.create_group(99, None, stream.group().state().unwrap()).unwrap();
    streams.log().commit(batch).unwrap_err();
    assert_eq!(streams.log().groups(), [id]);
}

#[test]
fn two_handles_share_their_streams() {
    let env = Env::new();
    let a = env.open();
    let b = Streams::of(a.log().clone()).unwrap();
    for n in 0..9 {
        let handle = if n < 8 { &a } else { &b };
        assert_eq!(handle.stream("orders").unwrap().append("message").unwrap(), n);
    }
    a.stream("short-lived").unwrap();
    assert!(b.remove("short-lived").unwrap() && a.find("short-lived").is_none());
    a.log().remove_group(a.stream("raw").unwrap().group().id()).unwrap();
    assert!(a.find("raw").is_none());
    a.log().close().unwrap();
    assert_eq!(env.open().stream("orders").unwrap().offsets().unwrap(), 0..9);
}

#[test]
fn an_applications_text_in_field_11_makes_no_stream() {
    let env = Env::new();
    let log = env.open().log().clone();
    let state = State::new().with(NAME, Position::default(), b"owner");
    log.create_group_with(1, None, state.clone()).unwrap();
    log.create_group(2, None).unwrap();
    let mut batch = log.batch();
    batch.set(2, NAME, Position::default(), b"owner").unwrap();
    log.commit(batch).unwrap();
    for id in [1, 2] {
        log.group(id).unwrap().append(&["mine"]).unwrap().1.wait().unwrap();
    }
    log.close().unwrap();

    env.set_clock(START + 100_000);
    let streams = env.open();
    assert_eq!(streams.trim(|_| for_an_hour()).unwrap().records, 0);
    assert!(streams.all().is_empty());
    for id in [1, 2] {
        let found = streams.log().group(id).unwrap().state().unwrap();
        assert_eq!((found.get(NAME), &found), (Some((Position::default(), &b"owner"[..])), &state));
    }
}

#[test]
fn lookups_never_return_offsets_that_were_trimmed_before_the_call() {
    let streams = Env::new().open();
    let stream = streams.stream("orders").unwrap();
    let trimmed_below = AtomicU64::new(0);
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::SeqCst) {
                let floor = trimmed_below.load(Ordering::SeqCst);
                assert!(stream.offsets().unwrap().start >= floor);
                assert!(stream.find_time(at(START)).unwrap().is_none_or(|offset| offset >= floor));
            }
        });
        for index in 0..3000 {
            let (offsets, _) = stream.submit("", 10, Flush::WithNext).unwrap();
            let mut batch = streams.log().batch();
            let term = stream.group().term(index).unwrap().unwrap();
            batch.purge(stream.group().id(), Position { index, term }).unwrap();
            drop(streams.log().submit_with(batch, Flush::WithNext).unwrap());
            trimmed_below.store(offsets.end, Ordering::SeqCst);
        }
        done.store(true, Ordering::SeqCst);
    });
}

/// A log of the release that had no tags. It has a healthy stream, two streams of one name, a
/// stream whose offsets fall, and an application's group 100 with the text "owner" in field 11.
const UNTAGGED: &str = "v2-streams-untagged";

fn names(streams: &Streams) -> Vec<String> {
    streams.all().iter().map(|stream| stream.name().to_owned()).collect()
}

#[test]
fn untagged_streams_are_found_and_follow_the_rules() {
    let env = Env::golden(UNTAGGED);
    let streams = env.open();
    assert_eq!(names(&streams), ["falling", "orders", "owner", "twice", "twice"]);
    let orders = streams.stream("orders").unwrap();
    assert_eq!(contents(&orders), [(0..1, "one".into()), (1..501, "five hundred".into())]);
    orders.group().append(&["raw"]).unwrap().1.wait().unwrap();
    assert_eq!(orders.offsets().unwrap(), 0..502);

    // The name leads to the newer stream, as it always did, and to the older one once that is gone.
    for payload in ["second", "first"] {
        assert_eq!(contents(&streams.stream("twice").unwrap())[0].1, payload);
        assert!(streams.remove("twice").unwrap());
    }

    // Setting the field again shows that a group is the application's.
    let mut batch = streams.log().batch();
    batch.set(100, NAME, Position::default(), b"owner").unwrap();
    streams.log().commit(batch).unwrap();
    assert_eq!(names(&streams), ["falling", "orders"]);

    // Relocation preserves all three forms.
    let busy = streams.stream("busy").unwrap();
    (0..30).for_each(|_| assert!(busy.append([7; 5000]).is_ok()));
    let keep = |name: &str| if name == "busy" { Keep::all().about(1) } else { Keep::all() };
    assert!(streams.trim(keep).unwrap().purge.states_rewritten >= 3);
    streams.log().close().unwrap();
    assert_eq!(names(&env.open()), ["busy", "falling", "orders"]);
}

#[test]
fn untagged_streams_are_trimmed_unless_the_application_claims_their_group() {
    let env = Env::golden(UNTAGGED);
    env.set_clock(START + 20 * YEAR);
    let streams = env.open();

    // The rules for offsets do not apply to a group that was never used as a stream.
    let own = streams.log().group(100).unwrap();
    let mut batch = streams.log().batch();
    let end = own.indexes().unwrap().end;
    let mut appender = batch.append(100, end).unwrap();
    [5, 0].into_iter().for_each(|term| assert!(appender.push(term, EntryKind::ZERO, &[b""]).is_ok()));
    batch.set(100, NAME, Position::default(), b"owner").unwrap();
    streams.log().commit(batch).unwrap();
    assert_eq!(own.term(end + 1).unwrap(), Some(0));

    // No stream has been looked up, as in a program that trims when it starts.
    env.set_clock(START + 21 * YEAR);
    assert!(streams.trim(|_| for_an_hour()).unwrap().records > 0);
    assert_eq!(streams.stream("orders").unwrap().offsets().unwrap(), 501..501);
    assert_eq!(own.indexes().unwrap(), 0..end + 2);
}

#[test]
fn verify_reports_offsets_that_fall() {
    let problems = Env::golden(UNTAGGED).verify();
    let [problem] = &problems[..] else { panic!("{problems:?}") };
    assert!(problem.to_string().contains("(group 4, index 1) is inconsistent"), "{problem}");
}

#[test]
fn a_tag_of_a_newer_version_is_refused_as_newer() {
    let log = Env::new().open().log().clone();
    let newer = Position { index: 1, term: u64::from_be_bytes(*b"SW-tag-\x02") };
    log.create_group_with(1, None, State::new().with(NAME, newer, b"orders")).unwrap();
    let error = Streams::of(log).unwrap_err();
    let problem = ContentProblem::UnknownVersion(2);
    assert_matches!(error, Error::Groups(GroupError::Content { problem: p, .. }) if p == problem);
}

/// A log with each kind of tag, and with a tombstone that a footer lists.
const TAGGED: &str = "v2-streams-tagged";

#[test]
fn the_golden_log_of_tags_and_tombstones_opens_whole() {
    let env = Env::golden(TAGGED);
    let streams = env.open();
    assert_eq!(names(&streams), ["audit", "quiet"]);
    let [audit, quiet] = ["audit", "quiet"].map(|name| streams.find(name).unwrap());
    assert!(audit.id() >= 1 << 63 && audit.id() != quiet.id());
    assert_eq!((audit.offsets().unwrap(), audit.position("billing").unwrap()), (0..502, Some(1)));
    assert_eq!(contents(&audit), [(0..1, "before".into())]);
    assert!(audit.read(1, 1).unwrap_err().to_string().contains("a tombstone"));
    assert_eq!(audit.read(501, 1).unwrap()[0].payload, "after");
    assert_eq!(streams.log().wal().health().condition().to_string(), "unreadable entries: group 1 [1..=1]");
    let own = streams.log().group(100).unwrap().state().unwrap();
    assert_eq!(own.get(NAME), Some((Position::default(), &b"owner"[..])));

    // Only its clock mark lets the record from the future expire.
    env.set_clock(START + 2 * HOUR);
    assert_eq!(
        streams.trim(|name| if name == "quiet" { for_an_hour() } else { Keep::all() }).unwrap().records,
        1
    );
    assert_eq!(env.quarantined(), 1);
}

#[test]
#[ignore = "writes a golden log once; never changes it"]
fn write_golden_streams() {
    if golden::is_there(TAGGED) {
        return;
    }
    let env = Env::with(seawall::Options::new().segment_size(16 << 10).block_align(8));
    let streams = env.open();
    let [audit, quiet, busy] = ["audit", "quiet", "busy"].map(|name| streams.stream(name).unwrap());
    streams
        .log()
        .create_group_with(100, None, State::new().with(NAME, Position::default(), b"owner"))
        .unwrap();
    let mut batch = streams.batch();
    [("before", 1), ("the victim", 500), ("after", 1)]
        .into_iter()
        .for_each(|(text, n)| batch.append(&audit, text, n));
    batch.set_position(&audit, "billing", 1);
    streams.commit(&batch).unwrap();
    (0..8).for_each(|_| assert!(busy.append([7; 5000]).is_ok()));
    env.set_clock(START + 10 * YEAR);
    quiet.append("from the future").unwrap();
    env.set_clock(START);
    streams.log().close().unwrap();
    env.flip(b"the victim", 0);

    let streams = env.open();
    streams.remove("busy").unwrap();
    assert_eq!(streams.trim(|_| for_an_hour()).unwrap().purge.tombstones.len(), 1);
    let busy = streams.stream("busy").unwrap();
    (0..4).for_each(|_| assert!(busy.append([7; 5000]).is_ok()));
    streams.remove("busy").unwrap();
    streams.log().close().unwrap();
    let files = env.disk.files().into_iter().filter(|name| name != "lock" && name != "reserve");
    golden::write(
        TAGGED,
        &files.map(|name| (name.clone(), env.disk.contents(&name).unwrap())).collect(),
        None,
    );
}
