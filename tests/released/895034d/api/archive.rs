//! Type-checks the items of `seawall_archive`.

use std::fmt::{Debug, Display};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::checks::any;

#[rustfmt::skip]
pub fn check() {
    names!(seawall_archive {
        Archiver, Bucket, Directory, Error, Moment, Plan, Progress, Report, Restored, Result, Running, Saved,
        Status, Store, moments, restore, status, verify,
    });
    values!({
        moments: fn(&dyn Store) -> Result<Vec<(seawall::Lsn, SystemTime)>, Error>,
        status: fn(&dyn Store) -> Result<Status, Error>,
    });
    compiles! {
        fn restore(a: &dyn Store, b: impl AsRef<Path>, c: Moment) -> Result<Restored, Error> {
            ::seawall_archive::restore(a, b, c)
        }
        fn verify(a: &dyn Store, b: impl FnMut(Progress)) -> Result<Report, Error> {
            ::seawall_archive::verify(a, b)
        }
    }

    values!(Archiver {
        every: fn(Archiver, Duration) -> Running,
        forget_older_than: fn(&mut Archiver, Duration) -> Result<usize, Error>,
        keep_for: fn(Archiver, Duration) -> Archiver,
        keep_until_saved: fn(Archiver, u64) -> Result<Archiver, Error>,
        save: fn(&mut Archiver) -> Result<Saved, Error>,
    });
    calls!(Archiver {
        fn new(a: &seawall::Wal, b: Arc<dyn Store>) -> Archiver {
            Archiver::new::<seawall::Wal>(a, b)
        }
    });
    bounds!(Archiver: Send, Sync, Unpin);
    implements!(Archiver: Debug);

    calls!(Bucket {
        fn new(a: Arc<dyn object_store::ObjectStore>, b: impl Into<String>, c: tokio::runtime::Handle) -> Bucket {
            Bucket::new(a, b, c)
        }
    });
    bounds!(Bucket: Send, Sync, Unpin);
    implements!(Bucket: Store, Debug);

    calls!(Directory {
        fn open(a: impl AsRef<Path>) -> std::io::Result<Directory> {
            Directory::open(a)
        }
    });
    bounds!(Directory: Send, Sync, Unpin);
    implements!(Directory: Clone, Store, Debug);

    variants!(Error {
        Damaged { name: String, what: &'static str },
        Gap { after: seawall::Lsn, before: seawall::Lsn },
        LeavesOutSnapshots {},
        Log { 0: seawall::Error },
        NoMoment {},
        OtherLog { archived: String, log: String },
        Store { name: String, op: &'static str, source: Arc<std::io::Error> },
        TooSlow { most: u64 },
    });
    bounds!(Error: Send, Sync, Unpin);
    implements!(Error: Clone, From<seawall::Error>, std::error::Error, Debug, Display);

    all_variants!(Moment { At { 0: SystemTime }, Below { 0: seawall::Lsn }, Latest {} });
    bounds!(Moment: Send, Sync, Unpin);
    implements!(Moment: Clone, Copy, Default, Eq, PartialEq, Debug);

    calls!(Plan {
        fn bytes<'a>(a: &Plan<'a>) -> u64 { Plan::bytes(a) }
        fn for_node<'a>(a: Plan<'a>, b: u64) -> Plan<'a> {
            Plan::for_node(a, b)
        }
        fn new<'a>(a: &'a dyn Store, b: Moment) -> Result<Plan<'a>, Error> {
            Plan::new(a, b)
        }
        fn restore<'a>(a: &Plan<'a>, b: impl AsRef<Path>, c: impl FnMut(Progress)) -> Result<Restored, Error> {
            Plan::restore(a, b, c)
        }
        fn saved<'a>(a: &Plan<'a>) -> (seawall::Lsn, SystemTime) {
            Plan::saved(a)
        }
        fn segments<'a>(a: &Plan<'a>) -> usize { Plan::segments(a) }
    });
    bounds!(Plan<'static>: Send, Sync, Unpin);
    generic_impls!(Plan {
        [] Plan<'_>: Debug;
    });

    fields!(Progress { done: u64, total: u64 });
    bounds!(Progress: Send, Sync, Unpin);
    implements!(Progress: Clone, Copy, Eq, PartialEq, Debug);

    fields!(Report {
        bytes: u64,
        last: Option<(seawall::Lsn, SystemTime)>,
        lost: Vec<(seawall::Lsn, SystemTime)>,
        moments: usize,
        problems: Vec<Error>,
    });
    values!(Report { is_ok: fn(&Report) -> bool });
    bounds!(Report: Send, Sync, Unpin);
    implements!(Report: Clone, Default, Debug);

    fields!(Restored { bytes: u64, end: seawall::Lsn, segments: usize });
    bounds!(Restored: Send, Sync, Unpin);
    implements!(Restored: Clone, Copy, Default, Eq, PartialEq, Debug);

    compiles! {
        fn all_arguments<T, E>(a: Result<T, E>) -> std::result::Result<T, E> { a }
        fn default_error<T>(a: Result<T>) -> std::result::Result<T, Error> { a }
    }

    values!(Running {
        last: fn(&Running) -> Option<Result<Saved, Error>>,
        stop: fn(Running) -> Result<Saved, Error>,
    });
    bounds!(Running: Send, Sync, Unpin);
    implements!(Running: Debug);

    fields!(Saved { bytes: u64, end: seawall::Lsn });
    bounds!(Saved: Send, Sync, Unpin);
    implements!(Saved: Clone, Copy, Default, Eq, PartialEq, Debug);

    fields!(Status {
        bytes: u64,
        first: (seawall::Lsn, SystemTime),
        last: (seawall::Lsn, SystemTime),
        last_bytes: u64,
        log: seawall::LogUuid,
        moments: usize,
        objects: usize,
        owner: Option<u64>,
        snapshots: usize,
    });
    bounds!(Status: Send, Sync, Unpin);
    implements!(Status: Clone, Eq, PartialEq, Debug);

    {
        #[derive(Debug)]
        struct Minimal;
        impl Store for Minimal {
            fn get(&self, _: &str) -> std::io::Result<Vec<u8>> { any() }
            fn list(&self, _: &str) -> std::io::Result<Vec<String>> { any() }
            fn put(&self, _: &str, _: &[u8]) -> std::io::Result<()> { any() }
            fn remove(&self, _: &str) -> std::io::Result<()> { any() }
        }
        let _ = Minimal;
        let _: &dyn Store = &Minimal;
    }
    calls!(Store {
        fn get<X: Store>(a: &X, b: &str) -> std::io::Result<Vec<u8>> { X::get(a, b) }
        fn list<X: Store>(a: &X, b: &str) -> std::io::Result<Vec<String>> { X::list(a, b) }
        fn put<X: Store>(a: &X, b: &str, c: &[u8]) -> std::io::Result<()> { X::put(a, b, c) }
        fn remove<X: Store>(a: &X, b: &str) -> std::io::Result<()> { X::remove(a, b) }
    });
}
