//! Errors of a Raft log; each names the group and the index concerned.

use std::io;
use std::path::PathBuf;

use ::raft::StorageError;

use crate::Lsn;
use crate::error::{Remedy, quoted};
use crate::groups::raft_interface::{content, corrupt_key, incomplete, not_reencrypted, with_group_errors};
use crate::groups::{Error as Below, KeyLimit, KeyScope};

pub use crate::groups::{ContentProblem, Missing};

/// The result of everything in the Raft layer that can fail.
pub type Result<T, E = Error> = std::result::Result<T, E>;

with_group_errors! {
    remedy: Remedy::ReplaceMember,
    gap: "group {group}: entry {index} would leave a gap: append from {expected}",
    below_first: "group {group}: entry {index} is below the first index {first}: entries there were compacted. \
                  Continue from {first}, or from a snapshot",

    /// Errors of a Raft log.
    ///
    /// Every variant except [`Error::Log`], [`Error::Content`], [`Error::CorruptKey`] and
    /// [`Error::Incomplete`] is a validation error: nothing was staged and nothing changed. The
    /// variants up to `Incomplete` are also those of [`groups::Error`](crate::groups::Error).
    pub enum Error {
        /// Node id 0 is invalid: raft uses it to mean "no node".
        #[error("node id 0 is invalid: raft uses it for \"nobody\"; number the nodes from 1")]
        InvalidNodeId,

        /// A migration or a restore into this log was interrupted, so its groups may be incomplete.
        #[error(
            "{dir}: a migration or a restore into this log was interrupted, so its groups may be incomplete. Open it \
             with `RaftOptions::migrate`, which finishes a migration, or restore it again", dir = dir.display()
        )]
        MigrationUnfinished {
            /// The directory.
            dir: PathBuf,
        },

        /// The directory holds a log of raft-engine, and none of this crate. Nothing was created.
        #[error(
            "{log} holds a raft-engine log. A new log there would be empty, and this node would forget its votes and entries. \
             Convert it with `seawall import-raft-engine {dir} NEW`, or open it with `RaftOptions::migrate`",
            log = dir.display(), dir = quoted(dir)
        )]
        RaftEngineDirectory {
            /// The directory.
            dir: PathBuf,
        },

        /// The directory is missing or holds no log, and no first start was declared.
        #[error(
            "{} holds no Raft log. If this member has run before, check the path and that its volume is mounted: it \
             must not start without its votes and entries. Only at its first start, pass the initial members to \
             `RaftOptions::open_group`, or set `RaftOptions::first_start`. If its disk is lost, see \
             docs/recover/lost-data.md",
            dir.display()
        )]
        NoLog {
            /// The directory.
            dir: PathBuf,
        },

        /// A first start was declared, but the member has run before.
        #[error(
            "a first start was declared, but group {group} in {} has already voted or committed. Start this member \
             without that declaration, such as a flag `--init`, which would let it run on an empty log if its volume \
             were not mounted: pass no members to `RaftOptions::open_group`, or set `RaftOptions::first_start(false)`",
            dir.display()
        )]
        NotFirstStart {
            /// The log's directory.
            dir: PathBuf,
            /// A group that has voted or committed.
            group: u64,
        },

        /// A [lost disk](crate::raft::RaftOptions::lost_disk) was declared, but the log has its
        /// groups. Nothing was changed.
        #[error(
            "a lost disk was declared, but the log in {} has its groups. Start this member without that declaration, \
             such as a flag `--lost-disk`: set `RaftOptions::lost_disk(false)`. If the directory is an older copy, see \
             docs/recover/lost-data.md",
            dir.display()
        )]
        NoLostDisk {
            /// The log's directory.
            dir: PathBuf,
        },

        /// An entry's term is lower than that of the entry before it.
        #[error(
            "group {group}: entry {index} has term {term}, but the one before it has {previous}. Terms must not \
             decrease: reject the message that contained it"
        )]
        TermFalls {
            /// The group.
            group: u64,
            /// The entry's index.
            index: u64,
            /// Its term.
            term: u64,
            /// The term of the entry before it.
            previous: u64,
        },

        /// An entry would overwrite one that is committed.
        #[error(
            "group {group}: entry {index} would overwrite a committed one (commit is {commit}): reject the \
             message that contained it, and check that this directory is the node's own"
        )]
        OverwritesCommitted {
            /// The group.
            group: u64,
            /// The entry's index.
            index: u64,
            /// The commit index.
            commit: u64,
        },

        /// A `HardState` has a lower term than the one stored.
        #[error(
            "group {group}: HardState term {term} is below the stored {current}. Terms must not decrease: store \
             the HardStates in raft's order"
        )]
        HardStateTermFalls {
            /// The group.
            group: u64,
            /// The term offered.
            term: u64,
            /// The term stored.
            current: u64,
        },

        /// A `HardState` has a lower commit index than the one stored.
        #[error(
            "group {group}: HardState commit {index} is below the stored {current}. It must not decrease: store \
             the HardStates in raft's order"
        )]
        CommitFalls {
            /// The group.
            group: u64,
            /// The commit index offered.
            index: u64,
            /// The commit index stored.
            current: u64,
        },

        /// A `HardState` changes a vote that was given in the same term.
        #[error(
            "group {group}: in term {term} the vote went to {current} and cannot change to {vote}: vote in \
             a higher term, and check that this directory is the node's own"
        )]
        VoteChanges {
            /// The group.
            group: u64,
            /// The term.
            term: u64,
            /// The vote offered.
            vote: u64,
            /// The vote stored.
            current: u64,
        },

        /// A `HardState` commits entries that the log does not have. Raft would refuse to start
        /// with it.
        #[error(
            "group {group}: HardState commit {index} is beyond the last index {last}: append the entries first"
        )]
        CommitBeyondLast {
            /// The group.
            group: u64,
            /// The commit index offered.
            index: u64,
            /// The log's last index.
            last: u64,
        },

        /// A snapshot is not beyond what is committed, so it contains nothing new.
        #[error("group {group}: snapshot at {index} is out of date because commit is {commit}: ignore it")]
        SnapshotOutOfDate {
            /// The group.
            group: u64,
            /// The snapshot's index.
            index: u64,
            /// The commit index.
            commit: u64,
        },

        /// A snapshot's term contradicts the log.
        #[error(
            "group {group}: snapshot at {index} has term {term}, which is below {previous}, the term \
             before it: reject it, because it belongs to another history"
        )]
        SnapshotTermFalls {
            /// The group.
            group: u64,
            /// The snapshot's index.
            index: u64,
            /// The snapshot's term.
            term: u64,
            /// The term of the newest entry known to be committed.
            previous: u64,
        },

        /// A snapshot names no members. A group restored from it could never elect a leader.
        #[error(
            "group {group}: snapshot at {index} has an empty ConfState, so no leader could be elected from \
             it: create it with the members at that index"
        )]
        EmptyConfState {
            /// The group.
            group: u64,
            /// The snapshot's index.
            index: u64,
        },

        /// The received snapshot is not the one to be installed.
        #[error(
            "group {group}: the snapshot to be installed is at {index}; the one received at {received} differs in index, term \
             or members, or belongs to another group: receive the right one"
        )]
        OtherSnapshot {
            /// The group.
            group: u64,
            /// The index of the snapshot to be installed; 0 without one.
            index: u64,
            /// The index of the received one.
            received: u64,
        },

        /// The data of a streamed snapshot has another length than the sender's. It is discarded.
        #[error(
            "group {group}: the snapshot at {index} has {sent} bytes, but the transport has delivered {received}. Drop its \
             message, and let the sender report the failure to raft, which sends a snapshot again"
        )]
        SnapshotLength {
            /// The group.
            group: u64,
            /// The snapshot's index.
            index: u64,
            /// The length that the sender has declared.
            sent: u64,
            /// The bytes that have arrived.
            received: u64,
        },

        /// The message of a streamed snapshot does not declare the length of its data, so a
        /// transfer that ends early could not be detected.
        #[error(
            "group {group}: the message of the snapshot at {index} does not declare the length of its data. Send the \
             message after `GroupStorage::take_snapshot` has written that into it, with its `context` and `reject_hint`"
        )]
        SnapshotWithoutLength {
            /// The group.
            group: u64,
            /// The snapshot's index.
            index: u64,
        },

        /// A snapshot's index is beyond the applied index.
        #[error(
            "group {group}: snapshot at {index} is beyond the applied index {applied}: record what is \
             applied first"
        )]
        SnapshotBeyondApplied {
            /// The group.
            group: u64,
            /// The snapshot's index.
            index: u64,
            /// The applied index.
            applied: u64,
        },

        /// A snapshot that is not newer than the present one.
        #[error("group {group}: snapshot at {index} is not newer than the one at {current}: keep that one")]
        SnapshotNotNewer {
            /// The group.
            group: u64,
            /// The snapshot's index.
            index: u64,
            /// The index of the present snapshot.
            current: u64,
        },

        /// Compaction would remove entries that the state machine has not applied.
        #[error(
            "group {group}: compaction to {index} is beyond the applied index {applied}: apply first, or \
             compact less"
        )]
        CompactBeyondApplied {
            /// The group.
            group: u64,
            /// The last index to be removed.
            index: u64,
            /// The applied index.
            applied: u64,
        },

        /// Compaction would remove entries that no durable snapshot covers: a lagging follower
        /// could not catch up.
        #[error(
            "group {group}: compaction to {index} is beyond the newest snapshot ({snapshot}, 0 = none): \
             save a snapshot first"
        )]
        CompactBeyondSnapshot {
            /// The group.
            group: u64,
            /// The last index to be removed.
            index: u64,
            /// The newest snapshot's index; 0 without one.
            snapshot: u64,
        },

        /// Compaction would remove entries that a durable state machine has not reported as durably
        /// applied.
        #[error(
            "group {group}: compaction to {index} is beyond what the state machine has durably applied ({durable}): report \
             what is durable first, or compact less"
        )]
        CompactBeyondDurable {
            /// The group.
            group: u64,
            /// The last index to be removed.
            index: u64,
            /// The index up to which everything was reported as durably applied.
            durable: u64,
        },

        /// The operation requires on-demand snapshots, but the group stores snapshot files.
        #[error(
            "group {group}: its snapshots are kept beside the log: save one with `save_snapshot`, or switch to a durable \
             state machine with `snapshots_on_demand`"
        )]
        SnapshotsAreKept {
            /// The group.
            group: u64,
        },

        /// The operation requires snapshot files, but the group creates snapshots on demand.
        #[error(
            "group {group}: its snapshots are made on demand, and none is kept beside the log: report what is durably applied, \
             answer with a `SnapshotProvider`, or switch to files with `keep_snapshots`"
        )]
        SnapshotsOnDemand {
            /// The group.
            group: u64,
        },

        /// A snapshot would replace the log of a group with a durable state machine, but was not
        /// announced first.
        #[error(
            "group {group}: snapshot at {index} was not announced: announce it with `announce_snapshot`, commit, install it in \
             the state machine, and only then in the log"
        )]
        SnapshotNotAnnounced {
            /// The group.
            group: u64,
            /// The snapshot's index.
            index: u64,
        },

        /// An applied index, or the index of a checkpoint, is beyond the stored commit index, and
        /// raft has not handed that entry out as committed.
        #[error(
            "group {group}: applied {index} is beyond the stored commit index {commit}. If raft has committed that \
             entry, store the commit index first: stage the HardState, `WriteBatch::light_ready` or \
             `WriteBatch::set_commit`. Otherwise pass the index that the state machine has applied"
        )]
        AppliedBeyondCommit {
            /// The group.
            group: u64,
            /// The applied index offered.
            index: u64,
            /// The commit index.
            commit: u64,
        },

        /// A durably applied index is below the stored one.
        #[error(
            "group {group}: applied {index} is below the stored {current}. It must not decrease: report what is \
             applied in order"
        )]
        AppliedFalls {
            /// The group.
            group: u64,
            /// The applied index offered.
            index: u64,
            /// The applied index stored.
            current: u64,
        },

        /// The log cannot continue from the state machine's applied index.
        #[error(
            "group {group}: the state machine says it applied up to {index}, but the log can continue only from \
             [{lowest}, {highest}]. If below: restore the state machine from the newest snapshot first. If above: \
             the log is older than the state machine, so they do not belong together"
        )]
        AppliedOutOfRange {
            /// The group.
            group: u64,
            /// The state machine's applied index.
            index: u64,
            /// The lowest index that the log can continue from.
            lowest: u64,
            /// The highest index that the log can continue from.
            highest: u64,
        },

        /// The entry last applied by the state machine differs from the log's.
        #[error(
            "group {group}: the state machine applied index {index} with term {given}, but the log has term {found} \
             there, so they do not belong together. Check which directory this process was given, or restore the state \
             machine from this log's newest snapshot"
        )]
        AppliedTermMismatch {
            /// The group.
            group: u64,
            /// The index in question.
            index: u64,
            /// The term according to the state machine.
            given: u64,
            /// The term in the log.
            found: u64,
        },

        /// Raft cannot be started with the group's `ConfState`: it would panic.
        #[error(
            "group {group} cannot be started: {why}. Store its members as of index {index} with `WriteBatch::set_conf_state`"
        )]
        UnusableConfState {
            /// The group.
            group: u64,
            /// The index from which the ConfState is in effect.
            index: u64,
            /// Why raft cannot start with the ConfState.
            why: &'static str,
        },

        /// Raft cannot start on this group, or must not have been started.
        #[error("group {group} cannot be started: {problem}")]
        CannotStart {
            /// The group.
            group: u64,
            /// The reason.
            problem: StartProblem,
        },

        /// Raft has accepted an entry that the log cannot store. The entry was neither stored nor
        /// sent.
        #[error(
            "group {group}: entry {index} has {size} bytes, but the limit is {max} (`Options::max_record_size`). Refuse such \
             proposals, or raise the limit on every member, and start this member again"
        )]
        EntryTooLarge {
            /// The group.
            group: u64,
            /// The entry's index.
            index: u64,
            /// The bytes that it would take, with its context and the context's length.
            size: u64,
            /// The limit in bytes.
            max: u64,
        },

        /// The application has called `RawNode::ready` beside a [`ReadyLoop`](super::ReadyLoop).
        #[error(
            "group {group}: `RawNode::ready` was called outside its `ReadyLoop`, so that Ready was not stored. Remove the \
             calls of `ready` and `advance`"
        )]
        ReadyTakenElsewhere {
            /// The group.
            group: u64,
        },

        /// The application has passed a snapshot to `RawNode::step` whose data is neither in the
        /// message nor received. Nothing was installed.
        #[error(
            "group {group}: `RawNode::step` was given the snapshot at {index}, which has no data. Receive a streamed \
             snapshot with `GroupStorage::snapshot_receiver` first, and keep the result until the Ready is stored. Under a \
             `ReadyLoop`, pass messages to its `step` or `step_snapshot`"
        )]
        SnapshotNotReceived {
            /// The group.
            group: u64,
            /// The snapshot's index.
            index: u64,
        },

        /// The state machine has failed to apply entries or to restore a snapshot, in
        /// [`ReadyLoop::apply`](super::ReadyLoop::apply) or in
        /// [`GroupHandler::handle`](super::GroupHandler::handle). The loop has stopped.
        #[error(
            "group {group}: the state machine has failed to apply the work up to index {index}{}, so it is \
             incomplete. Fix the cause, and start the member again. A state machine in memory must start empty",
            cause.as_ref().map_or_default(|cause| format!(" ({cause})"))
        )]
        NotApplied {
            /// The group.
            group: u64,
            /// The index of the work's last entry, or of its snapshot.
            index: u64,
            /// The state machine's error. Only the call of `apply` that has failed returns it.
            cause: Option<std::sync::Arc<dyn std::error::Error + Send + Sync>>,
        },

        /// A [`ReadyLoop`](super::ReadyLoop) was given the `RawNode` of another group.
        #[error(
            "group {group}: its `ReadyLoop` was given another `RawNode`: pass the one that was started with it"
        )]
        OtherRawNode {
            /// The loop's group.
            group: u64,
        },

        /// A `ConfState` for an index below that of the stored one.
        #[error(
            "group {group}: ConfState of index {index} is older than the stored one of index {current}: store \
             them in the order of their changes"
        )]
        ConfStateFalls {
            /// The group.
            group: u64,
            /// The index offered.
            index: u64,
            /// The index of the stored one.
            current: u64,
        },

        /// A `ConfState` for an index that is not known to be committed.
        #[error(
            "group {group}: ConfState of index {index} is beyond commit {commit}: store the HardState first or in \
             the same batch"
        )]
        ConfStateBeyondCommit {
            /// The group.
            group: u64,
            /// The index offered.
            index: u64,
            /// The commit index.
            commit: u64,
        },
    }
}

/// Why raft cannot start on a group.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StartProblem {
    /// Raft rejects its `Config`.
    #[error("raft rejects its configuration: {why}")]
    InvalidConfig {
        /// Raft's message.
        why: String,
    },
    /// The group, or its whole directory, belongs to another member.
    #[error(
        "this member's id is {configured}, but the data belongs to member {owner}: check the id and the \
         directory. A member must not start on a copy of another member's directory"
    )]
    OtherNode {
        /// The id that the member was started with.
        configured: u64,
        /// The stored id.
        owner: u64,
    },
    /// The application has created its `RawNode` itself, and nothing tells the store its id.
    #[error(
        "the store cannot check that this directory is this member's, because `RawNode::new` and \
         `Storage::initial_state` do not tell it the id. Open the log with `RaftOptions::node_id`, or call \
         `GroupStorage::start`"
    )]
    UnknownMember,
    /// Another `RawNode`, `ReadyLoop` or `Node` runs on the group.
    #[error("another `RawNode`, `ReadyLoop` or `Node` drives it: drop that one first")]
    AlreadyDriven,
    /// The member is marked as having lost data, by a restore, a repair or a message that proved
    /// it, and is its group's only voter.
    #[error(
        "this member may have lost data that it had acknowledged, and its log shows no other voter to catch up from. \
         If the group has gained voters since, replace the member. Otherwise stop the application, and accept the loss: \
         `seawall recover DIR --group GROUP --restored --yes`"
    )]
    LostData,
    /// The member is marked as having lost data, and the application handles each `Ready` itself.
    /// Nothing would keep the member from voting before it has caught up.
    #[error(
        "this member may have lost votes and entries that it had acknowledged, as after a restore from a backup, and a \
         bare `RawNode` would vote without them. Run it under `ReadyLoop`, which catches up before it votes, or replace \
         the member by one with a new id (docs/recover/lost-data.md)"
    )]
    NeedsDriver,
    /// The group's state machine is a database, whose position is needed.
    #[error("its snapshots are made on demand: pass its database's position to `ReadyLoop::start_durable`")]
    NeedsPosition,
    /// The group keeps snapshot files, and was started as one that makes them on demand.
    #[error(
        "it was created or migrated with snapshot files. Start it with `ReadyLoop::start`, or switch it once to snapshots \
         on demand: commit `WriteBatch::snapshots_on_demand` with its database's index and term"
    )]
    KeepsSnapshots,
    /// The group has no [`SnapshotProvider`](super::SnapshotProvider), so a lagging member would
    /// wait forever.
    #[error("nothing provides its snapshots: call `GroupStorage::set_snapshot_provider` first")]
    NoProvider,
}

impl Error {
    /// Whether the call lacked a resource that may return, such as disk space or descriptors.
    #[doc(hidden)]
    #[must_use]
    pub fn is_shortage(&self) -> bool {
        matches!(self, Error::Log(e) if e.is_shortage())
    }
}

impl From<crate::Error> for Error {
    fn from(e: crate::Error) -> Self {
        Error::Log(e.with_remedy(Remedy::ReplaceMember))
    }
}

/// Maps each error of the `groups` layer to the variant with the same name.
impl From<Below> for Error {
    fn from(e: Below) -> Self {
        match e {
            Below::Log(e) => e.into(),
            Below::NotGroups { dir } => Error::NotGroups { dir },
            Below::NoSuchGroup { group } => Error::NoSuchGroup { group },
            Below::GroupExists { group } => Error::GroupExists { group },
            Below::BatchConflict { group } => Error::BatchConflict { group },
            Below::ForeignBatch => Error::ForeignBatch,
            Below::Gap { group, index, expected } => Error::Gap { group, index, expected },
            Below::BelowFirst { group, index, first } => Error::BelowFirst { group, index, first },
            Below::IndexExhausted { group, index } => Error::IndexExhausted { group, index },
            Below::NotContiguous { group, index, expected } => {
                Error::NotContiguous { group, index, expected }
            }
            Below::TermMismatch { group, index, term, expected } => {
                Error::TermMismatch { group, index, term, expected }
            }
            Below::WrongReplacement { group, index, why } => Error::WrongReplacement { group, index, why },
            Below::NotReencrypted { group, index, source } => Error::NotReencrypted { group, index, source },
            Below::KeyLimit { limit, size } => Error::KeyLimit { limit, size },
            Below::KeyNotRelocated { scope, key, source } => Error::KeyNotRelocated { scope, key, source },
            Below::StateNotRelocated { group, source } => Error::StateNotRelocated { group, source },
            Below::CorruptKey { scope, key, source } => {
                Error::CorruptKey { scope, key, source: Box::new(source.with_remedy(Remedy::ReplaceMember)) }
            }
            Below::Content { group, index, lsn, problem } => Error::Content { group, index, lsn, problem },
            // These errors are about streams and other groups that a Raft log never has.
            e @ (Below::Stream { .. } | Below::RaftDirectory { .. }) => {
                Error::Log(crate::Error::internal(e.to_string()))
            }
            Below::Incomplete { group, index, what } => Error::Incomplete { group, index, what },
        }
    }
}

/// Converts for [`SnapshotSink`](super::SnapshotSink) and
/// [`SnapshotSource`](super::SnapshotSource). The kind is the OS error's, or `InvalidData` for
/// corruption and a wrong length; `io::Error::get_ref` returns the original error.
impl From<Error> for io::Error {
    fn from(e: Error) -> Self {
        let kind = match &e {
            Error::Log(crate::Error::Corruption(_)) | Error::CorruptKey { .. } => io::ErrorKind::InvalidData,
            Error::SnapshotLength { .. } => io::ErrorKind::InvalidData,
            Error::Log(below) => below.io_kind().unwrap_or(io::ErrorKind::Other),
            _ => io::ErrorKind::Other,
        };
        io::Error::new(kind, e)
    }
}

/// The error that raft 0.7 expects from a failed call of its `Storage`.
///
/// Raft handles `Compacted`, `Unavailable` and `SnapshotTemporarilyUnavailable`, which
/// `GroupStorage` returns directly. It panics on any other error (`raft_log.rs`, `slice` and
/// `term`).
impl From<Error> for ::raft::Error {
    fn from(e: Error) -> Self {
        ::raft::Error::Store(match e {
            Error::BelowFirst { .. } => StorageError::Compacted,
            Error::SnapshotOutOfDate { .. } => StorageError::SnapshotOutOfDate,
            other => StorageError::Other(Box::new(other)),
        })
    }
}
