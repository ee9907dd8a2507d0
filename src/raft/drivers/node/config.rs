//! Configuration of a [`Node`](super::Node), and its validation.

use std::ops::Range;

use ::raft::eraftpb::ConfState;
use ::raft::{Config, ReadOnlyOption};

use super::error::{NodeError, NodeResult};
use crate::Wal;
use crate::groups::Position;
use crate::raft::drivers::driving::guards::MAX_INFLIGHT;
use crate::raft::drivers::driving::transfers::HoldLimits;

/// The space that a node's largest entry leaves in a batch: for the entry's record header, and the
/// records for a HardState, an applied index and a ConfState with a hundred members.
const BATCH_OVERHEAD: u64 = 1024;

/// Size of the length field that precedes an entry's context and data in its record.
const CONTEXT_LENGTH: u64 = 4;

/// Configuration of a [`Node`](super::Node).
///
/// Times are in ticks; the interval between calls of [`Node::tick`](super::Node::tick) defines the
/// length of a tick. All members of a group should have the same values.
///
/// # Raft's master branch
///
/// That branch adds two fields to raft's `Config`. An application that drives `RawNode` sets them
/// itself. `Node` needs neither:
///
/// * `disable_proposal_forwarding`: a `Node` that is not the leader rejects proposals.
/// * `max_apply_unpersisted_log_limit`: a `Node` delivers only entries that are durable in its log.
///   With a limit above 0, a durable state machine can be ahead of its log after a crash, which
///   `start_from` rejects.
#[derive(Clone, Debug)]
#[must_use]
pub struct NodeConfig {
    pub(super) id: u64,
    pub(super) applied: Option<Position>,
    /// The configuration stored in the state machine, if it stores one.
    pub(super) conf_state: Option<Box<ConfState>>,
    pub(super) snapshots: SnapshotLimits,
    pub(super) is_restored: bool,
    pub(super) repairs: bool,
    pub(super) syncs_on_request: bool,
    pub(super) retains_entries: bool,
    election_tick: usize,
    stuck_tick: Option<usize>,
    election_timeout: Range<usize>,
    heartbeat_tick: usize,
    pre_vote: bool,
    check_quorum: bool,
    priority: i64,
    pub(super) max_message_size: u64,
    max_inflight_messages: usize,
    max_uncommitted_size: u64,
    pub(super) max_apply_size: u64,
    pub(super) max_entry_size: u64,
    pub(super) max_unwritten_size: u64,
    pub(super) max_unapplied_size: u64,
    /// Maximum encoded size of the entries that are waiting to be written.
    pub(super) max_unwritten_encoded: u64,
}

/// Timeouts and retention limits for outgoing snapshots.
#[derive(Clone, Copy, Debug)]
pub(super) struct SnapshotLimits {
    /// Ticks without progress after which a transfer counts as failed.
    pub(super) deadline: u64,
    pub(super) hold: HoldLimits,
}

impl NodeConfig {
    /// The configuration of the node with this id, which must be the same at every start.
    ///
    /// Defaults: elections after 10 to 20 ticks, a heartbeat each tick, pre-vote and check-quorum
    /// on.
    // Not inlined, to avoid a miscompilation in Rust before 1.97 that causes a double free
    // (rust-lang/rust#158830). `Batch::new` has the details.
    #[inline(never)]
    pub fn new(id: u64) -> Self {
        NodeConfig {
            id,
            applied: None,
            conf_state: None,
            snapshots: SnapshotLimits { deadline: 100, hold: HoldLimits { ticks: 1000, bytes: 1 << 30 } },
            is_restored: false,
            repairs: false,
            syncs_on_request: false,
            retains_entries: false,
            election_tick: 10,
            stuck_tick: None,
            election_timeout: 0..0,
            heartbeat_tick: 1,
            pre_vote: true,
            check_quorum: true,
            priority: 0,
            max_message_size: 1 << 20,
            max_inflight_messages: 256,
            max_uncommitted_size: 256 << 20,
            max_apply_size: 16 << 20,
            max_entry_size: 8 << 20,
            max_unwritten_size: 32 << 20,
            max_unapplied_size: 64 << 20,
            max_unwritten_encoded: u64::MAX,
        }
    }

    /// The index and term of the last entry in the state machine: committed entries above it are
    /// handed out.
    ///
    /// An in-memory state machine starts from the newest snapshot and passes the snapshot's index
    /// and term. Without this option, the node continues from the last index that was reported by
    /// [`Node::report_applied`](super::Node::report_applied) and stored; as the report is stored
    /// with a later batch, the state machine may receive entries again after a crash.
    ///
    /// # Example
    ///
    /// The start of a state machine in memory.
    ///
    /// ```
    /// # use raft::eraftpb::ConfState;
    /// use seawall::raft::{Node, NodeConfig, RaftOptions};
    ///
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let log = RaftOptions::new().node_id(1).open(dir.path())?;
    /// # let storage = log.create_group(7, ConfState::from((vec![1], vec![])))?;
    /// let mut count = 0u64;                                     // the state machine counts commands
    /// let mut at = (0, 0);
    /// if let Some(snapshot) = storage.snapshot_data()? {
    ///     let meta = snapshot.get_metadata();
    ///     at = (meta.index, meta.term);
    ///     count = u64::from_le_bytes(snapshot.data[..].try_into()?);
    /// }
    /// let node = Node::new(NodeConfig::new(1).applied(at.0, at.1), storage)?;
    /// # drop((node, count));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn applied(mut self, index: u64, term: u64) -> Self {
        self.applied = Some(Position { index, term });
        self
    }

    /// For a state machine with its own durable storage: the index and term of its last applied
    /// entry, which it must store in the same transaction as its data, and the configuration from
    /// the last snapshot it installed (or the group's initial configuration). Implies
    /// [`NodeConfig::applied`].
    ///
    /// The configuration is needed only if a crash interrupted a snapshot installation after the
    /// state machine had installed it and before the log had. The node then completes the
    /// installation.
    pub fn state_machine(mut self, index: u64, term: u64, conf_state: ConfState) -> Self {
        self.applied = Some(Position { index, term });
        self.conf_state = Some(Box::new(conf_state));
        self
    }

    /// Ticks after which an outgoing snapshot counts as failed if no more of its data was read and
    /// no outcome was reported. Default: 100. Raft then sends another snapshot; without this
    /// timeout it would wait forever.
    pub fn snapshot_deadline(mut self, ticks: u64) -> Self {
        self.snapshots.deadline = ticks;
        self
    }

    /// Limits how long compaction retains the entries that follow an outgoing snapshot, so that the
    /// receiver can catch up from the log without a second snapshot. Retention ends `ticks` ticks
    /// after the transfer's last progress, or once `bytes` bytes of entries were written. Default:
    /// 1000 ticks and 1 GiB.
    pub fn hold_for_snapshots(mut self, ticks: u64, bytes: u64) -> Self {
        self.snapshots.hold.ticks = ticks;
        self.snapshots.hold.bytes = bytes;
        self
    }

    /// Declares that this node's directory was restored from a backup, or recreated under the same
    /// id, while the rest of the group kept running.
    ///
    /// The node may have lost acknowledged entries and votes. It replicates as a follower, but
    /// neither votes nor campaigns until it has caught up to the commit index that the leader had
    /// at first contact. This state is stored durably and clears itself, so set the option for the
    /// first start only; otherwise the node waits again after every restart. Do not set it if all
    /// replicas of the group were restored: no leader could be elected.
    ///
    /// # When a node detects the loss
    ///
    /// A node marks itself when a message proves the loss, and `step` returns an error:
    ///
    /// * `NodeError::LostEntries`: a leader's heartbeat has a commit index that this node
    ///   acknowledged but does not have.
    /// * `NodeError::LostTerm`: a heartbeat, vote or acknowledgement shows that this node took part
    ///   in a term that its log does not know.
    ///
    /// Detection does not replace the declaration. A vote request may arrive before the first
    /// heartbeat, and a lost vote in a term that no message mentions is never detected.
    ///
    /// # Catching up
    ///
    /// While the node is marked, `campaign` and leadership transfers to it return
    /// `NodeError::HasForgotten`. The mark ends when the node's log is committed and durable up to
    /// `NodeStatus::forgotten`, or contains a committed entry from a leader that was elected later.
    ///
    /// The leader sends the committed entries that the node lacks, even in an idle group, with one
    /// message per heartbeat. A leadership transfer resets the leader's view of its followers. If
    /// the node lacks nothing, the mark can last until the leader's next entry.
    pub fn restored_from_backup(mut self) -> Self {
        self.is_restored = true;
        self
    }

    /// Repairs corrupt entries and snapshots from the other members, instead of failing. The
    /// application must then carry [`Output::repairs`](super::Output::repairs) to
    /// [`Node::step_repair`](super::Node::step_repair), and save the snapshots that
    /// [`Output::wanted_snapshot`](super::Output::wanted_snapshot) asks for. Off by default.
    ///
    /// If [`GroupStorage::find_corrupt_snapshot`](crate::raft::GroupStorage::find_corrupt_snapshot)
    /// finds a corrupt snapshot at startup, pass the position of the state machine without that
    /// snapshot to [`NodeConfig::applied`]: (0, 0) if it is empty. The node gets a snapshot from
    /// a peer, which need not be the leader.
    ///
    /// Until then it applies nothing, which `NodeStatus::awaits_snapshot` shows. Any member can
    /// supply the snapshot, even a learner. It arrives like a leader's, from the peer's
    /// `Output::snapshots`, but replaces only the part of the log that it covers.
    ///
    /// The manual (`docs/embed/repair-from-peers.md`) says what happens if no copy of an
    /// entry arrives. An entry that is not known to be committed is overwritten if half of the
    /// voters lack it. Exactly half of the voters are enough only if they are also half after any
    /// uncommitted membership change. Once the membership has changed, every member must also have
    /// replied that it has no intact copy. Former members are not asked.
    ///
    /// # Example
    ///
    /// ```no_run
    /// use seawall::raft::{GroupStorage, Node, NodeConfig, NodeResult, RepairMessage};
    /// # fn send(_to: u64, _bytes: Vec<u8>) {}
    /// # fn load(_: &[u8]) {}
    ///
    /// fn start(id: u64, storage: GroupStorage) -> NodeResult<Node> {
    ///     // Without its snapshot the state machine starts empty, and a peer sends one.
    ///     let mut applied = (0, 0);
    ///     if storage.find_corrupt_snapshot()?.is_none()
    ///         && let Some(snapshot) = storage.snapshot_data()?
    ///     {
    ///         load(snapshot.get_data());
    ///         applied = (snapshot.get_metadata().index, snapshot.get_metadata().term);
    ///     }
    ///     Node::new(NodeConfig::new(id).repair_from_peers(true).applied(applied.0, applied.1), storage)
    /// }
    ///
    /// fn turn(node: &mut Node, received: &[u8]) -> Result<(), Box<dyn std::error::Error>> {
    ///     if let Err(refused) = node.step_repair(RepairMessage::decode(received)?) {
    ///         eprintln!("{refused}"); // The node asks again.
    ///     }
    ///     let output = node.drive()?; // Handle its other fields as usual, including `wanted_snapshot`.
    ///     for message in output.repairs {
    ///         send(message.to(), message.encode());
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn repair_from_peers(mut self, on: bool) -> Self {
        self.repairs = on;
        self
    }

    /// For a database that is durable only when it is told to sync. With snapshots on demand,
    /// [`Output::wanted_snapshot`](super::Output::wanted_snapshot) then names an index to report as
    /// durably applied. A node that [repairs](NodeConfig::repair_from_peers) also accepts a
    /// database that is older than the log's start, and fetches a peer's snapshot.
    #[doc(hidden)]
    pub fn sync_on_request(mut self, on: bool) -> Self {
        self.syncs_on_request = on;
        self
    }

    /// For a group whose entries are its data, and are needed after they have been applied. Only
    /// the application compacts them, and a member that gets a snapshot also gets them all. The
    /// state machine must store its position in its snapshots, and ignore the entries up to there.
    /// `src/raft/drivers/node/snapshot/retained_entries.rs` has the design.
    #[doc(hidden)]
    pub fn retain_entries(mut self, on: bool) -> Self {
        self.retains_entries = on;
        self
    }

    /// Ticks without hearing from a leader before an election; the actual number is random, from
    /// `ticks` to twice `ticks`. Must be at least ten heartbeats.
    pub fn election_tick(mut self, ticks: usize) -> Self {
        self.election_tick = ticks;
        self
    }

    /// The range from which the number of ticks before each election is drawn; by default from one
    /// to two times [`NodeConfig::election_tick`], and never less. A range of one tick is
    /// deterministic, for simulations; the members must then have different ranges.
    pub fn election_timeout(mut self, ticks: Range<usize>) -> Self {
        self.election_timeout = ticks;
        self
    }

    /// Ticks between a leader's heartbeats.
    pub fn heartbeat_tick(mut self, ticks: usize) -> Self {
        self.heartbeat_tick = ticks;
        self
    }

    /// Ticks for which a log write may be outstanding, with nothing else becoming durable, before a
    /// leader transfers leadership (or steps down if no other voter is active). The node can lead
    /// again once the log makes progress. Default: [`NodeConfig::election_tick`]. 0 disables the
    /// check.
    pub fn stuck_tick(mut self, ticks: usize) -> Self {
        self.stuck_tick = Some(ticks);
        self
    }

    /// Enables pre-vote: a node checks that it could win before it increments its term (Raft
    /// thesis, 9.6). On by default.
    pub fn pre_vote(mut self, on: bool) -> Self {
        self.pre_vote = on;
        self
    }

    /// Whether a leader that does not hear from a quorum for an election timeout steps down. On by
    /// default.
    pub fn check_quorum(mut self, on: bool) -> Self {
        self.check_quorum = on;
        self
    }

    /// Nodes with a higher priority are preferred as leaders.
    pub fn priority(mut self, priority: i64) -> Self {
        self.priority = priority;
        self
    }

    /// Maximum bytes of entries in one append message; a message always has at least one entry.
    /// Never more than half a segment of the log.
    pub fn max_message_size(mut self, bytes: u64) -> Self {
        self.max_message_size = bytes;
        self
    }

    /// Maximum number of append messages in flight to one peer.
    pub fn max_inflight_messages(mut self, messages: usize) -> Self {
        self.max_inflight_messages = messages;
        self
    }

    /// Maximum bytes of uncommitted proposals; beyond it, proposals fail with
    /// [`NodeError::Dropped`](super::NodeError::Dropped).
    pub fn max_uncommitted_size(mut self, bytes: u64) -> Self {
        self.max_uncommitted_size = bytes;
        self
    }

    /// Maximum bytes of committed entries in one [`Apply`](super::Apply); it always has at least
    /// one entry.
    pub fn max_apply_size(mut self, bytes: u64) -> Self {
        self.max_apply_size = bytes;
        self
    }

    /// Maximum bytes of one entry, proposed here or received. 8 MiB by default, and never more than
    /// fits into a record of the log
    /// ([`Options::max_record_size`](crate::Options::max_record_size)).
    pub fn max_entry_size(mut self, bytes: u64) -> Self {
        self.max_entry_size = bytes;
        self
    }

    /// Maximum bytes of entries that wait for the next `drive` to write them. Beyond it, calls fail
    /// with [`NodeError::Busy`](super::NodeError::Busy). Default: 32 MiB. The effective limit is at
    /// most half a segment.
    pub fn max_unwritten_size(mut self, bytes: u64) -> Self {
        self.max_unwritten_size = bytes;
        self
    }

    /// Maximum bytes of committed entries handed to the state machine and not yet reported as
    /// applied. Beyond it, entries are handed out only when raft produces a Ready for another
    /// reason, and then one at a time.
    pub fn max_unapplied_size(mut self, bytes: u64) -> Self {
        self.max_unapplied_size = bytes;
        self
    }

    /// Lowers the limits for a log with small segments. They bound what the node accepts, so that
    /// a Ready is usually one batch. Whether a write fits is for the log to say.
    pub(super) fn clamp_to_log(mut self, log: &Wal) -> Self {
        let record = log.max_record_size().min(log.max_batch_size().saturating_sub(BATCH_OVERHEAD));
        self.max_entry_size = self.max_entry_size.min(record.saturating_sub(CONTEXT_LENGTH));
        self.max_unwritten_encoded = log.max_batch_size() / 2;
        self.max_message_size = self.max_message_size.min(self.max_unwritten_encoded);
        self
    }

    pub(super) fn election_ticks(&self) -> u64 {
        self.election_tick as u64
    }

    pub(super) fn ticks_until_stuck(&self) -> usize {
        self.stuck_tick.unwrap_or(self.election_tick)
    }

    /// The configuration for raft, once `applied` is known to be correct.
    // Later versions of raft have more fields.
    #[allow(clippy::needless_update)]
    pub(super) fn to_raft(&self, applied: u64) -> Config {
        Config {
            id: self.id,
            election_tick: self.election_tick,
            heartbeat_tick: self.heartbeat_tick,
            applied,
            max_size_per_msg: self.max_message_size,
            max_inflight_msgs: self.max_inflight_messages,
            check_quorum: self.check_quorum,
            pre_vote: self.pre_vote,
            min_election_tick: self.election_timeout.start,
            max_election_tick: self.election_timeout.end,
            read_only_option: ReadOnlyOption::Safe,
            skip_bcast_commit: false,
            batch_append: false,
            priority: self.priority,
            max_uncommitted_size: self.max_uncommitted_size,
            max_committed_size_per_ready: self.max_apply_size,
            ..Config::default()
        }
    }

    pub(super) fn validate(&self, group: u64) -> NodeResult<()> {
        let refuse = |what: String| Err(NodeError::InvalidConfig { group, what });
        if self.id == 0 {
            return refuse("the node id is 0, which raft reserves for \"nobody\"; ids start at 1".to_owned());
        }
        if self.heartbeat_tick == 0 {
            return refuse("heartbeat_tick is 0, but a leader must send heartbeats".to_owned());
        }
        let least = self.heartbeat_tick.saturating_mul(10);
        if self.election_tick < least {
            return refuse(format!(
                "election_tick {} is below ten heartbeats ({least}): a slow fsync or a lost packet would start elections",
                self.election_tick
            ));
        }
        // Raft doubles `election_tick` for the upper bound of the random timeout.
        if self.election_tick > usize::MAX / 4 {
            return refuse(format!("election_tick {} is out of range", self.election_tick));
        }
        let limits = [
            ("max_entry_size", self.max_entry_size),
            ("max_message_size", self.max_message_size),
            ("max_uncommitted_size", self.max_uncommitted_size),
            ("max_apply_size", self.max_apply_size),
            ("max_unapplied_size", self.max_unapplied_size),
            ("max_inflight_messages", self.max_inflight_messages as u64),
        ];
        if let Some((name, _)) = limits.iter().find(|(_, limit)| *limit == 0) {
            return refuse(format!(
                "{name} is 0, so the group would make no progress; leave it out for the default"
            ));
        }
        if self.max_inflight_messages > MAX_INFLIGHT {
            return refuse(format!(
                "max_inflight_messages {} is above {MAX_INFLIGHT}: raft preallocates that many slots for each member",
                self.max_inflight_messages
            ));
        }
        if self.max_unwritten_size < self.max_entry_size {
            return refuse(format!(
                "max_unwritten_size {} is below max_entry_size {}: an entry of that size could never be accepted",
                self.max_unwritten_size, self.max_entry_size
            ));
        }
        self.to_raft(0).validate().map_err(|e| NodeError::InvalidConfig { group, what: e.to_string() })
    }
}
