//! The consequences of a tail that recovery has truncated from the host's log.
//!
//! A torn write was never acknowledged, and is only reported. A block with a flipped bit may have
//! been, so the replicas return under new ids, and do not vote until a leader has registered them.

use seawall::raft::RaftLog;

use super::Context;
use crate::reason::TroubleReason;

impl Context {
    /// Must precede the start of every replica.
    pub(crate) fn check_truncated_tail(&self, log: &RaftLog) {
        let cuts = &log.wal().recovery().cut;
        let Some(first) = cuts.first() else { return };
        if !cuts.iter().any(|cut| cut.has_flipped_bit) {
            let problem = format!("the last write before a crash was incomplete, and was dropped: {first}");
            return self.troubles.record(TroubleReason::TruncatedTail, problem);
        }
        for group in log.groups().into_iter().filter(|group| self.has_majority_elsewhere(log, *group)) {
            self.incarnations.mark_outdated(group);
        }
        let problem = format!(
            "the last block of the log was corrupt, so this member may have lost acknowledged data. Check the \
             disk. In groups of three or more voters, it does not vote until a leader has registered it: {first}"
        );
        self.troubles.record(TroubleReason::LostData, problem);
    }

    /// Otherwise no leader could register a new replica. Nor is one needed: the other of two voters
    /// has every committed entry, and an only voter has nobody to catch up from.
    fn has_majority_elsewhere(&self, log: &RaftLog, group: u64) -> bool {
        let voters = log.group(group).map(|storage| storage.conf_state().voters).unwrap_or_default();
        let others = voters.iter().filter(|voter| **voter != self.id).count();
        2 * others > voters.len() && self.incarnations.has_met_registry(group)
    }
}
