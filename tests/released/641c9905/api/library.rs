//! Type-checks the items that `seawall` gained.

pub fn check() {
    root();
    error();
    groups();
    groups_repair();
    io_sim();
    raft();
    raft_migration();
    raft_node();
    raft_repair();
    streams();
}

#[rustfmt::skip]
fn root() {
    names!(seawall {
        Condition, Health, Observer,
    });

    variants!(Condition as Condition<'static> {
        Unreadable { 0: &'static [seawall::StreamRange] },
    });

    fields!(Health {
        unreadable: Vec<seawall::StreamRange>,
    });

    calls!(Observer {
        fn corruption<X: Observer>(a: &X, b: &seawall::Error) {
            X::corruption(a, b)
        }
    });
}

#[rustfmt::skip]
fn error() {
    names!(seawall::error {
        CorruptionReason, RepairProblem, StandbyProblem,
    });

    variants!(CorruptionReason {
        Tombstone {},
    });

    variants!(RepairProblem {
        OtherLog {},
    });

    variants!(StandbyProblem {
        Unavailable {},
    });
}

#[rustfmt::skip]
fn groups() {
    names!(seawall::groups {
        ContentProblem, Error, Group, GroupLog, GroupOptions, PurgeReport, ScrubReport, StreamProblem,
    });

    variants!(ContentProblem {
        FallingOffset {},
    });

    variants!(Error {
        Stream { group: u64, problem: StreamProblem },
        WrongReplacement { group: u64, index: u64, why: &'static str },
    });

    values!(Group {
        corrupt_entries: fn(&Group) -> Result<Vec<seawall::groups::Position>, Error>,
        find_corrupt_entries: fn(&Group) -> Result<Vec<seawall::groups::Position>, Error>,
        replace: fn(&Group, seawall::groups::Position, seawall::groups::EntryKind, &[u8]) -> Result<bool, Error>,
    });

    values!(GroupLog {
        has_corrupt_segment: fn(&GroupLog) -> bool,
        scrub: fn(&GroupLog) -> Result<ScrubReport, Error>,
    });

    values!(GroupOptions {
        scrub: fn(GroupOptions, u64, std::time::Duration) -> GroupOptions,
    });

    fields!(PurgeReport {
        tombstones: Vec<seawall::StreamRange>,
        unreadable: Option<seawall::StreamRange>,
    });

    bounds!(ScrubReport: Send, Sync, Unpin);
    fields!(ScrubReport {
        bytes: u64,
        problems: Vec<seawall::Error>,
    });
    implements!(ScrubReport: Clone, Default, std::fmt::Debug);

    bounds!(StreamProblem: Send, Sync, Unpin);
    variants!(StreamProblem {
        NameChanged {},
        NameTaken {},
        Offsets {},
    });
    implements! { StreamProblem:
        Clone,
        Copy,
        Eq,
        PartialEq,
        std::error::Error,
        std::fmt::Debug,
        std::fmt::Display
    }
}

#[rustfmt::skip]
fn groups_repair() {
    names!(seawall::groups::repair {
        CopyPlan, Wanted,
    });

    bounds!(CopyPlan: Send, Sync, Unpin);
    values!(CopyPlan {
        apply: fn(&CopyPlan, Option<&std::sync::Arc<dyn seawall::io::Disk>>) -> Result<seawall::repair::Repaired, seawall::groups::Error>,
        entries: fn(&CopyPlan) -> &[Wanted],
        keep_segments: fn(CopyPlan) -> CopyPlan,
        of: fn(&std::sync::Arc<dyn seawall::io::Disk>, &std::sync::Arc<dyn seawall::io::Disk>, &seawall::Options) -> Result<CopyPlan, seawall::groups::Error>,
    });
    implements!(CopyPlan: std::fmt::Debug);

    bounds!(Wanted: Send, Sync, Unpin);
    fields!(Wanted {
        at: seawall::groups::Position,
        group: u64,
        problem: Option<&'static str>,
    });
    implements!(Wanted: Clone, Copy, Eq, PartialEq, std::fmt::Debug);
}

#[rustfmt::skip]
fn io_sim() {
    names!(seawall::io::sim {
        SimDisk,
    });

    values!(SimDisk {
        heal_sectors: fn(&SimDisk),
    });
}

#[rustfmt::skip]
fn raft() {
    names!(seawall::raft {
        CorruptEntry, Error, GroupStorage, Node, NodeConfig, NodeError, NodeStatus, Output, RaftLog,
        RaftOptions, RepairMessage, ScrubReport, migration,
    });

    bounds!(CorruptEntry: Send, Sync, Unpin);
    fields!(CorruptEntry {
        index: u64,
        is_lost: bool,
        term: u64,
    });
    implements!(CorruptEntry: Clone, Copy, Eq, PartialEq, serde::Serialize, std::fmt::Debug);

    variants!(Error {
        MigrationUnfinished { dir: std::path::PathBuf },
        WrongReplacement { group: u64, index: u64, why: &'static str },
    });

    values!(GroupStorage {
        corrupt_entries: fn(&GroupStorage) -> Result<Vec<(u64, u64)>, Error>,
        corrupt_snapshot: fn(&GroupStorage) -> Option<(u64, u64)>,
        find_corrupt_entries: fn(&GroupStorage) -> Result<Vec<(u64, u64)>, Error>,
        find_corrupt_snapshot: fn(&GroupStorage) -> Result<Option<(u64, u64)>, Error>,
        replace_entry: fn(&GroupStorage, &raft::eraftpb::Entry) -> Result<bool, Error>,
    });
    calls!(GroupStorage {
        fn replace_snapshot(a: &GroupStorage, b: &raft::eraftpb::SnapshotMetadata, c: impl std::io::Read) -> Result<bool, Error> {
            GroupStorage::replace_snapshot(a, b, c)
        }
    });

    values!(Node {
        declare_data_loss: fn(&mut Node) -> Result<(), NodeError>,
        is_idle: fn(&Node) -> bool,
        last_index: fn(&Node) -> u64,
        propose_untracked: fn(&mut Node, Vec<u8>) -> Result<u64, NodeError>,
        step_repair: fn(&mut Node, RepairMessage) -> Result<(), NodeError>,
    });

    values!(NodeConfig {
        repair_from_peers: fn(NodeConfig, bool) -> NodeConfig,
    });

    variants!(NodeError {
        Diverged { from: u64, group: u64, index: u64 },
    });

    fields!(NodeStatus {
        awaits_snapshot: bool,
        corrupt: Vec<CorruptEntry>,
        diverged: Option<u64>,
        repaired: u64,
    });

    fields!(Output {
        repairs: Vec<RepairMessage>,
    });

    values!(RaftLog {
        has_corrupt_segment: fn(&RaftLog) -> bool,
        scrub: fn(&RaftLog) -> Result<seawall::groups::ScrubReport, Error>,
        scrub_in_background: fn(&RaftLog, u64, std::time::Duration) -> Result<(), Error>,
    });

    values!(RaftOptions {
        scrub: fn(RaftOptions, u64, std::time::Duration) -> RaftOptions,
    });
    calls!(RaftOptions {
        fn migrate<S>(a: RaftOptions, b: impl AsRef<std::path::Path>, c: impl AsRef<std::path::Path>, d: &[seawall::raft::migration::OldGroup<'_, S>]) -> Result<RaftLog, seawall::raft::migration::MigrationError>
        where
            S: raft::Storage,
        {
            RaftOptions::migrate(a, b, c, d)
        }
        fn migrate_on<S>(a: RaftOptions, b: std::sync::Arc<dyn seawall::io::Disk>, c: &dyn seawall::io::Disk, d: &[seawall::raft::migration::OldGroup<'_, S>]) -> Result<RaftLog, seawall::raft::migration::MigrationError>
        where
            S: raft::Storage,
        {
            RaftOptions::migrate_on(a, b, c, d)
        }
    });

    bounds!(RepairMessage: Send, Sync, Unpin);
    values!(RepairMessage {
        decode: fn(&[u8]) -> Result<RepairMessage, seawall::groups::ContentProblem>,
        encode: fn(&RepairMessage) -> Vec<u8>,
        payload_bytes: fn(&RepairMessage) -> usize,
        sender: fn(&RepairMessage) -> u64,
        to: fn(&RepairMessage) -> u64,
    });
    implements!(RepairMessage: Clone, Eq, PartialEq, std::fmt::Debug);
}

#[rustfmt::skip]
fn raft_migration() {
    names!(seawall::raft::migration {
        MigrationError, OldGroup,
    });

    bounds!(MigrationError: Send, Sync, Unpin);
    variants!(MigrationError {
        AlreadyMigrated { dir: std::path::PathBuf, log: seawall::LogUuid, log_dir: std::path::PathBuf, record: std::path::PathBuf },
        Differs { group: u64, index: u64 },
        OldStore { group: u64, source: std::sync::Arc<raft::Error> },
        SourceChanged { group: u64 },
        Storage { 0: seawall::raft::Error },
    });
    implements! { MigrationError:
        Clone,
        From<seawall::Error>,
        From<seawall::raft::Error>,
        std::error::Error,
        std::fmt::Debug,
        std::fmt::Display
    }

    compiles! {
        fn literal<S>(storage: &S) -> OldGroup<'_, S> { OldGroup { applied: 0, id: 0, storage } }
    }
    fields!(OldGroup as OldGroup<'static, ()> {
        applied: u64,
        id: u64,
        storage: &'static (),
    });
    generic_impls!(OldGroup {
        ['a, S: std::fmt::Debug] OldGroup<'a, S>: std::fmt::Debug;
    });
}

#[rustfmt::skip]
fn raft_node() {
    names!(seawall::raft::node {
        CorruptEntry, RepairMessage,
    });
}

#[rustfmt::skip]
fn raft_repair() {
    names!(seawall::raft::repair {
        CopyPlan, Wanted,
    });

    bounds!(CopyPlan: Send, Sync, Unpin);
    values!(CopyPlan {
        apply: fn(&CopyPlan, Option<&std::sync::Arc<dyn seawall::io::Disk>>) -> Result<seawall::repair::Repaired, seawall::raft::Error>,
        entries: fn(&CopyPlan) -> &[seawall::groups::repair::Wanted],
        keep_segments: fn(CopyPlan) -> CopyPlan,
        of: fn(&std::sync::Arc<dyn seawall::io::Disk>, &std::sync::Arc<dyn seawall::io::Disk>, &seawall::raft::RaftOptions) -> Result<CopyPlan, seawall::raft::Error>,
        snapshots: fn(&CopyPlan) -> &[seawall::groups::repair::Wanted],
    });
    implements!(CopyPlan: std::fmt::Debug);
}

#[rustfmt::skip]
fn streams() {
    names!(seawall::streams {
        Error, Stream, StreamBatch, StreamInfo, Streams,
    });

    variants!(Error {
        Position { end: u64, offset: u64 },
    });
    values!(Error {
        is_full: fn(&Error) -> bool,
        is_removed: fn(&Error) -> bool,
    });

    values!(Stream {
        id: fn(&Stream) -> u64,
        position: fn(&Stream, &str) -> Result<Option<u64>, Error>,
        positions: fn(&Stream) -> Result<std::collections::BTreeMap<String, u64>, Error>,
        record_at: fn(&Stream, u64) -> Result<Option<std::ops::Range<u64>>, Error>,
    });

    bounds!(StreamBatch<'static>: Send, Sync, Unpin);
    calls!(StreamBatch {
        fn append<'a>(a: &mut StreamBatch<'a>, b: &Stream, c: impl AsRef<[u8]> + Send + Sync + 'a, d: u64) {
            StreamBatch::append(a, b, c, d)
        }
        fn remove<'a>(a: &mut StreamBatch<'a>, b: &Stream) {
            StreamBatch::remove(a, b)
        }
        fn remove_position<'a>(a: &mut StreamBatch<'a>, b: &Stream, c: impl AsRef<str>) {
            StreamBatch::remove_position(a, b, c)
        }
        fn set_position<'a>(a: &mut StreamBatch<'a>, b: &Stream, c: impl AsRef<str>, d: u64) {
            StreamBatch::set_position(a, b, c, d)
        }
    });
    generic_impls!(StreamBatch {
        [] StreamBatch<'static>: std::fmt::Debug;
        ['a] StreamBatch<'a>: Default;
    });

    bounds!(StreamInfo: Send, Sync, Unpin);
    fields!(StreamInfo {
        auxiliary_groups: Vec<u64>,
        id: u64,
        name: String,
        offsets: std::ops::Range<u64>,
        positions: std::collections::BTreeMap<String, u64>,
    });
    values!(StreamInfo {
        all: fn(&seawall::groups::GroupView) -> std::collections::BTreeMap<u64, StreamInfo>,
        offsets_of: fn(&seawall::groups::GroupView, u64, u64) -> Option<std::ops::Range<u64>>,
    });
    implements!(StreamInfo: Clone, Eq, PartialEq, std::fmt::Debug);

    values!(Streams {
        commit: fn(&Streams, &StreamBatch<'_>) -> Result<Vec<std::ops::Range<u64>>, Error>,
        submit: fn(&Streams, &StreamBatch<'_>, seawall::Flush) -> Result<(Vec<std::ops::Range<u64>>, seawall::Ticket), Error>,
    });
    calls!(Streams {
        fn batch<'a>(a: &Streams) -> StreamBatch<'a> {
            Streams::batch(a)
        }
        fn create_all<N>(a: &Streams, b: impl IntoIterator<Item = N>) -> Result<Vec<Stream>, Error>
        where
            N: AsRef<str>,
        {
            Streams::create_all(a, b)
        }
    });
}
