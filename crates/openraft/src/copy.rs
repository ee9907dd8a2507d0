//! Copies a group from another log store.
//!
//! ```text
//!   marked unfinished ──> entries, in batches ──> decoded, compared ──> vote, committed, unmarked
//!   └── after a crash here, the group is refused until it is recopied ──┘   one durable batch
//! ```

use std::io;
use std::sync::Arc;

use crate::codec::Codec;
use crate::error::{Error, Result};
use crate::log::Log;
use crate::store::GroupStore;
use crate::version::{RaftLogReader as _, RaftLogStorage, RaftTypeConfig, next_index, read_vote};

/// Number of entries read at once.
const CHUNK: u64 = 256;

impl Log {
    /// Copies a group from another log store: its entries, its vote, and its committed and last
    /// purged log ids. The copy is decoded and compared before the group becomes usable, and a
    /// crash leaves either the whole group or none. Returns `None` if the group already exists.
    pub(crate) async fn copy_if_missing<C, K, S>(
        &self,
        id: u64,
        from: &mut S,
    ) -> Result<Option<GroupStore<C, K>>>
    where
        C: RaftTypeConfig,
        K: Codec,
        S: RaftLogStorage<C>,
    {
        let Some(unfinished) = self.begin_copy(id, K::NAME).await? else { return Ok(None) };
        let store = GroupStore::<C, K>::new(self, unfinished);
        let state = from.get_log_state().await.map_err(|e| failed(id, e))?;
        // A snapshot may have replaced the source's log, with a power loss before the source
        // removed its old entries.
        let is_behind =
            next_index::<C>(state.last_log_id.as_ref()) < next_index::<C>(state.last_purged_log_id.as_ref());
        let purged = state.last_purged_log_id;
        let last = if is_behind { purged.clone() } else { state.last_log_id };
        let vote = read_vote::<C, S>(from).await.map_err(|e| failed(id, e))?;
        let committed = from.read_committed().await.map_err(|e| failed(id, e))?;
        if let Some(purged) = &purged {
            store.force_purge(purged).await?;
        }
        let mut reader = from.get_log_reader().await;
        let mut first = next_index::<C>(purged.as_ref());
        let end = next_index::<C>(last.as_ref());
        while first < end {
            let chunk = first..end.min(first.saturating_add(CHUNK));
            first = chunk.end;
            let entries = reader.try_get_log_entries(chunk.clone()).await.map_err(|e| failed(id, e))?;
            let copied = store.new_entries(&entries)?;
            store.add(entries, drop).await?;
            if !store.has(chunk, &copied).await? {
                return Err(Error::Differs { group: id, what: "entries" });
            }
        }
        let stored = store.log_state().await?;
        if stored.last_purged_log_id != purged || stored.last_log_id != last {
            return Err(Error::Differs { group: id, what: "last log ids" });
        }
        store.finish_copy(vote, committed).await?;
        Ok(Some(store))
    }
}

/// In single-threaded mode openraft's errors need not be `Send`, so only their message is kept.
#[cfg(feature = "single-threaded")]
pub(crate) fn failed(group: u64, why: impl std::fmt::Display) -> Error {
    Error::OtherStore { group, why: Arc::new(io::Error::other(why.to_string())) }
}

#[cfg(not(feature = "single-threaded"))]
pub(crate) fn failed(group: u64, why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::OtherStore { group, why: Arc::new(io::Error::other(why)) }
}
