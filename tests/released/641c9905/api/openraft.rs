//! Type-checks the items that `seawall-openraft` gained.

#[rustfmt::skip]
pub fn check() {
    names!(seawall_openraft {
        Codec, DurableSnapshots, Error, GroupStore, Log, SnapshotBytes,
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
        [C: openraft::RaftTypeConfig, S: openraft::storage::RaftSnapshotBuilder<C, SnapshotData: SnapshotBytes>, K: Codec] DurableSnapshots<C, S, K>: openraft::storage::RaftSnapshotBuilder<C, SnapshotData = S::SnapshotData>;
        [C: openraft::RaftTypeConfig, S: openraft::storage::RaftStateMachine<C, SnapshotData: SnapshotBytes>, K: Codec] DurableSnapshots<C, S, K>: openraft::storage::RaftStateMachine<C, SnapshotBuilder = DurableSnapshots<C, S::SnapshotBuilder, K>, SnapshotData = S::SnapshotData>;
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
            C: openraft::RaftTypeConfig,
            K: Codec,
            S: openraft::storage::RaftStateMachine<C>,
            S::SnapshotData: SnapshotBytes,
        {
            GroupStore::durable_snapshots(a, b).await
        }
    });
    generic_impls!(GroupStore {
        [C: openraft::RaftTypeConfig, K: Codec] GroupStore<C, K>: Clone;
    });

    calls!(Log {
        fn group_blocking<C>(a: &Log, b: u64) -> Result<GroupStore<C>, Error>
        where
            C: openraft::RaftTypeConfig,
        {
            Log::group_blocking(a, b)
        }
        fn group_blocking_with_codec<C, K>(a: &Log, b: u64) -> Result<GroupStore<C, K>, Error>
        where
            C: openraft::RaftTypeConfig,
            K: Codec,
        {
            Log::group_blocking_with_codec(a, b)
        }
        async fn migrate_group<C, S>(a: &Log, b: u64, c: &mut S, d: impl AsRef<std::path::Path>) -> Result<GroupStore<C>, Error>
        where
            C: openraft::RaftTypeConfig,
            S: openraft::storage::RaftLogStorage<C>,
        {
            Log::migrate_group(a, b, c, d).await
        }
        async fn migrate_group_with_codec<C, K, S>(a: &Log, b: u64, c: &mut S, d: impl AsRef<std::path::Path>) -> Result<GroupStore<C, K>, Error>
        where
            C: openraft::RaftTypeConfig,
            K: Codec,
            S: openraft::storage::RaftLogStorage<C>,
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
