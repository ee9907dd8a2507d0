//! Options for opening a Raft log.

use std::fmt;
use std::sync::Arc;

use super::snapshot::provider::{Providers, SnapshotProvider};
use super::state::SnapshotPolicy;
use crate::Options;
use crate::groups::GroupOptions;
use crate::raft::error::{Error, Result};
use crate::wal::options::LogKind;

/// Default size of a checksummed chunk of snapshot data.
pub(in crate::raft) const SNAPSHOT_CHUNK: u32 = 1 << 20;

/// Options for opening a [`RaftLog`](crate::raft::RaftLog).
#[derive(Clone, Debug)]
pub struct RaftOptions {
    node_id: Option<u64>,
    first_start: Option<bool>,
    /// Whether the caller has its own protection against a missing log.
    creates_by_default: bool,
    has_lost_disk: bool,
    groups: GroupOptions,
    snapshot_chunk: u32,
    snapshots: SnapshotPolicy,
    provider: Option<Provider>,
    allows_raft_engine_files: bool,
}

#[derive(Clone)]
struct Provider(Arc<dyn SnapshotProvider>);

impl fmt::Debug for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SnapshotProvider")
    }
}

impl Default for RaftOptions {
    fn default() -> Self {
        Self::new()
    }
}

impl RaftOptions {
    /// The defaults.
    #[must_use]
    pub fn new() -> Self {
        RaftOptions {
            node_id: None,
            first_start: None,
            creates_by_default: false,
            has_lost_disk: false,
            groups: GroupOptions::new(),
            snapshot_chunk: SNAPSHOT_CHUNK,
            snapshots: SnapshotPolicy::Kept,
            provider: None,
            allows_raft_engine_files: false,
        }
    }

    /// The id of the raft node that this directory belongs to. The first one given is pinned to the
    /// directory; from then on, opening it as another node is an error. Without this option, each
    /// group stores the id of the first driver that starts on it, and refuses any other.
    #[must_use]
    pub fn node_id(mut self, id: u64) -> Self {
        self.node_id = Some(id);
        self
    }

    /// Declares that this is the node's first start, so that the open creates a missing log. By
    /// default the open fails with [`Error::NoLog`] instead, because a member that starts on an
    /// unmounted volume would vote without its earlier votes and entries.
    ///
    /// Take the value from the operator, for example from a flag `--init`. An interrupted first
    /// start can be repeated. Once a group of the log has voted or committed, the open fails with
    /// [`Error::NotFirstStart`], so that the flag cannot stay in a service's configuration. The
    /// groups of a `seawall-replica` host do not count.
    ///
    /// Setting [`Options::create_if_missing`] is the same declaration.
    #[must_use]
    pub fn first_start(mut self, yes: bool) -> Self {
        self.first_start = Some(yes);
        self
    }

    /// Declares that this member has lost its log, and keeps its id. The open creates an empty log,
    /// in which every group starts marked: under a `ReadyLoop` or a `Node`, it follows its leader,
    /// but neither votes nor campaigns until it has caught up (`docs/recover/lost-data.md`). A
    /// majority of each group's voters must still have their data.
    ///
    /// The log cannot tell which groups it had, so it marks all that it creates, also after a
    /// restart, until [`RaftLog::declare_caught_up`](crate::raft::RaftLog::declare_caught_up).
    ///
    /// Take the value from the operator, for example from a flag `--lost-disk`. An interrupted
    /// start can be repeated. After that call the open fails with [`Error::NoLostDisk`], so that
    /// the flag cannot stay in a service's configuration.
    #[must_use]
    pub fn lost_disk(mut self, yes: bool) -> Self {
        self.has_lost_disk = yes;
        self
    }

    pub(super) fn has_lost_disk(&self) -> bool {
        self.has_lost_disk
    }

    /// Options for the underlying write-ahead log. The Raft log overrides two of them: the owner
    /// (set to the node id) and the summarizer, which builds segment footers.
    ///
    /// [`Options::codec`] applies to the data and contexts of entries, but not to snapshot files.
    /// Encryption (`docs/operate/encryption.md`) covers both.
    #[must_use]
    pub fn wal(mut self, options: Options) -> Self {
        self.groups = self.groups.wal(options);
        self
    }

    /// Creates a missing log at any start, unless [`RaftOptions::first_start`] is false. This is
    /// for a caller that has its own protection against a missing log.
    #[doc(hidden)]
    #[must_use]
    pub fn create_by_default(mut self) -> Self {
        self.creates_by_default = true;
        self
    }

    /// Whether the log is expected to be missing or unused.
    pub(super) fn declares_first_start(&self) -> Result<bool> {
        Ok(!self.creates_by_default && !self.has_lost_disk && self.below()?.creates())
    }

    /// Like [`Options::disk`].
    ///
    /// # Errors
    /// [`Error::InvalidNodeId`]; [`Error::NoLog`]; [`Error::Log`].
    #[doc(hidden)]
    pub fn disk(&self, dir: &std::path::Path) -> Result<Arc<dyn crate::io::Disk>> {
        self.below()?.disk_for(LogKind::Layered, dir).map_err(|e| self.explain_missing_log(e.into()))
    }

    /// Turns the error for a missing log or directory into one that says how to create the log.
    pub(super) fn explain_missing_log(&self, error: Error) -> Error {
        if let Error::Log(below) = &error
            && let Some(dir) = below.missing_log()
            && self.below().is_ok_and(|options| !options.creates())
        {
            return Error::NoLog { dir: dir.to_owned() };
        }
        error
    }

    /// Makes [`SnapshotPolicy::OnDemand`] the policy for new groups, for state machines with their
    /// own durable storage. `provider` creates their snapshots, and also those of existing groups
    /// with that policy.
    ///
    /// By default, new groups store snapshot files beside the log. To choose the policy for one
    /// group, use [`RaftLog::create_group_with`](crate::raft::RaftLog::create_group_with). To
    /// change it, use
    /// [`WriteBatch::snapshots_on_demand`](crate::raft::WriteBatch::snapshots_on_demand) and
    /// [`WriteBatch::keep_snapshots`](crate::raft::WriteBatch::keep_snapshots).
    #[must_use]
    pub fn snapshots_on_demand(mut self, provider: Arc<dyn SnapshotProvider>) -> Self {
        self.snapshots = SnapshotPolicy::OnDemand;
        self.provider = Some(Provider(provider));
        self
    }

    /// Bytes of snapshot data per checksum. Default: 1 MiB.
    #[must_use]
    pub fn snapshot_chunk(mut self, bytes: u32) -> Self {
        self.snapshot_chunk = bytes;
        self
    }

    /// Maximum bytes relocated by one [`RaftLog::purge`](crate::raft::RaftLog::purge): see
    /// [`GroupOptions::max_relocated_size`].
    #[must_use]
    pub fn max_relocated_size(mut self, bytes: u64) -> Self {
        self.groups = self.groups.max_relocated_size(bytes);
        self
    }

    /// [`RaftLog::purge`](crate::raft::RaftLog::purge) reports groups with more live bytes than
    /// this, so that they can be made to compact: see [`GroupOptions::group_limit`].
    #[must_use]
    pub fn group_limit(mut self, bytes: u64) -> Self {
        self.groups = self.groups.group_limit(bytes);
        self
    }

    /// Starts the thread that calls [`RaftLog::purge`](crate::raft::RaftLog::purge) at the open,
    /// and sets the bytes between its purges: see [`GroupOptions::purge_in_background`].
    #[must_use]
    pub fn purge_in_background(mut self, bytes: u64) -> Self {
        self.groups = self.groups.purge_in_background(bytes);
        self
    }

    /// Whether a log may be created in a directory that holds raft-engine's files. By default that
    /// is refused, because the new log would lack the node's votes and entries. Set this if you
    /// copy them yourself; [`RaftOptions::migrate`] does not need it.
    #[must_use]
    pub fn allow_raft_engine_files(mut self, yes: bool) -> Self {
        self.allows_raft_engine_files = yes;
        self
    }

    pub(crate) fn allows_raft_engine_files(&self) -> bool {
        self.allows_raft_engine_files
    }

    /// Starts a background scrubber that looks for corrupt entries and snapshots, with one pass
    /// every `interval`: see [`GroupOptions::scrub`].
    #[must_use]
    pub fn scrub(mut self, bytes_per_second: u64, interval: std::time::Duration) -> Self {
        self.groups = self.groups.scrub(bytes_per_second, interval);
        self
    }

    /// The options of the underlying log, with the node id as its owner.
    pub(crate) fn below(&self) -> Result<Options> {
        let mut below = self.groups.below().clone();
        below.has_snapshot_files = true;
        let below = match self.first_start {
            _ if self.has_lost_disk => below.create_if_missing(true),
            Some(yes) => below.create_if_missing(yes),
            None => below.create_by_default(self.creates_by_default),
        };
        match self.node_id {
            Some(0) => Err(Error::InvalidNodeId),
            Some(id) => Ok(below.owner(id)),
            None => Ok(below),
        }
    }

    /// The options of the `groups` layer, with the node id as the log's owner.
    pub(crate) fn groups(&self) -> Result<GroupOptions> {
        Ok(self.groups.clone().wal(self.below()?))
    }

    /// Disables the background purge thread.
    pub(crate) fn without_background_purge(mut self) -> Self {
        self.groups = self.groups.without_background_purge();
        self
    }

    pub(crate) fn providers(&self) -> Providers {
        Providers::new(self.snapshots, self.provider.as_ref().map(|provider| Arc::clone(&provider.0)))
    }

    /// The snapshot chunk size; an error if it is 0.
    pub(crate) fn checked_chunk(&self) -> Result<usize> {
        match self.snapshot_chunk {
            0 => Err(Error::Log(crate::Error::InvalidOptions {
                what: "snapshot_chunk is 0; the default is 1 MiB".to_owned(),
            })),
            chunk => Ok(chunk as usize),
        }
    }
}
