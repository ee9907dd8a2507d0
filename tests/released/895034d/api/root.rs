//! Type-checks the items of `seawall`.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use crate::checks::any;

#[rustfmt::skip]
pub fn check() {
    names!(seawall {
        BackupReport, Batch, Bucket, Codec, Compression, Condition, DecodeError, DiskCall, Error, Flush,
        Flushed, Follow, Health, Histogram, Hold, Iter, Label, LogUuid, LogView, Lsn, Lz4, Observer, Options,
        Reader, Record, RecordHead, RecordOffset, Recovery, Result, SegmentCheck, SegmentId, SegmentInfo,
        SegmentReader, Stats, StreamRange, Submitting, TailPolicy, Ticket, TrySubmitError, Verdict,
        VerifyProgress, VerifyReport, Wal, error, groups, guide, io, raft, repair, report, streams, verify,
        verify_on, verify_on_with, verify_with,
    });
    values!({
        verify_on: fn(&Arc<dyn seawall::io::Disk>) -> Result<VerifyReport, Error>,
    });
    compiles! {
        fn verify(a: impl AsRef<Path>) -> Result<VerifyReport, Error> {
            ::seawall::verify(a)
        }
        fn verify_on_with(a: &Arc<dyn seawall::io::Disk>, b: impl FnMut(VerifyProgress)) -> Result<VerifyReport, Error> {
            ::seawall::verify_on_with(a, b)
        }
        fn verify_with(a: impl AsRef<Path>, b: impl FnMut(VerifyProgress)) -> Result<VerifyReport, Error> {
            ::seawall::verify_with(a, b)
        }
    }

    fields!(BackupReport {
        bytes: u64, end_lsn: Lsn, first_lsn: Lsn, records: u64, segments: usize,
    });
    bounds!(BackupReport: Send, Sync, Unpin);
    implements!(BackupReport: Clone, Copy, Default, Eq, PartialEq, serde::Serialize, Debug);

    values!(Batch {
        capacity: fn(&Batch) -> usize,
        clear: fn(&mut Batch),
        is_empty: fn(&Batch) -> bool,
        len: fn(&Batch) -> usize,
        new: fn() -> Batch,
        push_labelled: fn(&mut Batch, Label, &[&[u8]]) -> RecordOffset,
        record_size: fn(u64, bool) -> u64,
        size_in_log: fn(&Batch) -> u64,
        with_capacity: fn(usize) -> Batch,
    });
    calls!(Batch {
        fn push(a: &mut Batch, b: impl AsRef<[u8]>) -> RecordOffset { Batch::push(a, b) }
    });
    bounds!(Batch: Send, Sync, Unpin);
    implements!(Batch: AsRef<Batch>, Clone, Default, Debug);

    fields!(Bucket { count: u64, from: u64, to: u64 });
    bounds!(Bucket: Send, Sync, Unpin);
    implements!(Bucket: Clone, Copy, Eq, PartialEq, serde::Serialize, Debug);

    {
        #[derive(Debug)]
        struct Minimal;
        impl Codec for Minimal {
            fn decode(&self, _: &[u8], _: usize, _: &mut Vec<u8>) -> Result<(), DecodeError> { any() }
            fn encode(&self, _: &[&[u8]], _: &mut Vec<u8>) -> bool { any() }
            fn id(&self) -> std::num::NonZeroU16 { any() }
        }
        let _ = Minimal;
        let _: &dyn Codec = &Minimal;
    }
    calls!(Codec {
        fn decode<X: Codec>(a: &X, b: &[u8], c: usize, d: &mut Vec<u8>) -> Result<(), DecodeError> {
            X::decode(a, b, c, d)
        }
        fn encode<X: Codec>(a: &X, b: &[&[u8]], c: &mut Vec<u8>) -> bool { X::encode(a, b, c) }
        fn id<X: Codec>(a: &X) -> std::num::NonZeroU16 { X::id(a) }
    });

    variants!(Compression { Always {}, Never {}, WhenFaster {} });
    bounds!(Compression: Send, Sync, Unpin);
    implements!(Compression: Clone, Copy, Default, Eq, PartialEq, Debug);

    variants!(Condition as Condition<'static> {
        Busy { 0: &'static DiskCall },
        Full { 0: &'static Error },
        Healthy {},
        OnStandby { 0: &'static Path },
        Poisoned { 0: &'static Error },
        StandbyFailed { 0: &'static Error },
        WithoutMapping { 0: u64 },
    });
    bounds!(Condition<'static>: Send, Sync, Unpin);
    generic_impls!(Condition {
        [] Condition<'_>: Display;
        ['a] Condition<'a>: Clone;
        ['a] Condition<'a>: Copy;
        ['a] Condition<'a>: Debug;
    });

    variants!(DecodeError { Invalid { 0: String }, TooLong { len: u64, max: u64 } });
    bounds!(DecodeError: Send, Sync, Unpin);
    implements!(DecodeError: Clone, Eq, PartialEq, std::error::Error, Debug, Display);

    fields!(DiskCall {
        file: Arc<Path>,
        lasts: Duration,
        op: &'static str,
        since: Instant,
    });
    bounds!(DiskCall: Send, Sync, Unpin);
    implements!(DiskCall: Clone, Eq, PartialEq, serde::Serialize, Debug, Display);

    variants!(Error {
        BatchTooLarge { max: u64, size: u64 },
        Closed {},
        CodecMismatch { batch: Option<std::num::NonZeroU16>, log: Option<std::num::NonZeroU16> },
        Corruption { 0: Box<seawall::error::Corruption> },
        Exhausted { dir: PathBuf, id: SegmentId, lsn: Lsn },
        Foreign { expected: LogUuid, found: LogUuid, path: PathBuf },
        InCallback { dir: PathBuf },
        Internal { what: Arc<str> },
        InvalidOptions { what: String },
        Io { op: &'static str, path: PathBuf, source: Arc<std::io::Error> },
        Locked { dir: PathBuf },
        NeedsUpgrade { dir: PathBuf },
        NotFound { lsn: Lsn, next: Lsn },
        OtherProcess { dir: PathBuf },
        OwnerMismatch { dir: PathBuf, expected: u64, found: u64 },
        Poisoned { kind: std::io::ErrorKind, message: Arc<str>, op: &'static str, path: PathBuf },
        RecordTooLarge { max: u64, size: u64 },
        Released { first: Lsn, lsn: Lsn },
        Repair { path: PathBuf, problem: seawall::error::RepairProblem },
        Standby { dir: PathBuf, problem: seawall::error::StandbyProblem, standby: PathBuf },
        Undecodable { file: PathBuf, id: std::num::NonZeroU16, lsn: Lsn, offset: u64, source: DecodeError },
        UnknownCodec { file: PathBuf, id: std::num::NonZeroU16, lsn: Lsn },
        UnsupportedVersion { found: u32, path: PathBuf, supported: u32 },
    });
    values!(Error { io_kind: fn(&Error) -> Option<std::io::ErrorKind>, is_full: fn(&Error) -> bool });
    bounds!(Error: Send, Sync, Unpin);
    implements!(Error: Clone, From<seawall::error::Corruption>, std::error::Error, Debug, Display);

    variants!(Flush { ByCaller {}, Now {}, Soon {}, WithNext {} });
    bounds!(Flush: Send, Sync, Unpin);
    implements!(Flush: Clone, Copy, Default, Eq, PartialEq, Debug);

    fields!(Flushed {
        batches: u32, bytes: u64, commit: Duration, end: Lsn, lsn: Lsn,
        records: u32, sync: Duration, write: Duration,
    });
    bounds!(Flushed: Send, Sync, Unpin);
    implements!(Flushed: Clone, Copy, Eq, PartialEq, Debug);

    bounds!(Follow: Send, Sync, Unpin);
    implements!(Follow: Iterator<Item = Result<Record, Error>>, Debug);

    fields!(Health {
        full: Option<Error>,
        longest_call: Option<DiskCall>,
        oldest_write: Option<Duration>,
        on_standby: Option<PathBuf>,
        poisoned: Option<Error>,
        standby_failed: Option<Error>,
        without_mapping: u64,
    });
    values!(Health {
        condition: fn(&Health) -> Condition<'_>,
        is_healthy: fn(&Health) -> bool,
        is_stuck: fn(&Health, Duration) -> bool,
    });
    bounds!(Health: Send, Sync, Unpin);
    implements!(Health: Clone, serde::Serialize, Debug);

    values!(Histogram {
        buckets: fn(&Histogram) -> &[Bucket],
        count: fn(&Histogram) -> u64,
        max: fn(&Histogram) -> u64,
        mean: fn(&Histogram) -> f64,
        percentile: fn(&Histogram, f64) -> u64,
        sum: fn(&Histogram) -> u64,
    });
    bounds!(Histogram: Send, Sync, Unpin);
    implements!(Histogram: Clone, Default, Eq, PartialEq, serde::Serialize, Debug);

    values!(Hold { advance: fn(&Hold, Lsn), lsn: fn(&Hold) -> Lsn });
    bounds!(Hold: Send, Sync, Unpin);
    implements!(Hold: Debug);

    bounds!(Iter: Send, Sync, Unpin);
    implements!(Iter: Iterator<Item = Result<Record, Error>>, Debug);

    literal!(Label { extra: u64, kind: u8, sequence: u64, stream: u64 });
    bounds!(Label: Send, Sync, Unpin);
    implements!(Label: Clone, Copy, Default, Eq, PartialEq, serde::Serialize, Debug, Hash);

    values!(LogUuid { as_bytes: fn(&LogUuid) -> &[u8; 16], from_bytes: fn([u8; 16]) -> LogUuid });
    bounds!(LogUuid: Send, Sync, Unpin);
    implements!(LogUuid: Clone, Copy, Eq, PartialEq, serde::Serialize, Debug, Display, Hash);

    values!(LogView {
        damage: fn(&LogView) -> Option<&seawall::error::Corruption>,
        decode_with: fn(LogView, Arc<dyn Codec>) -> LogView,
        end_lsn: fn(&LogView) -> Lsn,
        has_changed: fn(&LogView) -> Result<bool, Error>,
        has_released: fn(&LogView, SegmentId) -> Result<bool, Error>,
        oldest: fn(&LogView) -> SegmentId,
        open_damaged_on: fn(&Arc<dyn seawall::io::Disk>) -> Result<LogView, Error>,
        open_on: fn(&Arc<dyn seawall::io::Disk>) -> Result<LogView, Error>,
        owner: fn(&LogView) -> Option<u64>,
        segments: fn(&LogView) -> &[SegmentReader],
        standby: fn(&LogView) -> Option<&Path>,
        uuid: fn(&LogView) -> LogUuid,
        was_closed: fn(&LogView) -> bool,
        with_codecs_of: fn(LogView, &Options) -> LogView,
        would_cut: fn(&LogView) -> &[seawall::report::Cut],
    });
    calls!(LogView {
        fn open(a: impl AsRef<Path>) -> Result<LogView, Error> {
            LogView::open(a)
        }
        fn open_damaged(a: impl AsRef<Path>) -> Result<LogView, Error> {
            LogView::open_damaged(a)
        }
    });
    bounds!(LogView: Send, Sync, Unpin);
    implements!(LogView: Debug);

    values!(Lsn {
        MAX: Lsn,
        ZERO: Lsn,
        distance_from: fn(Lsn, Lsn) -> Option<u64>,
        get: fn(Lsn) -> u64,
        new: fn(u64) -> Lsn,
        plus: fn(Lsn, u64) -> Lsn,
    });
    bounds!(Lsn: Send, Sync, Unpin);
    implements! { Lsn:
        Clone, Copy, Default, Eq, Ord, PartialEq, PartialOrd, serde::Serialize, Debug, Display, Hash
    }

    literal!(Lz4 {});
    values!(Lz4 { ID: std::num::NonZeroU16 });
    bounds!(Lz4: Send, Sync, Unpin);
    implements!(Lz4: Clone, Copy, Default, Codec, Debug);

    {
        #[derive(Debug)]
        struct Minimal;
        impl Observer for Minimal {}
        #[derive(Debug)]
        struct Complete;
        impl Observer for Complete {
            fn background_error(&self, _: &Error) { any() }
            fn changed_directory(&self, _: &Path) { any() }
            fn closed(&self) { any() }
            fn flushed(&self, _: &Flushed) { any() }
            fn opened(&self, _: &Recovery) { any() }
            fn poisoned(&self, _: &Error) { any() }
            fn prepared(&self, _: SegmentId, _: bool) { any() }
            fn released(&self, _: SegmentId) { any() }
            fn resumed(&self, _: &DiskCall) { any() }
            fn rotated(&self, _: SegmentId) { any() }
            fn sealed(&self, _: SegmentId) { any() }
            fn slow_sync(&self, _: Duration) { any() }
            fn stalled(&self, _: &DiskCall) { any() }
        }
        let _ = (Minimal, Complete);
        let _: &dyn Observer = &Minimal;
    }
    calls!(Observer {
        fn background_error<X: Observer>(a: &X, b: &Error) { X::background_error(a, b) }
        fn changed_directory<X: Observer>(a: &X, b: &Path) { X::changed_directory(a, b) }
        fn closed<X: Observer>(a: &X) { X::closed(a) }
        fn flushed<X: Observer>(a: &X, b: &Flushed) { X::flushed(a, b) }
        fn opened<X: Observer>(a: &X, b: &Recovery) { X::opened(a, b) }
        fn poisoned<X: Observer>(a: &X, b: &Error) { X::poisoned(a, b) }
        fn prepared<X: Observer>(a: &X, b: SegmentId, c: bool) { X::prepared(a, b, c) }
        fn released<X: Observer>(a: &X, b: SegmentId) { X::released(a, b) }
        fn resumed<X: Observer>(a: &X, b: &DiskCall) { X::resumed(a, b) }
        fn rotated<X: Observer>(a: &X, b: SegmentId) { X::rotated(a, b) }
        fn sealed<X: Observer>(a: &X, b: SegmentId) { X::sealed(a, b) }
        fn slow_sync<X: Observer>(a: &X, b: Duration) { X::slow_sync(a, b) }
        fn stalled<X: Observer>(a: &X, b: &DiskCall) { X::stalled(a, b) }
    });

    values!(Options {
        block_align: fn(Options, u32) -> Options,
        codec: fn(Options, Arc<dyn Codec>) -> Options,
        compression: fn(Options, Compression) -> Options,
        create_if_missing: fn(Options, bool) -> Options,
        decode_with: fn(Options, Arc<dyn Codec>) -> Options,
        disk: fn(&Options, &Path) -> Result<Arc<dyn seawall::io::Disk>, Error>,
        failover_after: fn(Options, Duration) -> Options,
        give_up_standby: fn(Options, bool) -> Options,
        has_threads: fn(&Options) -> bool,
        idle_mark: fn(Options, Duration) -> Options,
        idle_marker: fn(Options, Duration) -> Options,
        max_record_size: fn(Options, u32) -> Options,
        max_staged_bytes: fn(Options, u64) -> Options,
        max_staged_size: fn(Options, u64) -> Options,
        mmap: fn(Options, bool) -> Options,
        new: fn() -> Options,
        newest_format: fn(Options, bool) -> Options,
        observer: fn(Options, Arc<dyn Observer>) -> Options,
        open_on: fn(&Options, Arc<dyn seawall::io::Disk>) -> Result<Wal, Error>,
        owner: fn(Options, u64) -> Options,
        return_after: fn(Options, Duration) -> Options,
        segment_size: fn(Options, u64) -> Options,
        slow_sync: fn(Options, Duration) -> Options,
        spare_segments: fn(Options, usize) -> Options,
        sync_every: fn(Options, Duration) -> Options,
        tail_policy: fn(Options, TailPolicy) -> Options,
        threads: fn(Options, bool) -> Options,
        wait_for_lock: fn(Options, Duration) -> Options,
    });
    calls!(Options {
        fn clock(a: Options, b: impl Fn() -> SystemTime + Send + Sync + 'static) -> Options {
            Options::clock(a, b)
        }
        fn open(a: &Options, b: impl AsRef<Path>) -> Result<Wal, Error> {
            Options::open(a, b)
        }
        fn standby(a: Options, b: impl Into<PathBuf>) -> Options {
            Options::standby(a, b)
        }
    });
    bounds!(Options: Send, Sync, Unpin);
    implements!(Options: Clone, Default, Debug);

    values!(Reader {
        prefetch: fn(&Reader, Lsn),
        read: fn(&mut Reader, Lsn) -> Result<Record, Error>,
    });
    bounds!(Reader: Send, Sync, Unpin);
    implements!(Reader: Debug);

    values!(Record {
        into_bytes: fn(Record) -> bytes::Bytes,
        label: fn(&Record) -> Option<Label>,
        lsn: fn(&Record) -> Lsn,
        payload: fn(&Record) -> &[u8],
        stored_len: fn(&Record) -> u32,
    });
    bounds!(Record: Send, Sync, Unpin);
    implements!(Record: Clone, Debug);

    fields!(RecordHead {
        codec: Option<std::num::NonZeroU16>,
        label: Option<Label>,
        lsn: Lsn,
        payload_len: u32,
    });
    bounds!(RecordHead: Send, Sync, Unpin);
    implements!(RecordHead: Clone, Copy, Eq, PartialEq, Debug);

    values!(RecordOffset {
        from_first: fn(RecordOffset, Lsn) -> Lsn,
        get: fn(RecordOffset) -> u64,
    });
    bounds!(RecordOffset: Send, Sync, Unpin);
    implements!(RecordOffset: Clone, Copy, Eq, Ord, PartialEq, PartialOrd, Debug);

    fields!(Recovery {
        blocks: u64,
        bytes: u64,
        clean: bool,
        created: bool,
        cut: Vec<seawall::report::Cut>,
        leftovers: Vec<String>,
        lost_standby: Option<PathBuf>,
        records: u64,
        rewritten: u64,
        scanned: u64,
        segments: u64,
        time: Duration,
        without_mapping: u64,
    });
    bounds!(Recovery: Send, Sync, Unpin);
    implements!(Recovery: Clone, Default, serde::Serialize, Debug, Display);

    compiles! {
        fn all_arguments<T, E>(a: Result<T, E>) -> std::result::Result<T, E> { a }
        fn default_error<T>(a: Result<T>) -> std::result::Result<T, Error> { a }
    }

    fields!(SegmentCheck {
        blocks: u64, end_lsn: Lsn, file: String, first_lsn: Lsn, footer: bool,
        id: SegmentId, records: u64,
    });
    bounds!(SegmentCheck: Send, Sync, Unpin);
    implements!(SegmentCheck: Clone, serde::Serialize, Debug);

    values!(SegmentId {
        get: fn(SegmentId) -> u64,
        new: fn(u64) -> SegmentId,
        next: fn(SegmentId) -> SegmentId,
    });
    bounds!(SegmentId: Send, Sync, Unpin);
    implements! { SegmentId:
        Clone, Copy, Default, Eq, Ord, PartialEq, PartialOrd, serde::Serialize, Debug, Display, Hash
    }

    fields!(SegmentInfo {
        end_lsn: Lsn, file_bytes: u64, first_lsn: Lsn, footer_bytes: u64,
        id: SegmentId, sealed: bool,
    });
    bounds!(SegmentInfo: Send, Sync, Unpin);
    implements!(SegmentInfo: Clone, Copy, Eq, PartialEq, serde::Serialize, Debug);

    values!(SegmentReader {
        block_align: fn(&SegmentReader) -> u32,
        capacity: fn(&SegmentReader) -> u64,
        count: fn(&SegmentReader) -> Result<(u64, u64), Error>,
        end_lsn: fn(&SegmentReader) -> Lsn,
        file_name: fn(&SegmentReader) -> &str,
        first_lsn: fn(&SegmentReader) -> Lsn,
        head: fn(&SegmentReader, Lsn) -> Result<RecordHead, Error>,
        id: fn(&SegmentReader) -> SegmentId,
        path: fn(&SegmentReader) -> &Path,
        read: fn(&SegmentReader, Lsn) -> Result<Record, Error>,
        used_bytes: fn(&SegmentReader) -> u64,
    });
    calls!(SegmentReader {
        fn heads(a: &SegmentReader) -> impl Iterator<Item = Result<RecordHead, Error>> {
            SegmentReader::heads(a)
        }
        fn heads_from(a: &SegmentReader, b: Lsn) -> impl Iterator<Item = Result<RecordHead, Error>> {
            SegmentReader::heads_from(a, b)
        }
    });
    bounds!(SegmentReader: Send, Sync, Unpin);
    implements!(SegmentReader: Clone, Debug);

    fields!(Stats {
        background_errors: u64,
        batch_bytes: u64,
        batches: u64,
        block_bytes: Histogram,
        block_records: Histogram,
        blocks: u64,
        commit_times: Histogram,
        cut_bytes: u64,
        cuts: u64,
        disk_bytes: u64,
        failovers: u64,
        longest_call: Duration,
        markers: u64,
        poisonings: u64,
        records: u64,
        recoveries: u64,
        reserve_bytes: u64,
        rotations: u64,
        segment_waits: u64,
        segments: u64,
        segments_prepared: u64,
        segments_recycled: u64,
        segments_released: u64,
        segments_removed: u64,
        segments_sealed: u64,
        slow_syncs: u64,
        space_waits: u64,
        spare_bytes: u64,
        spare_segments: u64,
        staged_bytes: u64,
        stalls: u64,
        stalls_ended: u64,
        sync_time: Duration,
        sync_times: Histogram,
        syncs: u64,
        unfreed_bytes: u64,
        without_mapping: u64,
        write_times: Histogram,
        written_bytes: u64,
    });
    bounds!(Stats: Send, Sync, Unpin);
    implements!(Stats: Clone, Default, Eq, PartialEq, serde::Serialize, Debug);

    fields!(StreamRange { first: u64, last: u64, stream: u64 });
    bounds!(StreamRange: Send, Sync, Unpin);
    implements!(StreamRange: Clone, Copy, Eq, PartialEq, serde::Serialize, Debug);

    calls!(Submitting {
        fn into_batch<B>(a: Submitting<B>) -> Option<B> { Submitting::into_batch(a) }
    });
    compiles! { fn check<B: Send + Sync>(a: Submitting<B>) -> impl Send + Sync { a } }
    generic_impls!(Submitting {
        [B: AsRef<Batch>] Submitting<B>: Future<Output = Result<Ticket, Error>>;
        [B] Submitting<B>: Unpin;
        [B: Debug] Submitting<B>: Debug;
    });

    all_variants!(TailPolicy { Refuse {}, Truncate {} });
    bounds!(TailPolicy: Send, Sync, Unpin);
    implements!(TailPolicy: Clone, Copy, Default, Eq, PartialEq, Debug);

    values!(Ticket {
        end: fn(&Ticket) -> Lsn,
        is_durable: fn(&Ticket) -> bool,
        is_written: fn(&Ticket) -> bool,
        lsn: fn(&Ticket) -> Lsn,
        lsn_of: fn(&Ticket, RecordOffset) -> Lsn,
        try_wait: fn(&Ticket) -> Result<bool, Error>,
        wait: fn(Ticket) -> Result<Lsn, Error>,
    });
    calls!(Ticket {
        fn on_done(a: Ticket, b: impl FnOnce(Result<Lsn, Error>) + Send + 'static) {
            Ticket::on_done(a, b)
        }
    });
    bounds!(Ticket: Send, Sync, Unpin);
    implements!(Ticket: Future<Output = Result<Lsn, Error>>, Debug);

    all_variants!(TrySubmitError as TrySubmitError<u8, u8> {
        Failed { batch: u8, error: u8 },
        WouldBlock { 0: u8 },
    });
    calls!(TrySubmitError {
        fn into_batch<B, E>(a: TrySubmitError<B, E>) -> B { TrySubmitError::into_batch(a) }
        fn would_block<B, E>(a: &TrySubmitError<B, E>) -> bool { TrySubmitError::would_block(a) }
    });
    compiles! { fn check<B: Send + Sync, E: Send + Sync>(a: TrySubmitError<B, E>) -> impl Send + Sync { a } }
    generic_impls!(TrySubmitError {
        [B, E: std::error::Error] TrySubmitError<B, E>: std::error::Error;
        [B, E: Debug] TrySubmitError<B, E>: Debug;
        [B, E: Display] TrySubmitError<B, E>: Display;
    });

    all_variants!(Verdict { Cuts {}, Damaged {}, Whole {} });
    bounds!(Verdict: Send, Sync, Unpin);
    implements!(Verdict: Clone, Copy, Eq, PartialEq, serde::Serialize, Debug, Display);

    fields!(VerifyProgress { done: u64, total: u64 });
    bounds!(VerifyProgress: Send, Sync, Unpin);
    implements!(VerifyProgress: Clone, Copy, Default, Eq, PartialEq, Debug);

    fields!(VerifyReport {
        end_lsn: Lsn,
        first_lsn: Lsn,
        foreign: Vec<String>,
        owner: Option<u64>,
        problems: Vec<seawall::error::Corruption>,
        segments: Vec<SegmentCheck>,
        torn: Vec<seawall::report::Cut>,
        uuid: Option<LogUuid>,
    });
    values!(VerifyReport { is_ok: fn(&VerifyReport) -> bool, verdict: fn(&VerifyReport) -> Verdict });
    bounds!(VerifyReport: Send, Sync, Unpin);
    implements!(VerifyReport: Clone, serde::Serialize, Debug, Display);

    values!(Wal {
        background_error: fn(&Wal) -> Option<Error>,
        batch: fn(&Wal) -> Batch,
        close: fn(&Wal) -> Result<(), Error>,
        disk: fn(&Wal) -> &Arc<dyn seawall::io::Disk>,
        durable_lsn: fn(&Wal) -> Lsn,
        find_time: fn(&Wal, SystemTime) -> Result<Option<Lsn>, Error>,
        first_lsn: fn(&Wal) -> Lsn,
        follow: fn(&Wal, Lsn) -> Follow,
        health: fn(&Wal) -> Health,
        hold: fn(&Wal, Lsn) -> Result<Hold, Error>,
        is_closed: fn(&Wal) -> bool,
        iter: fn(&Wal) -> Iter,
        iter_from: fn(&Wal, Lsn) -> Iter,
        lowest_hold: fn(&Wal) -> Option<Lsn>,
        max_batch_size: fn(&Wal) -> u64,
        max_record_size: fn(&Wal) -> u64,
        next_lsn: fn(&Wal) -> Lsn,
        owner: fn(&Wal) -> Option<u64>,
        poisoned: fn(&Wal) -> Option<Error>,
        read: fn(&Wal, Lsn) -> Result<Record, Error>,
        reader: fn(&Wal) -> Reader,
        recovery: fn(&Wal) -> &Recovery,
        release: fn(&Wal, Lsn) -> Result<(), Error>,
        remove_standby: fn(&Wal) -> Result<(), Error>,
        segments: fn(&Wal) -> Vec<SegmentInfo>,
        stats: fn(&Wal) -> Stats,
        time_of: fn(&Wal, Lsn) -> Result<Option<SystemTime>, Error>,
        unfreed_segments: fn(&Wal) -> Vec<SegmentInfo>,
        uuid: fn(&Wal) -> LogUuid,
    });
    calls!(Wal {
        fn add_standby(a: &Wal, b: impl AsRef<Path>) -> Result<(), Error> {
            Wal::add_standby(a, b)
        }
        fn append(a: &Wal, b: impl AsRef<[u8]>) -> Result<Lsn, Error> {
            Wal::append(a, b)
        }
        fn backup(a: &Wal, b: impl AsRef<Path>) -> Result<BackupReport, Error> {
            Wal::backup(a, b)
        }
        fn commit(a: &Wal, b: impl AsRef<Batch>) -> Result<Lsn, Error> {
            Wal::commit(a, b)
        }
        fn open(a: impl AsRef<Path>) -> Result<Wal, Error> { Wal::open(a) }
        fn submit(a: &Wal, b: impl AsRef<Batch>) -> Result<Ticket, Error> {
            Wal::submit(a, b)
        }
        fn submit_async<B: AsRef<Batch>>(a: &Wal, b: B) -> Submitting<B> {
            Wal::submit_async::<B>(a, b)
        }
        fn submit_from_reserve(a: &Wal, b: impl AsRef<Batch>) -> Result<Ticket, Error> {
            Wal::submit_from_reserve(a, b)
        }
        fn try_submit<B: AsRef<Batch>>(a: &Wal, b: B) -> Result<Ticket, TrySubmitError<B>> {
            Wal::try_submit::<B>(a, b)
        }
        fn write(a: &Wal, b: impl AsRef<Batch>) -> Result<Ticket, Error> {
            Wal::write(a, b)
        }
    });
    bounds!(Wal: Send, Sync, Unpin);
    implements!(Wal: Clone, Debug);
}
