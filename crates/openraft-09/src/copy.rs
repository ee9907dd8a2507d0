//! A group from another log store.
//!
//! ```text
//!   marked as unfinished ──> entries, in as many batches as they need ──> compared ──> vote, committed log id, and no mark any more
//!   └──────── after a crash here the group is refused until it is copied again ────┘   one batch: from then on the group is there
//! ```

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;

use crate::codec::Codec;
use crate::error::{Error, Result};
use crate::log::Log;
use crate::store::GroupStore;
use crate::version::{LogIdOf, RaftLogReader as _, RaftLogStorage, RaftTypeConfig, position, read_vote};

/// Number of entries read at once.
const PIECE: u64 = 256;

impl Log {
    /// Copies a group from another log store, for a program that changes its store: entries, vote, and the committed and the last purged log
    /// id. They are compared before the group is there, and after a crash it is there whole or not at all.
    ///
    /// Shut the group's `Raft` down first, and never start it on the other store again: the member would be there twice.
    ///
    /// # Errors
    /// [`Error::Exists`]; [`Error::OtherStore`]; [`Error::Differs`]; [`Error::InUse`]; [`Error::Codec`]; [`Error::Log`].
    pub async fn copy_group<C, S>(&self, id: u64, from: &mut S) -> Result<GroupStore<C>>
    where
        C: RaftTypeConfig,
        S: RaftLogStorage<C>,
    {
        self.copy_group_with_codec(id, from).await
    }

    /// Like [`Log::copy_group`], with another [`Codec`].
    ///
    /// # Errors
    /// As [`Log::copy_group`].
    pub async fn copy_group_with_codec<C, K, S>(&self, id: u64, from: &mut S) -> Result<GroupStore<C, K>>
    where
        C: RaftTypeConfig,
        K: Codec,
        S: RaftLogStorage<C>,
    {
        let store = GroupStore::<C, K>::new(self, self.begin_copy(id, K::NAME).await?);
        let state = from.get_log_state().await.map_err(|e| failed(id, e))?;
        // A snapshot may have replaced the log, and the power failed before the other store had removed the old entries.
        let is_behind =
            after::<C>(state.last_log_id.as_ref()) < after::<C>(state.last_purged_log_id.as_ref());
        let purged = state.last_purged_log_id;
        let last = if is_behind { purged.clone() } else { state.last_log_id };
        let vote = read_vote::<C, S>(from).await.map_err(|e| failed(id, e))?;
        let committed = from.read_committed().await.map_err(|e| failed(id, e))?;
        if let Some(purged) = &purged {
            store.remove_upto(purged).await?;
        }
        let mut reader = from.get_log_reader().await;
        let (mut first, end) = (after::<C>(purged.as_ref()), after::<C>(last.as_ref()));
        while first < end {
            let piece = first..end.min(first.saturating_add(PIECE));
            first = piece.end;
            let entries = reader.try_get_log_entries(piece.clone()).await.map_err(|e| failed(id, e))?;
            let copied = store.new_entries(&entries)?;
            store.add(entries, drop).await?;
            if !store.has(piece, &copied).await? {
                return Err(Error::Differs { group: id, what: "entries" });
            }
        }
        if store.ends().await? != (purged, last) {
            return Err(Error::Differs { group: id, what: "last log ids" });
        }
        store.finish_copy(vote, committed).await?;
        Ok(store)
    }
}

fn after<C: RaftTypeConfig>(id: Option<&LogIdOf<C>>) -> u64 {
    id.map_or(0, |id| position::<C>(id).index.saturating_add(1))
}

fn failed(group: u64, why: impl Into<Box<dyn StdError + Send + Sync>>) -> Error {
    Error::OtherStore { group, why: Arc::new(io::Error::other(why)) }
}
