//! This process among the members: one log, one clock and one set of connections for all of its groups.

use std::collections::BTreeSet;
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::num::NonZero;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use seawall::raft::raft::Storage as _;
use seawall::raft::raft::eraftpb::ConfState;
use seawall::raft::{GroupStorage, Node, NodeConfig, RaftLog, SnapshotPolicy};

use crate::applier::{Machine, State};
use crate::driver::{Member, first_view};
use crate::error::Error;
use crate::mailbox::Mailbox;
use crate::network::{Network, accept, introduce};
use crate::replica::Replica;
use crate::runtime::Running;
use crate::settings::Settings;
use crate::state_machine::StateMachine;
use crate::tasks::Tasks;
use crate::transport::{AnyTransport, Tcp, Transport};

/// Bytes of commands that a state machine is given at a time.
const APPLY: u64 = 1 << 20;

/// A command goes through the network in one piece.
const LARGEST_COMMAND: u64 = 16 << 20;

/// What an entry may have besides its command: who proposed it, and what raft's node notes.
const AROUND: u64 = 128;

/// Options for starting a [`Host`].
#[must_use]
pub struct HostOptions {
    settings: Settings,
    transport: Option<Arc<dyn AnyTransport>>,
}

impl fmt::Debug for HostOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostOptions").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl Default for HostOptions {
    fn default() -> Self {
        Self::new()
    }
}

impl HostOptions {
    /// The defaults.
    pub fn new() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let settings = Settings {
            tick: Duration::from_millis(100),
            timeout: Duration::from_secs(5),
            // Each writes batches of its own: while one waits for the disk, another can work. The log and the program need processors, too.
            drivers: (cores / 2).clamp(2, 4),
            largest_command: 8 << 20,
            snapshot_every: None,
        };
        HostOptions { settings, transport: None }
    }

    /// The interval of a leader's heartbeats, the same on all hosts. A leader that is silent for 10 to 20 of them is replaced. 100 ms by
    /// default.
    pub fn tick(mut self, interval: Duration) -> Self {
        self.settings.tick = interval;
        self
    }

    /// How long a call of a [`Replica`] may take, if [`Replica::within`] says nothing else. 5 s by default.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.settings.timeout = timeout;
        self
    }

    /// The number of tasks among which the groups are divided. By default half as many as there are cores, but two at
    /// least, and four at most.
    pub fn drivers(mut self, tasks: usize) -> Self {
        self.settings.drivers = tasks;
        self
    }

    /// The largest command, in bytes, the same on all hosts: 8 MiB by default, 16 MiB at most, and never more than fits into a record of the log
    /// ([`Options::max_record_size`](seawall::Options::max_record_size)).
    pub fn largest_command(mut self, bytes: u64) -> Self {
        self.settings.largest_command = bytes;
        self
    }

    /// The number of entries of a group after which a snapshot is saved, and the log shortened behind it. By default, that depends on their size: a
    /// snapshot is saved after 4 MiB, or after twice the bytes of the last one if that is more, so that saving costs less than the commands did.
    pub fn snapshot_every(mut self, entries: u64) -> Self {
        self.settings.snapshot_every = Some(entries);
        self
    }

    /// How members reach each other: [`Tcp`] at another address than the one that others use, or streams of the program's own. By default,
    /// TCP at this member's address.
    pub fn transport(mut self, transport: impl Transport) -> Self {
        self.transport = Some(Arc::new(transport));
        self
    }

    /// Starts this process's host, within a tokio runtime. See [`Host::start`].
    ///
    /// # Errors
    /// As [`Host::start`].
    pub async fn start(
        self,
        log: RaftLog,
        addresses: impl IntoIterator<Item = (u64, impl Into<String>)>,
    ) -> Result<Host, Error> {
        let addresses: Vec<_> = addresses.into_iter().map(|(id, address)| (id, address.into())).collect();
        let (id, own) = check(&log, &addresses)?;
        let settings = self.settings;
        if settings.tick.is_zero() || settings.drivers == 0 || settings.snapshot_every == Some(0) {
            return Err(Error::invalid(
                "a host needs a tick longer than nothing, a driver, and an entry between two snapshots",
            ));
        }
        if settings.largest_command > LARGEST_COMMAND {
            return Err(Error::invalid(format!(
                "a command may have {LARGEST_COMMAND} bytes at most, and not {}",
                settings.largest_command
            )));
        }
        let transport = match self.transport {
            Some(transport) => transport,
            None => {
                let cannot = |e: io::Error| {
                    Error::invalid(format!("cannot listen at {own}, the address of member {id}: {e}"))
                };
                Arc::new(Tcp::listen(own.as_str()).await.map_err(cannot)?)
            }
        };
        let tasks = Arc::new(Tasks::new());
        let run = RandomState::new().hash_one((std::process::id(), SystemTime::now()));
        let network = Network::new(id, run, transport, &tasks);
        for (id, address) in addresses {
            introduce(&network, &tasks, id, address);
        }
        accept(&network, &tasks);
        let running = Running::start(settings, log, network, tasks);
        Ok(Host { running: Arc::new(running) })
    }
}

/// This process among the members: one log, one clock and one set of connections for all of its groups. A clone is another handle on the same.
///
/// It runs until [`Host::shutdown`], or until there is no handle any more on it or one of its replicas; then it ends as if it were killed.
#[derive(Clone)]
pub struct Host {
    running: Arc<Running>,
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("id", &self.running.id).finish_non_exhaustive()
    }
}

/// How a group begins on this host.
enum Begin {
    /// With these members, if it is not there.
    Create(Vec<u64>),
    /// Without members, if it is not there.
    Join,
    /// Where it was.
    Open,
}

impl Host {
    /// Starts this process's host, within a tokio runtime. Its id is that of the log
    /// ([`RaftOptions::node_id`](seawall::raft::RaftOptions::node_id)). The addresses are those of all members, this one among them, which listens at its own.
    /// [`HostOptions`] has more to say.
    ///
    /// The host frees the log's segments. Others may use the log beside it, but not the groups of its replicas.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the log has no id, an id or an address is there twice, this member is not there, or its address cannot be listened
    /// at.
    pub async fn start(
        log: RaftLog,
        addresses: impl IntoIterator<Item = (u64, impl Into<String>)>,
    ) -> Result<Host, Error> {
        HostOptions::new().start(log, addresses).await
    }

    /// This member's id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.running.id
    }

    /// Makes a member known that was not when the host started, or that has moved.
    pub fn set_address(&self, id: u64, address: impl Into<String>) {
        introduce(&self.running.network, &self.running.tasks, id, address.into());
    }

    /// Starts this member of a group, and creates the group if the log does not have it. All first members do so with the same list. `machine` is
    /// the state before the first command.
    ///
    /// A member that has run must never begin again with an empty log. So call this at the first start only, and [`Host::open`] at all others.
    ///
    /// # Errors
    /// [`Error::Invalid`] if this member is not among the first ones, or the address of one is not known; otherwise as [`Host::open`].
    pub async fn create<M: StateMachine>(
        &self,
        group: u64,
        first: impl IntoIterator<Item = u64>,
        machine: M,
    ) -> Result<Replica<M>, Error> {
        self.begin(group, Begin::Create(first.into_iter().collect()), machine).await
    }

    /// Starts a new member of a group that exists elsewhere. It waits to be added there ([`Replica::add_learner`]).
    ///
    /// # Errors
    /// As [`Host::open`].
    pub async fn join<M: StateMachine>(&self, group: u64, machine: M) -> Result<Replica<M>, Error> {
        self.begin(group, Begin::Join, machine).await
    }

    /// Starts this member of a group where it was when the process ended. `machine` is the state before the first command.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the log does not have the group, or the address of a member is not known; [`Error::Storage`] if the group runs
    /// already or cannot be read.
    pub async fn open<M: StateMachine>(&self, group: u64, machine: M) -> Result<Replica<M>, Error> {
        self.begin(group, Begin::Open, machine).await
    }

    /// Stops in order: takes no more commands, waits a moment for the open ones, has others lead, and closes the log. (The log stays open
    /// as long as the program has a handle of its own on it.)
    pub async fn shutdown(self) {
        self.running.stop().await;
    }

    async fn begin<M: StateMachine>(&self, group: u64, how: Begin, machine: M) -> Result<Replica<M>, Error> {
        let (running, log) = (Arc::clone(&self.running), self.running.log(group)?);
        let beginning = self.running.tasks.block(move || begin(&running, &log, group, &how, machine));
        beginning.await.map_err(|why| Error::Failed { group, why })?
    }
}

/// Checks who is who. Returns this member's id and address.
fn check(log: &RaftLog, addresses: &[(u64, String)]) -> Result<(u64, String), Error> {
    let Some(own) = log.node_id() else {
        return Err(Error::invalid("the log belongs to no member: open it with `RaftOptions::node_id`"));
    };
    let (mut ids, mut places) = (BTreeSet::new(), BTreeSet::new());
    for (id, address) in addresses {
        if *id == 0 {
            return Err(Error::invalid(format!("{address} is the address of member 0; ids begin at 1")));
        }
        if !ids.insert(id) {
            return Err(Error::invalid(format!("two members have the id {id}")));
        }
        if !places.insert(address) {
            return Err(Error::invalid(format!("two members have the address {address}")));
        }
    }
    let address = addresses.iter().find(|(id, _)| *id == own).map(|(_, address)| address.clone());
    let missing = || {
        Error::invalid(format!(
            "the log belongs to member {own}, which is not among the addresses: is it the right one?"
        ))
    };
    Ok((own, address.ok_or_else(missing)?))
}

/// Starts a member of a group. Waits for the disk.
fn begin<M: StateMachine>(
    running: &Arc<Running>,
    log: &RaftLog,
    group: u64,
    how: &Begin,
    machine: M,
) -> Result<Replica<M>, Error> {
    let storage = find(running, log, group, how)?;
    let state = State::begin(machine, storage.snapshot_source()?)
        .map_err(|why| Error::Failed { group, why: format!("its state cannot be loaded: {why}") })?;
    let at = state.applied;
    let largest = running.settings.largest_command + AROUND;
    let config =
        NodeConfig::new(running.id).max_apply_size(APPLY).max_entry_size(largest).applied(at.0, at.1);
    let is_new = storage.last_index().map_err(|e| Error::invalid(e.to_string()))? == 0;
    let mut node = Node::new(config, storage)?;
    let view = first_view(&node);
    // Somebody must begin, and need not wait for the others' silence. It is not the same one in every group.
    let turn = |id: &&u64| id.wrapping_add(group) % view.voters.len() as u64;
    let is_first = is_new && view.voters.iter().min_by_key(turn) == Some(&running.id);
    if is_first || view.voters == [running.id] {
        // If it may not, it waits like the others.
        node.campaign().ok();
    }
    let (driver, wakeup) = running.assign();
    node.set_waker(&wakeup.waker());
    let mailbox = Arc::new(Mailbox::new(group, wakeup, at.0, view));
    let machine = Arc::new(Machine::new(&mailbox, &running.tasks, running.settings.snapshot_every, state));
    let member = Member::new(node, &mailbox, Arc::clone(&machine) as _, at.0);
    let route = running.add(driver, &mailbox, member)?;
    Ok(Replica::new(running, mailbox, machine, route))
}

/// The group's storage, created if it is to be.
fn find(running: &Running, log: &RaftLog, group: u64, how: &Begin) -> Result<GroupStorage, Error> {
    let known = |ids: &[u64]| match ids.iter().find(|id| running.network.address(**id).is_none()) {
        Some(id) => Err(Error::invalid(format!("group {group} has member {id}, whose address is not known"))),
        None => Ok(()),
    };
    let storage = match (log.group(group), how) {
        (Some(storage), _) => storage,
        (None, Begin::Open) => {
            return Err(Error::invalid(format!(
                "the log of member {} has no group {group}: is it the right directory? `Host::create` begins a new group, \
                 `Host::join` a new member",
                running.id
            )));
        }
        (None, Begin::Join) => log.create_group(group, ConfState::default())?,
        (None, Begin::Create(first)) => {
            known(first)?;
            if !first.contains(&running.id) {
                return Err(Error::invalid(format!(
                    "member {} is not among the first members of group {group}: `Host::join` begins a member that is added later",
                    running.id
                )));
            }
            log.create_group(group, ConfState::from((first.clone(), Vec::new())))?
        }
    };
    if storage.snapshot_policy() != SnapshotPolicy::Kept {
        return Err(Error::invalid(format!(
            "the snapshots of group {group} are made on demand, which a replica does not do"
        )));
    }
    let members = storage.conf_state();
    known(&members.voters)?;
    known(&members.learners)?;
    Ok(storage)
}
