//! The state machine traits of openraft 0.10, for a state machine whose snapshots are in the log.

use std::fmt;
use std::io;
use std::marker::PhantomData;
use std::sync::Arc;

use futures_util::Stream;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{OptionalSend, RaftTypeConfig};

use crate::codec::{Codec, MessagePack};
use crate::error::Result;
use crate::snapshots::{RawSnapshot, SnapshotBytes, Snapshots};
use crate::store::GroupStore;
use crate::version::{LogIdOf, next_index};

impl<C: RaftTypeConfig, K: Codec> GroupStore<C, K> {
    /// Wraps an in-memory state machine so that its snapshots are stored in this log. Pass the
    /// result to `Raft::new` together with this store.
    ///
    /// This call installs the stored snapshot into `machine`, and the wrapper makes each new
    /// snapshot durable before openraft learns of it.
    ///
    /// From now on this store [purges](GroupStore#purging) the entries that the stored snapshot
    /// covers. openraft's test suite purges without snapshots, so run it without the wrapper, and
    /// with [`LogOptions::durable_state_machines`](crate::LogOptions::durable_state_machines). The
    /// snapshot occupies the group id that differs from this one in its highest bit.
    ///
    /// The snapshot data must be `Vec<u8>`, `Cursor<Vec<u8>>`, or your own type with
    /// `SnapshotBytes`. Each snapshot is written whole, and loaded whole into memory. It has the
    /// log's checksums, encryption, standby and backups.
    ///
    /// # Errors
    /// [`Error::Snapshot`](crate::Error::Snapshot); [`Error::Log`](crate::Error::Log).
    pub async fn durable_snapshots<S>(&self, mut machine: S) -> Result<DurableSnapshots<C, S, K>>
    where
        S: RaftStateMachine<C>,
        S::SnapshotData: SnapshotBytes,
    {
        let snapshots = Arc::new(self.open_snapshots().await?);
        let applied = machine.applied_state().await.map_err(|e| snapshots.error(e))?.0;
        let applied = next_index::<C>(applied.as_ref());
        let stored = snapshots.load().await?;
        let covered = stored.as_ref().map_or(0, |stored| stored.covered);
        if let Some(stored) = stored.filter(|_| covered > applied) {
            let Snapshot { meta, snapshot } = decode::<C, K, _>(&snapshots, stored)?;
            machine.install_snapshot(&meta, snapshot).await.map_err(|e| snapshots.error(e))?;
        } else if applied > covered {
            // The machine's state is newer than the stored snapshot, and may exist only in memory.
            let mut builder = machine.get_snapshot_builder().await;
            let built = builder.build_snapshot().await.map_err(|e| snapshots.error(e))?;
            let raw = encode::<C, K, _>(&snapshots, &built.meta, &built.snapshot)?;
            snapshots.save(&raw).await?;
        }
        Ok(DurableSnapshots { inner: machine, snapshots, types: PhantomData })
    }
}

/// A state machine whose snapshots are stored in the log, returned by
/// [`GroupStore::durable_snapshots`]. With a snapshot builder as `S`, it wraps that builder.
pub struct DurableSnapshots<C, S, K = MessagePack> {
    inner: S,
    snapshots: Arc<Snapshots>,
    types: PhantomData<fn() -> (C, K)>,
}

impl<C, S, K> DurableSnapshots<C, S, K> {
    /// The wrapped state machine.
    pub fn inner(&self) -> &S {
        &self.inner
    }

    /// The wrapped state machine, mutably.
    pub fn inner_mut(&mut self) -> &mut S {
        &mut self.inner
    }

    fn wrap<T>(&self, inner: T) -> DurableSnapshots<C, T, K> {
        DurableSnapshots { inner, snapshots: Arc::clone(&self.snapshots), types: PhantomData }
    }
}

impl<C, S: Clone, K> Clone for DurableSnapshots<C, S, K> {
    fn clone(&self) -> Self {
        self.wrap(self.inner.clone())
    }
}

impl<C, S, K> fmt::Debug for DurableSnapshots<C, S, K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DurableSnapshots").finish_non_exhaustive()
    }
}

fn encode<C: RaftTypeConfig, K: Codec, D: SnapshotBytes + OptionalSend + 'static>(
    snapshots: &Snapshots,
    meta: &SnapshotMetaOf<C>,
    data: &D,
) -> Result<RawSnapshot> {
    let covered = next_index::<C>(meta.last_log_id.as_ref());
    let mut bytes = Vec::new();
    K::encode_verified(meta, &mut bytes).map_err(|e| snapshots.error(e))?;
    Ok(RawSnapshot { covered, meta: bytes, data: data.to_bytes().map_err(|e| snapshots.error(e))? })
}

fn decode<C: RaftTypeConfig, K: Codec, D: SnapshotBytes + OptionalSend + 'static>(
    snapshots: &Snapshots,
    raw: RawSnapshot,
) -> Result<SnapshotOf<C, D>> {
    let meta = K::decode(&raw.meta).map_err(|e| snapshots.error(e))?;
    let snapshot = D::from_bytes(raw.data).map_err(|e| snapshots.error(e))?;
    Ok(Snapshot { meta, snapshot })
}

impl<C, S, K> RaftSnapshotBuilder<C> for DurableSnapshots<C, S, K>
where
    C: RaftTypeConfig,
    S: RaftSnapshotBuilder<C>,
    S::SnapshotData: SnapshotBytes,
    K: Codec,
{
    type SnapshotData = S::SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<C, S::SnapshotData>> {
        let built = self.inner.build_snapshot().await?;
        let raw = encode::<C, K, _>(&self.snapshots, &built.meta, &built.snapshot)?;
        self.snapshots.save(&raw).await?;
        Ok(built)
    }
}

impl<C, S, K> RaftStateMachine<C> for DurableSnapshots<C, S, K>
where
    C: RaftTypeConfig,
    S: RaftStateMachine<C>,
    S::SnapshotData: SnapshotBytes,
    K: Codec,
{
    type SnapshotData = S::SnapshotData;
    type SnapshotBuilder = DurableSnapshots<C, S::SnapshotBuilder, K>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<C>>, StoredMembershipOf<C>)> {
        self.inner.applied_state().await
    }

    async fn apply<I>(&mut self, entries: I) -> io::Result<()>
    where
        I: Stream<Item = io::Result<EntryResponder<C>>> + Unpin + OptionalSend,
    {
        self.inner.apply(entries).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self::SnapshotBuilder> {
        let builder = self.inner.try_create_snapshot_builder(force).await?;
        Some(self.wrap(builder))
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        let builder = self.inner.get_snapshot_builder().await;
        self.wrap(builder)
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<C>,
        snapshot: S::SnapshotData,
    ) -> io::Result<()> {
        // Install first: a snapshot that the machine rejects must not replace the stored one.
        let installed: io::Result<()> = async {
            let raw = encode::<C, K, _>(&self.snapshots, meta, &snapshot)?;
            self.inner.install_snapshot(meta, snapshot).await?;
            Ok(self.snapshots.save(&raw).await?)
        }
        .await;
        installed.inspect_err(|_| self.snapshots.abandon())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<C, S::SnapshotData>>> {
        if let Some(stored) = self.snapshots.load().await? {
            return Ok(decode::<C, K, _>(&self.snapshots, stored).map(Some)?);
        }
        // The machine may have a snapshot from before it was wrapped, and openraft purges the
        // entries that it covers, so store that snapshot in the log too.
        let Some(own) = self.inner.get_current_snapshot().await? else { return Ok(None) };
        let raw = encode::<C, K, _>(&self.snapshots, &own.meta, &own.snapshot)?;
        self.snapshots.save(&raw).await?;
        Ok(Some(own))
    }
}
