//! The crash test: starts the nodes, loads data, kills nodes, and verifies their state.

use std::collections::BTreeMap;
use std::io::{IsTerminal as _, Write as _};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use seawall_example_kv::Fallible;
use seawall_example_kv::client::Client;
use seawall_example_kv::cluster::Cluster;
use seawall_example_kv::members_key;
use seawall_example_kv::report::{NodeReport, table};
use seawall_example_kv::scenario::{Differences, Scenario};

use crate::args::Trial;
use crate::input::{self, Input};
use crate::node::{DATA, META, META_PREFIX, groups};

const NODES: [u64; 3] = [1, 2, 3];
const ALL: [u64; 5] = [META, DATA[0], DATA[1], DATA[2], DATA[3]];
const WORKERS: usize = 8;
const PUT_WITHIN: Duration = Duration::from_secs(30);
/// A cold start may take this many terms, plus one per second. More indicates an election bug.
const MAX_TERMS: u64 = 5;

/// The size of the crash test.
struct Scale {
    /// Minimum number of puts in the first load.
    puts: usize,
    /// The number of leaders killed during the first load.
    kills: usize,
    /// Entries of a group between two snapshots.
    snapshot_every: u64,
}

const QUICK: Scale = Scale { puts: 300, kills: 1, snapshot_every: 20 };
const FULL: Scale = Scale { puts: 6000, kills: 3, snapshot_every: 200 };
/// The size limit of the first load, in bytes. It overrides the minimum number of puts.
const MAX_BYTES: u64 = 96 << 20;

/// Runs the crash test. Returns whether nothing was lost or wrong.
pub(crate) fn run(trial: &Trial) -> Fallible<bool> {
    let scratch;
    let data = match &trial.data {
        Some(dir) => dir.clone(),
        None => {
            scratch = tempfile::Builder::new().prefix("seawall-kv-").tempdir()?;
            scratch.path().to_owned()
        }
    };
    let input = input::read(&trial.input, trial.quick.then_some(60))?;
    println!(
        "input    {} files, {:.1} MiB from {} ({} left out)",
        input.files.len(),
        input.bytes as f64 / 1_048_576.0,
        trial.input.display(),
        input.skipped
    );
    let scale = if trial.quick { QUICK } else { FULL };
    let args = vec!["--snapshot-every".to_owned(), scale.snapshot_every.to_string()];
    let scenario = &mut Scenario::new(Cluster::new(data, &NODES)?, &ALL, move |_| args.clone());
    let acknowledged = &Acknowledged::default();
    cold_start(scenario, acknowledged)?;
    load_and_kill_leaders(scenario, acknowledged, &input, &scale)?;
    catch_up_by_snapshot(scenario, acknowledged, &input, &scale)?;
    kill_all(scenario, acknowledged)?;
    verdict(scenario, acknowledged)
}

/// The acknowledged writes, all of which must be present at the end.
type Acknowledged = Mutex<BTreeMap<String, Arc<[u8]>>>;

/// A key and its value.
type Item = (String, Arc<[u8]>);

fn lock(acknowledged: &Acknowledged) -> MutexGuard<'_, BTreeMap<String, Arc<[u8]>>> {
    acknowledged.lock().unwrap_or_else(PoisonError::into_inner)
}

fn cold_start(scenario: &mut Scenario, acknowledged: &Acknowledged) -> Fallible<()> {
    for id in NODES {
        scenario.start(id)?;
    }
    let reports = scenario.wait_for_leaders()?;
    scenario.say("cold start: every group has a leader");
    for group in groups() {
        let of = reports.iter().filter_map(|r| r.groups.get(&group));
        let (term, leader) = of.map(|g| (g.term, g.leader)).max().unwrap_or_default();
        println!("            group {group}: node {leader} leads in term {term}");
        if term > MAX_TERMS + scenario.elapsed().as_secs() {
            return Err(format!("group {group} needed {term} terms to elect a leader").into());
        }
    }
    for (id, at) in scenario.cluster.addresses.clone() {
        let key = format!("{META_PREFIX}node/{id}");
        let value = at.to_string();
        scenario.client.put(id, &key, value.as_bytes(), PUT_WITHIN)?;
        lock(acknowledged).insert(key, value.into_bytes().into());
    }
    Ok(())
}

fn load_and_kill_leaders(
    scenario: &mut Scenario,
    acknowledged: &Acknowledged,
    input: &Input,
    scale: &Scale,
) -> Fallible<()> {
    // Store every file with its path as the key, then again under other names as often as the
    // scale requires.
    let mut items: Vec<Item> =
        input.files.iter().map(|(k, v)| (k.clone(), Arc::from(v.as_slice()))).collect();
    let files = items.clone();
    for round in 1.. {
        if items.len() >= scale.puts || input.bytes * (round + 1) > MAX_BYTES {
            break;
        }
        items.extend(files.iter().map(|(k, v)| (format!("copy/{round}/{k}"), Arc::clone(v))));
    }
    scenario.say(&format!("load: {} puts, through all three nodes", items.len()));
    let begun = Instant::now();
    load(scenario, acknowledged, &items, scale.kills, |scenario| {
        let victim = scenario.busiest()?;
        scenario.cluster.kill(victim)?;
        scenario.say(&format!("SIGKILL to node {victim}, which leads the most groups"));
        let killed = Instant::now();
        scenario.wait_for_leaders()?;
        let took = killed.elapsed().as_millis();
        scenario.say(&format!("the other two have a leader in every group after {took} ms"));
        scenario.start(victim)?;
        scenario.say(&format!("node {victim} is started again"));
        Ok(())
    })?;
    let took = begun.elapsed().as_secs_f64();
    scenario.wait_until_equal()?;
    scenario.say(&format!("loaded in {took:.1} s, and all three have caught up"));
    Ok(())
}

/// Stores all items from several concurrent clients. Calls `midway` `times` times, evenly
/// spread over the load.
fn load(
    scenario: &mut Scenario,
    acknowledged: &Acknowledged,
    items: &[Item],
    times: usize,
    mut midway: impl FnMut(&mut Scenario) -> Fallible<()>,
) -> Fallible<()> {
    let next = AtomicUsize::new(0);
    let done = AtomicUsize::new(0);
    let addresses = scenario.cluster.addresses.clone();
    thread::scope(|scope| {
        let workers: Vec<_> = (0..WORKERS)
            .map(|_| scope.spawn(|| put_all(items, &next, &done, &addresses, acknowledged)))
            .collect();
        let mut shown = 0;
        let mut happened = 0;
        let followed = loop {
            let count = done.load(Ordering::Relaxed);
            show_progress(count, items.len(), &mut shown);
            let due = happened < times && count * (times + 1) >= items.len() * (happened + 1);
            let step = if due { midway(scenario) } else { scenario.cluster.check() };
            happened += usize::from(due);
            if step.is_err() || workers.iter().all(thread::ScopedJoinHandle::is_finished) {
                break step;
            }
            thread::sleep(Duration::from_millis(2));
        };
        // Stop the clients from starting items that would not be checked.
        next.store(items.len(), Ordering::Relaxed);
        let ended =
            workers.into_iter().try_for_each(|worker| worker.join().map_err(|_| "a client panicked")?);
        followed.and(ended)
    })
}

fn catch_up_by_snapshot(
    scenario: &mut Scenario,
    acknowledged: &Acknowledged,
    input: &Input,
    scale: &Scale,
) -> Fallible<()> {
    let before = scenario.kill_follower()?;
    let away = before.id;
    scenario.wait_for_leaders()?;
    scenario.say(&format!("SIGKILL to node {away}; it stays down"));
    let mut round = 0;
    let compacted = |reports: &[NodeReport]| {
        before.groups.iter().filter(|(id, _)| **id != crate::node::META).all(|(id, old)| {
            reports.iter().filter_map(|r| r.groups.get(id)).all(|now| now.first > old.last + 1)
        })
    };
    loop {
        round += 1;
        let most = (scale.snapshot_every as usize * 6).max(40);
        let again = input.files.iter().cycle().take(most).enumerate();
        let items: Vec<Item> =
            again.map(|(n, (k, v))| (format!("away/{round}/{n}/{k}"), Arc::from(v.as_slice()))).collect();
        load(scenario, acknowledged, &items, 0, |_| Ok(()))?;
        // Snapshots are saved in the background.
        thread::sleep(Duration::from_millis(200));
        let running: Vec<u64> = scenario.running();
        let reports: Vec<_> = running.iter().filter_map(|id| scenario.client.status(*id).ok()).collect();
        if reports.len() == 2 && compacted(&reports) {
            break;
        }
        if round >= 10 {
            return Err("the other nodes did not compact".into());
        }
    }
    scenario.say("the other two have compacted beyond its last entry");
    scenario.start(away)?;
    scenario.wait_until_equal()?;
    let received: u64 = scenario.client.status(away)?.groups.values().map(|g| g.received).sum();
    scenario.say(&format!("node {away} is back, through {received} snapshots"));
    if received == 0 {
        return Err(format!("node {away} should have needed a snapshot").into());
    }
    Ok(())
}

fn kill_all(scenario: &mut Scenario, acknowledged: &Acknowledged) -> Fallible<()> {
    for id in NODES {
        scenario.cluster.kill(id)?;
    }
    scenario.say("SIGKILL to all three");
    for id in NODES {
        scenario.start(id)?;
    }
    let begun = Instant::now();
    scenario.wait_for_leaders()?;
    scenario.wait_until_equal()?;
    let took = begun.elapsed().as_millis();
    scenario.say(&format!("all three started again, elected and caught up in {took} ms"));
    let key = format!("{META_PREFIX}survived");
    let value = b"everything".to_vec();
    scenario.client.put(1, &key, &value, PUT_WITHIN)?;
    lock(acknowledged).insert(key, value.into());
    Ok(())
}

fn verdict(scenario: &mut Scenario, acknowledged: &Acknowledged) -> Fallible<bool> {
    let reports = scenario.wait_until_equal()?;
    println!("\n{}", table(&reports, crate::node::name_of));
    let mut differences = Differences::default();
    for id in NODES {
        let mut found = scenario.client.dump(id)?;
        groups().for_each(|group| drop(found.remove(&members_key(group))));
        differences.add(id, &found, &lock(acknowledged));
    }
    let Differences { lost, wrong } = differences;
    let acknowledged = lock(acknowledged).len();
    let good = lost == 0 && wrong == 0;
    println!(
        "\n{}: acknowledged {acknowledged}, lost {lost}, wrong {wrong}, in {:.1} s",
        if good { "PASSED" } else { "FAILED" },
        scenario.elapsed().as_secs_f64()
    );
    Ok(good)
}

/// One client's loop: takes items from the shared list and stores them.
fn put_all(
    items: &[Item],
    next: &AtomicUsize,
    done: &AtomicUsize,
    addresses: &BTreeMap<u64, SocketAddr>,
    acknowledged: &Acknowledged,
) -> Fallible<()> {
    let mut client = Client::new(addresses);
    loop {
        let n = next.fetch_add(1, Ordering::Relaxed);
        let Some((key, value)) = items.get(n) else { return Ok(()) };
        let at = NODES.get(n % NODES.len()).copied().unwrap_or(1);
        client.put(at, key, value, PUT_WITHIN)?;
        lock(acknowledged).insert(key.clone(), Arc::clone(value));
        done.fetch_add(1, Ordering::Relaxed);
    }
}

/// Shows a running counter on a terminal, and otherwise one line per quarter of the load.
fn show_progress(count: usize, all: usize, shown: &mut usize) {
    let mut out = std::io::stdout().lock();
    let step = if out.is_terminal() { all.div_ceil(100) } else { all.div_ceil(4) };
    if count == *shown || (count / step.max(1) == *shown / step.max(1) && count != all) {
        return;
    }
    *shown = count;
    let line = format!("            acknowledged {count:>5} of {all}");
    let written =
        if out.is_terminal() && count != all { write!(out, "{line}\r") } else { writeln!(out, "{line}") };
    // A failure to show progress is not worth failing for.
    drop(written.and_then(|()| out.flush()));
}
