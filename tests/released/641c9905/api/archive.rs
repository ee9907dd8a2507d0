//! Type-checks the items that `seawall-archive` gained.

#[rustfmt::skip]
pub fn check() {
    names!(seawall_archive {
        Archiver, Bucket, Error, Plan, Report, Role, Saved, Status, Store, Timeline, promote,
    });

    values!(Archiver {
        check: fn(&mut Archiver) -> Result<Saved, Error>,
        start_new_archive: fn(Archiver) -> Archiver,
    });

    calls!(Bucket {
        fn open(a: std::sync::Arc<dyn object_store::ObjectStore>, b: impl Into<String>) -> Bucket {
            Bucket::open(a, b)
        }
    });

    variants!(Error {
        ArchiveMissing { record: std::path::PathBuf },
        BeyondEnd { end: seawall::Lsn, until: std::time::SystemTime },
        Contested { timelines: Vec<u32> },
        Fenced { timeline: u32 },
        NewerLayout { name: String },
        NoSuchTimeline { timeline: u32 },
        NotCovered { after: std::time::SystemTime, before: std::time::SystemTime },
        Panicked { message: String },
    });

    calls!(Plan {
        fn archive_end<'a>(a: &Plan<'a>) -> (seawall::Lsn, std::time::SystemTime) {
            Plan::archive_end(a)
        }
        fn is_raft<'a>(a: &Plan<'a>) -> Option<bool> {
            Plan::is_raft(a)
        }
        fn on_timeline<'a>(a: &'a dyn Store, b: u32, c: seawall_archive::Moment) -> Result<Plan<'a>, Error> {
            Plan::on_timeline(a, b, c)
        }
        fn restore_on<'a>(a: &Plan<'a>, b: std::sync::Arc<dyn seawall::io::Disk>, c: impl FnMut(seawall_archive::Progress)) -> Result<seawall_archive::Restored, Error> {
            Plan::restore_on(a, b, c)
        }
        fn timeline<'a>(a: &Plan<'a>) -> u32 {
            Plan::timeline(a)
        }
    });

    fields!(Report {
        ranges: Vec<std::ops::RangeInclusive<std::time::SystemTime>>,
        timelines: Vec<Timeline>,
    });

    bounds!(Role: Send, Sync, Unpin);
    variants!(Role {
        Contested {},
        Current {},
        Former {},
        Side {},
    });
    implements!(Role: Clone, Copy, Eq, PartialEq, std::fmt::Debug);

    fields!(Saved {
        timeline: u32,
    });

    fields!(Status {
        damaged: usize,
        ranges: Vec<std::ops::RangeInclusive<std::time::SystemTime>>,
        timelines: Vec<Timeline>,
        until: std::time::SystemTime,
    });
    values!(Status {
        current: fn(&Status) -> Option<&Timeline>,
        is_ok: fn(&Status) -> bool,
    });

    calls!(Store {
        fn location<X: Store>(a: &X) -> Option<String> {
            X::location(a)
        }
        fn max_concurrent_reads<X: Store>(a: &X) -> usize {
            X::max_concurrent_reads(a)
        }
        fn put_if_absent<X: Store>(a: &X, b: &str, c: &[u8]) -> std::io::Result<()> {
            X::put_if_absent(a, b, c)
        }
    });

    bounds!(Timeline: Send, Sync, Unpin);
    fields!(Timeline {
        end: (seawall::Lsn, std::time::SystemTime),
        number: u32,
        parent: Option<(u32, seawall::Lsn)>,
        ranges: Vec<std::ops::RangeInclusive<std::time::SystemTime>>,
        role: Role,
    });
    implements!(Timeline: Clone, Eq, PartialEq, std::fmt::Debug);

    values!({ promote: fn(&dyn Store, u32) -> Result<(), Error> });
}
