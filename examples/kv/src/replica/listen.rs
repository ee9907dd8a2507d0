//! The server: executes client requests on this node's replica of each group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use seawall::raft::{Membership, RaftLog};
use seawall_replica::{Error, Host, HostOptions, Replica, StateMachine};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{RwLock, mpsc};
use tokio::task::JoinSet;

use super::shared_port::SharedPort;
use crate::Fallible;
use crate::admin::Order;
use crate::args::NodeArgs;
use crate::fault::Fault;
use crate::members_key;
use crate::wire::Frame;

/// A key-value state machine. Its answer to a write is whether the write was accepted.
pub trait Pairs: StateMachine<Command = Frame, Answer = bool> {
    fn get(&self, key: &str) -> Fallible<Option<Arc<[u8]>>>;

    fn all(&self) -> Fallible<BTreeMap<String, Arc<[u8]>>>;
}

/// The groups of a service, and the mapping from keys to groups.
#[derive(Clone, Copy)]
pub struct Sharding {
    pub groups: &'static [u64],
    pub group_of: fn(&str) -> u64,
}

struct Service<M> {
    sharding: Sharding,
    host: Host,
    /// The host's log, for status reports.
    log: RaftLog,
    recovered: Duration,
    replicas: RwLock<BTreeMap<u64, Replica<M>>>,
    /// Creates the initial state machine of a group.
    machine: Box<dyn Fn(u64) -> M + Send + Sync>,
    /// Connections of other members.
    members: mpsc::Sender<TcpStream>,
    fault: Option<Fault>,
}

/// Serves clients until one of this node's replicas fails. `recovered` is the time it took to open
/// the log.
pub async fn run<M: Pairs>(
    args: &NodeArgs,
    sharding: Sharding,
    (log, recovered): (RaftLog, Duration),
    options: HostOptions,
    machine: impl Fn(u64) -> M + Send + Sync + 'static,
) -> Fallible<()> {
    let listener = TcpListener::bind(args.listen).await.map_err(|e| format!("{}: {e}", args.listen))?;
    let (port, members) = SharedPort::new(args.listen);
    // `init` waits for every listed host, so a founder lists the future members only afterwards.
    let (future_members, peers): (Vec<_>, Vec<_>) = args
        .peers
        .iter()
        .map(|(id, address)| (*id, address.to_string()))
        .partition(|(id, _)| args.init && !args.members.contains(id));
    let host = options.transport(port).start(log.clone(), peers).await?;
    let mut replicas = BTreeMap::new();
    for &group in sharding.groups {
        let replica = host.open(group, machine(group)).await?;
        if !args.init && replica.status().await.is_ok_and(|status| status.awaits_init) {
            eprintln!("group {group} waits for its leader. In a new cluster, start one member with --init");
        }
        replicas.insert(group, replica);
    }
    let replicas = replicas.into();
    let machine = Box::new(machine);
    let fault = args.fault;
    let service = Arc::new(Service { sharding, host, log, recovered, replicas, machine, members, fault });
    let mut ends = JoinSet::new();
    for &group in sharding.groups {
        let service = Arc::clone(&service);
        ends.spawn(async move { service.keep(group).await });
    }
    if args.init {
        // The members' connections arrive in the loop below.
        let (service, voters) = (Arc::clone(&service), args.members.clone());
        ends.spawn(async move { service.found(&voters, future_members).await });
    }
    loop {
        tokio::select! {
            connected = listener.accept() => {
                let (stream, _) = connected?;
                let service = Arc::clone(&service);
                // Connection errors are ignored here; the client notices them.
                tokio::spawn(async move { service.serve(stream).await });
            }
            Some(ended) = ends.join_next() => ended??,
        }
    }
}

impl<M: Pairs> Service<M> {
    async fn replica(&self, group: u64) -> Fallible<Replica<M>> {
        Ok(self.replicas.read().await.get(&group).cloned().ok_or("no such group")?)
    }

    /// Founds the groups once all their voters are up.
    async fn found(&self, voters: &[u64], future_members: Vec<(u64, String)>) -> Fallible<()> {
        for &group in self.sharding.groups {
            while let Err(e) = self.host.init(group, voters.iter().copied()).await {
                if !e.is_transient() {
                    return Err(e.into());
                }
                eprintln!("trying again: {e}");
            }
        }
        for (id, address) in future_members {
            self.host.set_address(id, address);
        }
        Ok(())
    }

    /// Supervises this node's replica of a group until the replica fails.
    async fn keep(&self, group: u64) -> Fallible<()> {
        loop {
            match self.replica(group).await?.ended().await {
                // The node may be added to the group again later.
                Error::Removed { .. } => {
                    let replica = self.host.open(group, (self.machine)(group)).await?;
                    self.replicas.write().await.insert(group, replica);
                }
                why => return Err(why.into()),
            }
        }
    }

    async fn serve(&self, mut stream: TcpStream) -> Fallible<()> {
        stream.set_nodelay(true)?;
        while let Some(request) = Frame::receive(&mut stream).await? {
            match request {
                Frame::Member => return Ok(self.members.send(stream).await?),
                Frame::Dump => self.dump(&mut stream).await?,
                request => {
                    let answer = self.answer(request).await;
                    let answer = answer.unwrap_or_else(|e| Frame::Again { why: e.to_string() });
                    answer.send(&mut stream).await?;
                }
            }
        }
        Ok(())
    }

    async fn answer(&self, request: Frame) -> Fallible<Frame> {
        if let Some(key) = request.writes_to() {
            return self.write(self.replica((self.sharding.group_of)(key)).await?, request).await;
        }
        match request {
            Frame::Get { key } => {
                let replica = self.replica((self.sharding.group_of)(&key)).await?;
                let value = match self.fault {
                    Some(Fault::StaleReads) => replica.read_within(Duration::MAX, |map| map.get(&key)).await,
                    _ => replica.read(|map| map.get(&key)).await,
                };
                Ok(value??.map_or(Frame::Nothing, |value| Frame::Value { value: value.to_vec() }))
            }
            Frame::Order { group, words } => {
                let replica = self.replica(group).await?;
                match Order::parse(&words)? {
                    Order::Learner(id) => replica.add_learner(id).await?,
                    Order::Voter(id) => replica.promote(id).await?,
                    Order::Remove(id) => replica.remove(id).await?,
                    Order::Lead(id) => replica.transfer_leader(id).await?,
                }
                Ok(Frame::Done)
            }
            Frame::Status => Ok(Frame::Text { text: self.status().await }),
            _ => Err("expected a request, got a response frame".into()),
        }
    }

    async fn write(&self, replica: Replica<M>, write: Frame) -> Fallible<Frame> {
        if self.fault == Some(Fault::EarlyAnswers) {
            let mut proposal = replica.submit(write)?;
            tokio::spawn(async move { proposal.answer().await });
            return Ok(Frame::Done);
        }
        match replica.propose(write).await {
            Ok(true) => Ok(Frame::Done),
            Ok(false) => Ok(Frame::Refused),
            // The write had no effect, so the client can safely retry it anywhere.
            Err(e) if e.had_no_effect() => Ok(Frame::GoTo { leader: 0 }),
            Err(e) => Err(e.into()),
        }
    }

    /// Sends every pair on this node, plus one pair per group that lists its members.
    async fn dump(&self, to: &mut TcpStream) -> Fallible<()> {
        for &group in self.sharding.groups {
            let replica = self.replica(group).await?;
            for (key, value) in replica.read_within(Duration::MAX, Pairs::all).await?? {
                Frame::pair(&key, &value).send(to).await?;
            }
            let members = replica.watch().borrow().clone();
            let value = format!("voters {:?}, learners {:?}", members.voters, members.learners);
            Frame::pair(&members_key(group), value.as_bytes()).send(to).await?;
        }
        Ok(Frame::End.send(to).await?)
    }

    /// Lines of `name=value`: one for the node, one for each group.
    async fn status(&self) -> String {
        let recovery = self.log.wal().recovery();
        let stats = self.log.wal().stats();
        let torn: u64 = recovery.cut.iter().map(|cut| cut.bytes).sum();
        let mut text = format!(
            "id={} recovered_us={} torn={torn} rewritten={} log_bytes={} syncs={} batches={}\n",
            self.host.id(),
            self.recovered.as_micros(),
            recovery.rewritten,
            stats.disk_bytes,
            stats.syncs,
            stats.batches
        );
        for (group, replica) in &*self.replicas.read().await {
            // Skip a replica that has stopped; it is about to be restarted.
            let Ok(status) = replica.status().await else { continue };
            let node = status.node;
            let role = match node.membership {
                Membership::Voter => node.role.to_string(),
                Membership::Learner => "learner".to_owned(),
                Membership::None => "none".to_owned(),
            };
            text += &format!(
                "group={group} role={role} term={} leader={} commit={} applied={} first={} last={} durable={} \
                 received={} forgotten={} cluster={} repaired={} quiescent={}\n",
                node.term,
                node.leader.unwrap_or(0),
                node.commit,
                node.applied,
                node.first,
                node.last,
                node.durable,
                status.snapshots_received,
                node.forgotten.is_some(),
                status.cluster_id.as_deref().unwrap_or("none"),
                node.repaired,
                status.is_quiescent
            );
        }
        text
    }
}
