//! Retention keeps working on a full disk, and after a wrong clock.

use seawall::groups::Position;
use seawall::streams::{Error, Keep, Stream, Streams};
use seawall::{Flush, Options};
use seawall_test_support::search::sized;

use crate::streams_support::{Env, HOUR, SEGMENT, START, YEAR, fill_segments, for_an_hour};

/// Appends to the streams in turn until the disk is full. Each round takes a second.
fn fill_disk(env: &Env, streams: &Streams, all: &[Stream], size: usize) {
    let payload = vec![7; size];
    for (n, stream) in all.iter().cycle().enumerate() {
        if let Err(e) = stream.submit(&payload, 1, Flush::WithNext) {
            assert!(e.is_full() && n > all.len(), "{e} after {n} appends");
            break;
        }
        env.set_clock(START + (n / all.len()) as u64);
    }
    streams.log().wal().commit(seawall::Batch::new()).unwrap();
}

fn many_streams(streams: &Streams, count: usize) -> Vec<Stream> {
    (0..count).map(|n| streams.stream(&format!("topic/{n}")).unwrap()).collect()
}

/// The reserve's basic size is 14 blocks here.
fn full_disk(count: usize) -> (Env, Streams) {
    let env = Env::new();
    let streams = env.open();
    let all = many_streams(&streams, count);
    streams.log().purge().unwrap();
    env.disk.set_space(Some(env.used_bytes() + 32 * SEGMENT));
    fill_disk(&env, &streams, &all, 200);
    (env, streams)
}

#[test]
fn trim_frees_a_disk_that_many_streams_filled() {
    for restart in [false, true] {
        let (env, mut streams) = full_disk(2000);
        if restart {
            streams.log().close().unwrap();
            streams = env.open();
        }
        env.set_clock(START + 2 * HOUR);
        let trimmed = streams.trim(|_| for_an_hour()).unwrap();
        assert!(trimmed.purge.bytes_freed > 20 * SEGMENT, "{trimmed:?}");
        assert!(streams.all().iter().all(|stream| stream.offsets().unwrap().is_empty()));
        streams.stream("topic/0").unwrap().append("there is space again").unwrap();
    }
}

#[test]
fn trims_that_free_nothing_leave_the_reserve_for_one_that_does() {
    let env = Env::new();
    let streams = env.open();
    let [big, small] = ["big", "small"].map(|name| streams.stream(name).unwrap());
    env.disk.set_space(Some(40 * SEGMENT));
    for second in 0.. {
        env.set_clock(START + second);
        let appended = small.submit("s", 1, Flush::WithNext).and_then(|_| big.append([7; 13_800]));
        if appended.is_err() {
            break;
        }
    }
    // Each trim could drop one more small record, but the big ones pin every segment.
    for second in 1..60 {
        env.set_clock(START + HOUR + second);
        let result = streams.trim(|name| if name == "big" { Keep::all() } else { for_an_hour() });
        assert!(result.as_ref().err().is_none_or(Error::is_full), "{result:?}");
    }
    env.set_clock(START + 3 * HOUR);
    streams.trim(|_| for_an_hour()).unwrap();
    big.append("there is space again").unwrap();
}

#[test]
fn single_commits_leave_the_reserve_for_a_batch() {
    let (_env, streams) = full_disk(2000);
    let removed = (0..2000).take_while(|n| streams.remove(&format!("topic/{n}")).is_ok()).count();
    assert!((10..100).contains(&removed), "{removed} were removed");
    for chunk in streams.all().chunks(200) {
        let mut batch = streams.log().batch();
        chunk.iter().for_each(|stream| batch.remove_group(stream.group().id()).unwrap());
        streams.log().commit(batch).unwrap();
    }
    streams.log().purge().unwrap();
    streams.stream("new").unwrap().append("there is space again").unwrap();
}

/// A reopened log cannot append to its last segment, even if the reserve became that segment.
#[test]
fn restarts_after_the_reserve_was_spent_are_no_dead_end() {
    let cases = [(5, 1, false), (100, 99, false), (100, 99, true), (600, 1, true), (600, 599, false)];
    for (count, removals, is_killed) in cases.into_iter().take(sized(3, cases.len())) {
        let (mut env, mut streams) = full_disk(count);
        let mut names = (1..=removals).map(|n| format!("topic/{n}"));
        for _ in 0..3 {
            let refused = names.find_map(|name| streams.remove(&name).err());
            assert!(refused.is_none_or(|e| e.is_full()));
            match is_killed {
                true => env.disk = env.disk.kill(),
                false => streams.log().close().unwrap(),
            }
            streams = env.open();
        }
        env.set_clock(START + 9 * HOUR);
        let case = format!("{count} streams, {removals} removals, killed: {is_killed}");
        streams.trim(|_| for_an_hour()).expect(&case);
        streams.stream("topic/0").unwrap().append("there is space again").expect(&case);
    }
}

#[test]
fn single_removals_from_few_streams_are_no_dead_end() {
    let (env, streams) = full_disk(100);
    let refused = (1..100).find_map(|n| streams.remove(&format!("topic/{n}")).err());
    assert!(refused.is_none_or(|e| e.is_full()));
    env.set_clock(START + 9 * HOUR);
    streams.trim(|_| for_an_hour()).unwrap();
    streams.stream("topic/0").unwrap().append("there is space again").unwrap();
}

#[test]
fn relocation_does_not_spend_a_reserve_that_is_too_small() {
    let env = Env::with(Options::new().segment_size(4 << 20).max_staged_size(1 << 20));
    let streams = env.open();
    let [warm_up, kept, busy] = ["warm-up", "kept", "busy"].map(|name| streams.stream(name).unwrap());
    // Large records make the segments grow to their full size.
    (0..2).for_each(|_| assert!(warm_up.append(vec![7; 3 << 20]).is_ok()));
    streams.remove("warm-up").unwrap();
    (0..30).for_each(|_| assert!(kept.append(vec![7; 100_000]).is_ok()));
    streams.log().purge().unwrap();
    env.disk.set_space(Some(env.used_bytes() + (16 << 20)));
    while busy.append(vec![7; 100_000]).is_ok() {}
    let mut batch = streams.log().batch();
    batch.remove_group(busy.group().id()).unwrap();
    streams.log().commit(batch).unwrap();
    for _ in 0..3 {
        streams.log().purge().unwrap();
    }
    let mut batch = streams.log().batch();
    batch.purge(kept.group().id(), Position { index: 29, term: 0 }).unwrap();
    streams.log().commit(batch).unwrap();
    streams.log().purge().unwrap();
    kept.append("there is space again").unwrap();
}

#[test]
fn trimming_many_streams_takes_few_syncs() {
    let env = Env::with(Options::new());
    let streams = env.open();
    for stream in many_streams(&streams, 500) {
        drop(stream.submit("message", 1, Flush::WithNext).unwrap());
    }
    streams.log().purge().unwrap();
    env.set_clock(START + 2 * HOUR);
    let before = streams.log().wal().stats().syncs;
    assert_eq!(streams.trim(|_| for_an_hour()).unwrap().records, 500);
    let syncs = streams.log().wal().stats().syncs - before;
    assert!(syncs <= 5, "{syncs} syncs");
}

/// In an idle log the segment never ends. In a busy one, the records are relocated again and again.
#[test]
fn records_expire_after_the_clock_was_years_ahead() {
    for is_busy in [false, true] {
        let env = Env::new();
        let streams = env.open();
        let [quiet, busy] = ["quiet", "busy"].map(|name| streams.stream(name).unwrap());
        env.set_clock(START + 10 * YEAR);
        quiet.append("from the future").unwrap();
        env.set_clock(START);
        quiet.append("later").unwrap();
        for minutes in (0..=80).step_by(20) {
            env.set_clock(START + minutes * 60);
            fill_segments(&streams, &busy, if is_busy { 5 } else { 0 });
            streams.trim(|name| if name == "busy" { Keep::all().about(1) } else { for_an_hour() }).unwrap();
            assert_eq!(quiet.offsets().unwrap().start, if minutes <= 60 { 0 } else { 2 }, "minute {minutes}");
        }
        streams.remove("busy").unwrap();
        assert_eq!(streams.log().groups(), [quiet.group().id()], "the clock marks are removed");
    }
}

#[test]
fn trims_under_a_slow_clock_make_no_record_older() {
    let env = Env::new();
    let streams = env.open();
    let [quiet, busy] = ["quiet", "busy"].map(|name| streams.stream(name).unwrap());
    quiet.append("young").unwrap();
    fill_segments(&streams, &busy, 5);
    let keep = |name: &str| if name == "busy" { Keep::all().about(1) } else { for_an_hour() };
    env.set_clock(START - 10 * YEAR);
    assert!(streams.trim(keep).unwrap().purge.entries_relocated > 0);
    env.set_clock(START + 60);
    streams.trim(keep).unwrap();
    assert_eq!(quiet.offsets().unwrap(), 0..1);
}

/// With the usual reserve, and consumers that have never stored a position.
#[test]
fn an_outbox_drains_on_a_full_disk() {
    let env = Env::with(seawall::Options::new().segment_size(2 << 20));
    let streams = env.open();
    let outbox = streams.stream("outbox").unwrap();
    env.disk.set_space(Some(env.used_bytes() + (8 << 20)));
    while outbox.append([7; 4000]).is_ok() {}
    let end = outbox.offsets().unwrap().end;
    let store = |consumer: &str, offset| {
        let mut batch = streams.batch();
        batch.set_position(&outbox, consumer, offset);
        streams.commit(&batch)
    };

    let stored = (1..end).take_while(|offset| store("sender", *offset).is_ok()).count() as u64;
    println!("{stored} of {end} positions were stored one by one");
    assert!(stored >= 50, "{stored}");
    assert!(store("sender", stored + 1).unwrap_err().is_full());
    for _ in 0..1000 {
        store("sender", end).unwrap();
        store("auditor", end).unwrap();
    }
    assert_eq!(outbox.position("sender").unwrap(), Some(end));
    streams.trim(|_| Keep::all().about(0)).unwrap();
    outbox.append("the disk has space again").unwrap();
}

#[test]
fn the_expired_messages_of_a_quiet_stream_can_be_erased() {
    use std::sync::atomic::{AtomicU64, Ordering};

    use seawall_test_support::encryption::files_with;

    const DAY: std::time::Duration = std::time::Duration::from_hours(24);
    let dir = tempfile::tempdir().unwrap();
    let days = std::sync::Arc::new(AtomicU64::new(20_000));
    let today = std::sync::Arc::clone(&days);
    let clock = move || std::time::UNIX_EPOCH + DAY * today.load(Ordering::Relaxed) as u32;
    // The purge thread would remove files while the test reads them.
    let options = seawall::Options::new().segment_size(64 << 10).clock(clock).threads(false);
    let log = seawall::groups::GroupOptions::new().wal(options).open(dir.path()).unwrap();
    let streams = seawall::streams::Streams::of(log).unwrap();
    let stream = streams.stream("patients").unwrap();
    (0..600).for_each(|_| drop(stream.write("an expired message".repeat(20), 1).unwrap()));
    stream.append("an expired message").unwrap();
    days.fetch_add(55, Ordering::Relaxed);
    stream.append("a recent message").unwrap();
    days.fetch_add(5, Ordering::Relaxed);
    let trim = || streams.trim(|_| Keep::all().for_at_most(7 * DAY)).unwrap().records;
    assert_eq!(trim(), 601);
    assert!(!files_with(dir.path(), b"an expired message").is_empty());

    assert!(streams.log().erase().unwrap().remaining.is_empty());
    assert_eq!(files_with(dir.path(), b"an expired message"), [""; 0]);
    assert_eq!(stream.read(601, u64::MAX).unwrap()[0].payload, "a recent message");
    // The rewrite does not make the message younger.
    assert_eq!(trim(), 0);
    days.fetch_add(3, Ordering::Relaxed);
    assert_eq!(trim(), 1);
}

#[test]
fn a_held_segment_is_erased_by_the_first_trim_after_its_hold() {
    use seawall_test_support::encryption::files_with;

    let dir = tempfile::tempdir().unwrap();
    let options = seawall::Options::new().segment_size(64 << 10).threads(false);
    let log = seawall::groups::GroupOptions::new().wal(options).open(dir.path()).unwrap();
    let streams = seawall::streams::Streams::of(log.clone()).unwrap();
    streams.stream("patients").unwrap().append("an expired message").unwrap();
    let hold = log.wal().hold(log.wal().first_lsn()).unwrap();
    streams.remove("patients").unwrap();
    let remaining = log.erase().unwrap().remaining;
    assert!(!remaining.is_empty() && !files_with(dir.path(), b"an expired message").is_empty());

    drop(hold);
    streams.trim(|_| Keep::all()).unwrap();
    assert!(remaining.iter().all(|path| !path.exists()), "{remaining:?}");
    assert_eq!(files_with(dir.path(), b"an expired message"), [""; 0]);
}
