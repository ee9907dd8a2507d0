//! No value of a host's option panics: each extreme value is either refused or usable.

use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use parking_lot::Mutex;
use seawall::io::sim::SimDisk;
use seawall_replica::{Error, HostOptions};
use tokio::runtime::Builder;
use tokio::time::{sleep, timeout};

use crate::ALONE;
use crate::cluster::{GROUP, Journal, Note, address, log};
use crate::mesh::Mesh;

const U64: [u64; 3] = [0, 1, u64::MAX];
const USIZE: [usize; 3] = [0, 1, usize::MAX];
const TIMES: [Duration; 5] = [
    Duration::ZERO,
    Duration::from_nanos(1),
    Duration::from_hours(1),
    Duration::from_secs(u64::MAX / 2),
    Duration::MAX,
];

/// The messages of the panics in all tasks and threads.
static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Founds a group of two hosts, and uses it.
async fn use_hosts(options: impl Fn() -> HostOptions) -> Result<(), Error> {
    let mesh = Mesh::default();
    let mut members = Vec::new();
    for id in [1, 2] {
        let (log, syncing) = log(Some(id), &SimDisk::new());
        let options = options().transport(mesh.listen(&address(id)));
        let host = options.start(log, [1, 2].map(|id| (id, address(id)))).await?;
        members.push((host.open(GROUP, Journal::default()).await?, host, syncing));
    }
    members[0].1.init(GROUP, [1, 2]).await?;
    for (replica, host, _) in &members {
        for command in 0..5 {
            replica.propose(Note(command, 100)).await?;
        }
        replica.read(|_| ()).await?;
        replica.status().await?;
        host.drain().await?;
        host.resume().await?;
    }
    sleep(Duration::from_secs(2)).await;
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Clock {
    Paused,
    Real,
}

fn attempt(clock: Clock, options: impl Fn() -> HostOptions) -> Option<Result<(), Error>> {
    let limit = Duration::from_secs(if clock == Clock::Paused { 10 } else { 1 });
    let runtime = Builder::new_current_thread().enable_all().start_paused(clock == Clock::Paused).build();
    runtime.unwrap().block_on(async { timeout(limit, use_hosts(options)).await.ok() })
}

fn each<T: Copy + Debug>(option: &str, values: &[T], set: fn(HostOptions, T) -> HostOptions) -> Vec<String> {
    each_with(Clock::Paused, option, values, set)
}

fn each_with<T: Copy + Debug>(
    clock: Clock,
    option: &str,
    values: &[T],
    set: fn(HostOptions, T) -> HostOptions,
) -> Vec<String> {
    let mut failures = Vec::new();
    for value in values {
        let outcome = catch_unwind(AssertUnwindSafe(|| attempt(clock, || set(HostOptions::new(), *value))));
        println!("{option}({value:?}): {outcome:?}");
        failures.extend(PANICS.lock().drain(..).map(|panic| format!("{option}({value:?}): {panic}")));
    }
    failures
}

#[test]
fn no_value_of_an_option_panics() {
    let _alone = ALONE.lock();
    // The cases would prove nothing if they failed with the defaults.
    attempt(Clock::Paused, HostOptions::new).unwrap().unwrap();
    let usual_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|panic| PANICS.lock().push(panic.to_string())));
    let failures = [
        // A paused clock never advances while a task sleeps for a tenth of a nanosecond.
        each_with(Clock::Real, "tick", &TIMES[..2], HostOptions::tick),
        each("tick", &TIMES[2..], HostOptions::tick),
        each("timeout", &TIMES, HostOptions::timeout),
        each("drivers", &USIZE, HostOptions::drivers),
        each("largest_command", &U64, HostOptions::largest_command),
        each("snapshot_every", &U64, HostOptions::snapshot_every),
        each("retained_bytes", &U64, |options, bytes| options.retained_bytes(bytes).snapshot_every(2)),
        each("max_log_bytes", &U64, HostOptions::max_log_bytes),
        each("min_free_bytes", &U64, HostOptions::min_free_bytes),
        each("application_version", &[0, u32::MAX], HostOptions::application_version),
        each("max_pending_bytes", &U64, HostOptions::max_pending_bytes),
        each("max_backlog", &TIMES, HostOptions::max_backlog),
        each("digest_interval", &TIMES, HostOptions::digest_interval),
        each("scrub", &U64, |options, rate| options.scrub(rate, Duration::from_millis(1))),
        each("scrub", &TIMES, |options, interval| options.scrub(1, interval)),
        each("max_set_aside", &U64, HostOptions::max_set_aside),
        each("skip_command", &U64, |options, index| options.skip_command(GROUP, index)),
        each("intended_voters", &USIZE, HostOptions::intended_voters),
        each("cluster_name", &[0, 255, 1 << 20], |options, len| options.cluster_name("x".repeat(len))),
    ];
    std::panic::set_hook(usual_hook);
    assert_eq!(failures.concat(), [""; 0]);
}
