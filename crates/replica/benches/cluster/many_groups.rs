//! Many groups on three members: the time until all have a leader, and their cost while idle.
//!
//! Each member starts all its groups at once, and that time counts.

use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::server_process::{Server, peer_addresses};
use crate::{Failure, arguments};

const GIVE_UP_AFTER: Duration = Duration::from_secs(120);

/// The time between the last election and the measurement of idle groups.
const SETTLING: Duration = Duration::from_secs(2);

/// Waits until the servers, which are the members from 1 on, agree on a leader among them for each
/// group. Returns the number of groups that each leads.
pub(crate) fn await_leaders(servers: &mut [Server], groups: u64) -> Result<Vec<u64>, Failure> {
    let begun = Instant::now();
    let members = servers.len();
    loop {
        let mut views: Vec<Vec<u64>> = Vec::new();
        for server in servers.iter_mut() {
            views.push(
                server.ask("leaders")?.split(' ').take(members).map(str::parse).collect::<Result<_, _>>()?,
            );
        }
        if views.iter().all(|view| *view == views[0] && view.iter().sum::<u64>() == groups) {
            return Ok(views.swap_remove(0));
        }
        if begun.elapsed() > GIVE_UP_AFTER {
            return Err(format!("after {GIVE_UP_AFTER:?}, the members know these leaders: {views:?}").into());
        }
        sleep(Duration::from_millis(100));
    }
}

/// All bytes sent on the loopback interface, with their TCP and IP headers.
fn loopback_bytes() -> Option<u64> {
    let interfaces = std::fs::read_to_string("/proc/net/dev").ok()?;
    let counters = interfaces.lines().find_map(|line| line.trim_start().strip_prefix("lo:"))?;
    counters.split_whitespace().next()?.parse().ok()
}

/// Prints one row: the time from `event` until all groups have a leader, and the cost afterwards.
fn observe(what: &str, event: Instant, servers: &mut [Server], groups: u64) -> Result<(), Failure> {
    let led = await_leaders(servers, groups)?;
    let elected = event.elapsed();
    let idle = arguments::number("--idle-seconds", 5.0)?;
    sleep(SETTLING);
    let used: Vec<_> = servers.iter().map(Server::usage).collect();
    let sent = loopback_bytes();
    sleep(Duration::try_from_secs_f64(idle)?);
    let cpu = servers.iter().zip(used).filter_map(|(server, used)| Some(server.usage_since(used)?.cpu)).max();
    let sent = loopback_bytes().zip(sent).map_or(f64::NAN, |(now, before)| (now - before) as f64);
    println!(
        "{what:<12} {:>10.1} s {:>13.1} % {:>15.1} kB/s   {led:?}",
        elected.as_secs_f64(),
        cpu.map_or(f64::NAN, |cpu| 100.0 * cpu.as_secs_f64() / idle),
        sent / servers.len() as f64 / idle / 1000.0,
    );
    Ok(())
}

pub(crate) fn measure() -> Result<(), Failure> {
    let groups = arguments::number("--groups", 10_000_u64)?;
    let dir = tempfile::tempdir()?;
    let program = std::env::current_exe()?;
    let count = groups.to_string();
    let arguments = ["member", "--groups", &count];
    let start = || Server::start_three(&program, &arguments, dir.path());
    println!("after        all have leaders   idle: CPU   sent by each member   groups led");
    let begun = Instant::now();
    let mut servers = start()?;
    observe("first start", begun, &mut servers, groups)?;
    let addresses = peer_addresses(&servers);
    servers.pop();
    observe("a kill", Instant::now(), &mut servers, groups)?;
    let begun = Instant::now();
    servers.push(Server::restart_third(&program, &arguments, dir.path(), &addresses)?);
    observe("its return", begun, &mut servers, groups)?;
    servers.clear();
    let begun = Instant::now();
    let mut servers = start()?;
    observe("restart", begun, &mut servers, groups)
}
