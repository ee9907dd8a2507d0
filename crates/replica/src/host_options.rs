//! [`HostOptions`], and the start of a host from them.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use seawall::LostData;
use seawall::io::Disk;
use seawall::raft::{RaftLog, RaftOptions};

use crate::api::host::Host;
use crate::api::running_host::RunningHost;
use crate::context::Context;
use crate::context::settings::Settings;
use crate::context::telemetry::{Metrics, event};
use crate::error::Error;
use crate::network::transport::{AnyTransport, ListenError, Reach, Tcp, Transport, listen};
use crate::network::{self, Link};
use crate::reason::TroubleReason;
use crate::rebuild::open_log;
use crate::wire::introduction::MAX_TEXT;
#[cfg(doc)]
use crate::{Replica, StateMachine};

/// The upper bound for `largest_command`, because a command must fit into one network frame.
const MAX_COMMAND: u64 = 16 << 20;

/// Each driver is a task that starts with the host.
const MAX_DRIVERS: usize = 1024;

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

    /// The number of tasks that share the groups. The default is half the number of cores, from 1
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

    /// Whether [durable](crate::Durable) state machines do without snapshot files. The default is
    /// false. Other state machines are not affected.
    ///
    /// When a snapshot would be due, the host calls [`Durable::sync`](crate::Durable::sync)
    /// instead, and compacts the log. It sends a [view](StateMachine::snapshot_view) of the
    /// database to a member that needs a snapshot. A state machine that lacks one of these two
    /// methods fails to start.
    ///
    /// The hosts of a group can turn the option on or off one at a time. **The log alone then no
    /// longer restores the group**, so back up the database too
    /// (`docs/operate/backups.md`).
    pub fn snapshots_on_demand(mut self, is_on: bool) -> Self {
        self.settings.snapshots_on_demand = is_on;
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
    ///
    /// While a snapshot is sent, its group's log may grow by this much, or by 1 GiB if that is
    /// more.
    pub fn max_log_bytes(mut self, bytes: u64) -> Self {
        self.settings.max_log_bytes = bytes;
        self
    }

    /// The free disk space below which this host counts as nearly full. A group whose state exceeds
    /// 1 MiB refuses commands with [`Error::Unavailable`] while half or more of its voters are
    /// nearly full, except those of [`Replica::freeing_space`].
    ///
    /// The default is an eighth of the most space that the log has had since the start, and at most
    /// 256 MiB. It refuses commands only once the log has also grown by more than is left, so
    /// groups of a steady size keep serving on a disk that other files have filled. That exception
    /// does not apply with [`HostOptions::snapshots_on_demand`]. With 0, groups write until the
    /// disk is full.
    ///
    /// The log's space is its size plus the disk's free space, so a restart can lower the default
    /// if other files have grown. A host that is nearly full measures its free space at every tick,
    /// and keeps only 64 KiB of entries below each snapshot. A group's size is that of its last
    /// snapshot, or else of its entries. A group that refuses commands saves a new snapshot, and
    /// accepts them again if that is small enough.
    pub fn min_free_bytes(mut self, bytes: u64) -> Self {
        self.settings.min_free_bytes = Some(bytes);
        self
    }

    /// Whether in-memory state machines always apply their commands on tokio's blocking pool, where
    /// a slow command delays no other group. That costs two thread switches for each batch.
    ///
    /// By default a host does so for the first 16 batches of each replica, and for all groups for
    /// 6,000 ticks after a command that has taken half a tick or more. Turn it on if a rare command
    /// can take longer than a tick. A durable state machine always runs on that pool.
    pub fn isolate_apply(mut self, is_on: bool) -> Self {
        self.settings.isolates_apply = is_on;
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

    /// Declares that only the cluster's hosts can reach this one, as behind a firewall or over a
    /// transport that authenticates its callers. **Whoever reaches a host without TLS can read and
    /// change the replicated state.** So by default such a host starts only on a loopback address,
    /// or on a transport that [is local](Transport::is_local).
    ///
    /// The declaration does not cover the admin endpoint, which may be on another network.
    pub fn trust_network(mut self, is_trusted: bool) -> Self {
        self.settings.trusts_network = is_trusted;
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

    /// Refuses hosts that have another name (at most 255 bytes), or none. Hosts recognize their
    /// cluster without a name once they have met; a name also protects a host that starts with an
    /// empty directory.
    ///
    /// A running cluster can get its name one host at a time: a host with a name and one without
    /// still connect if both have data, and each knows the other's present directory.
    pub fn cluster_name(mut self, name: impl Into<String>) -> Self {
        self.settings.cluster_name = name.into();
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
    ///
    /// Commands also fail while a member that applies at most 25 % more slowly than this one has a
    /// backlog between three quarters of this time and twice this time.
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
    /// default is 64 GiB. With 0 the host rebuilds nothing, and refuses to start instead. Only
    /// then does the log accept keys and groups of the application, which no peer could supply.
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

    /// Sets the number of voters that each of this host's groups should have. With fewer,
    /// `seawall cluster status` reports a problem, and `seawall cluster replicate` adds voters. By
    /// default only a group that was recovered from a lost quorum has such a number: that of its
    /// voters before the recovery.
    #[cfg(feature = "admin")]
    pub fn intended_voters(mut self, voters: usize) -> Self {
        self.settings.intended_voters = Some(voters);
        self
    }

    /// The directory below which `seawall cluster backup` stores this host's backups. Without it
    /// the host refuses that command, so that a caller cannot have it write to other places.
    #[cfg(feature = "admin")]
    pub fn backup_dir(mut self, dir: impl AsRef<Path>) -> Self {
        self.settings.backup_dir = Some(dir.as_ref().to_owned());
        self
    }

    #[cfg(feature = "test-hooks")]
    #[doc(hidden)]
    pub fn tiny_limits(mut self) -> Self {
        self.settings.limits = crate::context::limits::Limits::TINY;
        self
    }

    /// Like [`Host::start`], with these options.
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
        let options = log.clone().create_by_default();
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
        // A replica on a new log has a new id, whose vote counts only once it is registered.
        let log = log.create_by_default();
        let opening = tokio::task::spawn_blocking(move || open_log(&disk, log, limit));
        let log = opening.await.map_err(Error::invalid)??;
        if limit > 0 {
            log.set_rebuildable();
        }
        self.start(log, addresses).await
    }

    /// Starts the host on a log that the application has opened, and may use too, except for the
    /// host's groups. A host is safe on a new log, so unless the log has Raft groups of your own,
    /// open it with [`RaftOptions::first_start`] at every start.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the log has no member id, an id or address appears twice, this member
    /// is not listed or cannot listen on its address, its identity file cannot be read, or an
    /// option is out of range; [`Error::UntrustedNetwork`].
    pub async fn start(
        self,
        log: RaftLog,
        addresses: impl IntoIterator<Item = (u64, impl Into<String>)>,
    ) -> Result<Host, Error> {
        let addresses: Vec<_> = addresses.into_iter().map(|(id, address)| (id, address.into())).collect();
        let (id, own) = check_addresses(&log, &addresses)?;
        check_settings(&self.settings)?;
        let settings = self.settings.clone();
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            tls.certificate().check(id).map_err(Error::invalid)?;
        }
        #[cfg(feature = "admin")]
        let admin = self.listen_for_admins().await?;
        let transport = self.listen_for_members(id, own).await?;
        let link = Link {
            transport,
            #[cfg(feature = "tls")]
            tls: self.tls.as_ref().map(crate::network::tls::Tls::detached),
        };
        // On this thread, which may have a recorder of its own.
        let metrics = Metrics::new(id);
        let loading = log.clone();
        let context = tokio::task::spawn_blocking(move || load_context(&loading, id, settings, metrics));
        let context = context.await.map_err(Error::invalid)??;
        // A host with a full disk must still start, so that it can compact. The status shows the
        // error.
        context.sync_identity().await.ok();
        // Nothing below may wait: if the call were dropped there, no host would end its tasks.
        if let rate @ 1.. = context.settings.scrub_rate {
            log.scrub_in_background(rate, context.settings.scrub_interval).map_err(Error::invalid)?;
            context.tasks.spawn(Arc::clone(&context).scrub_files());
        }
        let network = network::start(&context, log.clone(), link, addresses);
        #[cfg(feature = "tls")]
        if let Some(tls) = network.tls() {
            context.tasks.spawn(crate::api::certificate_watch::run(tls.clone(), Arc::clone(&context)));
        }
        let runtime = Arc::new(RunningHost::start(log, network));
        #[cfg(feature = "metrics")]
        crate::api::host_gauges::start(&runtime, &runtime.log(0)?);
        #[cfg(feature = "admin")]
        if let Some(listener) = admin {
            let network = Arc::clone(runtime.network());
            context.tasks.spawn(crate::admin::server::serve(listener, Arc::downgrade(&runtime), network));
        }
        Ok(Host::of(runtime))
    }

    /// Who may reach a listener whose only protection is TLS.
    fn safe_reach(&self) -> Reach {
        #[cfg(feature = "tls")]
        if self.tls.is_some() {
            return Reach::Anyone;
        }
        Reach::ThisMachine
    }

    async fn listen_for_members(&self, id: u64, address: String) -> Result<Arc<dyn AnyTransport>, Error> {
        let reach = if self.settings.trusts_network { Reach::Anyone } else { self.safe_reach() };
        if let Some(transport) = &self.transport {
            if reach == Reach::ThisMachine && !transport.is_only_local() {
                return Err(Error::UntrustedNetwork { address });
            }
            return Ok(Arc::clone(transport));
        }
        match listen(&address, reach).await {
            Ok(listener) => Ok(Arc::new(Tcp::of(listener))),
            Err(ListenError::NotLoopback) => Err(Error::UntrustedNetwork { address }),
            Err(ListenError::Io(e)) => {
                Err(Error::invalid(format!("cannot listen at {address}, the address of member {id}: {e}")))
            }
        }
    }

    #[cfg(feature = "admin")]
    async fn listen_for_admins(&self) -> Result<Option<tokio::net::TcpListener>, Error> {
        let Some(address) = &self.admin else { return Ok(None) };
        let cannot_listen = |e| Error::invalid(format!("the admin endpoint cannot listen at {address}: {e}"));
        listen(address, self.safe_reach()).await.map(Some).map_err(cannot_listen)
    }
}

impl Host {
    /// Opens the log in `dir`, and starts a host on it with the default [options](HostOptions),
    /// inside a tokio runtime. Its member id is that of the log ([`RaftOptions::node_id`]).
    /// `addresses` lists the known members, including this one, which listens on its address.
    /// That must be a loopback address: on a network, use [`HostOptions`] with TLS.
    ///
    /// A missing log is created. That needs no declaration, because a replica on a new log does not
    /// vote until its group has admitted it. The host purges the log, which frees the segments that
    /// no group needs.
    ///
    /// # Errors
    /// As [`HostOptions::start_in`].
    pub async fn start(
        dir: impl AsRef<Path>,
        log: RaftOptions,
        addresses: impl IntoIterator<Item = (u64, impl Into<String>)>,
    ) -> Result<Host, Error> {
        HostOptions::new().start_in(dir, log, addresses).await
    }
}

/// Reads the files beside the log, and completes a rebuild. Blocks.
fn load_context(log: &RaftLog, id: u64, settings: Settings, metrics: Metrics) -> Result<Arc<Context>, Error> {
    let wal = log.wal();
    let is_marked = LostData::awaits_host(&**wal.disk()).map_err(Error::invalid)?;
    let needs_new_ids = is_marked && !wal.recovery().has_lost_only_its_tail();
    let context = Context::load(id, settings, metrics, wal.disk(), wal.uuid(), &log.groups(), needs_new_ids)
        .map_err(Error::invalid)?;
    context.check_truncated_tail(log);
    // On a full disk the fact stays, and the next start takes new ids again.
    if needs_new_ids || (is_marked && context.sync_identity_blocking().is_ok()) {
        LostData::clear(&**wal.disk(), wal.durable_lsn()).map_err(Error::invalid)?;
    }
    // The open of a backup has marked its groups, because nothing showed that it is a host's. Their
    // new ids keep them out of all elections but that of a forced recovery, which a mark would
    // stop. The application's own groups in this log stay marked.
    let is_hosted = |id| log.group(id).is_some_and(|group| matches!(group.has_member_id(), Ok(false)));
    log.unmark(|group| context.incarnations.awaits_recovery(group) && is_hosted(group))?;
    if let Some(directory) = context.inventory.unfinished_rebuild() {
        // A group that is older than the identity files would count as restored.
        context.sync_identity_blocking().map_err(Error::invalid)?;
        context.inventory.finish_rebuild(log)?;
        let path = wal.disk().path_of(&directory).display().to_string();
        event!(error, "a corrupt log was set aside", member = id, directory = path);
        context.metrics.rebuilds.increment(1);
        context.troubles.record(TroubleReason::Rebuilt, format_args!(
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
    } else if settings.drivers > MAX_DRIVERS {
        format!("`drivers` may be {MAX_DRIVERS} at most; more than the number of cores gain nothing")
    } else if settings.largest_command > MAX_COMMAND {
        format!("a command may have {MAX_COMMAND} bytes at most, and not {}", settings.largest_command)
    } else if settings.cluster_name.len() > MAX_TEXT {
        format!("`cluster_name` may have {MAX_TEXT} bytes at most")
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
