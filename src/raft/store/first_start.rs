//! Refuses a declared first start on a log that has been used.
//!
//! A first start creates a missing log. If that declaration stays in a service's configuration,
//! every restart works until a volume is not mounted, and the member then votes on an empty log.
//! Failing at the first restart exposes the mistake while it is harmless.

use super::log::RaftLog;
use super::storage::{GroupStorage, Recovered};
use crate::LostData;
use crate::raft::error::{Error, Result};

/// Fails if a group of the application has voted or committed.
pub(super) fn check_log_is_unused(log: &RaftLog) -> Result<()> {
    let is_of_host = LostData::is_of_host(&**log.wal().disk())?;
    for storage in log.groups().into_iter().filter_map(|id| log.group(id)) {
        // A host is safe on a new log. Its backup lacks the host's directory, and is marked.
        let may_be_hosted = is_of_host || storage.recovered().forgotten.is_some();
        if may_be_hosted && !storage.has_member_id()? {
            continue;
        }
        check_group_is_unused(&storage)?;
    }
    Ok(())
}

/// Fails if the group has voted or committed.
pub(super) fn check_group_is_unused(storage: &GroupStorage) -> Result<()> {
    let state = storage.recovered();
    if state.vote != 0 || has_committed(&state, storage.has_member_id()?) {
        let dir = storage.shared().wal().disk().path().to_owned();
        return Err(Error::NotFirstStart { dir, group: storage.id() });
    }
    Ok(())
}

/// A group that was [created behind an entry](RaftLog::create_group_behind) has that commit index
/// before any member has started on it.
fn has_committed(state: &Recovered, has_started: bool) -> bool {
    let is_as_created = state.commit < state.first_index && state.snapshot.is_none() && !has_started;
    state.commit > 0 && !is_as_created
}
