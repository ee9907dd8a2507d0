//! Plans a forced recovery: validates the new members and builds the entries to append.

use std::ops::RangeInclusive;
use std::time::{SystemTime, UNIX_EPOCH};

use ::raft::eraftpb::{ConfChangeV2, ConfState, Entry, EntryType};

use super::error::{RecoverError, RecoverResult};
use super::membership_changes::{Members, NewMembers, all, sorted, steps};
use super::replica_state::{RECOVERY_CONTEXT, Replica};
use crate::format::crc32;
use crate::groups;
use crate::raft::error::Error;
use crate::raft::store::codec::conf_change::encode_change;
use crate::raft::store::state::ForcedConf;

/// The plan for recovering one group on one replica. Creating it changes nothing.
#[derive(Clone, Debug, PartialEq)]
pub struct Recovery {
    replica: Replica,
    node: u64,
    term: u64,
    entries: Vec<Entry>,
    forced: ForcedConf,
}

impl Replica {
    /// Plans the recovery of the group with this replica, which must be the most advanced one of
    /// the survivors.
    ///
    /// # Errors
    /// All of [`RecoverError`].
    pub fn recovery(&self, members: &NewMembers) -> RecoverResult<Recovery> {
        let node = self.check(members)?;
        let group = self.group;
        let term = self.next_term(node, members)?;
        let exhausted = |index| RecoverError::Storage(Error::IndexExhausted { group, index });
        let unusable = |_| Error::UnusableConfState {
            group,
            index: self.state.conf_state_index,
            why: "raft does not accept its configuration",
        };
        let mut after = Members::of(&self.members).map_err(unusable)?;
        let mut entries = Vec::new();
        let mut index = self.state.last_index;
        for change in steps(&self.members, members) {
            index = index.checked_add(1).ok_or_else(|| exhausted(index))?;
            let entry = self.entry(index, term, change, members);
            after.apply(&entry);
            entries.push(entry);
        }
        let unix_time = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
        let after = after.state();
        // A recovery that is only repeated in a copy must not forget the size that the group had.
        let repeated =
            self.state.forced_conf.as_ref().filter(|it| it.after == self.members && it.after == after);
        let before = repeated.map_or(&self.members, |earlier| &earlier.before).clone();
        if sorted(after.get_voters().to_vec()) != members.voters || !after.get_voters_outgoing().is_empty() {
            let wrong = groups::Error::internal("the configuration changes do not lead to the new members");
            return Err(Error::from(wrong).into());
        }
        let forced = ForcedConf { index, term, unix_time, before, after };
        Ok(Recovery { replica: self.clone(), node, term, entries, forced })
    }

    /// Validates the new members. Returns this replica's node id.
    fn check(&self, members: &NewMembers) -> RecoverResult<u64> {
        let group = self.group;
        let voters = &members.voters;
        let non_members: Vec<u64> = voters.iter().copied().filter(|id| !self.can_vote(*id)).collect();
        if voters.is_empty() {
            return Err(RecoverError::NoVoters { group });
        }
        if self.has_quorum(voters) && !members.are_restored {
            return Err(RecoverError::QuorumRemains { group, voters: self.committed.get_voters().to_vec() });
        }
        let last = self.state.last_index;
        if last < self.state.conf_state_index {
            return Err(RecoverError::CatchingUp { group, last, needed: self.state.conf_state_index });
        }
        if !non_members.is_empty() {
            return Err(RecoverError::NotMembers { group, ids: non_members, members: all(&self.members) });
        }
        let node = self.node.ok_or(RecoverError::NodeUnknown { group })?;
        if !voters.contains(&node) {
            return Err(RecoverError::NodeIsNoVoter { group, node, voters: voters.clone() });
        }
        let learners = self.members.get_learners();
        let wrong = |id: &u64| !learners.contains(id) || voters.contains(id);
        let ids: Vec<u64> = members.dropped_learners.iter().copied().filter(wrong).collect();
        if !ids.is_empty() {
            return Err(RecoverError::NotLearners { group, ids, learners: learners.to_vec() });
        }
        Ok(node)
    }

    /// Chooses a term that no leader has used. Elections increment the term by one; a recovery
    /// increments its upper 32 bits. The lower 32 bits are a hash of everything that can
    /// distinguish two recoveries of a group. The log's UUID alone is not enough, because nodes
    /// restored from the same archive share it. Only the directory tells two restores of one backup
    /// apart.
    fn next_term(&self, node: u64, members: &NewMembers) -> RecoverResult<u64> {
        let exhausted = RecoverError::TermExhausted { group: self.group, term: self.state.term };
        let upper = (self.state.term.max(self.state.last_term) >> 32).checked_add(1);
        let upper = upper.filter(|upper| *upper < u64::from(u32::MAX)).ok_or(exhausted)?;
        let NewMembers { voters, dropped_learners, .. } = members;
        let log = self.uuid;
        let group = self.group;
        let last = self.progress();
        let mut identity = format!("{log} {group} {last:?} {node} {voters:?} {dropped_learners:?}");
        if let Some(directory) = self.directory.0 {
            identity += &directory.to_string();
        }
        Ok((upper << 32) | u64::from(crc32(identity.as_bytes())))
    }

    /// Builds an entry whose context describes the recovery, for anyone who inspects the log.
    // `Bytes` under one codec of the raft crate, `Vec<u8>` under the other.
    #[allow(clippy::useless_conversion)]
    fn entry(&self, index: u64, term: u64, mut change: ConfChangeV2, members: &NewMembers) -> Entry {
        let (last_term, last) = self.progress();
        let context = format!(
            "{RECOVERY_CONTEXT} a lost quorum after entry {last} of term {last_term}: voters {:?} become {:?}",
            self.members.get_voters(),
            members.voters
        );
        change.context = context.into_bytes().into();
        let mut entry = Entry::default();
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        entry.index = index;
        entry.term = term;
        entry.data = encode_change(&change).into();
        entry
    }
}

impl Recovery {
    /// The group.
    #[must_use]
    pub fn group(&self) -> u64 {
        self.replica.group
    }

    /// The replica that the recovery is planned for.
    #[must_use]
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// The id of the node that the recovery is planned for.
    #[must_use]
    pub fn node(&self) -> u64 {
        self.node
    }

    /// The term of the entries that the recovery appends.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.term
    }

    /// The configuration changes that the recovery appends and commits.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The configuration before and after the recovery.
    #[must_use]
    pub fn forced(&self) -> &ForcedConf {
        &self.forced
    }

    /// The members after the recovery.
    #[must_use]
    pub fn after(&self) -> &ConfState {
        &self.forced.after
    }

    /// The entries that are kept although they may never have been acknowledged. May be empty.
    #[must_use]
    pub fn uncertain(&self) -> RangeInclusive<u64> {
        self.replica.state.commit.saturating_add(1)..=self.replica.state.last_index
    }
}
