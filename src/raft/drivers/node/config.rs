//! Configuration of a [`Node`](super::Node), and its validation.

use std::fmt;
use std::ops::Range;

use ::raft::Config;
use ::raft::eraftpb::ConfState;

use super::error::{NodeError, NodeResult};
use crate::Wal;
use crate::groups::Position;
use crate::raft::ReadyLoop;
use crate::raft::drivers::ready_loop::snapshots::outgoing::TransferLimits;
use crate::raft::drivers::ready_loop::snapshots::transfers::HoldLimits;
use crate::raft::drivers::ready_loop::start::MAX_APPLY_SIZE;
use crate::raft::store::start::MAX_INFLIGHT;

/// The space that a node's largest entry leaves in a batch: for the entry's record header, and the
/// records for a HardState, an applied index and a ConfState with a hundred members.
const BATCH_OVERHEAD: u64 = 1024;

/// Size of the length field that precedes an entry's context and data in its record.
const CONTEXT_LENGTH: u64 = 4;

/// Configuration of a [`Node`](super::Node).
///
/// Times are in ticks; the interval between calls of [`Node::tick`](super::Node::tick) defines the
/// length of a tick. All members of a group should have the same values.
#[derive(Clone)]
#[must_use]
pub struct NodeConfig {
    pub(super) raft: Config,
    pub(super) applied: Option<Position>,
    /// The configuration stored in the state machine, if it stores one.
    pub(super) conf_state: Option<Box<ConfState>>,
    pub(super) transfers: TransferLimits,
    pub(super) is_restored: bool,
    pub(super) repairs: bool,
    pub(super) is_hosted: bool,
    pub(super) syncs_on_request: bool,
    pub(super) retains_entries: bool,
    stuck_tick: Option<usize>,
    pub(super) max_entry_size: u64,
    pub(super) max_unwritten_size: u64,
    pub(super) max_unapplied_size: u64,
    /// Maximum encoded size of the entries that are waiting to be written.
    pub(super) max_unwritten_encoded: u64,
}

impl fmt::Debug for NodeConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Raft's `Config` has no `Debug`.
        f.debug_struct("NodeConfig")
            .field("id", &self.raft.id)
            .field("applied", &self.applied)
            .field("election_tick", &self.raft.election_tick)
            .field("heartbeat_tick", &self.raft.heartbeat_tick)
            .field("stuck_tick", &self.stuck_tick)
            .field("pre_vote", &self.raft.pre_vote)
            .field("check_quorum", &self.raft.check_quorum)
            .field("repairs", &self.repairs)
            .field("transfers", &self.transfers)
            .field("max_message_size", &self.raft.max_size_per_msg)
            .field("max_inflight_messages", &self.raft.max_inflight_msgs)
            .field("max_uncommitted_size", &self.raft.max_uncommitted_size)
            .field("max_apply_size", &self.raft.max_committed_size_per_ready)
            .field("max_entry_size", &self.max_entry_size)
            .field("max_unwritten_size", &self.max_unwritten_size)
            .field("max_unapplied_size", &self.max_unapplied_size)
            .finish_non_exhaustive()
    }
}

impl NodeConfig {
    /// The configuration of the node with this id, which must be the same at every start.
    ///
    /// Defaults: elections after 10 to 20 ticks, a heartbeat each tick, pre-vote and check-quorum
    /// on.
    pub fn new(id: u64) -> Self {
        NodeConfig {
            raft: Config {
                election_tick: 10,
                heartbeat_tick: 1,
                max_committed_size_per_ready: MAX_APPLY_SIZE,
                ..ReadyLoop::config(id)
            },
            applied: None,
            conf_state: None,
            transfers: TransferLimits { deadline: 100, hold: HoldLimits { ticks: 1000, bytes: 1 << 30 } },
            is_restored: false,
            repairs: false,
            is_hosted: false,
            syncs_on_request: false,
            retains_entries: false,
            stuck_tick: None,
            max_entry_size: 8 << 20,
            max_unwritten_size: 32 << 20,
            max_unapplied_size: 64 << 20,
            max_unwritten_encoded: u64::MAX,
        }
    }

    /// The index and term of the last entry that the state machine already contains. By default it
    /// is empty, as one in memory is at each start.
    ///
    /// If the group has a newer snapshot, the node first hands that out. The committed entries
    /// after it follow.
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
    /// no outcome was reported. Default: 100. Raft then sends another snapshot. A large snapshot
    /// gets an election timeout more for each 4 MiB, and each repetition gets twice as long.
    pub fn snapshot_deadline(mut self, ticks: u64) -> Self {
        self.transfers.deadline = ticks;
        self
    }

    /// Limits how long compaction retains the entries that follow an outgoing snapshot, so that the
    /// receiver can catch up from the log without a second snapshot. Retention ends `ticks` ticks
    /// after the transfer's last progress, or once `bytes` bytes of entries were written. Default:
    /// 1000 ticks and 1 GiB.
    pub fn hold_for_snapshots(mut self, ticks: u64, bytes: u64) -> Self {
        self.transfers.hold.ticks = ticks;
        self.transfers.hold.bytes = bytes;
        self
    }

    /// Declares that this node's directory is an older copy that Seawall has not written, such as a
    /// disk image, while the rest of the group kept running.
    ///
    /// The node then replicates as a follower, but neither votes nor campaigns until it has caught
    /// up ([`NodeStatus::forgotten`](super::NodeStatus::forgotten)). That state is durable and
    /// clears itself, so set the option for the first start only. Do not set it if all members were
    /// restored: no leader could be elected.
    pub fn restored_from_backup(mut self) -> Self {
        self.is_restored = true;
        self
    }

    /// Repairs corrupt entries and snapshots from the other members, instead of failing. The
    /// application must then carry [`Output::repairs`](super::Output::repairs) to
    /// [`Node::step_repair`](super::Node::step_repair), and save the snapshots that
    /// [`Output::wanted_snapshot`](super::Output::wanted_snapshot) asks for. Off by default.
    ///
    /// If the snapshot that the state machine needs at the start is corrupt, the node applies
    /// nothing until a peer has sent one, which `NodeStatus::awaits_snapshot` shows. Any member can
    /// supply it, even a learner. It arrives like a leader's, from the peer's `Output::snapshots`,
    /// but replaces only the part of the log that it covers.
    ///
    /// The manual (`docs/embed/node.md`) says what happens if no copy of an
    /// entry arrives. An entry that is not known to be committed is overwritten if half of the
    /// voters lack it. Exactly half of the voters are enough only if they are also half after any
    /// uncommitted membership change. Once the membership has changed, every member must also have
    /// replied that it has no intact copy. Former members are not asked.
    ///
    /// # Example
    ///
    /// ```no_run
    /// use seawall::raft::{Node, RepairMessage};
    /// # fn send(_to: u64, _bytes: Vec<u8>) {}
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

    /// For a host's group, whose database may be durable only when it is told to sync.
    /// [`Output::wanted_snapshot`](super::Output::wanted_snapshot) then names an index to report as
    /// durably applied. A node that [repairs](NodeConfig::repair_from_peers) also accepts a
    /// database that is older than the log's start, and fetches a peer's snapshot.
    #[doc(hidden)]
    pub fn hosted(mut self, syncs_on_request: bool) -> Self {
        self.is_hosted = true;
        self.syncs_on_request = syncs_on_request;
        self
    }

    /// For a group whose entries are its data, and are needed after they have been applied. Only
    /// the application compacts them, and a member that gets a snapshot also gets them all. The
    /// state machine must store its position in its snapshots, and ignore the entries up to there.
    /// `src/raft/drivers/node/snapshot/mod.rs` has the design.
    #[doc(hidden)]
    pub fn retain_entries(mut self, on: bool) -> Self {
        self.retains_entries = on;
        self
    }

    /// Ticks without hearing from a leader before an election; the actual number is random, from
    /// `ticks` to twice `ticks`. Must be at least ten heartbeats.
    pub fn election_tick(mut self, ticks: usize) -> Self {
        self.raft.election_tick = ticks;
        self
    }

    /// The range from which the number of ticks before each election is drawn; by default from one
    /// to two times [`NodeConfig::election_tick`], and never less. A range of one tick is
    /// deterministic, for simulations; the members must then have different ranges.
    pub fn election_timeout(mut self, ticks: Range<usize>) -> Self {
        self.raft.min_election_tick = ticks.start;
        self.raft.max_election_tick = ticks.end;
        self
    }

    /// Ticks between a leader's heartbeats.
    pub fn heartbeat_tick(mut self, ticks: usize) -> Self {
        self.raft.heartbeat_tick = ticks;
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
        self.raft.pre_vote = on;
        self
    }

    /// Whether a leader that does not hear from a quorum for an election timeout steps down. On by
    /// default.
    pub fn check_quorum(mut self, on: bool) -> Self {
        self.raft.check_quorum = on;
        self
    }

    /// Nodes with a higher priority are preferred as leaders.
    pub fn priority(mut self, priority: i64) -> Self {
        self.raft.priority = priority;
        self
    }

    /// Maximum bytes of entries in one append message; a message always has at least one entry.
    /// Never more than half a segment of the log.
    pub fn max_message_size(mut self, bytes: u64) -> Self {
        self.raft.max_size_per_msg = bytes;
        self
    }

    /// Maximum number of append messages in flight to one peer.
    pub fn max_inflight_messages(mut self, messages: usize) -> Self {
        self.raft.max_inflight_msgs = messages;
        self
    }

    /// Maximum bytes of uncommitted proposals; beyond it, proposals fail with
    /// [`NodeError::Dropped`](super::NodeError::Dropped).
    pub fn max_uncommitted_size(mut self, bytes: u64) -> Self {
        self.raft.max_uncommitted_size = bytes;
        self
    }

    /// Maximum bytes of committed entries in one [`Apply`](super::Apply); it always has at least
    /// one entry.
    pub fn max_apply_size(mut self, bytes: u64) -> Self {
        self.raft.max_committed_size_per_ready = bytes;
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

    /// Maximum memory of the committed entries that were handed out and not yet reported as
    /// applied. Beyond it, further entries stay in the log.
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
        self.raft.max_size_per_msg = self.raft.max_size_per_msg.min(self.max_unwritten_encoded);
        self
    }

    pub(super) fn election_ticks(&self) -> u64 {
        // Callers add multiples of it to the current tick.
        (self.raft.election_tick as u64).min(u32::MAX.into())
    }

    pub(super) fn ticks_until_stuck(&self) -> usize {
        self.stuck_tick.unwrap_or(self.raft.election_tick)
    }

    pub(super) fn validate(&self, group: u64) -> NodeResult<()> {
        let refuse = |what: String| Err(NodeError::InvalidConfig { group, what });
        if self.raft.id == 0 {
            return refuse("the node id is 0, which raft reserves for \"nobody\"; ids start at 1".to_owned());
        }
        let least = self.raft.heartbeat_tick.saturating_mul(10);
        if self.raft.election_tick < least {
            return refuse(format!(
                "election_tick {} is below ten heartbeats ({least}): a slow fsync or a lost packet would start elections",
                self.raft.election_tick
            ));
        }
        let limits = [
            ("max_entry_size", self.max_entry_size),
            ("max_message_size", self.raft.max_size_per_msg),
            ("max_uncommitted_size", self.raft.max_uncommitted_size),
            ("max_apply_size", self.raft.max_committed_size_per_ready),
            ("max_unapplied_size", self.max_unapplied_size),
            ("max_inflight_messages", self.raft.max_inflight_msgs as u64),
            ("heartbeat_tick", self.raft.heartbeat_tick as u64),
        ];
        if let Some((name, _)) = limits.iter().find(|(_, limit)| *limit == 0) {
            return refuse(format!(
                "{name} is 0, so the group would make no progress; leave it out for the default"
            ));
        }
        if self.raft.max_inflight_msgs > MAX_INFLIGHT {
            return refuse(format!(
                "max_inflight_messages {} is above {MAX_INFLIGHT}: raft preallocates that many slots for each member",
                self.raft.max_inflight_msgs
            ));
        }
        if self.max_unwritten_size < self.max_entry_size {
            return refuse(format!(
                "max_unwritten_size {} is below max_entry_size {}: an entry of that size could never be accepted",
                self.max_unwritten_size, self.max_entry_size
            ));
        }
        Ok(())
    }
}
