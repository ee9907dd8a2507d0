//! Type-checks the items of `seawall::groups`.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

#[rustfmt::skip]
pub fn check() {
    names!(seawall::groups {
        Appender, ContentProblem, Entry, EntryKind, Error, Field, Group, GroupLog, GroupOptions, GroupSpace,
        GroupVerifyReport, GroupView, LABEL_KINDS, LargestGroups, Missing, Pin, Position, PurgeReport, Result,
        SegmentSpace, Space, State, Submitting, WriteBatch, repair, verify, verify_on,
    });
    values!({ LABEL_KINDS: std::ops::RangeInclusive<u8> });
    compiles! {
        fn verify(a: impl AsRef<Path>) -> Result<GroupVerifyReport, Error> {
            ::seawall::groups::verify(a)
        }
        fn verify_on(a: &Arc<dyn seawall::io::Disk>, b: &seawall::Options, c: impl FnMut(seawall::VerifyProgress)) -> Result<GroupVerifyReport, Error> {
            ::seawall::groups::verify_on(a, b, c)
        }
    }

    calls!(Appender {
        fn next_index<'b>(a: &Appender<'b>) -> u64 { Appender::next_index(a) }
        fn push<'b>(a: &mut Appender<'b>, b: u64, c: EntryKind, d: &[&[u8]]) -> Result<u64, Error> {
            Appender::push(a, b, c, d)
        }
    });
    bounds!(Appender<'static>: Send, Sync, Unpin);
    generic_impls!(Appender {
        ['a] Appender<'a>: Debug;
    });

    variants!(ContentProblem {
        Field { 0: &'static str }, Order {}, Short {}, Trailing {}, UnknownKind { 0: u8 },
        UnknownVersion { 0: u32 },
    });
    bounds!(ContentProblem: Send, Sync, Unpin);
    implements!(ContentProblem: Clone, Copy, Eq, PartialEq, std::error::Error, Debug, Display);

    fields!(Entry { index: u64, kind: EntryKind, payload: bytes::Bytes, term: u64 });
    bounds!(Entry: Send, Sync, Unpin);
    implements!(Entry: Clone, Eq, PartialEq, Debug);

    values!(EntryKind {
        ZERO: EntryKind,
        from_low_bits: fn(u8) -> EntryKind,
        get: fn(EntryKind) -> u8,
        new: fn(u8) -> Option<EntryKind>,
    });
    bounds!(EntryKind: Send, Sync, Unpin);
    implements!(EntryKind: Clone, Copy, Default, Eq, Ord, PartialEq, PartialOrd, Debug, Hash);

    variants!(Error {
        BatchConflict { group: u64 },
        BelowFirst { first: u64, group: u64, index: u64 },
        Content { group: u64, index: u64, lsn: seawall::Lsn, problem: ContentProblem },
        ForeignBatch {},
        Gap { expected: u64, group: u64, index: u64 },
        GroupExists { group: u64 },
        Incomplete { group: u64, index: u64, what: Missing },
        IndexExhausted { group: u64, index: u64 },
        Log { 0: seawall::Error },
        NoSuchGroup { group: u64 },
        NotContiguous { expected: u64, group: u64, index: u64 },
        NotGroups { dir: PathBuf },
        TermMismatch { expected: u64, group: u64, index: u64, term: u64 },
    });
    values!(Error { is_full: fn(&Error) -> bool });
    bounds!(Error: Send, Sync, Unpin);
    implements!(Error: Clone, From<seawall::Error>, std::error::Error, Debug, Display);

    values!(Field {
        ALL: [Field; 12],
        new: fn(u8) -> Option<Field>,
        number: fn(Field) -> u8,
    });
    bounds!(Field: Send, Sync, Unpin);
    implements!(Field: Clone, Copy, Eq, Ord, PartialEq, PartialOrd, Debug, Hash);

    values!(Group {
        are_recent: fn(&Group, Range<u64>) -> Result<bool, Error>,
        durable_end: fn(&Group) -> Result<u64, Error>,
        entries: fn(&Group, Range<u64>, u64) -> Result<Vec<Entry>, Error>,
        find_size: fn(&Group, u64) -> Result<u64, Error>,
        find_time: fn(&Group, SystemTime) -> Result<Option<u64>, Error>,
        id: fn(&Group) -> u64,
        indexes: fn(&Group) -> Result<Range<u64>, Error>,
        is_recent: fn(&Group, u64) -> Result<bool, Error>,
        last: fn(&Group) -> Result<Option<Position>, Error>,
        log: fn(&Group) -> GroupLog,
        state: fn(&Group) -> Result<State, Error>,
        term: fn(&Group, u64) -> Result<Option<u64>, Error>,
        time_of: fn(&Group, u64) -> Result<Option<SystemTime>, Error>,
        wait_for: fn(&Group, u64) -> Result<bool, Error>,
    });
    calls!(Group {
        fn append<P: AsRef<[u8]>>(a: &Group, b: &[P]) -> Result<(Range<u64>, seawall::Ticket), Error> {
            Group::append::<P>(a, b)
        }
        async fn wait_for_async(a: &Group, b: u64) -> Result<bool, Error> {
            Group::wait_for_async(a, b).await
        }
        fn write<P: AsRef<[u8]>>(a: &Group, b: &[P]) -> Result<(Range<u64>, seawall::Ticket), Error> {
            Group::write::<P>(a, b)
        }
    });
    compiles! {
        fn wait_for_async(a: &Group, b: u64) -> impl Send { Group::wait_for_async(a, b) }
    }
    bounds!(Group: Send, Sync, Unpin);
    implements!(Group: Clone, Debug);

    values!(GroupLog {
        background_purge_error: fn(&GroupLog) -> Option<Error>,
        batch: fn(&GroupLog) -> WriteBatch,
        close: fn(&GroupLog) -> Result<(), Error>,
        commit: fn(&GroupLog, WriteBatch) -> Result<seawall::Lsn, Error>,
        create_group: fn(&GroupLog, u64, Option<Position>) -> Result<Group, Error>,
        create_group_with: fn(&GroupLog, u64, Option<Position>, State) -> Result<Group, Error>,
        group: fn(&GroupLog, u64) -> Option<Group>,
        groups: fn(&GroupLog) -> Vec<u64>,
        purge: fn(&GroupLog) -> Result<PurgeReport, Error>,
        recount_space: fn(&GroupLog) -> Result<Space, Error>,
        remove_group: fn(&GroupLog, u64) -> Result<(), Error>,
        space: fn(&GroupLog) -> Result<Space, Error>,
        submit: fn(&GroupLog, WriteBatch) -> Result<seawall::Ticket, Error>,
        submit_async: fn(&GroupLog, WriteBatch) -> Submitting,
        submit_async_with: fn(&GroupLog, WriteBatch, seawall::Flush) -> Submitting,
        submit_with: fn(&GroupLog, WriteBatch, seawall::Flush) -> Result<seawall::Ticket, Error>,
        try_submit: fn(&GroupLog, WriteBatch) -> Result<seawall::Ticket, seawall::TrySubmitError<WriteBatch, Error>>,
        wal: fn(&GroupLog) -> &seawall::Wal,
    });
    calls!(GroupLog {
        fn backup(a: &GroupLog, b: impl AsRef<Path>) -> Result<seawall::BackupReport, Error> {
            GroupLog::backup(a, b)
        }
        fn open(a: impl AsRef<Path>) -> Result<GroupLog, Error> {
            GroupLog::open(a)
        }
    });
    bounds!(GroupLog: Send, Sync, Unpin);
    implements!(GroupLog: Clone, Debug);

    values!(GroupOptions {
        allow_other_records: fn(GroupOptions, bool) -> GroupOptions,
        group_limit: fn(GroupOptions, u64) -> GroupOptions,
        max_relocated_size: fn(GroupOptions, u64) -> GroupOptions,
        new: fn() -> GroupOptions,
        open_on: fn(GroupOptions, Arc<dyn seawall::io::Disk>) -> Result<GroupLog, Error>,
        purge_in_background: fn(GroupOptions, u64) -> GroupOptions,
        wal: fn(GroupOptions, seawall::Options) -> GroupOptions,
    });
    calls!(GroupOptions {
        fn open(a: GroupOptions, b: impl AsRef<Path>) -> Result<GroupLog, Error> {
            GroupOptions::open(a, b)
        }
    });
    bounds!(GroupOptions: Send, Sync, Unpin);
    implements!(GroupOptions: Clone, Default, Debug);

    fields!(GroupSpace { group: u64, live_bytes: u64, pins: Vec<(seawall::SegmentId, u64)> });
    bounds!(GroupSpace: Send, Sync, Unpin);
    implements!(GroupSpace: Clone, Eq, PartialEq, serde::Serialize, Debug);

    fields!(GroupVerifyReport {
        groups: usize,
        log: seawall::VerifyReport,
        problems: Vec<Error>,
    });
    values!(GroupVerifyReport { verdict: fn(&GroupVerifyReport) -> seawall::Verdict });
    bounds!(GroupVerifyReport: Send, Sync, Unpin);
    implements!(GroupVerifyReport: Clone, serde::Serialize, Debug, Display);

    values!(GroupView {
        describe: fn(seawall::Label) -> Option<String>,
        groups: fn(&GroupView) -> Vec<u64>,
        indexes: fn(&GroupView, u64) -> Option<Range<u64>>,
        is_live: fn(&GroupView, &seawall::RecordHead) -> bool,
        is_relocated: fn(&seawall::RecordHead) -> bool,
        last: fn(&GroupView, u64) -> Option<Position>,
        of: fn(&seawall::LogView) -> Result<GroupView, Error>,
        salvage: fn(&seawall::LogView) -> Result<(GroupView, Vec<Error>), Error>,
        state: fn(&GroupView, u64) -> Option<&State>,
        with_incomplete: fn(&seawall::LogView) -> Result<(GroupView, Vec<Error>), Error>,
    });
    bounds!(GroupView: Send, Sync, Unpin);
    implements!(GroupView: Debug);

    values!(LargestGroups { new: fn(usize) -> LargestGroups });
    calls!(LargestGroups {
        fn export(a: &mut LargestGroups, b: &Space, c: impl Fn(u64) -> String) {
            LargestGroups::export(a, b, c)
        }
    });
    bounds!(LargestGroups: Send, Sync, Unpin);
    implements!(LargestGroups: Clone, Debug);

    variants!(Missing { Entries {}, State {} });
    bounds!(Missing: Send, Sync, Unpin);
    implements!(Missing: Clone, Copy, Eq, PartialEq, std::error::Error, Debug, Display);

    fields!(Pin { bytes: u64, group: u64, live_bytes: u64, lsn: seawall::Lsn });
    bounds!(Pin: Send, Sync, Unpin);
    implements!(Pin: Clone, Copy, Eq, PartialEq, serde::Serialize, Debug);

    literal!(Position { index: u64, term: u64 });
    bounds!(Position: Send, Sync, Unpin);
    implements!(Position: Clone, Copy, Default, Eq, Ord, PartialEq, PartialOrd, Debug, Hash);

    fields!(PurgeReport {
        bytes_freed: u64,
        bytes_relocated: u64,
        disk_bytes: u64,
        entries_relocated: usize,
        held_from: Option<seawall::Lsn>,
        live_bytes: u64,
        no_room: bool,
        over_limit: Vec<GroupSpace>,
        pinned_by: Vec<Pin>,
        released_to: seawall::Lsn,
        segments_freed: usize,
        states_rewritten: usize,
        total_appended: u64,
        total_relocated: u64,
    });
    values!(PurgeReport { write_amplification: fn(&PurgeReport) -> f64 });
    bounds!(PurgeReport: Send, Sync, Unpin);
    implements!(PurgeReport: Clone, Default, Eq, PartialEq, serde::Serialize, Debug);

    compiles! {
        fn all_arguments<T, E>(a: Result<T, E>) -> std::result::Result<T, E> { a }
        fn default_error<T>(a: Result<T>) -> std::result::Result<T, Error> { a }
    }

    fields!(SegmentSpace {
        dead_bytes: u64, first_lsn: seawall::Lsn, id: seawall::SegmentId, live_bytes: u64, sealed: bool,
    });
    bounds!(SegmentSpace: Send, Sync, Unpin);
    implements!(SegmentSpace: Clone, Copy, Eq, PartialEq, serde::Serialize, Debug);

    fields!(Space {
        disk_bytes: u64,
        groups: Vec<GroupSpace>,
        live_bytes: u64,
        pending_bytes: u64,
        segments: Vec<SegmentSpace>,
        unfreed: Vec<seawall::SegmentInfo>,
    });
    bounds!(Space: Send, Sync, Unpin);
    implements!(Space: Clone, Default, Eq, PartialEq, serde::Serialize, Debug);

    values!(State {
        get: fn(&State, Field) -> Option<(Position, &[u8])>,
        is_empty: fn(&State) -> bool,
        new: fn() -> State,
        set: fn(&mut State, Field, Position, &[u8]),
        with: fn(State, Field, Position, &[u8]) -> State,
    });
    calls!(State {
        fn fields(a: &State) -> impl Iterator<Item = (Field, Position, &[u8])> {
            State::fields(a)
        }
    });
    bounds!(State: Send, Sync, Unpin);
    implements!(State: Clone, Default, Eq, PartialEq, Debug);

    values!(Submitting { into_batch: fn(Submitting) -> Option<WriteBatch> });
    bounds!(Submitting: Send, Sync, Unpin);
    implements!(Submitting: Future<Output = Result<seawall::Ticket, Error>>, Debug);

    values!(WriteBatch {
        append: fn(&mut WriteBatch, u64, u64) -> Result<Appender<'_>, Error>,
        create_group: fn(&mut WriteBatch, u64, Option<Position>, State) -> Result<(), Error>,
        end_index: fn(&mut WriteBatch, u64) -> Result<u64, Error>,
        is_empty: fn(&WriteBatch) -> bool,
        purge: fn(&mut WriteBatch, u64, Position) -> Result<(), Error>,
        remove_group: fn(&mut WriteBatch, u64) -> Result<(), Error>,
        reset: fn(&mut WriteBatch, u64, Option<Position>, State) -> Result<(), Error>,
        set: fn(&mut WriteBatch, u64, Field, Position, &[u8]) -> Result<(), Error>,
        size_in_log: fn(&WriteBatch) -> u64,
        truncate: fn(&mut WriteBatch, u64, u64) -> Result<(), Error>,
    });
    bounds!(WriteBatch: Send, Sync, Unpin);
    implements!(WriteBatch: Debug);
}
