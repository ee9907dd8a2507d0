//! No value of an option panics: each extreme value is either refused or usable.
//!
//! This is a separate test binary because its panic hook also sees the log's own threads.
#![cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]

use std::cell::RefCell;
use std::error::Error;
use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use seawall::groups::{GroupOptions, Position};
use seawall::raft::raft::Config;
use seawall::raft::{Node, NodeConfig, RaftOptions, ReadyLoop, Work, slog};
use seawall::streams::{Keep, Streams};
use seawall::{Flush, Lsn, Options};
use seawall_archive::{Archiver, Directory, Moment, Plan};
use seawall_test_support::gated_disk::quick_dir;
use seawall_test_support::raft::conf;

type Outcome = Result<(), Box<dyn Error>>;

const U32: [u32; 4] = [0, 1, u32::MAX - 1, u32::MAX];
const U64: [u64; 5] = [0, 1, u64::MAX / 2, u64::MAX - 1, u64::MAX];
const USIZE: [usize; 5] = [0, 1, usize::MAX / 2, usize::MAX - 1, usize::MAX];
const TIMES: [Duration; 4] =
    [Duration::ZERO, Duration::from_nanos(1), Duration::from_secs(u64::MAX / 2), Duration::MAX];

fn extreme_dates() -> [SystemTime; 3] {
    let far = Duration::from_secs(if cfg!(windows) { 1 << 33 } else { u64::MAX / 2 });
    [SystemTime::UNIX_EPOCH - far, SystemTime::UNIX_EPOCH, SystemTime::UNIX_EPOCH + far]
}

/// The messages of the panics on all threads.
static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// The cases that have panicked.
#[derive(Default)]
struct Failures(RefCell<Vec<String>>);

impl Failures {
    fn try_each<T: Copy + Debug>(&self, option: &str, values: &[T], case: impl Fn(&Path, T) -> Outcome) {
        for value in values {
            let dir = quick_dir();
            let outcome = catch_unwind(AssertUnwindSafe(|| case(dir.path(), *value)));
            println!("{option}({value:?}): {outcome:?}");
            for panic in PANICS.lock().drain(..) {
                self.0.borrow_mut().push(format!("{option}({value:?}): {panic}"));
            }
        }
    }
}

fn small() -> Options {
    Options::new().segment_size(64 << 10).newest_format(true)
}

fn use_plain_log(dir: &Path, options: &Options) -> Outcome {
    for _ in 0..2 {
        let wal = options.open(dir.join("log"))?;
        let mut batch = wal.batch();
        batch.push([7]);
        wal.write(&batch)?.wait()?;
        for _ in 0..20 {
            wal.commit(&batch)?;
        }
        drop(wal.write(&batch)?);
        // Lets the log's threads go to sleep with their timeouts.
        std::thread::sleep(Duration::from_millis(10));
        drop((wal.health(), wal.stats(), wal.find_time(SystemTime::now())?));
        wal.release(wal.durable_lsn())?;
        wal.close()?;
    }
    Ok(())
}

fn use_groups(dir: &Path, options: GroupOptions) -> Outcome {
    let log = options.open(dir.join("groups"))?;
    let group = log.create_group(1, None)?;
    for _ in 0..20 {
        group.append(&[[7]])?.1.wait()?;
    }
    let mut batch = log.batch();
    batch.purge(1, Position { index: 1, term: 0 })?;
    log.commit(batch)?;
    drop((log.purge()?, log.space()?, log.scrub()?));
    Ok(log.close()?)
}

fn use_streams(dir: &Path, keep: Keep, count: u64) -> Outcome {
    let streams = Streams::of(GroupOptions::new().wal(small()).open(dir)?)?;
    let stream = streams.stream("s")?;
    for _ in 0..3 {
        stream.submit(b"x", count, Flush::Soon)?.1.wait()?;
        drop((stream.read(0, 0), stream.read(count, u64::MAX), stream.record_at(u64::MAX)));
        streams.trim(|_| keep)?;
    }
    Ok(())
}

/// Runs a group of two nodes through an election, a proposal, a read and a snapshot.
fn use_nodes(dir: &Path, options: &RaftOptions, config: impl Fn(NodeConfig) -> NodeConfig) -> Outcome {
    let mut nodes = Vec::new();
    for id in [1, 2] {
        let log = options.clone().create_by_default().node_id(id).open(dir.join(id.to_string()))?;
        nodes.push(Node::new(config(NodeConfig::new(id)), log.create_group(1, conf(&[1, 2]))?)?);
    }
    nodes[0].campaign()?;
    for round in 0..30 {
        for (from, to) in [(0, 1), (1, 0)] {
            nodes[from].tick()?;
            let output = nodes[from].wait_durable()?;
            for message in output.messages {
                nodes[to].step(message)?;
            }
            for apply in output.apply {
                nodes[from].report_applied(apply.last().0)?;
            }
            let timeout = TIMES[round % TIMES.len()];
            // A follower refuses these, and so does a leader with tight limits.
            drop((nodes[from].propose(vec![7], timeout), nodes[from].read_index(timeout)));
        }
    }
    let applied = nodes[0].status().applied;
    nodes[0].save_snapshot(applied, b"state")?;
    nodes[0].compact(applied)?;
    Ok(())
}

/// Runs two members through an election, proposals and the checkpoints that their loops ask for.
fn use_ready_loops(dir: &Path, config: impl Fn(&mut Config), checkpoint_every: u64, keep: u64) -> Outcome {
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let mut members = Vec::new();
    for id in [1, 2] {
        let log = RaftOptions::new()
            .wal(small())
            .create_by_default()
            .node_id(id)
            .open(dir.join(format!("loop-{id}")))?;
        let mut own = ReadyLoop::config(id);
        config(&mut own);
        let (raw, mut ready_loop) = ReadyLoop::start(&own, log.create_group(1, conf(&[1, 2]))?, &logger)?;
        ready_loop.checkpoint_every(checkpoint_every);
        members.push((raw, ready_loop));
    }
    let (raw, ready_loop) = &mut members[0];
    ready_loop.campaign(raw)?;
    let mut messages = Vec::new();
    for turn in 0..60 {
        let (raw, ready_loop) = &mut members[turn % 2];
        raw.tick();
        for message in std::mem::take(&mut messages) {
            ready_loop.step(raw, message)?;
        }
        // A follower refuses it, and so does a leader with tight limits.
        drop(ready_loop.propose(raw, Vec::new(), vec![7]));
        while let Some(work) = ready_loop.next(raw)? {
            match work {
                Work::Send(sent) => messages.extend(sent),
                Work::Checkpoint(index) => ready_loop.checkpoint(raw, index, b"state", keep)?,
                _ => {}
            }
        }
    }
    Ok(())
}

fn use_archiver(dir: &Path, options: &Options, run: impl FnOnce(Archiver) -> Outcome) -> Outcome {
    let wal = options.open(dir.join("archived"))?;
    std::fs::create_dir(dir.join("archive"))?;
    let store = Arc::new(Directory::open(dir.join("archive"))?);
    wal.append(b"first")?;
    Archiver::new(&wal, store.clone()).save()?;
    wal.append(b"second")?;
    run(Archiver::new(&wal, store.clone()))?;
    for _ in 0..20 {
        wal.append(b"more")?;
    }
    wal.release(wal.durable_lsn())?;
    drop(seawall_archive::status(&*store)?);
    Archiver::new(&wal, store).keep_for(Duration::from_secs(1)).save()?;
    Ok(())
}

fn try_log_options(failures: &Failures) {
    fn each<T: Copy + Debug>(failures: &Failures, name: &str, values: &[T], set: fn(Options, T) -> Options) {
        failures.try_each(name, values, |dir, value| {
            let options = set(small(), value);
            let alone = use_plain_log(&dir.join("alone"), &options);
            let paired = use_plain_log(dir, &options.clone().standby(dir.join("standby")));
            let archived = use_archiver(dir, &options, |_| Ok(()));
            use_groups(dir, GroupOptions::new().wal(options)).and(alone).and(paired).and(archived)
        });
    }
    each(failures, "segment_size", &U64, Options::segment_size);
    each(failures, "first_segment_size", &U64, Options::first_segment_size);
    each(failures, "block_align", &U32, Options::block_align);
    each(failures, "max_record_size", &U32, Options::max_record_size);
    each(failures, "max_staged_size", &U64, Options::max_staged_size);
    each(failures, "spare_segments", &USIZE, Options::spare_segments);
    each(failures, "owner", &U64, Options::owner);
    each(failures, "idle_marker", &TIMES, Options::idle_marker);
    each(failures, "sync_every", &TIMES, Options::sync_every);
    each(failures, "wait_for_lock", &TIMES, Options::wait_for_lock);
    each(failures, "slow_sync", &TIMES, Options::slow_sync);
    each(failures, "failover_after", &TIMES, Options::failover_after);
    each(failures, "return_after", &TIMES, Options::return_after);
    each(failures, "clock", &extreme_dates(), |options, time| options.clock(move || time));
}

fn try_group_options(failures: &Failures) {
    let groups = || GroupOptions::new().wal(small());
    let raft = || RaftOptions::new().wal(small());
    let both = |dir: &Path, groups, raft| use_groups(dir, groups).and(use_nodes(dir, &raft, |config| config));
    failures.try_each("max_relocated_size", &U64, |dir, bytes| {
        both(dir, groups().max_relocated_size(bytes), raft().max_relocated_size(bytes))
    });
    failures
        .try_each("group_limit", &U64, |dir, n| both(dir, groups().group_limit(n), raft().group_limit(n)));
    failures.try_each("purge_in_background", &U64, |dir, bytes| {
        both(dir, groups().purge_in_background(bytes), raft().purge_in_background(bytes))
    });
    let soon = Duration::from_millis(1);
    failures.try_each("scrub", &U64, |dir, n| both(dir, groups().scrub(n, soon), raft().scrub(n, soon)));
    failures.try_each("scrub", &TIMES, |dir, time| both(dir, groups().scrub(1, time), raft().scrub(1, time)));
    failures.try_each("snapshot_chunk", &U32, |dir, n| {
        use_nodes(dir, &raft().snapshot_chunk(n), |config| config)
    });
    failures.try_each("node_id", &U64, |dir, id| {
        let log = raft().create_by_default().node_id(id).open(dir)?;
        let mut node = Node::new(NodeConfig::new(id), log.create_group(id, conf(&[id]))?)?;
        node.campaign()?;
        drop(node.wait_durable()?);
        Ok(())
    });
    failures.try_each("for_at_most", &TIMES, |dir, time| use_streams(dir, Keep::all().for_at_most(time), 1));
    failures.try_each("about", &U64, |dir, bytes| use_streams(dir, Keep::all().about(bytes), 1));
    failures.try_each("count", &U64, |dir, count| use_streams(dir, Keep::all().about(0), count));
}

fn try_node_config(failures: &Failures) {
    fn each<T: Copy + Debug>(
        failures: &Failures,
        name: &str,
        values: &[T],
        set: fn(NodeConfig, T) -> NodeConfig,
    ) {
        let options = RaftOptions::new().wal(small());
        failures.try_each(name, values, |dir, value| use_nodes(dir, &options, |config| set(config, value)));
    }
    each(failures, "applied", &U64, |config, n| config.applied(n, n));
    each(failures, "state_machine", &U64, |config, n| config.state_machine(n, n, conf(&[1, 2])));
    each(failures, "snapshot_deadline", &U64, NodeConfig::snapshot_deadline);
    each(failures, "hold_for_snapshots", &U64, |config, n| config.hold_for_snapshots(n, n));
    each(failures, "election_tick", &USIZE, NodeConfig::election_tick);
    each(failures, "election_timeout", &USIZE, |config, n| config.election_timeout(10..n));
    each(failures, "election_timeout from", &USIZE, |config, n| config.election_timeout(n..usize::MAX));
    each(failures, "heartbeat_tick", &USIZE, NodeConfig::heartbeat_tick);
    each(failures, "both ticks", &USIZE, |config, n| config.heartbeat_tick(n / 10).election_tick(n));
    each(failures, "stuck_tick", &USIZE, NodeConfig::stuck_tick);
    each(failures, "priority", &[i64::MIN, -1, 0, 1, i64::MAX], NodeConfig::priority);
    each(failures, "max_message_size", &U64, NodeConfig::max_message_size);
    each(failures, "max_inflight_messages", &USIZE, NodeConfig::max_inflight_messages);
    each(failures, "max_uncommitted_size", &U64, NodeConfig::max_uncommitted_size);
    each(failures, "max_apply_size", &U64, NodeConfig::max_apply_size);
    each(failures, "max_entry_size", &U64, NodeConfig::max_entry_size);
    each(failures, "max_unwritten_size", &U64, NodeConfig::max_unwritten_size);
    each(failures, "max_unapplied_size", &U64, NodeConfig::max_unapplied_size);
}

fn try_ready_loop(failures: &Failures) {
    fn each<T: Copy + Debug>(failures: &Failures, name: &str, values: &[T], set: fn(&mut Config, T)) {
        failures
            .try_each(name, values, |dir, value| use_ready_loops(dir, |config| set(config, value), 100, 1));
    }
    failures.try_each("checkpoint_every", &U64, |dir, bytes| use_ready_loops(dir, |_| {}, bytes, 1));
    failures.try_each("keep", &U64, |dir, keep| use_ready_loops(dir, |_| {}, 100, keep));
    each(failures, "Config::id", &U64, |config, n| config.id = n);
    each(failures, "Config::applied", &U64, |config, n| config.applied = n);
    each(failures, "Config::election_tick", &USIZE, |config, n| config.election_tick = n);
    each(failures, "Config::heartbeat_tick", &USIZE, |config, n| config.heartbeat_tick = n);
    each(failures, "Config::min_election_tick", &USIZE, |config, n| config.min_election_tick = n);
    each(failures, "Config::max_election_tick", &USIZE, |config, n| config.max_election_tick = n);
    each(failures, "Config::max_size_per_msg", &U64, |config, n| config.max_size_per_msg = n);
    each(failures, "Config::max_inflight_msgs", &USIZE, |config, n| config.max_inflight_msgs = n);
    each(failures, "Config::max_uncommitted_size", &U64, |config, n| config.max_uncommitted_size = n);
    each(failures, "Config::max_committed_size_per_ready", &U64, |config, n| {
        config.max_committed_size_per_ready = n
    });
    each(failures, "Config::priority", &[i64::MIN, -1, i64::MAX], |config, n| config.priority = n);
}

fn try_restore(failures: &Failures) {
    fn restore(dir: &Path, moment: Moment, timeline: u32, memory: u64) -> Outcome {
        use_archiver(dir, &small(), |_| Ok(()))?;
        let store = Directory::open(dir.join("archive"))?;
        let plan = Plan::on_timeline(&store, timeline, moment)?;
        plan.force().max_memory(memory).restore(dir.join("restored"), |_| {})?;
        Ok(())
    }
    failures.try_each("defaults of a restore", &[()], |dir, ()| {
        restore(dir, Moment::Latest, 1, 1 << 20).unwrap();
        Ok(())
    });
    failures.try_each("max_memory", &U64, |dir, bytes| restore(dir, Moment::Latest, 1, bytes));
    failures.try_each("on_timeline", &U32, |dir, timeline| restore(dir, Moment::Latest, timeline, 1 << 20));
    failures.try_each("Moment::At", &extreme_dates(), |dir, time| restore(dir, Moment::At(time), 1, 1 << 20));
    failures.try_each("Moment::Below", &U64, |dir, n| restore(dir, Moment::Below(Lsn::new(n)), 1, 1 << 20));
}

fn try_archiver(failures: &Failures) {
    fn each<T: Copy + Debug>(failures: &Failures, name: &str, values: &[T], run: fn(Archiver, T) -> Outcome) {
        failures.try_each(name, values, |dir, value| {
            use_archiver(dir, &small(), |archiver| run(archiver, value))
        });
    }
    fn save_twice(mut archiver: Archiver) -> Outcome {
        archiver.save()?;
        archiver.save()?;
        Ok(())
    }
    each(failures, "keep_until_saved", &U64, |archiver, n| save_twice(archiver.keep_until_saved(n)?));
    each(failures, "keep_for", &TIMES, |archiver, age| save_twice(archiver.keep_for(age)));
    each(failures, "forget_older_than", &TIMES, |mut archiver, age| {
        archiver.save()?;
        archiver.forget_older_than(age)?;
        Ok(())
    });
    each(failures, "every", &TIMES, |archiver, interval| {
        let running = archiver.every(interval);
        running.check()?;
        running.stop()?;
        Ok(())
    });
    each(failures, "stop_within", &TIMES, |archiver, timeout| {
        archiver.every(Duration::from_secs(1)).stop_within(timeout)?;
        Ok(())
    });
}

#[test]
fn no_value_of_an_option_panics() {
    let usual_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|panic| PANICS.lock().push(panic.to_string())));
    let failures = Failures::default();
    // The cases would prove nothing if they failed with the defaults.
    failures.try_each("defaults", &[()], |dir, ()| {
        use_plain_log(dir, &small().standby(dir.join("standby"))).unwrap();
        use_groups(dir, GroupOptions::new().wal(small())).unwrap();
        use_streams(&dir.join("streams"), Keep::all(), 1).unwrap();
        use_nodes(dir, &RaftOptions::new().wal(small()), |config| config).unwrap();
        use_ready_loops(dir, |_| {}, 100, 1).unwrap();
        use_archiver(dir, &small(), |_| Ok(())).unwrap();
        Ok(())
    });
    try_log_options(&failures);
    try_group_options(&failures);
    try_node_config(&failures);
    try_ready_loop(&failures);
    try_archiver(&failures);
    try_restore(&failures);
    std::panic::set_hook(usual_hook);
    let failures = failures.0.into_inner();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
