//! The rules of streams hold for every handle, and for direct writes to their groups.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use seawall::Flush;
use seawall::groups::{EntryKind, Field, Position, State};
use seawall::io::Disk;
use seawall::streams::{Keep, Streams};

use crate::streams_support::{Env, START, at, contents, for_an_hour};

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
    let (id, mut batch) = (stream.group().id(), streams.log().batch());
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
    let (trimmed_below, done) = (AtomicU64::new(0), AtomicBool::new(false));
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
/// stream whose offsets fall, and an application's group 100 with text in field 11.
fn untagged() -> Env {
    let env = Env::with(seawall::Options::new().segment_size(16 << 10).block_align(8));
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/wal/golden/untagged_streams");
    for file in std::fs::read_dir(dir).unwrap().map(Result::unwrap) {
        env.disk.put(file.file_name().to_str().unwrap(), std::fs::read(file.path()).unwrap());
    }
    env
}

#[test]
fn untagged_streams_are_found_and_follow_the_rules() {
    let env = untagged();
    let streams = env.open();
    let names = |streams: &Streams| streams.all().iter().map(|s| s.name().to_owned()).collect::<Vec<_>>();
    assert_eq!(names(&streams), ["falling", "orders", "owner", "twice", "twice"]);
    let orders = streams.stream("orders").unwrap();
    assert_eq!(contents(&orders), [(0..1, "one".into()), (1..501, "five hundred".into())]);
    orders.group().append(&["raw"]).unwrap().1.wait().unwrap();
    assert_eq!(orders.offsets().unwrap(), 0..502);

    // The name leads to the newer stream, as it always did. `all` also has the older one.
    assert_eq!(contents(&streams.stream("twice").unwrap())[0].1, "second");
    assert_eq!(contents(&streams.all()[3])[0].1, "first");
    assert!(streams.remove("twice").unwrap());

    // Setting the field again returns a group to the application.
    let mut batch = streams.log().batch();
    batch.set(100, NAME, Position::default(), b"owner").unwrap();
    streams.log().commit(batch).unwrap();
    assert_eq!(names(&streams), ["falling", "orders"]);

    // Relocation preserves both.
    let busy = streams.stream("busy").unwrap();
    (0..30).for_each(|_| assert!(busy.append([7; 5000]).is_ok()));
    let keep = |name: &str| if name == "busy" { Keep::all().about(1) } else { Keep::all() };
    assert!(streams.trim(keep).unwrap().purge.states_rewritten >= 3);
    streams.log().close().unwrap();
    assert_eq!(names(&env.open()), ["busy", "falling", "orders"]);
}

#[test]
fn verify_reports_offsets_that_fall() {
    let env = untagged();
    let disk: Arc<dyn Disk> = Arc::new(env.disk.clone());
    let problems = seawall::groups::verify_on(&disk, &env.options(), |_| {}).unwrap().problems;
    let [problem] = &problems[..] else { panic!("{problems:?}") };
    assert!(problem.to_string().contains("(group 4, index 1) is inconsistent"), "{problem}");
}
