//! Type-checks the items of `seawall_openraft_09`.

use std::fmt::{Debug, Display};
use std::path::Path;
use std::sync::Arc;

use crate::checks::any;

#[rustfmt::skip]
pub fn check() {
    names!(seawall_openraft_09 {
        Adaptor, Codec, Error, GroupReader, GroupStore, Log, LogOptions, MessagePack, Result, seawall,
    });

    calls!(Adaptor {
        fn new<C: openraft_09::RaftTypeConfig, S: openraft_09::storage::RaftStorage<C>>(a: S) -> (Adaptor<C, S>, Adaptor<C, S>) {
            Adaptor::new(a)
        }
    });
    compiles! { fn check<C: Send + Sync, S: Send + Sync>(a: Adaptor<C, S>) -> impl Send + Sync { a } }
    generic_impls!(Adaptor {
        [C: openraft_09::RaftTypeConfig, S: openraft_09::storage::RaftStorage<C>] Adaptor<C, S>: openraft_09::RaftLogReader<C>;
        [C: openraft_09::RaftTypeConfig, S: openraft_09::storage::RaftStorage<C>] Adaptor<C, S>: openraft_09::storage::RaftLogStorage<C, LogReader = S::LogReader>;
        [C: openraft_09::RaftTypeConfig, S: openraft_09::storage::RaftStorage<C>] Adaptor<C, S>: openraft_09::storage::RaftStateMachine<C, SnapshotBuilder = S::SnapshotBuilder>;
        [C: Debug, S: Debug] Adaptor<C, S>: Debug;
    });

    {
        #[derive(Debug)]
        struct Minimal;
        impl Codec for Minimal {
            const NAME: &'static str = "";
            fn decode<T: serde::de::DeserializeOwned>(_: &[u8]) -> std::io::Result<T> { any() }
            fn encode<T: serde::Serialize>(_: &T, _: &mut Vec<u8>) -> std::io::Result<()> { any() }
        }
        let _ = Minimal;
    }
    calls!(Codec {
        fn NAME<X: Codec>() -> &'static str { X::NAME }
        fn decode<X: Codec, T: serde::de::DeserializeOwned>(a: &[u8]) -> std::io::Result<T> { X::decode(a) }
        fn encode<X: Codec, T: serde::Serialize>(a: &T, b: &mut Vec<u8>) -> std::io::Result<()> {
            X::encode(a, b)
        }
    });

    variants!(Error {
        Codec { group: u64, source: Arc<std::io::Error>, what: &'static str },
        Differs { group: u64, what: &'static str },
        Exists { group: u64 },
        HalfCopied { group: u64 },
        InUse { group: u64 },
        Log { 0: seawall::groups::Error },
        NotOpenraft { group: u64 },
        OtherCodec { asked: &'static str, group: u64, stored: String },
        OtherStore { group: u64, why: Arc<std::io::Error> },
        Thread { 0: Arc<std::io::Error> },
        VoteFalls { group: u64, offered: String, stored: String },
    });
    bounds!(Error: Send, Sync, Unpin);
    implements! { Error:
        Clone, From<seawall::Error>, From<seawall::groups::Error>, std::error::Error, Debug, Display
    }
    generic_impls!(Error {
        [] std::io::Error: From<Error>;
    });

    compiles! { fn check<C: openraft_09::RaftTypeConfig, K: Codec>(a: GroupReader<C, K>) -> impl Send + Sync { a } }
    generic_impls!(GroupReader {
        [C: openraft_09::RaftTypeConfig, K: Codec] GroupReader<C, K>: Clone;
        [C: openraft_09::RaftTypeConfig, K: Codec] GroupReader<C, K>: openraft_09::RaftLogReader<C>;
        [C: openraft_09::RaftTypeConfig, K: Codec] GroupReader<C, K>: Debug;
    });

    compiles! { fn check<C: openraft_09::RaftTypeConfig, K: Codec>(a: GroupStore<C, K>) -> impl Send + Sync { a } }
    generic_impls!(GroupStore {
        [C: openraft_09::RaftTypeConfig, K: Codec] GroupStore<C, K>: openraft_09::RaftLogReader<C>;
        [C: openraft_09::RaftTypeConfig, K: Codec] GroupStore<C, K>: openraft_09::storage::RaftLogStorage<C, LogReader = GroupReader<C, K>>;
        [C: openraft_09::RaftTypeConfig, K: Codec] GroupStore<C, K>: Debug;
    });

    values!(Log {
        group_log: fn(&Log) -> &seawall::groups::GroupLog,
        groups: fn(&Log) -> Vec<u64>,
        health: fn(&Log) -> seawall::Health,
    });
    calls!(Log {
        async fn close(a: &Log) -> Result<(), Error> { Log::close(a).await }
        async fn copy_group<C: openraft_09::RaftTypeConfig, S: openraft_09::storage::RaftLogStorage<C>>(a: &Log, b: u64, c: &mut S) -> Result<GroupStore<C>, Error> {
            Log::copy_group::<C, S>(a, b, c).await
        }
        async fn copy_group_with_codec<C: openraft_09::RaftTypeConfig, K: Codec, S: openraft_09::storage::RaftLogStorage<C>>(a: &Log, b: u64, c: &mut S) -> Result<GroupStore<C, K>, Error> {
            Log::copy_group_with_codec::<C, K, S>(a, b, c).await
        }
        async fn group<C: openraft_09::RaftTypeConfig>(a: &Log, b: u64) -> Result<GroupStore<C>, Error> {
            Log::group::<C>(a, b).await
        }
        async fn group_with_codec<C: openraft_09::RaftTypeConfig, K: Codec>(a: &Log, b: u64) -> Result<GroupStore<C, K>, Error> {
            Log::group_with_codec::<C, K>(a, b).await
        }
        fn open(a: impl AsRef<Path>) -> Result<Log, Error> {
            Log::open(a)
        }
        async fn open_async(a: impl AsRef<Path>) -> Result<Log, Error> {
            Log::open_async(a).await
        }
        async fn remove_group(a: &Log, b: u64) -> Result<(), Error> {
            Log::remove_group(a, b).await
        }
    });
    compiles! {
        fn close(a: &Log) -> impl Send { Log::close(a) }
        fn copy_group<C: openraft_09::RaftTypeConfig, S: openraft_09::storage::RaftLogStorage<C>>(a: &Log, b: u64, c: &mut S) -> impl Send {
            Log::copy_group::<C, S>(a, b, c)
        }
        fn copy_group_with_codec<C: openraft_09::RaftTypeConfig, K: Codec, S: openraft_09::storage::RaftLogStorage<C>>(a: &Log, b: u64, c: &mut S) -> impl Send {
            Log::copy_group_with_codec::<C, K, S>(a, b, c)
        }
        fn group<C: openraft_09::RaftTypeConfig>(a: &Log, b: u64) -> impl Send { Log::group::<C>(a, b) }
        fn group_with_codec<C: openraft_09::RaftTypeConfig, K: Codec>(a: &Log, b: u64) -> impl Send {
            Log::group_with_codec::<C, K>(a, b)
        }
        fn open_async(a: impl Send + AsRef<Path>) -> impl Send { Log::open_async(a) }
        fn remove_group(a: &Log, b: u64) -> impl Send { Log::remove_group(a, b) }
    }
    bounds!(Log: Send, Sync, Unpin);
    implements!(Log: Clone, Debug);

    values!(LogOptions {
        max_read_size: fn(LogOptions, u64) -> LogOptions,
        max_relocated_size: fn(LogOptions, u64) -> LogOptions,
        new: fn() -> LogOptions,
        node_id: fn(LogOptions, u64) -> LogOptions,
        open_on: fn(LogOptions, Arc<dyn seawall::io::Disk>) -> Result<Log, Error>,
        purge_in_background: fn(LogOptions, u64) -> LogOptions,
        sync_committed: fn(LogOptions, bool) -> LogOptions,
        wal: fn(LogOptions, seawall::Options) -> LogOptions,
    });
    calls!(LogOptions {
        fn open(a: LogOptions, b: impl AsRef<Path>) -> Result<Log, Error> {
            LogOptions::open(a, b)
        }
        async fn open_async(a: LogOptions, b: impl AsRef<Path>) -> Result<Log, Error> {
            LogOptions::open_async(a, b).await
        }
    });
    compiles! {
        fn open_async(a: LogOptions, b: impl Send + AsRef<Path>) -> impl Send {
            LogOptions::open_async(a, b)
        }
    }
    bounds!(LogOptions: Send, Sync, Unpin);
    implements!(LogOptions: Clone, Default, Debug);

    all_variants!(MessagePack {});
    bounds!(MessagePack: Send, Sync, Unpin);
    implements!(MessagePack: Clone, Copy, Codec, Debug);

    compiles! {
        fn all_arguments<T, E>(a: Result<T, E>) -> std::result::Result<T, E> { a }
        fn default_error<T>(a: Result<T>) -> std::result::Result<T, Error> { a }
    }
}
