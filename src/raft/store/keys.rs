//! Reads the keys of a [`RaftLog`]: the application's own metadata, stored beside Raft's.

use std::ops::RangeBounds;

use super::log::RaftLog;
use crate::groups::raft_interface::MEMBER_ID;
use crate::groups::{KeyScope, KeyValue, ScanOrder};
#[cfg(doc)]
use crate::raft::error::Error;
use crate::raft::error::Result;

/// The key in which a `ReadyLoop` keeps a group's recent members.
pub(in crate::raft) const MEMBER_HISTORY: &[u8] = b"\xff\xffseawall/members";

/// The key that [`legacy_claims`](super::legacy_claims) translates.
pub(in crate::raft) const LOSS_CLAIMS: &[u8] = b"\xff\xffseawall/claims";

/// The keys that are hidden from applications.
pub(super) const RESERVED: [&[u8]; 3] = [MEMBER_ID, MEMBER_HISTORY, LOSS_CLAIMS];

/// # Keys
impl RaftLog {
    /// Refuses the application's own keys and groups from now on, because the host would rebuild a
    /// corrupt log without them.
    #[doc(hidden)]
    pub fn set_rebuildable(&self) {
        self.shared().set_rebuildable();
    }

    /// The value of a key of a group, or of [`KeyScope::Log`]. It is read from memory, and includes
    /// batches that are submitted but not yet durable.
    /// [`WriteBatch::put`](crate::raft::WriteBatch::put) writes a key.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn get(&self, scope: impl Into<KeyScope>, key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.shared().log().get(scope, key)?)
    }

    /// The first `limit` keys in `range`, in this order, with their values: see
    /// [`GroupLog::scan`](crate::groups::GroupLog::scan).
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn scan<'a>(
        &self,
        scope: impl Into<KeyScope>,
        range: impl RangeBounds<&'a [u8]>,
        order: ScanOrder,
        limit: usize,
    ) -> Result<Vec<KeyValue>> {
        let mut found =
            self.shared().log().scan(scope, range, order, limit.saturating_add(RESERVED.len()))?;
        found.retain(|found| !RESERVED.contains(&&found.key[..]));
        found.truncate(limit);
        Ok(found)
    }
}
