//! Many groups on three members: the time until all have a leader, and their cost while idle.
//!
//! Each member starts all its groups at once, and that time counts. At the first start, so does
//! the founding of the groups.

use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::server_process::{Server, peer_addresses};
use crate::usage::{Usage, resident_bytes};
use crate::{Failure, arguments};

const GIVE_UP_AFTER: Duration = Duration::from_mins(2);

/// The interval grows with the wait, which adds at most 5 % to a result.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The time between the last election and the measurement of idle groups.
const SETTLING: Duration = Duration::from_secs(2);

/// Waits until the servers, which are the members from 1 on, agree on a leader among them for each
/// group. Returns the leaders in the order of the groups.
pub(crate) fn await_leaders(servers: &mut [Server], groups: u64) -> Result<Vec<usize>, Failure> {
    let begun = Instant::now();
    let members = 1..=servers.len();
    loop {
        let view = servers[0].ask("leaders")?;
        let digits = view.bytes().map(|digit| usize::from(digit - b'0'));
        let leaders: Vec<usize> = digits.filter(|leader| members.contains(leader)).collect();
        // An answer visits every group, so the others are not asked in vain.
        let mut is_agreed = leaders.len() as u64 == groups;
        for server in &mut servers[1..] {
            is_agreed = is_agreed && server.ask("leaders")? == view;
        }
        if is_agreed {
            return Ok(leaders);
        }
        if begun.elapsed() > GIVE_UP_AFTER {
            let known = leaders.len();
            return Err(format!("after {GIVE_UP_AFTER:?}, the first member knows {known} leaders").into());
        }
        sleep(MIN_POLL_INTERVAL.max(begun.elapsed() / 20));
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
    let leaders = await_leaders(servers, groups)?;
    let elected = event.elapsed();
    let led = [1, 2, 3].map(|member| leaders.iter().filter(|leader| **leader == member).count());
    let idle = arguments::number("--idle-seconds", 5.0)?;
    sleep(SETTLING);
    let used: Vec<_> = servers.iter().map(|server| Usage::of(&[server.process_id()])).collect();
    let sent = loopback_bytes();
    sleep(Duration::try_from_secs_f64(idle)?);
    let cpu = servers
        .iter()
        .zip(used)
        .filter_map(|(server, used)| Some(Usage::since(used, &[server.process_id()])?.cpu))
        .max();
    let sent = loopback_bytes().zip(sent).map_or(f64::NAN, |(now, before)| (now - before) as f64);
    let memory = servers.iter().filter_map(|server| resident_bytes(server.process_id())).max();
    println!(
        "{what:<12} {:>10.1} s {:>13.1} % {:>15.1} kB/s {:>7.0} MB   {led:?}",
        elected.as_secs_f64(),
        cpu.map_or(f64::NAN, |cpu| 100.0 * cpu.as_secs_f64() / idle),
        sent / servers.len() as f64 / idle / 1000.0,
        memory.map_or(f64::NAN, |bytes| bytes as f64 / 1e6),
    );
    Ok(())
}

pub(crate) fn measure() -> Result<(), Failure> {
    let groups = arguments::number("--groups", 10_000_u64)?;
    let dir = tempfile::tempdir()?;
    let program = std::env::current_exe()?;
    let workload = format!("1x{groups}");
    let arguments = ["member", "--workload", &workload];
    let start = || Server::start_three(&program, &arguments, dir.path());
    println!("after        all have leaders   idle: CPU   sent by each member   resident   groups led");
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
