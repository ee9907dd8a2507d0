//! A server that is a `seawall-replica` host with default options. Its state machines count
//! commands.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use seawall::raft::RaftOptions;
use seawall_replica::{Error, Host, HostOptions, InMemory, Replica, Tcp};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::server_process::{answer_questions, exchange_addresses};
use crate::workload::{Variant, Workload};
use crate::{Failure, arguments, certificates, client_protocol};

type Counter = Replica<InMemory<u64, Vec<u8>, ()>>;

/// Keeps each founding well within the timeout of its call.
const CONCURRENT_FOUNDINGS: u64 = 256;

async fn found_groups(host: &Host, groups: u64) -> Result<(), Error> {
    let mut founders = JoinSet::new();
    for first in 1..=groups.min(CONCURRENT_FOUNDINGS) {
        let host = host.clone();
        founders.spawn(async move {
            for group in (first..=groups).step_by(CONCURRENT_FOUNDINGS as usize) {
                // The other members may not have started the group yet.
                while let Err(e) = host.init(group, 1..=3).await {
                    if !e.is_transient() {
                        return Err(e);
                    }
                }
            }
            Ok(())
        });
    }
    founders.join_all().await.into_iter().collect()
}

/// Answers every question with a digit for each started group: its leader, or 0 if none is known.
#[tokio::main]
pub(crate) async fn serve() -> Result<(), Failure> {
    let id = arguments::number("--id", 1)?;
    let workload = Workload::of_this_server()?;
    let dir = PathBuf::from(arguments::text("--dir").ok_or("--dir is missing")?);
    let log = RaftOptions::new().create_by_default().node_id(id).open(&dir)?;
    let is_first_start = log.groups().is_empty();
    let peers = Tcp::listen(arguments::text("--listen").as_deref().unwrap_or("127.0.0.1:0")).await?;
    let clients = TcpListener::bind("127.0.0.1:0").await?;
    let addresses = exchange_addresses(&peers.local_addr()?.to_string(), &clients.local_addr()?.to_string())?;
    let mut options = HostOptions::new().transport(peers);
    if workload.variant == Variant::Tls {
        options = options.tls(certificates::load(&dir)?);
    }
    let host = options.start(log, (1..).zip(addresses)).await?;
    let replicas = Arc::new(Mutex::new(BTreeMap::<u64, Counter>::new()));
    let started = Arc::clone(&replicas);
    answer_questions(move || {
        let leader = |replica: &Counter| replica.watch().borrow().leader.unwrap_or(0).to_string();
        started.lock().values().map(leader).collect()
    });
    let mut starts = JoinSet::new();
    for group in 1..=workload.groups {
        let host = host.clone();
        let counter = InMemory::new(0, |count: &mut u64, _: Vec<u8>| *count += 1);
        starts.spawn(async move { (group, host.open(group, counter).await) });
    }
    while let Some(started) = starts.join_next().await {
        let (group, replica) = started?;
        replicas.lock().insert(group, replica?);
    }
    if id == 1 && is_first_start {
        found_groups(&host, workload.groups).await?;
    }
    let replicas: Arc<[Counter]> = replicas.lock().values().cloned().collect();
    client_protocol::serve(clients, workload.command_bytes(), move |group, command| {
        let replica = replicas[group as usize - 1].clone();
        async move {
            match workload.variant {
                Variant::LinearizableReads => Ok(replica.read(|_| ()).await?),
                _ => Ok(replica.propose(command).await?),
            }
        }
    })
    .await
}
