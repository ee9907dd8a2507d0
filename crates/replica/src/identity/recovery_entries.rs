//! Finds the end of the log as it was before `seawall recover` appended to it.

use seawall::raft::GroupStorage;
use seawall::raft::lost_quorum::ForcedConf;
use seawall::raft::raft::eraftpb::EntryType;
use seawall::raft::raft::{GetEntriesContext, Storage as _};

use crate::util::fork::EntryId;
use crate::wire::protobuf::decode_conf_change;

/// The start of the description that each entry of a recovery has as its context.
const RECOVERY_CONTEXT: &[u8] = b"recovery from";

/// The last entry that a leader has written, if the log ends with a recovery that has kept a
/// majority of the voters. If the log no longer shows that entry, the result has the index 0.
pub(crate) fn last_of_majority(storage: &GroupStorage, forced: &ForcedConf) -> Option<EntryId> {
    let voters = &forced.before.voters;
    let kept = voters.iter().filter(|voter| forced.after.voters.contains(voter)).count();
    if 2 * kept <= voters.len() || storage.last_index() != Ok(forced.index) {
        return None;
    }
    // An operator may have run the command several times.
    let mut index = forced.index;
    while is_of_recovery(storage, index) {
        index -= 1;
    }
    match storage.term(index) {
        Ok(term) if term != forced.term => Some(EntryId { term, index }),
        _ => Some(EntryId::default()),
    }
}

fn is_of_recovery(storage: &GroupStorage, index: u64) -> bool {
    if !storage.first_index().is_ok_and(|first| first <= index) {
        return false;
    }
    let entries = storage.entries(index, index + 1, None, GetEntriesContext::empty(false));
    let Some(entry) = entries.iter().flatten().next() else { return false };
    entry.get_entry_type() == EntryType::EntryConfChangeV2
        && decode_conf_change(&entry.data).is_some_and(|change| change.context.starts_with(RECOVERY_CONTEXT))
}
