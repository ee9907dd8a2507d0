//! Type-checks the items of `seawall::raft`.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::checks::any;

#[rustfmt::skip]
pub fn check() {
    names!(seawall::raft {
        Applied, Apply, ContentProblem, Driven, Driving, DrivingAll, Error, Forgotten, GroupSpace,
        GroupStorage, IncomingSnapshot, Membership, Missing, Node, NodeConfig, NodeError, NodeResult,
        NodeStatus, OutgoingSnapshot, Output, PeerState, PeerStatus, Pin, Proposal, ProposalError, ProposalId,
        Provided, PurgeReport, RaftLog, RaftOptions, RaftVerifyReport, RaftView, ReadError, ReadId,
        ReceivedSnapshot, Recovered, Result, Role, SafeStorage, SegmentSpace, SnapshotData, SnapshotPolicy,
        SnapshotProvider, SnapshotReceiver, SnapshotReceiving, SnapshotRequest, SnapshotSink, SnapshotSource,
        SnapshotWriter, Space, Start, Submitting, WriteBatch, drive_all, drive_all_async, lost_quorum, node,
        protobuf, raft, recover, repair, verify, verify_on,
    });
    compiles! {
        fn drive_all<'a>(a: impl IntoIterator<Item = &'a mut Node>) -> Driven {
            ::seawall::raft::drive_all(a)
        }
        fn drive_all_async<'a>(a: impl IntoIterator<Item = &'a mut Node>) -> DrivingAll<'a> {
            ::seawall::raft::drive_all_async(a)
        }
        fn verify(a: impl AsRef<Path>) -> Result<RaftVerifyReport, Error> {
            ::seawall::raft::verify(a)
        }
        fn verify_on(a: &Arc<dyn seawall::io::Disk>, b: &RaftOptions, c: impl FnMut(seawall::VerifyProgress)) -> Result<RaftVerifyReport, Error> {
            ::seawall::raft::verify_on(a, b, c)
        }
    }

    literal!(Applied { index: u64, term: u64 });
    bounds!(Applied: Send, Sync, Unpin);
    implements!(Applied: Clone, Copy, Eq, PartialEq, Debug);

    all_variants!(Apply {
        Entries { 0: Vec<::raft::eraftpb::Entry> },
        Snapshot { 0: IncomingSnapshot },
    });
    values!(Apply { last: fn(&Apply) -> (u64, u64) });
    calls!(Apply {
        fn commands(a: &Apply) -> impl Iterator<Item = &::raft::eraftpb::Entry> { Apply::commands(a) }
    });
    bounds!(Apply: Send, Sync, Unpin);
    implements!(Apply: Clone, Debug);

    literal!(Driven { failed: Vec<(u64, NodeError)>, outputs: Vec<Output> });
    bounds!(Driven: Send, Sync, Unpin);
    implements!(Driven: Default, Debug);

    bounds!(Driving<'static>: Send, Sync, Unpin);
    generic_impls!(Driving {
        [] Driving<'_>: Future<Output = Result<Output, NodeError>>;
        ['a] Driving<'a>: Debug;
    });

    bounds!(DrivingAll<'static>: Send, Sync, Unpin);
    generic_impls!(DrivingAll {
        [] DrivingAll<'_>: Future<Output = Driven>;
        ['a] DrivingAll<'a>: Debug;
    });

    variants!(Error {
        AppliedBeyondCommit { commit: u64, group: u64, index: u64 },
        AppliedFalls { current: u64, group: u64, index: u64 },
        AppliedOutOfRange { group: u64, highest: u64, index: u64, lowest: u64 },
        AppliedTermMismatch { found: u64, given: u64, group: u64, index: u64 },
        BatchConflict { group: u64 },
        BelowFirst { first: u64, group: u64, index: u64 },
        CommitBeyondLast { group: u64, index: u64, last: u64 },
        CommitFalls { current: u64, group: u64, index: u64 },
        CompactBeyondApplied { applied: u64, group: u64, index: u64 },
        CompactBeyondDurable { durable: u64, group: u64, index: u64 },
        CompactBeyondSnapshot { group: u64, index: u64, snapshot: u64 },
        ConfStateBeyondCommit { commit: u64, group: u64, index: u64 },
        ConfStateFalls { current: u64, group: u64, index: u64 },
        Content { group: u64, index: u64, lsn: seawall::Lsn, problem: seawall::groups::ContentProblem },
        EmptyConfState { group: u64, index: u64 },
        ForeignBatch {},
        Gap { expected: u64, group: u64, index: u64 },
        GroupExists { group: u64 },
        HardStateTermFalls { current: u64, group: u64, term: u64 },
        Incomplete { group: u64, index: u64, what: Missing },
        IndexExhausted { group: u64, index: u64 },
        InvalidNodeId {},
        Log { 0: seawall::Error },
        NoSuchGroup { group: u64 },
        NotContiguous { expected: u64, group: u64, index: u64 },
        NotGroups { dir: PathBuf },
        OtherSnapshot { group: u64, index: u64, received: u64 },
        OverwritesCommitted { commit: u64, group: u64, index: u64 },
        SnapshotBeyondApplied { applied: u64, group: u64, index: u64 },
        SnapshotNotAnnounced { group: u64, index: u64 },
        SnapshotNotNewer { current: u64, group: u64, index: u64 },
        SnapshotOutOfDate { commit: u64, group: u64, index: u64 },
        SnapshotTermFalls { group: u64, index: u64, previous: u64, term: u64 },
        SnapshotsAreKept { group: u64 },
        SnapshotsOnDemand { group: u64 },
        TermFalls { group: u64, index: u64, previous: u64, term: u64 },
        TermMismatch { expected: u64, group: u64, index: u64, term: u64 },
        UnusableConfState { group: u64, index: u64, why: &'static str },
        VoteChanges { current: u64, group: u64, term: u64, vote: u64 },
    });
    values!(Error { is_full: fn(&Error) -> bool });
    bounds!(Error: Send, Sync, Unpin);
    implements! { Error:
        Clone, From<seawall::Error>, From<seawall::groups::Error>, std::error::Error, Debug, Display
    }
    generic_impls!(Error {
        [] ::raft::Error: From<Error>;
        [] std::io::Error: From<Error>;
    });

    fields!(Forgotten { index: u64, is_final: bool, term: u64 });
    bounds!(Forgotten: Send, Sync, Unpin);
    implements!(Forgotten: Clone, Copy, Eq, PartialEq, serde::Serialize, Debug);

    values!(GroupStorage {
        applied: fn(&GroupStorage) -> (u64, u64),
        conf_state: fn(&GroupStorage) -> ::raft::eraftpb::ConfState,
        durable_index: fn(&GroupStorage) -> u64,
        durably_applied: fn(&GroupStorage) -> Option<(u64, u64)>,
        finish_snapshot: fn(&GroupStorage, &::raft::eraftpb::SnapshotMetadata) -> Result<bool, Error>,
        hard_state: fn(&GroupStorage) -> ::raft::eraftpb::HardState,
        id: fn(&GroupStorage) -> u64,
        log: fn(&GroupStorage) -> RaftLog,
        recover: fn(&GroupStorage) -> Recovered,
        recovered: fn(&GroupStorage) -> Recovered,
        set_snapshot_provider: fn(&GroupStorage, Arc<dyn SnapshotProvider>),
        snapshot_data: fn(&GroupStorage) -> Result<Option<::raft::eraftpb::Snapshot>, Error>,
        snapshot_policy: fn(&GroupStorage) -> SnapshotPolicy,
        snapshot_receiver: fn(&GroupStorage, &::raft::eraftpb::SnapshotMetadata) -> Result<SnapshotReceiver, Error>,
        snapshot_sink: fn(&GroupStorage, u64, &::raft::eraftpb::ConfState) -> Result<SnapshotSink, Error>,
        snapshot_source: fn(&GroupStorage) -> Result<Option<SnapshotSource>, Error>,
        start_from: fn(&GroupStorage, u64, u64) -> Result<Start, Error>,
        stream_snapshots: fn(&GroupStorage),
        take_snapshot: fn(&GroupStorage, u64, &::raft::eraftpb::SnapshotMetadata) -> Option<SnapshotData>,
    });
    calls!(GroupStorage {
        fn save_snapshot(a: &GroupStorage, b: u64, c: ::raft::eraftpb::ConfState, d: impl AsRef<[u8]>) -> Result<(), Error> {
            GroupStorage::save_snapshot(a, b, c, d)
        }
    });
    bounds!(GroupStorage: Send, Sync, Unpin);
    implements!(GroupStorage: Clone, ::raft::Storage, Debug);

    values!(IncomingSnapshot {
        conf_state: fn(&IncomingSnapshot) -> &::raft::eraftpb::ConfState,
        data: fn(&IncomingSnapshot) -> std::io::Result<Vec<u8>>,
        index: fn(&IncomingSnapshot) -> u64,
        metadata: fn(&IncomingSnapshot) -> &::raft::eraftpb::SnapshotMetadata,
        reader: fn(&IncomingSnapshot) -> std::io::Result<SnapshotData>,
        term: fn(&IncomingSnapshot) -> u64,
    });
    bounds!(IncomingSnapshot: Send, Sync, Unpin);
    implements!(IncomingSnapshot: Clone, Debug);

    all_variants!(Membership { Learner {}, None {}, Voter {} });
    bounds!(Membership: Send, Sync, Unpin);
    implements!(Membership: Clone, Copy, Eq, PartialEq, serde::Serialize, Debug, Hash);

    variants!(Missing { Applied {}, Committed {}, Entries {}, State {} });
    bounds!(Missing: Send, Sync, Unpin);
    implements!(Missing: Clone, Copy, Eq, PartialEq, std::error::Error, Debug, Display);

    values!(Node {
        applied: fn(&mut Node, u64) -> Result<(), NodeError>,
        campaign: fn(&mut Node) -> Result<(), NodeError>,
        compact: fn(&mut Node, u64) -> Result<u64, NodeError>,
        conf_state: fn(&Node) -> ::raft::eraftpb::ConfState,
        drive: fn(&mut Node) -> Result<Output, NodeError>,
        drive_async: fn(&mut Node) -> Driving<'_>,
        group: fn(&Node) -> u64,
        id: fn(&Node) -> u64,
        in_flight: fn(&Node) -> usize,
        is_leader: fn(&Node) -> bool,
        leader: fn(&Node) -> Option<u64>,
        new: fn(NodeConfig, GroupStorage) -> Result<Node, NodeError>,
        propose: fn(&mut Node, Vec<u8>, Duration) -> Result<Proposal, NodeError>,
        propose_conf_change: fn(&mut Node, ::raft::eraftpb::ConfChangeV2, Duration) -> Result<Proposal, NodeError>,
        read_index: fn(&mut Node, Duration) -> Result<ReadId, NodeError>,
        receive_snapshot: fn(&mut Node, ::raft::eraftpb::Message) -> Result<SnapshotReceiving, NodeError>,
        receive_snapshot_into: fn(&mut Node, ::raft::eraftpb::Message, Box<dyn Send + std::io::Write>) -> Result<SnapshotReceiving, NodeError>,
        report_applied: fn(&mut Node, u64) -> Result<(), NodeError>,
        report_durably_applied: fn(&mut Node, u64) -> Result<(), NodeError>,
        report_snapshot: fn(&mut Node, u64, bool) -> Result<(), NodeError>,
        report_unreachable: fn(&mut Node, u64) -> Result<(), NodeError>,
        set_waker: fn(&mut Node, &std::task::Waker),
        snapshot_writer: fn(&mut Node, u64) -> Result<SnapshotWriter, NodeError>,
        status: fn(&Node) -> NodeStatus,
        step: fn(&mut Node, ::raft::eraftpb::Message) -> Result<(), NodeError>,
        storage: fn(&Node) -> &GroupStorage,
        tick: fn(&mut Node) -> Result<(), NodeError>,
        transfer_leader: fn(&mut Node, u64) -> Result<(), NodeError>,
        wait_durable: fn(&mut Node) -> Result<Output, NodeError>,
    });
    calls!(Node {
        fn save_snapshot(a: &mut Node, b: u64, c: impl AsRef<[u8]>) -> Result<(), NodeError> {
            Node::save_snapshot(a, b, c)
        }
    });
    bounds!(Node: Send, Sync, Unpin);
    implements!(Node: Debug);

    values!(NodeConfig {
        applied: fn(NodeConfig, u64, u64) -> NodeConfig,
        check_quorum: fn(NodeConfig, bool) -> NodeConfig,
        election_tick: fn(NodeConfig, usize) -> NodeConfig,
        election_timeout: fn(NodeConfig, Range<usize>) -> NodeConfig,
        heartbeat_tick: fn(NodeConfig, usize) -> NodeConfig,
        hold_for_snapshots: fn(NodeConfig, u64, u64) -> NodeConfig,
        max_apply_size: fn(NodeConfig, u64) -> NodeConfig,
        max_entry_size: fn(NodeConfig, u64) -> NodeConfig,
        max_inflight_messages: fn(NodeConfig, usize) -> NodeConfig,
        max_message_size: fn(NodeConfig, u64) -> NodeConfig,
        max_unapplied_size: fn(NodeConfig, u64) -> NodeConfig,
        max_uncommitted_size: fn(NodeConfig, u64) -> NodeConfig,
        max_unwritten_size: fn(NodeConfig, u64) -> NodeConfig,
        new: fn(u64) -> NodeConfig,
        pre_vote: fn(NodeConfig, bool) -> NodeConfig,
        priority: fn(NodeConfig, i64) -> NodeConfig,
        restored_from_backup: fn(NodeConfig) -> NodeConfig,
        snapshot_deadline: fn(NodeConfig, u64) -> NodeConfig,
        state_machine: fn(NodeConfig, u64, u64, ::raft::eraftpb::ConfState) -> NodeConfig,
        stuck_tick: fn(NodeConfig, usize) -> NodeConfig,
    });
    bounds!(NodeConfig: Send, Sync, Unpin);
    implements!(NodeConfig: Clone, Debug);

    variants!(NodeError {
        AlreadyDriven { group: u64 },
        AppliedOutOfOrder { applied: u64, group: u64, handed_out: u64, index: u64 },
        BadIndex { group: u64, index: u64, what: &'static str, why: String },
        Busy { bytes: u64, group: u64 },
        ConfChangeRefused { group: u64, why: String },
        Dropped { group: u64, why: &'static str },
        EntryTooLarge { group: u64, max: u64, size: u64 },
        Failed { cause: Arc<NodeError>, group: u64 },
        HasForgotten { group: u64, index: u64, last: u64, term: u64 },
        InvalidConfig { group: u64, what: String },
        LostEntries { commit: u64, from: u64, group: u64, last: u64 },
        LostTerm { from: u64, group: u64, term: u64, told: u64 },
        NotLeader { group: u64, leader: Option<u64> },
        NotNow { group: u64, why: &'static str },
        Raft { group: u64, what: String },
        Refused { from: u64, group: u64, kind: ::raft::eraftpb::MessageType, why: &'static str },
        Storage { 0: Error },
        UnknownPeer { group: u64, peer: u64 },
        WrittenByOthers { found: u64, group: u64, last: u64 },
        WrongDirectory { configured: u64, group: u64, log: Option<u64> },
        WrongNode { group: u64, id: u64, to: u64 },
    });
    values!(NodeError { is_fatal: fn(&NodeError) -> bool });
    bounds!(NodeError: Send, Sync, Unpin);
    implements!(NodeError: Clone, From<Error>, std::error::Error, Debug, Display);

    compiles! {
        fn all_arguments<T>(a: NodeResult<T>) -> std::result::Result<T, NodeError> { a }
    }

    fields!(NodeStatus {
        applied: u64,
        commit: u64,
        durable: u64,
        failed: bool,
        first: u64,
        forgotten: Option<Forgotten>,
        group: u64,
        handed_out: u64,
        id: u64,
        in_flight: usize,
        installing: Option<u64>,
        last: u64,
        leader: Option<u64>,
        membership: Membership,
        peers: Vec<PeerStatus>,
        pending_proposals: usize,
        role: Role,
        stuck: bool,
        term: u64,
        visible: u64,
        vote: Option<u64>,
    });
    bounds!(NodeStatus: Send, Sync, Unpin);
    implements!(NodeStatus: Clone, Eq, PartialEq, serde::Serialize, Debug, Display);

    values!(OutgoingSnapshot {
        index: fn(&OutgoingSnapshot) -> u64,
        into_message: fn(OutgoingSnapshot) -> std::io::Result<::raft::eraftpb::Message>,
        is_empty: fn(&OutgoingSnapshot) -> bool,
        len: fn(&OutgoingSnapshot) -> u64,
        message: fn(&OutgoingSnapshot) -> &::raft::eraftpb::Message,
        to: fn(&OutgoingSnapshot) -> u64,
    });
    bounds!(OutgoingSnapshot: Send, Sync, Unpin);
    implements!(OutgoingSnapshot: Debug, std::io::Read);

    fields!(Output {
        apply: Vec<Apply>,
        failed_reads: Vec<(ReadId, ReadError)>,
        group: u64,
        messages: Vec<::raft::eraftpb::Message>,
        reads: Vec<(ReadId, u64)>,
        removed: bool,
        snapshots: Vec<OutgoingSnapshot>,
        wanted_snapshot: Option<u64>,
    });
    values!(Output { inline_snapshots: fn(&mut Output) -> std::io::Result<()>, is_empty: fn(&Output) -> bool });
    bounds!(Output: Send, Sync, Unpin);
    implements!(Output: Default, Debug);

    all_variants!(PeerState { Probe {}, Replicate {}, Snapshot {} });
    bounds!(PeerState: Send, Sync, Unpin);
    implements! { PeerState:
        Clone, Copy, Eq, From<::raft::ProgressState>, PartialEq, serde::Serialize, Debug, Display, Hash
    }

    fields!(PeerStatus {
        id: u64,
        matched: u64,
        next: u64,
        paused: bool,
        pending_snapshot: u64,
        recent_active: bool,
        snapshot_bytes: Option<u64>,
        state: PeerState,
    });
    bounds!(PeerStatus: Send, Sync, Unpin);
    implements!(PeerStatus: Clone, Eq, PartialEq, serde::Serialize, Debug);

    values!(Proposal {
        deadline: fn(&Proposal) -> Instant,
        id: fn(&Proposal) -> ProposalId,
        outcome: fn(&Proposal) -> Option<Result<Applied, ProposalError>>,
        position: fn(&Proposal) -> (u64, u64),
        wait: fn(Proposal) -> Result<Applied, ProposalError>,
    });
    bounds!(Proposal: Send, Sync, Unpin);
    implements!(Proposal: Future<Output = Result<Applied, ProposalError>>, Debug);

    variants!(ProposalError {
        Dropped { group: u64, index: u64, leader: Option<u64> },
        Failed { 0: NodeError },
        NodeGone { group: u64 },
        Rejected { group: u64, index: u64, why: String },
        TimedOut { group: u64 },
        Unknown { group: u64, index: u64 },
    });
    bounds!(ProposalError: Send, Sync, Unpin);
    implements!(ProposalError: Clone, std::error::Error, Debug, Display);

    values!(ProposalId { of: fn(&::raft::eraftpb::Entry) -> Option<ProposalId> });
    bounds!(ProposalId: Send, Sync, Unpin);
    implements!(ProposalId: Clone, Copy, Eq, PartialEq, Debug, Hash);

    all_variants!(Provided { BeingMade {}, Snapshot { data: SnapshotData, index: u64 } });
    bounds!(Provided: Send, Sync, Unpin);
    implements!(Provided: Debug);

    values!(RaftLog {
        background_purge_error: fn(&RaftLog) -> Option<Error>,
        backup_on: fn(&RaftLog, Arc<dyn seawall::io::Disk>) -> Result<seawall::BackupReport, Error>,
        batch: fn(&RaftLog) -> WriteBatch,
        close: fn(&RaftLog) -> Result<(), Error>,
        commit: fn(&RaftLog, WriteBatch) -> Result<seawall::Lsn, Error>,
        create_group: fn(&RaftLog, u64, ::raft::eraftpb::ConfState) -> Result<GroupStorage, Error>,
        create_group_behind: fn(&RaftLog, u64, &::raft::eraftpb::SnapshotMetadata) -> Result<GroupStorage, Error>,
        create_group_with: fn(&RaftLog, u64, ::raft::eraftpb::ConfState, SnapshotPolicy) -> Result<GroupStorage, Error>,
        declare_restored: fn(&RaftLog) -> Result<Vec<u64>, Error>,
        group: fn(&RaftLog, u64) -> Option<GroupStorage>,
        groups: fn(&RaftLog) -> Vec<u64>,
        node_id: fn(&RaftLog) -> Option<u64>,
        obsolete_snapshots: fn(&RaftLog) -> usize,
        purge: fn(&RaftLog) -> Result<seawall::groups::PurgeReport, Error>,
        recount_space: fn(&RaftLog) -> Result<seawall::groups::Space, Error>,
        remove_group: fn(&RaftLog, u64) -> Result<(), Error>,
        remove_obsolete_snapshots: fn(&RaftLog) -> usize,
        space: fn(&RaftLog) -> Result<seawall::groups::Space, Error>,
        submit: fn(&RaftLog, WriteBatch) -> Result<seawall::Ticket, Error>,
        submit_async: fn(&RaftLog, WriteBatch) -> Submitting,
        try_submit: fn(&RaftLog, WriteBatch) -> Result<seawall::Ticket, seawall::TrySubmitError<WriteBatch, Error>>,
        wal: fn(&RaftLog) -> &seawall::Wal,
    });
    calls!(RaftLog {
        fn backup(a: &RaftLog, b: impl AsRef<Path>) -> Result<seawall::BackupReport, Error> {
            RaftLog::backup(a, b)
        }
        fn open(a: impl AsRef<Path>) -> Result<RaftLog, Error> {
            RaftLog::open(a)
        }
    });
    bounds!(RaftLog: Send, Sync, Unpin);
    implements!(RaftLog: Clone, Debug);

    values!(RaftOptions {
        allow_other_records: fn(RaftOptions, bool) -> RaftOptions,
        group_limit: fn(RaftOptions, u64) -> RaftOptions,
        max_relocated_size: fn(RaftOptions, u64) -> RaftOptions,
        new: fn() -> RaftOptions,
        node_id: fn(RaftOptions, u64) -> RaftOptions,
        open_on: fn(RaftOptions, Arc<dyn seawall::io::Disk>) -> Result<RaftLog, Error>,
        purge_in_background: fn(RaftOptions, u64) -> RaftOptions,
        relocate_bytes: fn(RaftOptions, u64) -> RaftOptions,
        snapshot_chunk: fn(RaftOptions, u32) -> RaftOptions,
        snapshots_on_demand: fn(RaftOptions, Arc<dyn SnapshotProvider>) -> RaftOptions,
        wal: fn(RaftOptions, seawall::Options) -> RaftOptions,
    });
    calls!(RaftOptions {
        fn open(a: RaftOptions, b: impl AsRef<Path>) -> Result<RaftLog, Error> {
            RaftOptions::open(a, b)
        }
    });
    bounds!(RaftOptions: Send, Sync, Unpin);
    implements!(RaftOptions: Clone, Default, Debug);

    fields!(RaftVerifyReport {
        groups: usize,
        log: seawall::VerifyReport,
        problems: Vec<Error>,
        snapshots: usize,
    });
    values!(RaftVerifyReport { verdict: fn(&RaftVerifyReport) -> seawall::Verdict });
    bounds!(RaftVerifyReport: Send, Sync, Unpin);
    implements!(RaftVerifyReport: Clone, serde::Serialize, Debug, Display);

    values!(RaftView {
        describe: fn(seawall::Label, &[u8]) -> Option<(String, &[u8])>,
        groups: fn(&RaftView) -> Vec<u64>,
        is_live: fn(&RaftView, &seawall::RecordHead) -> bool,
        is_relocated: fn(&seawall::RecordHead) -> bool,
        lost_snapshots: fn(&RaftView, &Arc<dyn seawall::io::Disk>, seawall::LogUuid) -> Result<Vec<(u64, Error)>, Error>,
        of: fn(&seawall::LogView) -> Result<RaftView, Error>,
        recovered: fn(&RaftView, u64) -> Option<Recovered>,
        salvage: fn(&seawall::LogView) -> Result<(RaftView, Vec<Error>), Error>,
        with_incomplete: fn(&seawall::LogView) -> Result<(RaftView, Vec<Error>), Error>,
    });
    bounds!(RaftView: Send, Sync, Unpin);
    implements!(RaftView: Debug);

    variants!(ReadError { Removed { group: u64 }, TimedOut { group: u64 } });
    bounds!(ReadError: Send, Sync, Unpin);
    implements!(ReadError: Clone, Copy, Eq, PartialEq, std::error::Error, Debug, Display);

    bounds!(ReadId: Send, Sync, Unpin);
    implements!(ReadId: Clone, Copy, Eq, PartialEq, Debug, Hash);

    values!(ReceivedSnapshot {
        source: fn(&ReceivedSnapshot) -> Result<SnapshotSource, Error>,
    });
    bounds!(ReceivedSnapshot: Send, Sync, Unpin);
    implements!(ReceivedSnapshot: Clone, Debug);

    fields!(Recovered {
        announced: Option<(u64, u64)>,
        applied: u64,
        applied_term: u64,
        commit: u64,
        conf_state: ::raft::eraftpb::ConfState,
        conf_state_index: u64,
        durably_applied: Option<(u64, u64)>,
        first_index: u64,
        forced_conf: Option<seawall::raft::lost_quorum::ForcedConf>,
        forgotten: Option<Forgotten>,
        last_index: u64,
        last_term: u64,
        snapshot: Option<(u64, u64)>,
        term: u64,
        vote: u64,
    });
    bounds!(Recovered: Send, Sync, Unpin);
    implements!(Recovered: Clone, PartialEq, Debug);

    compiles! {
        fn all_arguments<T, E>(a: Result<T, E>) -> std::result::Result<T, E> { a }
        fn default_error<T>(a: Result<T>) -> std::result::Result<T, Error> { a }
    }

    all_variants!(Role { Candidate {}, Follower {}, Leader {}, PreCandidate {} });
    bounds!(Role: Send, Sync, Unpin);
    implements! { Role:
        Clone, Copy, Eq, From<::raft::StateRole>, PartialEq, serde::Serialize, Debug, Display, Hash
    }

    values!(SafeStorage {
        error: fn(&SafeStorage) -> Option<&Error>,
        group: fn(&SafeStorage) -> &GroupStorage,
        new: fn(GroupStorage) -> SafeStorage,
    });
    bounds!(SafeStorage: Send, Sync, Unpin);
    implements!(SafeStorage: ::raft::Storage, Debug);

    values!(SnapshotData {
        from_bytes: fn(Vec<u8>) -> SnapshotData,
        is_empty: fn(&SnapshotData) -> bool,
        len: fn(&SnapshotData) -> u64,
        read_rest: fn(&mut SnapshotData) -> std::io::Result<Vec<u8>>,
        remaining: fn(&SnapshotData) -> u64,
    });
    calls!(SnapshotData {
        fn new(a: u64, b: impl Send + std::io::Read + 'static) -> SnapshotData {
            SnapshotData::new(a, b)
        }
    });
    bounds!(SnapshotData: Send, Sync, Unpin);
    implements!(SnapshotData: Debug, std::io::Read);

    all_variants!(SnapshotPolicy { Kept {}, OnDemand {} });
    bounds!(SnapshotPolicy: Send, Sync, Unpin);
    implements!(SnapshotPolicy: Clone, Copy, Default, Eq, PartialEq, Debug);

    {
        #[derive(Debug)]
        struct Minimal;
        impl SnapshotProvider for Minimal {
            fn provide(&self, _: &SnapshotRequest) -> Provided { any() }
        }
        let _ = Minimal;
        let _: &dyn SnapshotProvider = &Minimal;
    }
    calls!(SnapshotProvider {
        fn provide<X: SnapshotProvider>(a: &X, b: &SnapshotRequest) -> Provided {
            X::provide(a, b)
        }
    });

    values!(SnapshotReceiver {
        finish: fn(SnapshotReceiver) -> Result<ReceivedSnapshot, Error>,
        written: fn(&SnapshotReceiver) -> u64,
    });
    bounds!(SnapshotReceiver: Send, Sync, Unpin);
    implements!(SnapshotReceiver: Debug, std::io::Write);

    values!(SnapshotReceiving {
        finish: fn(SnapshotReceiving) -> std::io::Result<()>,
        written: fn(&SnapshotReceiving) -> u64,
    });
    bounds!(SnapshotReceiving: Send, Unpin);
    implements!(SnapshotReceiving: Debug, std::io::Write);

    fields!(SnapshotRequest {
        at_least: u64,
        at_most: u64,
        conf_state: ::raft::eraftpb::ConfState,
        group: u64,
        to: u64,
    });
    bounds!(SnapshotRequest: Send, Sync, Unpin);
    implements!(SnapshotRequest: Clone, PartialEq, Debug);

    values!(SnapshotSink {
        finish: fn(SnapshotSink) -> Result<(), Error>,
        index: fn(&SnapshotSink) -> u64,
        written: fn(&SnapshotSink) -> u64,
    });
    bounds!(SnapshotSink: Send, Sync, Unpin);
    implements!(SnapshotSink: Debug, std::io::Write);

    values!(SnapshotSource {
        conf_state: fn(&SnapshotSource) -> &::raft::eraftpb::ConfState,
        group: fn(&SnapshotSource) -> u64,
        index: fn(&SnapshotSource) -> u64,
        is_empty: fn(&SnapshotSource) -> bool,
        len: fn(&SnapshotSource) -> u64,
        position: fn(&SnapshotSource) -> u64,
        remaining: fn(&SnapshotSource) -> u64,
        term: fn(&SnapshotSource) -> u64,
    });
    bounds!(SnapshotSource: Send, Sync, Unpin);
    implements!(SnapshotSource: Clone, Debug, std::io::Read);

    values!(SnapshotWriter {
        index: fn(&SnapshotWriter) -> u64,
        sink: fn(SnapshotWriter) -> Result<SnapshotSink, NodeError>,
    });
    calls!(SnapshotWriter {
        fn save(a: SnapshotWriter, b: impl AsRef<[u8]>) -> Result<(), NodeError> {
            SnapshotWriter::save(a, b)
        }
    });
    bounds!(SnapshotWriter: Send, Sync, Unpin);
    implements!(SnapshotWriter: Debug);

    fields!(Start {
        applied: u64,
        conf_changes: Vec<::raft::eraftpb::Entry>,
        conf_state_index: u64,
        replayed: Range<u64>,
    });
    values!(Start { includes_change: fn(&Start, u64) -> bool });
    bounds!(Start: Send, Sync, Unpin);
    implements!(Start: Clone, PartialEq, Debug);

    values!(Submitting { into_batch: fn(Submitting) -> Option<WriteBatch> });
    bounds!(Submitting: Send, Sync, Unpin);
    implements!(Submitting: Future<Output = Result<seawall::Ticket, Error>>, Debug);

    values!(WriteBatch {
        announce_snapshot: fn(&mut WriteBatch, u64, &::raft::eraftpb::SnapshotMetadata) -> Result<(), Error>,
        append: fn(&mut WriteBatch, u64, &[::raft::eraftpb::Entry]) -> Result<(), Error>,
        compact: fn(&mut WriteBatch, u64, u64) -> Result<(), Error>,
        install_snapshot: fn(&mut WriteBatch, u64, &::raft::eraftpb::Snapshot) -> Result<(), Error>,
        is_empty: fn(&WriteBatch) -> bool,
        keep_snapshots: fn(&mut WriteBatch, u64) -> Result<(), Error>,
        light_ready: fn(&mut WriteBatch, u64, &::raft::LightReady) -> Result<(), Error>,
        ready: fn(&mut WriteBatch, u64, &::raft::Ready) -> Result<(), Error>,
        ready_received: fn(&mut WriteBatch, u64, &::raft::Ready, ReceivedSnapshot) -> Result<(), Error>,
        remove_group: fn(&mut WriteBatch, u64) -> Result<(), Error>,
        set_applied: fn(&mut WriteBatch, u64, u64, u64) -> Result<(), Error>,
        set_commit: fn(&mut WriteBatch, u64, u64) -> Result<(), Error>,
        set_conf_state: fn(&mut WriteBatch, u64, u64, &::raft::eraftpb::ConfState) -> Result<(), Error>,
        set_durably_applied: fn(&mut WriteBatch, u64, u64, u64) -> Result<(), Error>,
        set_hard_state: fn(&mut WriteBatch, u64, &::raft::eraftpb::HardState) -> Result<(), Error>,
        snapshots_on_demand: fn(&mut WriteBatch, u64, u64, u64) -> Result<(), Error>,
    });
    bounds!(WriteBatch: Send, Sync, Unpin);
    implements!(WriteBatch: Debug);
}
