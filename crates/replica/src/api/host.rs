//! [`Host`] and its options.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use seawall::io::Disk;
use seawall::raft::raft::eraftpb::ConfState;
use seawall::raft::{GroupStorage, RaftLog, RaftOptions, SnapshotPolicy};

use crate::api::drain;
use crate::api::group_handle::GroupHandle;
use crate::api::membership::{self, Replacement};
use crate::api::replica::Replica;
use crate::api::running_host::RunningHost;
use crate::application::state_machine::StateMachine;
use crate::context::Context;
use crate::context::settings::Settings;
use crate::context::telemetry::{Metrics, event};
use crate::error::Error;
use crate::identity::GroupStart;
use crate::mailbox::view::View;
use crate::network::transport::{AnyTransport, Tcp, Transport};
use crate::network::{self, Link, Source};
use crate::rebuild::open_log;
use crate::wire::introduction::MAX_TEXT;
use crate::wire::protocol::Protocol;

/// The upper bound for `largest_command`, because a command must fit into one network frame.
const MAX_COMMAND: u64 = 16 << 20;

/// Options for starting a [`Host`].
#[must_use]
pub struct HostOptions {
    settings: Settings,
    transport: Option<Arc<dyn AnyTransport>>,
    #[cfg(feature = "tls")]
    tls: Option<crate::network::tls::Tls>,
    #[cfg(feature = "admin")]
    admin: Option<String>,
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
    /// The default options.
    pub fn new() -> Self {
        HostOptions {
            settings: Settings::default(),
            transport: None,
            #[cfg(feature = "tls")]
            tls: None,
            #[cfg(feature = "admin")]
            admin: None,
        }
    }

    /// The heartbeat interval, which must be the same on all hosts. A leader that is silent for 10
    /// to 20 ticks is replaced. The default is 100 ms.
    pub fn tick(mut self, interval: Duration) -> Self {
        self.settings.tick = interval;
        self
    }

    /// The timeout of each call on a [`Replica`], unless [`Replica::within`] sets another. The
    /// default is 5 s.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.settings.timeout = timeout;
        self
    }

    /// The number of tasks that share the groups. The default is half the number of cores, from 2
    /// to 4.
    pub fn drivers(mut self, tasks: usize) -> Self {
        self.settings.drivers = tasks;
        self
    }

    /// The maximum size of an encoded command, which must be the same on all hosts: 8 MiB by
    /// default and 16 MiB at most. A command must also fit into a record of the log
    /// ([`Options::max_record_size`](seawall::Options::max_record_size)).
    pub fn largest_command(mut self, bytes: u64) -> Self {
        self.settings.largest_command = bytes;
        self
    }

    /// Saves a snapshot and compacts the log after this many entries of a group. By default a
    /// snapshot is saved after 4 MiB of entries, or twice the size of the last snapshot if that is
    /// more, so that snapshots cost less than the commands did.
    pub fn snapshot_every(mut self, entries: u64) -> Self {
        self.settings.snapshot_every = Some(entries);
        self
    }

    /// Limits the bytes of entries that a group keeps below its snapshot, so that a follower that
    /// lags a little needs no snapshot. The default is 8 MiB; at most 1,000 entries are kept.
    pub fn retained_bytes(mut self, bytes: u64) -> Self {
        self.settings.retained_bytes = bytes;
        self
    }

    /// Limits the bytes of entries of all groups together. Beyond it, the groups with more than an
    /// equal part save their snapshots early and retain less. A group still waits for 64 KiB or
    /// twice its last snapshot's size, or for [`HostOptions::snapshot_every`]. The default is
    /// 1 GiB.
    pub fn max_log_bytes(mut self, bytes: u64) -> Self {
        self.settings.max_log_bytes = bytes;
        self
    }

    /// Whether this host hands leaderships over to hosts that lead less than their share. The
    /// default is true. A leader that [`Replica::transfer_leader`] has chosen is never moved.
    pub fn balance_leaders(mut self, is_on: bool) -> Self {
        self.settings.balances_leaders = is_on;
        self
    }

    /// How members reach each other: [`Tcp`] on a listen address that differs from the advertised
    /// one, or the application's own streams. The default is TCP on this member's address.
    pub fn transport(mut self, transport: impl Transport) -> Self {
        self.transport = Some(Arc::new(transport));
        self
    }

    /// Requires mutual TLS on every connection between members, over whichever transport is used.
    /// Hosts with and without TLS cannot talk to each other.
    #[cfg(feature = "tls")]
    pub fn tls(mut self, tls: crate::network::tls::Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Serves `seawall cluster` on this TCP address; by default nothing is served. With the option
    /// `tls`, a caller needs a certificate with the DNS name `admin`. Without it, the address must
    /// be a loopback address, and every local user can administer the cluster.
    #[cfg(feature = "admin")]
    pub fn admin(mut self, address: impl Into<String>) -> Self {
        self.admin = Some(address.into());
        self
    }

    #[cfg(feature = "admin")]
    async fn listen_for_admins(&self) -> Result<Option<tokio::net::TcpListener>, Error> {
        use crate::admin::server::{AdminAccess, listen};

        let Some(address) = &self.admin else { return Ok(None) };
        #[cfg(feature = "tls")]
        if self.tls.is_some() {
            return listen(address, AdminAccess::ByCertificate).await.map(Some);
        }
        listen(address, AdminAccess::LoopbackOnly).await.map(Some)
    }

    /// Refuses hosts that have another name (at most 255 bytes). Hosts recognize their cluster
    /// without a name once they have met; a name also protects a host that starts with an empty
    /// directory. A host without a name is accepted, so that names can be introduced one host at a
    /// time.
    pub fn cluster_name(mut self, name: impl Into<String>) -> Self {
        self.settings.cluster_name = name.into();
        self
    }

    /// The highest protocol version to speak; by default the newest, which is 3. A group switches
    /// to a protocol for good as soon as all its members are up and speak it. Set the old one
    /// during an upgrade to keep a rollback possible. Stored addresses, application versions,
    /// digests and the repair of corruption need protocol 2, and replica ids protocol 3.
    pub fn max_protocol(mut self, version: u8) -> Self {
        self.settings.max_protocol = Protocol(version);
        self
    }

    /// The version of the application on this host; 0 by default. See
    /// [`StateMachine::required_version`] and
    /// [`View::lowest_version`](crate::View::lowest_version).
    pub fn application_version(mut self, version: u32) -> Self {
        self.settings.application_version = version;
        self
    }

    /// Limits the bytes of commands that were proposed on this host and have no outcome yet. One
    /// group may use half of the limit. Further commands fail at once with [`Error::Unavailable`].
    /// The default is 128 MiB.
    pub fn max_pending_bytes(mut self, bytes: u64) -> Self {
        self.settings.max_pending_bytes = bytes;
        self
    }

    /// Limits the time that a busy state machine needs to apply its backlog. New commands start to
    /// fail with [`Error::Unavailable`] at half of this time, and all fail beyond it. The default
    /// is four fifths of the command's [timeout](HostOptions::timeout).
    pub fn max_backlog(mut self, time: Duration) -> Self {
        self.settings.max_backlog = Some(time);
        self
    }

    /// How often the members compare their [digests](StateMachine::digest), provided that the log
    /// has grown. The default is 60 s.
    pub fn digest_interval(mut self, interval: Duration) -> Self {
        self.settings.digest_interval = interval;
        self
    }

    /// The rate of the log's [scrubber](seawall::raft::RaftOptions::scrub), and the interval
    /// between its passes: 8 MiB/s and an hour by default. With a rate of 0 the host starts no
    /// scrubber. A log that was opened with a scrubber keeps its own.
    pub fn scrub(mut self, bytes_per_second: u64, interval: Duration) -> Self {
        self.settings.scrub_rate = bytes_per_second;
        self.settings.scrub_interval = interval;
        self
    }

    /// Limits the total size of the corrupt logs that [`HostOptions::start_in`] sets aside. The
    /// default is 64 GiB. With 0 the host rebuilds nothing, and refuses to start instead; choose
    /// that if the application keeps records of its own in the log.
    pub fn max_set_aside(mut self, bytes: u64) -> Self {
        self.settings.max_set_aside = bytes;
        self
    }

    /// Skips the command at this log index, which [`Error::Failed`] has named, instead of applying
    /// it.
    ///
    /// This is a last resort for a command that fails on every member. **Give every member the same
    /// option**: the state of a member that applies the command diverges from the others'.
    pub fn skip_command(mut self, group: u64, index: u64) -> Self {
        self.settings.skipped.insert((group, index));
        self
    }

    #[cfg(feature = "test-hooks")]
    #[doc(hidden)]
    pub fn tiny_limits(mut self) -> Self {
        self.settings.limits = crate::context::limits::Limits::TINY;
        self
    }

    /// Opens the log in `dir`, and starts the host on it.
    ///
    /// If the log is too corrupt to open, and each of its groups has a majority of voters on other
    /// hosts, its files are moved to `dir/corrupt-<n>`. The host then starts on a new log with the
    /// same groups, which [`Host::open`] fills from their leaders.
    ///
    /// # Errors
    /// [`Error::Storage`] if the log does not open; [`Error::Invalid`] with the reason if it is
    /// corrupt and cannot be rebuilt; otherwise as [`HostOptions::start`].
    pub async fn start_in(
        self,
        dir: impl AsRef<Path>,
        log: RaftOptions,
        addresses: impl IntoIterator<Item = (u64, impl Into<String>)>,
    ) -> Result<Host, Error> {
        let dir = dir.as_ref().to_owned();
        let options = log.clone();
        let disk = tokio::task::spawn_blocking(move || options.disk(&dir));
        self.start_on(disk.await.map_err(Error::invalid)??, log, addresses).await
    }

    /// Like [`HostOptions::start_in`], on any [`Disk`].
    ///
    /// # Errors
    /// As [`HostOptions::start_in`].
    pub async fn start_on(
        self,
        disk: Arc<dyn Disk>,
        log: RaftOptions,
        addresses: impl IntoIterator<Item = (u64, impl Into<String>)>,
    ) -> Result<Host, Error> {
        check_settings(&self.settings)?;
        let limit = self.settings.max_set_aside;
        let opening = tokio::task::spawn_blocking(move || open_log(&disk, log, limit));
        self.start(opening.await.map_err(Error::invalid)??, addresses).await
    }

    /// Starts the host with these options, like [`Host::start`].
    ///
    /// # Errors
    /// As [`Host::start`]; also [`Error::Invalid`] for an option that is out of range.
    pub async fn start(
        self,
        log: RaftLog,
        addresses: impl IntoIterator<Item = (u64, impl Into<String>)>,
    ) -> Result<Host, Error> {
        let addresses: Vec<_> = addresses.into_iter().map(|(id, address)| (id, address.into())).collect();
        let (id, own) = check_addresses(&log, &addresses)?;
        check_settings(&self.settings)?;
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            tls.certificate().check(id).map_err(Error::invalid)?;
        }
        #[cfg(feature = "admin")]
        let admin = self.listen_for_admins().await?;
        let cannot_listen =
            |e| Error::invalid(format!("cannot listen at {own}, the address of member {id}: {e}"));
        let transport = match self.transport {
            Some(transport) => transport,
            None => Arc::new(Tcp::listen(own.as_str()).await.map_err(cannot_listen)?),
        };
        let link = Link {
            transport,
            #[cfg(feature = "tls")]
            tls: self.tls.as_ref().map(crate::network::tls::Tls::detached),
        };
        // On this thread, which may have a recorder of its own.
        let metrics = Metrics::new(id);
        let loading = log.clone();
        let context = tokio::task::spawn_blocking(move || load_context(&loading, id, self.settings, metrics));
        let context = context.await.map_err(Error::invalid)??;
        if let rate @ 1.. = context.settings.scrub_rate {
            log.scrub_in_background(rate, context.settings.scrub_interval).map_err(Error::invalid)?;
            context.tasks.spawn(Arc::clone(&context).scrub_files());
        }
        // A host with a full disk must still start, so that it can compact. The status shows the
        // error.
        context.sync_identity().await.ok();
        let network = network::start(&context, log.clone(), link, addresses);
        #[cfg(feature = "tls")]
        if let Some(tls) = network.tls() {
            context.tasks.spawn(super::certificate_watch::run(tls.clone(), Arc::clone(&context)));
        }
        let runtime = Arc::new(RunningHost::start(log, network));
        #[cfg(feature = "metrics")]
        super::host_gauges::start(&runtime, &runtime.log(0)?);
        #[cfg(feature = "admin")]
        if let Some(listener) = admin {
            let network = Arc::clone(runtime.network());
            context.tasks.spawn(crate::admin::server::serve(listener, Arc::downgrade(&runtime), network));
        }
        Ok(Host { runtime })
    }
}

/// One process of a cluster: a log, connections to the other members, and any number of groups.
/// Clones are handles on the same host.
///
/// It runs until [`Host::shutdown`]. If all handles on it and on its replicas are dropped instead,
/// it stops abruptly, as if the process were killed.
#[derive(Clone)]
pub struct Host {
    runtime: Arc<RunningHost>,
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("id", &self.id()).finish_non_exhaustive()
    }
}

/// The action to take if the log does not have a group.
enum IfMissing {
    /// Create the group with these voters.
    Create(Vec<u64>),
    /// Create the group without members.
    Join,
    Fail,
}

impl Host {
    /// Starts a host with the default [options](HostOptions), inside a tokio runtime. Its member id
    /// is that of the log ([`RaftOptions::node_id`](seawall::raft::RaftOptions::node_id)).
    /// `addresses` lists the known members, including this one, which listens on its address.
    ///
    /// The host purges the log, which frees the segments that no group needs. The application may
    /// use the log too, except for the host's groups.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the log has no member id, an id or address appears twice, this member
    /// is not listed or cannot listen on its address, or its identity file cannot be read.
    pub async fn start(
        log: RaftLog,
        addresses: impl IntoIterator<Item = (u64, impl Into<String>)>,
    ) -> Result<Host, Error> {
        HostOptions::new().start(log, addresses).await
    }

    /// This member's id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.runtime.context().id
    }

    /// The host's log, for backups and archives; `None` after a shutdown. The log stays open for as
    /// long as the application keeps this handle.
    #[must_use]
    pub fn log(&self) -> Option<RaftLog> {
        self.runtime.log(0).ok()
    }

    /// Sets the address of a member that is new or has moved, and closes connections to its
    /// previous address. Each group stores the address if this host leads it or adds the member to
    /// it; [`Replica::set_address`] stores it from any host.
    pub fn set_address(&self, id: u64, address: impl Into<String>) {
        self.runtime.network().set_address(id, address.into(), Source::Set);
    }

    /// Starts this member of a group, and creates the group if the log does not have it. All
    /// initial members pass the same list. `machine` is the state before the first command.
    ///
    /// Call this on the first start only, and [`Host::open`] afterwards. A member that starts again
    /// with an empty directory is kept from voting only by peers that remember its previous
    /// directory.
    ///
    /// # Errors
    /// [`Error::Invalid`] if this member is not in the list or a member's address is not known;
    /// otherwise as [`Host::open`].
    pub async fn create<M: StateMachine>(
        &self,
        group: u64,
        first: impl IntoIterator<Item = u64>,
        machine: M,
    ) -> Result<Replica<M>, Error> {
        self.start_group(group, IfMissing::Create(first.into_iter().collect()), machine).await
    }

    /// Starts a new member of a group that exists elsewhere. It waits to be added there
    /// ([`Replica::add_learner`]). On later starts, call [`Host::open`].
    ///
    /// # Errors
    /// As [`Host::open`].
    pub async fn join<M: StateMachine>(&self, group: u64, machine: M) -> Result<Replica<M>, Error> {
        self.start_group(group, IfMissing::Join, machine).await
    }

    /// Restarts this member of a group. `machine` is the state before the first command.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the log does not have the group; [`Error::Storage`] if the group is
    /// already running or cannot be read; [`Error::Failed`] if its state cannot be loaded.
    pub async fn open<M: StateMachine>(&self, group: u64, machine: M) -> Result<Replica<M>, Error> {
        self.start_group(group, IfMissing::Fail, machine).await
    }

    /// Stops this host's replica of one group the way [`Host::shutdown`] stops all, and drops its
    /// state machine. Its handles return [`Error::Stopped`], and [`Host::open`] starts it again.
    /// Does nothing if the group is not running.
    pub async fn stop_group(&self, group: u64) {
        self.runtime.stop_group(group).await;
    }

    /// Stops this host's replica of a group and deletes its entries and snapshots. First
    /// [remove](Replica::remove) the member from the group, or else delete the group on all its
    /// hosts. The application deletes the data of a [durable](crate::Durable) state machine itself.
    ///
    /// # Errors
    /// [`Error::Invalid`] unless the group has been started on this host, or its state has failed
    /// to load. [`Error::Storage`] if the log fails; the replica is then stopped, and the call can
    /// be repeated.
    pub async fn delete_group(&self, group: u64) -> Result<(), Error> {
        self.runtime.log(group)?;
        if self.runtime.handle(group).is_none() && !self.runtime.has_failed_to_start(group) {
            return Err(Error::invalid(format!(
                "group {group} has not been started on this host; open it first"
            )));
        }
        self.delete_stored_group(group).await
    }

    /// Like [`Host::delete_group`], even if the group has not been started.
    pub(crate) async fn delete_stored_group(&self, group: u64) -> Result<(), Error> {
        let log = self.runtime.log(group)?;
        let context = self.runtime.context();
        // A stop can take long, so only a concurrent start is stopped under the lock.
        self.runtime.stop_group(group).await;
        let lock = self.runtime.lock_group(group).await;
        let route = self.runtime.stop_group(group).await;
        let cluster_id = route.and_then(|route| route.stamp().cluster_id);
        let has_registry = context.incarnations.has_met_registry(group);
        context.directories.mark_deleted(group, cluster_id.filter(|_| !has_registry));
        context.incarnations.mark_deleted(group);
        // A full disk must not prevent the deletion that frees it. The write is repeated later.
        context.sync_identity().await.ok();
        let removed = context.tasks.block(move || log.remove_group(group).map(|()| lock)).await;
        let lock = removed.map_err(|e| Error::failed(group, e))??;
        self.runtime.unregister(group);
        context.inventory.remove(group);
        drop(lock);
        context.sync_inventory().await.ok();
        Ok(())
    }

    /// The groups in the log, each with the view of its replica, or with the reason why that does
    /// not run: [`Error::Stopped`] (or never started), [`Error::Removed`], or the
    /// error with which it has failed.
    #[must_use]
    pub fn replicas(&self) -> BTreeMap<u64, Result<View, Error>> {
        let replicas = self.runtime.replicas().into_iter();
        replicas.map(|(group, handle)| (group, handle.and_then(|handle| handle.view()))).collect()
    }

    /// Replaces member `old` by member `new` in all groups that run on this host, 16 at a time, and
    /// calls `progress` after each. The new host must run [`Partitions`](crate::Partitions), or
    /// join the groups. Call this on the old host, or if that is dead, on each of the others.
    ///
    /// In each group `new` catches up as a learner, and takes the role of `old`, which is removed
    /// last. `timeout` limits each of these steps. After an error or a crash, repeat the call.
    ///
    /// # Errors
    /// The first error of a group, as for [`Replica::set_members`]. The other groups are still
    /// changed, unless `new` cannot be reached. [`Error::Refused`] for a group with an odd number
    /// of voters that include both members, because it would shrink. [`Error::Incomplete`] for
    /// a refusal after another change was made, and for a group in which a concurrent change has
    /// left a surplus member; the error says how to remove that.
    pub async fn replace_member(
        &self,
        old: u64,
        new: u64,
        timeout: Duration,
        progress: impl FnMut(Replacement),
    ) -> Result<(), Error> {
        membership::check_replacement(old, new)?;
        self.runtime.log(0)?;
        let has_old =
            |handle: &GroupHandle| handle.view().is_ok_and(|view| view.members().any(|id| id == old));
        let handles = self.runtime.replicas().into_values().flatten().filter(has_old);
        membership::replace_in_all(handles.map(|handle| handle.within(timeout)).collect(), old, new, progress)
            .await
    }

    /// Hands over every group that this host leads, for maintenance. Until [`Host::resume`], even
    /// after a restart, the host leads a group only while no other voter can. Its replicas still
    /// vote and serve. Returns when it leads only groups that have no other voter. To a peer
    /// that does not speak protocol 3, it hands over only during this call.
    ///
    /// # Errors
    /// [`Error::Undecided`] if no group was handed over within the [timeout](HostOptions::timeout),
    /// or the state cannot be stored. The host is drained all the same, and keeps trying.
    pub async fn drain(&self) -> Result<(), Error> {
        let stored = drain::set_drained(&self.runtime, true).await;
        drain::await_handovers(&self.runtime).await.and(stored)
    }

    /// Ends [`Host::drain`]. The other hosts give this one its share of leaders within seconds.
    ///
    /// # Errors
    /// [`Error::Undecided`] if the state cannot be stored. The host is resumed all the same.
    pub async fn resume(&self) -> Result<(), Error> {
        drain::set_drained(&self.runtime, false).await
    }

    /// Whether the host is [drained](Host::drain).
    #[must_use]
    pub fn is_drained(&self) -> bool {
        self.runtime.context().balancer.is_drained()
    }

    /// Replaces the certificates and the trusted authorities, for all connections that are opened
    /// from now on. With [`Tls::from_files`](crate::Tls::from_files) the host does this by itself.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the host was started without TLS, or the certificate is not this
    /// member's, is not valid now, or is not from one of the authorities. The host then keeps its
    /// certificates.
    #[cfg(feature = "tls")]
    pub fn set_tls(&self, tls: &crate::network::tls::Tls) -> Result<(), Error> {
        let current = self.runtime.network().tls();
        let current = current.ok_or_else(|| Error::invalid("this host was started without TLS"))?;
        current.replace(self.id(), tls)
    }

    #[cfg(feature = "admin")]
    pub(crate) fn of(runtime: Arc<RunningHost>) -> Host {
        Host { runtime }
    }

    pub(crate) fn runtime(&self) -> &Arc<RunningHost> {
        &self.runtime
    }

    /// Shuts down gracefully: refuses new commands, waits up to 30 ticks for pending ones, hands
    /// leadership over, and closes the log. The log stays open if the application has a handle on
    /// it.
    pub async fn shutdown(self) {
        self.runtime.shutdown().await;
    }

    async fn start_group<M: StateMachine>(
        &self,
        group: u64,
        if_missing: IfMissing,
        machine: M,
    ) -> Result<Replica<M>, Error> {
        let runtime = Arc::clone(&self.runtime);
        let log = self.runtime.log(group)?;
        let voters = match (log.group(group), &if_missing) {
            (Some(storage), _) => storage.conf_state().voters,
            (None, IfMissing::Create(voters)) => voters.clone(),
            (None, IfMissing::Join | IfMissing::Fail) => Vec::new(),
        };
        if voters == [self.id()] && runtime.context().directories.is_new() {
            // An only voter asks for no vote, so it must hear otherwise that its group has grown.
            runtime.network().meet_peers().await;
        }
        let lock = runtime.lock_group(group).await;
        let starting = self.runtime.context().tasks.block(move || {
            let _lock = lock;
            let start = if log.group(group).is_some() { GroupStart::Reopened } else { GroupStart::Created };
            let storage = storage_of(&runtime, &log, group, if_missing)?;
            let started = runtime.start_group(storage, start, machine).inspect_err(|e| {
                // Otherwise the group may be in use by a concurrent start, or by the application.
                if matches!(e, Error::Failed { .. }) {
                    runtime.start_failed(group, e);
                }
            })?;
            Ok(Replica::new(runtime, started))
        });
        starting.await.map_err(|e| Error::failed(group, e))?
    }
}

/// Reads the files beside the log, and completes a rebuild. Blocks.
fn load_context(log: &RaftLog, id: u64, settings: Settings, metrics: Metrics) -> Result<Arc<Context>, Error> {
    let wal = log.wal();
    let context = Context::load(id, settings, metrics, wal.disk(), wal.uuid(), &log.groups())
        .map_err(Error::invalid)?;
    if let Some(directory) = context.inventory.unfinished_rebuild() {
        // A group that is older than the identity files would count as restored.
        context.sync_identity_blocking().map_err(Error::invalid)?;
        context.inventory.finish_rebuild(log)?;
        let path = wal.disk().path_of(&directory).display().to_string();
        event!(error, "a corrupt log was set aside", member = id, directory = path);
        context.metrics.rebuilds.increment(1);
        context.troubles.record(format_args!(
            "the log was corrupt, and is rebuilt from the other members. Its files are in {path}: check the \
             disk, and remove them once all groups have caught up"
        ));
    }
    Ok(context)
}

fn check_settings(settings: &Settings) -> Result<(), Error> {
    let problem = if settings.tick.is_zero() || settings.drivers == 0 || settings.snapshot_every == Some(0) {
        "`tick`, `drivers` and `snapshot_every` must not be zero".to_owned()
    } else if settings.max_pending_bytes == 0
        || settings.slow_backlog().is_zero()
        || settings.digest_interval.is_zero()
    {
        "`max_pending_bytes`, `max_backlog` and `digest_interval` must not be zero".to_owned()
    } else if settings.largest_command > MAX_COMMAND {
        format!("a command may have {MAX_COMMAND} bytes at most, and not {}", settings.largest_command)
    } else if settings.cluster_name.len() > MAX_TEXT {
        format!("`cluster_name` may have {MAX_TEXT} bytes at most")
    } else if !(Protocol::V1..=Protocol::NEWEST).contains(&settings.max_protocol) {
        format!("`max_protocol` must be from 1 to {}", Protocol::NEWEST)
    } else {
        return Ok(());
    };
    Err(Error::invalid(problem))
}

/// Returns this member's id and address.
fn check_addresses(log: &RaftLog, addresses: &[(u64, String)]) -> Result<(u64, String), Error> {
    let Some(own) = log.node_id() else {
        return Err(Error::invalid("the log belongs to no member: open it with `RaftOptions::node_id`"));
    };
    let mut ids = BTreeSet::new();
    let mut seen = BTreeSet::new();
    for (id, address) in addresses {
        if *id == 0 {
            return Err(Error::invalid(format!("{address} is the address of member 0; ids begin at 1")));
        }
        if !ids.insert(id) {
            return Err(Error::invalid(format!("two members have the id {id}")));
        }
        if !seen.insert(address) {
            return Err(Error::invalid(format!("two members have the address {address}")));
        }
    }
    let address = addresses.iter().find(|(id, _)| *id == own).map(|(_, address)| address.clone());
    let missing = || {
        Error::invalid(format!(
            "the log belongs to member {own}, which is not among the addresses: is it the right directory?"
        ))
    };
    Ok((own, address.ok_or_else(missing)?))
}

/// Finds or creates a group's storage. Blocks.
fn storage_of(
    runtime: &RunningHost,
    log: &RaftLog,
    group: u64,
    if_missing: IfMissing,
) -> Result<GroupStorage, Error> {
    let own = runtime.context().id;
    // An existing group may name members without a configured address: its log has their addresses.
    let storage = match (log.group(group), if_missing) {
        (Some(storage), _) => storage,
        (None, IfMissing::Fail) => {
            return Err(Error::invalid(format!(
                "the log of member {own} has no group {group}: is it the right directory? `Host::create` starts a new \
                 group, `Host::join` a new member"
            )));
        }
        (None, IfMissing::Join) => log.create_group(group, ConfState::default())?,
        (None, IfMissing::Create(voters)) => {
            if let Some(id) = voters.iter().find(|id| runtime.network().address(**id).is_none()) {
                return Err(Error::invalid(format!(
                    "group {group} has member {id}, whose address is not known"
                )));
            }
            if !voters.contains(&own) {
                return Err(Error::invalid(format!(
                    "member {own} is not among the first members of group {group}: use `Host::join` for a member that \
                     is added later"
                )));
            }
            log.create_group(group, ConfState::from((voters, Vec::new())))?
        }
    };
    if storage.snapshot_policy() != SnapshotPolicy::Kept {
        return Err(Error::invalid(format!(
            "group {group} uses on-demand snapshots, which a replica does not support"
        )));
    }
    Ok(storage)
}
