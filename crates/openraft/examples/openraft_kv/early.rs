//! A deliberately faulty log store: it acknowledges entries at once, buffers them in memory, and
//! writes them in batches.
//!
//! The fault is invisible as long as a majority of the nodes stays up.

use std::fmt::Debug;
use std::ops::RangeBounds;
use std::sync::Arc;

use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use openraft::{OptionalSend, RaftLogReader as _};
use seawall_openraft::GroupStore;
use tokio::sync::{Mutex, MutexGuard};

use crate::version::{Entry, StoreError, Types};

/// Number of entries that are written at once.
const BATCH_SIZE: usize = 64;

/// The faulty store. A clone shares its state and serves as its reader. `version` implements
/// openraft's traits for it.
#[derive(Clone)]
pub(crate) struct EarlyAck(Arc<Mutex<Inner>>);

pub(crate) struct Inner {
    pub(crate) store: GroupStore<Types>,
    /// The newest entries, which are not written yet.
    waiting: Vec<Entry>,
}

impl EarlyAck {
    pub(crate) fn new(store: GroupStore<Types>) -> Self {
        EarlyAck(Arc::new(Mutex::new(Inner { store, waiting: Vec::new() })))
    }

    /// The underlying store, without flushing the buffer.
    pub(crate) async fn unwritten(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().await
    }

    /// The underlying store, after flushing the buffer.
    pub(crate) async fn written(&self) -> Result<MutexGuard<'_, Inner>, StoreError> {
        let mut inner = self.0.lock().await;
        let waiting = std::mem::take(&mut inner.waiting);
        if !waiting.is_empty() {
            inner.store.blocking_append(waiting).await?;
        }
        Ok(inner)
    }

    pub(crate) async fn read<RB>(&self, range: RB) -> Result<Vec<Entry>, StoreError>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let mut inner = self.0.lock().await;
        let mut entries = inner.store.get_log_reader().await.try_get_log_entries(range.clone()).await?;
        let waiting = inner.waiting.iter().filter(|entry| range.contains(&entry.log_id.index));
        entries.extend(waiting.cloned());
        Ok(entries)
    }

    pub(crate) async fn add(&self, entries: impl IntoIterator<Item = Entry>) -> Result<(), StoreError> {
        let mut inner = self.0.lock().await;
        inner.waiting.extend(entries);
        let is_due = inner.waiting.len() >= BATCH_SIZE;
        drop(inner);
        if is_due {
            drop(self.written().await?);
        }
        Ok(())
    }
}
