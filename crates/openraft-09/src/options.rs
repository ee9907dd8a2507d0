//! Options for opening a log.

use seawall::Options;
use seawall::groups::GroupOptions;

use crate::threads::Threads;

/// Default limit on the bytes that openraft reads at once.
const READ: u64 = 1 << 20;

/// By default the log is purged after each segment's worth of appends.
const PURGE: u64 = 64 << 20;

/// Options for opening a [`Log`](crate::Log).
#[derive(Clone, Debug)]
pub struct LogOptions {
    node_id: Option<u64>,
    wal: Options,
    groups: GroupOptions,
    stores: StoreOptions,
}

/// What each group's store has to know.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoreOptions {
    /// Maximum bytes of entries read at once.
    pub(crate) read_bytes: u64,
    /// Whether a committed log id is durable before the entries up to it are applied.
    pub(crate) sync_committed: bool,
}

impl Default for LogOptions {
    fn default() -> Self {
        LogOptions {
            node_id: None,
            wal: Options::new(),
            groups: GroupOptions::new().purge_in_background(PURGE),
            stores: StoreOptions { read_bytes: READ, sync_committed: false },
        }
    }
}

impl LogOptions {
    /// The defaults.
    #[must_use]
    pub fn new() -> Self {
        LogOptions::default()
    }

    /// The id of the node that this directory belongs to. The first one given is pinned to the directory; from then on,
    /// opening it as another node is an error. A member that starts on another member's log would vote in its name.
    ///
    /// A program whose node ids are no numbers gives a number that follows from them, such as a hash.
    #[must_use]
    pub fn node_id(mut self, id: u64) -> Self {
        self.node_id = Some(id);
        self
    }

    /// Options of the log below: sizes, an observer, compression or encryption, `mmap`. [`LogOptions::node_id`] sets its owner.
    ///
    /// [`Options::max_record_size`] limits an entry (16 MiB by default). openraft stops when its log refuses an entry, so
    /// refuse a larger command before you propose it.
    #[must_use]
    pub fn wal(mut self, options: Options) -> Self {
        self.wal = options;
        self
    }

    /// Maximum bytes of entries that `limited_get_log_entries` returns and that are read at once for a state machine
    /// (1 MiB); a single entry may be larger. This bounds the memory that a lagging member costs its leader, and the
    /// size of a message.
    #[must_use]
    pub fn max_read_size(mut self, bytes: u64) -> Self {
        self.stores.read_bytes = bytes;
        self
    }

    /// Whether `save_committed` waits until the committed log id is durable (`false`). openraft applies the entries up to it only then.
    ///
    /// With it, a state machine in memory is never older after a restart than what anybody read from it before. Without it, the last
    /// milliseconds may be missing at first. `ensure_linearizable` waits for them, but not on a leader that is started again and leads on without
    /// an election, as with openraft 0.9. The guide says what it costs.
    #[must_use]
    pub fn sync_committed(mut self, yes: bool) -> Self {
        self.stores.sync_committed = yes;
        self
    }

    /// A thread frees what openraft has purged, half a second later and each time this many bytes were appended (64 MiB): see
    /// [`GroupOptions::purge_in_background`]. With smaller segments, give their size.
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

    /// Options of the groups below, the threads that the log may have, and the options of its stores.
    pub(crate) fn below(self) -> (GroupOptions, Threads, StoreOptions) {
        let threads = Threads::new(self.wal.has_threads());
        let wal = match self.node_id {
            Some(id) => self.wal.owner(id),
            None => self.wal,
        };
        (self.groups.wal(wal), threads, self.stores)
    }
}
