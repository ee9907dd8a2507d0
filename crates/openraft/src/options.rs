//! Options for opening a log.

use seawall::Options;
use seawall::groups::GroupOptions;

use crate::error::{Error, Result};
use crate::threads::Threads;

/// Default limit on the bytes that openraft reads at once.
const READ: u64 = 1 << 20;

/// The default number of appended bytes between background purges of the log: one segment's worth.
const PURGE: u64 = 64 << 20;

/// Options for opening a [`Log`](crate::Log).
#[derive(Clone, Debug)]
pub struct LogOptions {
    node_id: Option<u64>,
    first_start: Option<bool>,
    wal: Options,
    groups: GroupOptions,
    stores: StoreOptions,
}

/// The options that apply to each group's store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoreOptions {
    /// Maximum bytes of entries read at once.
    pub(crate) read_bytes: u64,
    pub(crate) durable_state_machines: bool,
}

impl Default for LogOptions {
    fn default() -> Self {
        LogOptions {
            node_id: None,
            first_start: None,
            wal: Options::new(),
            groups: GroupOptions::new().purge_in_background(PURGE),
            stores: StoreOptions { read_bytes: READ, durable_state_machines: false },
        }
    }
}

impl LogOptions {
    /// The defaults.
    #[must_use]
    pub fn new() -> Self {
        LogOptions::default()
    }

    /// The id of the node that owns this directory. The first id given is pinned to the directory,
    /// and opening it as another node is then an error. A member that started on another member's
    /// log would vote in its name. A first start needs this option, because openraft does not tell
    /// its store the id.
    ///
    /// An application whose node ids are not numbers passes a number derived from them, such as a
    /// hash.
    #[must_use]
    pub fn node_id(mut self, id: u64) -> Self {
        self.node_id = Some(id);
        self
    }

    /// Declares that this is the node's first start, so that the open creates a missing log, and
    /// [`Log::group`](crate::Log::group) a missing group. By default both fail instead, because a
    /// member that starts on an unmounted volume would vote without its earlier vote and entries.
    ///
    /// Take the value from the operator, for example from a flag `--init`. An interrupted first
    /// start can be repeated. Once a group of the log has voted or committed, the open fails with
    /// [`Error::NotFirstStart`], so that the flag cannot stay in a service's configuration.
    ///
    /// Setting [`Options::create_if_missing`] is the same declaration.
    #[must_use]
    pub fn first_start(mut self, yes: bool) -> Self {
        self.first_start = Some(yes);
        self
    }

    /// Options of the underlying log: sizes, an observer, compression or encryption, `mmap`.
    /// [`LogOptions::node_id`] sets its owner.
    ///
    /// [`Options::max_record_size`] limits an entry (16 MiB by default). openraft stops when its
    /// log store rejects an entry, so reject a larger command before you propose it.
    #[must_use]
    pub fn wal(mut self, options: Options) -> Self {
        self.wal = options;
        self
    }

    /// Maximum bytes of entries that `limited_get_log_entries` returns, or that are read at once
    /// for a state machine (1 MiB); a single entry may be larger. This bounds the size of a
    /// replication message, and the memory that a lagging member costs its leader. openraft 0.9 and
    /// 0.10.2 collect a whole apply batch in memory regardless.
    ///
    /// openraft's `Config::max_payload_entries` limits the number of entries in a message.
    #[must_use]
    pub fn max_read_size(mut self, bytes: u64) -> Self {
        self.stores.read_bytes = bytes;
        self
    }

    /// Declares that each state machine restarts from its own storage, with at least the state of
    /// its last snapshot (`false` by default). The stores then carry out each of openraft's purges.
    ///
    /// An in-memory state machine needs `GroupStore::durable_snapshots` instead. With neither, a
    /// store [keeps its entries](crate::GroupStore#purging), and a purged group does not start.
    #[must_use]
    pub fn durable_state_machines(mut self, yes: bool) -> Self {
        self.stores.durable_state_machines = yes;
        self
    }

    /// A background thread frees the space of entries that openraft has purged: half a second after
    /// the purge, and each time this many bytes were appended (64 MiB). See
    /// [`GroupOptions::purge_in_background`]. With smaller segments, pass their size.
    #[must_use]
    pub fn purge_in_background(mut self, bytes: u64) -> Self {
        self.groups = self.groups.purge_in_background(bytes);
        self
    }

    /// Maximum bytes relocated by one purge (8 MiB): see [`GroupOptions::max_relocated_size`].
    #[must_use]
    pub fn max_relocated_size(mut self, bytes: u64) -> Self {
        self.groups = self.groups.max_relocated_size(bytes);
        self
    }

    pub(crate) fn into_parts(self) -> Result<Parts> {
        let wal = match self.first_start {
            Some(yes) => self.wal.create_if_missing(yes),
            None => self.wal.create_by_default(false),
        };
        let is_first_start = wal.creates();
        let wal = match self.node_id {
            Some(id) => wal.owner(id),
            None if self.first_start == Some(true) => return Err(Error::NoNodeId),
            None => wal,
        };
        let threads = Threads::new(wal.has_threads());
        Ok(Parts { groups: self.groups.wal(wal), threads, stores: self.stores, is_first_start })
    }
}

/// The options, split by the part of a log that uses them.
pub(crate) struct Parts {
    pub(crate) groups: GroupOptions,
    pub(crate) threads: Threads,
    pub(crate) stores: StoreOptions,
    pub(crate) is_first_start: bool,
}
