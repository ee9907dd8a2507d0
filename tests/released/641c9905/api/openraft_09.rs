//! Type-checks the items that `seawall-openraft-09` gained.

#[rustfmt::skip]
pub fn check() {
    names!(seawall_openraft_09 {
        Adaptor, Codec, DurableSnapshots, Error, GroupStore, Log, SnapshotBytes,
    });

    calls!(Adaptor {
        async fn storage<C, S>(a: &Adaptor<C, S>) -> impl std::ops::Deref<Target = S> + '_
        where
            C: openraft_09::RaftTypeConfig,
            S: openraft_09::storage::RaftStorage<C>,
        {
            Adaptor::storage(a).await
        }
        async fn storage_mut<C, S>(a: &Adaptor<C, S>) -> impl std::ops::DerefMut<Target = S> + '_
        where
            C: openraft_09::RaftTypeConfig,
            S: openraft_09::storage::RaftStorage<C>,
        {
            Adaptor::storage_mut(a).await
        }
    });
    generic_impls!(Adaptor {
        [C, S] Adaptor<C, S>: Clone;
    });

    calls!(Codec {
        fn encode_verified<X: Codec, T>(a: &T, b: &mut Vec<u8>) -> std::io::Result<()>
        where
            T: serde::Serialize + serde::de::DeserializeOwned,
        {
            X::encode_verified(a, b)
        }
        fn length_above<X: Codec, T>(a: &T, b: u64) -> Option<u64>
        where
            T: serde::Serialize,
        {
            X::length_above(a, b)
        }
    });

    calls!(DurableSnapshots {
        fn inner<C, S, K>(a: &DurableSnapshots<C, S, K>) -> &S {
            DurableSnapshots::inner(a)
        }
        fn inner_mut<C, S, K>(a: &mut DurableSnapshots<C, S, K>) -> &mut S {
            DurableSnapshots::inner_mut(a)
        }
    });
    generic_impls!(DurableSnapshots {
        [C, S: Clone, K] DurableSnapshots<C, S, K>: Clone;
        [C: openraft_09::RaftTypeConfig<SnapshotData: SnapshotBytes>, S: openraft_09::storage::RaftSnapshotBuilder<C>, K: Codec] DurableSnapshots<C, S, K>: openraft_09::storage::RaftSnapshotBuilder<C>;
        [C: openraft_09::RaftTypeConfig<SnapshotData: SnapshotBytes>, S: openraft_09::storage::RaftStateMachine<C>, K: Codec] DurableSnapshots<C, S, K>: openraft_09::storage::RaftStateMachine<C, SnapshotBuilder = DurableSnapshots<C, S::SnapshotBuilder, K>>;
        [C, S, K] DurableSnapshots<C, S, K>: std::fmt::Debug;
    });

    variants!(Error {
        AlreadyMigrated { group: u64, record: std::path::PathBuf, target: String },
        MigrationRecord { path: std::path::PathBuf, source: std::sync::Arc<std::io::Error> },
        Snapshot { group: u64, why: String },
        SourceChanged { group: u64 },
    });

    calls!(GroupStore {
        async fn durable_snapshots<C, K, S>(a: &GroupStore<C, K>, b: S) -> Result<DurableSnapshots<C, S, K>, Error>
        where
            C: openraft_09::RaftTypeConfig,
            K: Codec,
            C::SnapshotData: SnapshotBytes,
            S: openraft_09::storage::RaftStateMachine<C>,
        {
            GroupStore::durable_snapshots(a, b).await
        }
    });
    generic_impls!(GroupStore {
        [C: openraft_09::RaftTypeConfig, K: Codec] GroupStore<C, K>: Clone;
    });

    calls!(Log {
        fn group_blocking<C>(a: &Log, b: u64) -> Result<GroupStore<C>, Error>
        where
            C: openraft_09::RaftTypeConfig,
        {
            Log::group_blocking(a, b)
        }
        fn group_blocking_with_codec<C, K>(a: &Log, b: u64) -> Result<GroupStore<C, K>, Error>
        where
            C: openraft_09::RaftTypeConfig,
            K: Codec,
        {
            Log::group_blocking_with_codec(a, b)
        }
        async fn migrate_group<C, S>(a: &Log, b: u64, c: &mut S, d: impl AsRef<std::path::Path>) -> Result<GroupStore<C>, Error>
        where
            C: openraft_09::RaftTypeConfig,
            S: openraft_09::storage::RaftLogStorage<C>,
        {
            Log::migrate_group(a, b, c, d).await
        }
        async fn migrate_group_with_codec<C, K, S>(a: &Log, b: u64, c: &mut S, d: impl AsRef<std::path::Path>) -> Result<GroupStore<C, K>, Error>
        where
            C: openraft_09::RaftTypeConfig,
            K: Codec,
            S: openraft_09::storage::RaftLogStorage<C>,
        {
            Log::migrate_group_with_codec(a, b, c, d).await
        }
    });

    compiles! {
        struct Minimal;
        impl SnapshotBytes for Minimal {
            fn from_bytes(_: Vec<u8>) -> std::io::Result<Self> { Ok(Minimal) }
            fn to_bytes(&self) -> std::io::Result<Vec<u8>> { Ok(Vec::new()) }
        }
    }
    calls!(SnapshotBytes {
        fn from_bytes<X: SnapshotBytes>(a: Vec<u8>) -> std::io::Result<X> {
            X::from_bytes(a)
        }
        fn to_bytes<X: SnapshotBytes>(a: &X) -> std::io::Result<Vec<u8>> {
            X::to_bytes(a)
        }
    });
    generic_impls!(SnapshotBytes {
        [] Vec<u8>: SnapshotBytes;
        [] std::io::Cursor<Vec<u8>>: SnapshotBytes;
    });
}
