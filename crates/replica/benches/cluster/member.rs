//! A server that is a `seawall-replica` host with default options. Its state machines count
//! commands.

use std::sync::Arc;

use parking_lot::Mutex;
use seawall::raft::RaftOptions;
use seawall_replica::{HostOptions, InMemory, Replica, Tcp};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::server_process::{answer_questions, exchange_addresses};
use crate::{Failure, arguments, client_protocol};

type Counter = Replica<InMemory<u64, Vec<u8>, ()>>;

/// Answers every question with the number of groups that each member leads, as far as it knows.
#[tokio::main]
pub(crate) async fn serve() -> Result<(), Failure> {
    let id = arguments::number("--id", 1)?;
    let groups = arguments::number("--groups", 1)?;
    let log = RaftOptions::new().node_id(id).open(arguments::text("--dir").ok_or("--dir is missing")?)?;
    let peers = Tcp::listen(arguments::text("--listen").as_deref().unwrap_or("127.0.0.1:0")).await?;
    let clients = TcpListener::bind("127.0.0.1:0").await?;
    let addresses = exchange_addresses(&peers.local_addr()?.to_string(), &clients.local_addr()?.to_string())?;
    let host = HostOptions::new().transport(peers).start(log, (1..).zip(addresses)).await?;
    let replicas = Arc::new(Mutex::new(Vec::<Counter>::new()));
    let started = Arc::clone(&replicas);
    answer_questions(move || {
        let leaders: Vec<_> = started.lock().iter().map(|replica| replica.watch().borrow().leader).collect();
        let count = |id: u64| leaders.iter().filter(|leader| **leader == Some(id)).count().to_string();
        [1, 2, 3].map(count).join(" ")
    });
    let mut starts = JoinSet::new();
    for group in 1..=groups {
        let host = host.clone();
        let counter = InMemory::new(0, |count: &mut u64, _: Vec<u8>| *count += 1);
        starts.spawn(async move { host.create(group, [1, 2, 3], counter).await });
    }
    while let Some(started) = starts.join_next().await {
        replicas.lock().push(started??);
    }
    let first = replicas.lock().first().cloned().ok_or("--groups must not be 0")?;
    client_protocol::serve(clients, move |command| {
        let replica = first.clone();
        async move { Ok(replica.propose(command).await?) }
    })
    .await
}
