//! The outcomes of configuration changes, which must be the same on every member and in every
//! replay.
//!
//! Raft restarts with the newest stored members. If a state machine then replays several changes,
//! the members between them cannot be computed again. So while more than one change follows the
//! last checkpoint, the group has a [reserved key](crate::raft::store::keys::MEMBER_HISTORY) with
//! all configurations since that checkpoint. It is written in the batch of the newest one. A member
//! whose [`removal`] may have to be reported after a restart has that key too.
//!
//! ```text
//! version u8 = 1 | for each configuration, oldest first: index varint, length varint, ConfState
//! ```

mod configurations;
pub(super) mod joining;
pub(super) mod removal;

use std::collections::VecDeque;

use ::raft::RawNode;
use ::raft::eraftpb::{ConfState, Entry, EntryType};

use self::configurations::Configurations;
use self::removal::Removal;
use crate::groups::raft_interface::{Cursor, Put};
use crate::groups::{ContentProblem, Position};
use crate::raft::store::codec::conf_state::{decode_conf, encode_conf};
use crate::raft::store::keys::MEMBER_HISTORY;
use crate::raft::store::raft_rules::{ChangeError, apply_change};
use crate::raft::store::storage::Face;
use crate::raft::{Error, GroupStorage, Result, SafeStorage, WriteBatch};

const VERSION: u8 = 1;

/// The most configurations that are stored. The loop asks for a checkpoint after each change, so
/// there are seldom more than three.
const MAX_STORED: usize = 100;

/// The effect of a committed configuration change: see
/// [`ReadyLoop::change_outcome`](super::ReadyLoop::change_outcome).
#[derive(Clone, Debug, PartialEq)]
pub enum ChangeOutcome {
    /// Raft has applied the change. These are the members right after it, in ascending order.
    Applied(ConfState),
    /// The change did not fit the members, as the removal of the last voter does not. It had no
    /// effect.
    Ignored,
}

#[derive(Debug)]
pub(in crate::raft) struct IgnoredChange {
    pub(in crate::raft) at: Position,
    pub(in crate::raft) why: ChangeError,
}

/// The group's members as of each entry that a checkpoint or the application may ask for.
#[derive(Debug)]
pub(in crate::raft) struct Members {
    configurations: Configurations,
    /// The indexes of the newest two changes, applied or ignored.
    newest_change: u64,
    previous_change: u64,
    /// The committed changes that are not applied yet, oldest first.
    unapplied: VecDeque<Entry>,
    pub(in crate::raft) removal: Removal,
}

fn decode(bytes: &[u8]) -> Result<Option<Configurations>, ContentProblem> {
    let mut cursor = Cursor::new(bytes);
    let mut configurations: Option<Configurations> = None;
    let version = cursor.u8()?;
    if version != VERSION {
        return Err(ContentProblem::UnknownVersion(u32::from(version)));
    }
    while !cursor.is_empty() {
        let index = cursor.varint()?;
        let len = usize::try_from(cursor.varint()?).map_err(|_| ContentProblem::Short)?;
        let members = decode_conf(cursor.bytes(len)?)?;
        match &mut configurations {
            Some(earlier) if index < earlier.newest_index() => return Ok(None),
            Some(earlier) => earlier.push(index, members),
            None => configurations = Some(Configurations::new(index, members)),
        }
    }
    Ok(configurations)
}

impl Members {
    pub(in crate::raft) fn load(storage: &GroupStorage, id: u64) -> Result<Members> {
        let stored = storage.recovered();
        let index = stored.conf_state_index;
        let key = storage.shared().log().get(storage.id(), MEMBER_HISTORY)?;
        let history = match key.as_deref().map(decode) {
            Some(Err(problem @ ContentProblem::UnknownVersion(_))) => {
                let lsn = storage.read()?.state_lsn();
                return Err(Error::Content { group: storage.id(), index, lsn, problem });
            }
            Some(Ok(history)) => history,
            // Without the history, only the outcomes of replayed changes are unknown.
            Some(Err(_)) | None => None,
        };
        // Another driver, or an earlier release, may have changed the members since.
        let history = history.filter(|history| history.newest_index() == index);
        let mut configurations = history.unwrap_or_else(|| Configurations::new(index, stored.conf_state));
        configurations.set_stored(index);
        // An ignored change may precede the state machine's position, where the loop cannot see it.
        let newest_change = index.max(stored.applied);
        let mut removal = Removal::default();
        for ((_, before), (index, after)) in configurations.iter().zip(configurations.iter().skip(1)) {
            removal.note_change(id, before, after, index);
        }
        Ok(Members {
            configurations,
            newest_change,
            previous_change: newest_change,
            unapplied: VecDeque::new(),
            removal,
        })
    }

    /// The members as of `index`, if they are still known.
    pub(in crate::raft) fn at(&self, index: u64) -> Option<&ConfState> {
        self.configurations.at(index)
    }

    /// The index from which the present members hold.
    #[inline]
    pub(in crate::raft) fn newest_index(&self) -> u64 {
        self.configurations.newest_index()
    }

    #[inline]
    pub(in crate::raft) fn is_stored(&self) -> bool {
        self.configurations.is_stored()
    }

    /// The outcome of the change at `index`, which raft has seen.
    pub(in crate::raft) fn outcome(&self, index: u64) -> Option<ChangeOutcome> {
        let (from, members) = self.configurations.iter().rfind(|(from, _)| *from <= index)?;
        if from < index {
            return Some(ChangeOutcome::Ignored);
        }
        let mut members = members.clone();
        let ConfState { voters, learners, voters_outgoing, learners_next, .. } = &mut members;
        for ids in [voters, learners, voters_outgoing, learners_next] {
            ids.sort_unstable();
        }
        Some(ChangeOutcome::Applied(members))
    }

    /// Keeps the changes among these entries for [`Members::apply_up_to`]. Returns whether any
    /// change waits.
    #[inline]
    pub(in crate::raft) fn note_committed(&mut self, committed: &[Entry]) -> bool {
        for entry in committed.iter().filter(|entry| entry.get_entry_type() != EntryType::EntryNormal) {
            self.unapplied.push_back(entry.clone());
        }
        !self.unapplied.is_empty()
    }

    /// Passes the changes up to `index` to raft, and returns those that it has ignored.
    pub(in crate::raft) fn apply_up_to(
        &mut self,
        raw: &mut RawNode<SafeStorage>,
        index: u64,
    ) -> Vec<IgnoredChange> {
        let mut ignored = Vec::new();
        while self.unapplied.front().is_some_and(|entry| entry.index <= index)
            && let Some(entry) = self.unapplied.pop_front()
        {
            // The stored members include a replayed change, and raft has those of a snapshot as
            // soon as it accepts that.
            if entry.index <= self.newest_index() || raw.snap().is_some() {
                continue;
            }
            self.previous_change = self.newest_change;
            self.newest_change = self.newest_change.max(entry.index);
            match apply_change(raw, &entry) {
                Ok(members) => {
                    self.note_removal(raw.raft.id, entry.index, &members);
                    self.configurations.push(entry.index, members);
                }
                Err(why) => {
                    ignored
                        .push(IgnoredChange { at: Position { index: entry.index, term: entry.term }, why });
                }
            }
        }
        ignored
    }

    /// Begins again with the members of a snapshot, which the log has stored.
    pub(in crate::raft) fn note_snapshot(&mut self, id: u64, index: u64, members: &ConfState) {
        self.note_removal(id, index, members);
        self.configurations = Configurations::new(index, members.clone());
    }

    fn note_removal(&mut self, id: u64, index: u64, members: &ConfState) {
        if let Some(before) = self.configurations.at(u64::MAX) {
            self.removal.note_change(id, before, members, index);
        }
    }

    pub(in crate::raft) fn shrink_to_fit(&mut self) {
        self.configurations.shrink_to_fit();
        self.unapplied.shrink_to_fit();
    }

    /// Drops the configurations that only entries up to `index` need.
    pub(in crate::raft) fn forget_up_to(&mut self, index: u64) {
        self.configurations.forget_below(index);
    }

    /// Stages the newest members, unless they are stored. A replay starts after `checkpoint`.
    pub(in crate::raft) fn stage(
        &self,
        batch: &mut WriteBatch,
        storage: &GroupStorage,
        checkpoint: u64,
        face: Face,
    ) -> Result<()> {
        let Some((index, members)) = self.configurations.unstored() else { return Ok(()) };
        let group = storage.id();
        batch.set_conf_state(group, index, members)?;
        // A `Node` reports a removal apart from its entry, so a replay would not repeat the report.
        // A host, whose groups have no member id, keeps a record of its own.
        let reports_again = self.removal.is_confirmed() && face == Face::Node && storage.has_member_id()?;
        if self.previous_change > checkpoint || self.removal.unconfirmed().is_some() || reports_again {
            // A refusal would stop the group at this change for good.
            batch.allow_exceeding_key_limit();
            batch.put(group, MEMBER_HISTORY, &self.encode())
        } else if storage.shared().log().get(group, MEMBER_HISTORY)?.is_some() {
            batch.delete(group, MEMBER_HISTORY)
        } else {
            Ok(())
        }
    }

    /// Records that the batch of [`Members::stage`] was submitted.
    pub(in crate::raft) fn set_stored(&mut self) {
        self.configurations.set_stored(self.newest_index());
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        let too_old = self.configurations.iter().count().saturating_sub(MAX_STORED);
        for (index, members) in self.configurations.iter().skip(too_old) {
            let members = encode_conf(members);
            out.put_varint(index);
            out.put_varint(members.len() as u64);
            out.put(&members);
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::sync::Arc;

    use super::*;
    use crate::io::sim::SimDisk;
    use crate::raft::RaftOptions;

    const GOLDEN: [u8; 21] = [1, 0, 7, 1, 0, 1, 1, 0, 0, 0, 0xac, 2, 8, 1, 0, 1, 1, 1, 2, 0, 0];

    #[test]
    fn the_bytes_of_a_history_never_change() {
        let mut configurations = Configurations::new(0, ConfState::from((vec![1], vec![])));
        configurations.push(300, ConfState::from((vec![1], vec![2])));
        let unapplied = VecDeque::new();
        let members = Members {
            configurations,
            newest_change: 300,
            previous_change: 0,
            unapplied,
            removal: Removal::default(),
        };
        assert_eq!(members.encode(), GOLDEN);
        assert!(decode(&GOLDEN).unwrap().unwrap().iter().eq(members.configurations.iter()));
    }

    #[test]
    fn a_newer_history_is_refused() {
        let log = RaftOptions::new().first_start(true).open_on(Arc::new(SimDisk::new())).unwrap();
        let storage = log.create_group(7, ConfState::from((vec![1], vec![]))).unwrap();
        let mut batch = log.batch();
        batch.put(7, MEMBER_HISTORY, &[VERSION + 1]).unwrap();
        log.commit(batch).unwrap();
        let refused = Members::load(&storage, 1).unwrap_err();
        assert_matches!(refused, Error::Content { problem: ContentProblem::UnknownVersion(2), .. });
    }
}
