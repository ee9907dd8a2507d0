//! The state machine traits of openraft 0.9, for a state machine whose snapshots are in the log.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use openraft::{ErrorSubject, ErrorVerb, OptionalSend, RaftTypeConfig, SnapshotMeta, StoredMembership};

use crate::codec::{Codec, MessagePack};
use crate::error::Result;
use crate::snapshots::{RawSnapshot, SnapshotBytes, Snapshots};
use crate::store::GroupStore;
use crate::traits::{IntoStorageResult as _, Stored};
use crate::version::{EntryOf, LogIdOf, next_index};

type SnapshotMetaOf<C> = SnapshotMeta<<C as RaftTypeConfig>::NodeId, <C as RaftTypeConfig>::Node>;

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
    /// # Errors
    /// [`Error::Snapshot`](crate::Error::Snapshot); [`Error::Log`](crate::Error::Log).
    pub async fn durable_snapshots<S>(&self, mut machine: S) -> Result<DurableSnapshots<C, S, K>>
    where
        S: RaftStateMachine<C>,
        C::SnapshotData: SnapshotBytes,
    {
        let snapshots = Arc::new(self.open_snapshots().await?);
        let applied = machine.applied_state().await.map_err(|e| snapshots.error(e))?.0;
        let applied = next_index::<C>(applied.as_ref());
        let stored = snapshots.load().await?;
        let covered = stored.as_ref().map_or(0, |stored| stored.covered);
        if let Some(stored) = stored.filter(|_| covered > applied) {
            let Snapshot { meta, snapshot } = decode::<C, K>(&snapshots, stored)?;
            machine.install_snapshot(&meta, snapshot).await.map_err(|e| snapshots.error(e))?;
        } else if applied > covered {
            // The machine's state is newer than the stored snapshot, and may exist only in memory.
            let mut builder = machine.get_snapshot_builder().await;
            let built = builder.build_snapshot().await.map_err(|e| snapshots.error(e))?;
            let raw = encode::<C, K>(&snapshots, &built.meta, &built.snapshot)?;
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

fn encode<C: RaftTypeConfig<SnapshotData: SnapshotBytes>, K: Codec>(
    snapshots: &Snapshots,
    meta: &SnapshotMetaOf<C>,
    data: &C::SnapshotData,
) -> Result<RawSnapshot> {
    let covered = next_index::<C>(meta.last_log_id.as_ref());
    let mut bytes = Vec::new();
    K::encode_verified(meta, &mut bytes).map_err(|e| snapshots.error(e))?;
    Ok(RawSnapshot { covered, meta: bytes, data: data.to_bytes().map_err(|e| snapshots.error(e))? })
}

fn decode<C: RaftTypeConfig<SnapshotData: SnapshotBytes>, K: Codec>(
    snapshots: &Snapshots,
    raw: RawSnapshot,
) -> Result<Snapshot<C>> {
    let meta = K::decode(&raw.meta).map_err(|e| snapshots.error(e))?;
    let snapshot = C::SnapshotData::from_bytes(raw.data).map_err(|e| snapshots.error(e))?;
    Ok(Snapshot { meta, snapshot: Box::new(snapshot) })
}

impl<C, S, K> RaftSnapshotBuilder<C> for DurableSnapshots<C, S, K>
where
    C: RaftTypeConfig,
    S: RaftSnapshotBuilder<C>,
    C::SnapshotData: SnapshotBytes,
    K: Codec,
{
    async fn build_snapshot(&mut self) -> Stored<C, Snapshot<C>> {
        let built = self.inner.build_snapshot().await?;
        let raw = encode::<C, K>(&self.snapshots, &built.meta, &built.snapshot)
            .or_failed::<C>(ErrorSubject::Snapshot(None), ErrorVerb::Write)?;
        self.snapshots.save(&raw).await.or_failed::<C>(ErrorSubject::Snapshot(None), ErrorVerb::Write)?;
        Ok(built)
    }
}

impl<C, S, K> RaftStateMachine<C> for DurableSnapshots<C, S, K>
where
    C: RaftTypeConfig,
    S: RaftStateMachine<C>,
    C::SnapshotData: SnapshotBytes,
    K: Codec,
{
    type SnapshotBuilder = DurableSnapshots<C, S::SnapshotBuilder, K>;

    async fn applied_state(
        &mut self,
    ) -> Stored<C, (Option<LogIdOf<C>>, StoredMembership<C::NodeId, C::Node>)> {
        self.inner.applied_state().await
    }

    async fn apply<I>(&mut self, entries: I) -> Stored<C, Vec<C::R>>
    where
        I: IntoIterator<Item = EntryOf<C>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.inner.apply(entries).await
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<C, Box<C::SnapshotData>> {
        self.inner.begin_receiving_snapshot().await
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        let builder = self.inner.get_snapshot_builder().await;
        self.wrap(builder)
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<C>,
        snapshot: Box<C::SnapshotData>,
    ) -> Stored<C, ()> {
        // Install first: a snapshot that the machine rejects must not replace the stored one.
        let installed: Stored<C, ()> = async {
            let raw = encode::<C, K>(&self.snapshots, meta, &snapshot)
                .or_failed::<C>(ErrorSubject::Snapshot(None), ErrorVerb::Write)?;
            self.inner.install_snapshot(meta, snapshot).await?;
            self.snapshots.save(&raw).await.or_failed::<C>(ErrorSubject::Snapshot(None), ErrorVerb::Write)
        }
        .await;
        installed.inspect_err(|_| self.snapshots.abandon())
    }

    async fn get_current_snapshot(&mut self) -> Stored<C, Option<Snapshot<C>>> {
        if let Some(stored) =
            self.snapshots.load().await.or_failed::<C>(ErrorSubject::Snapshot(None), ErrorVerb::Read)?
        {
            return decode::<C, K>(&self.snapshots, stored)
                .map(Some)
                .or_failed::<C>(ErrorSubject::Snapshot(None), ErrorVerb::Read);
        }
        // The machine may have a snapshot from before it was wrapped, and openraft purges up to it.
        let Some(own) = self.inner.get_current_snapshot().await? else { return Ok(None) };
        let raw = encode::<C, K>(&self.snapshots, &own.meta, &own.snapshot)
            .or_failed::<C>(ErrorSubject::Snapshot(None), ErrorVerb::Write)?;
        self.snapshots.save(&raw).await.or_failed::<C>(ErrorSubject::Snapshot(None), ErrorVerb::Write)?;
        Ok(Some(own))
    }
}
