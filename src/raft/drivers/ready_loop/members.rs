//! The outcomes of configuration changes, which must be the same on every member and in every
//! replay.
//!
//! Raft restarts with the newest stored members. If a state machine then replays several changes,
//! the members between them cannot be computed again. So while more than one change follows the
//! last checkpoint, the group has a [reserved key](crate::raft::store::keys::MEMBER_HISTORY) with
//! all configurations since that checkpoint. It is written in the batch of the newest one.
//!
//! ```text
//! version u8 = 1 | for each configuration, oldest first: index varint, length varint, ConfState
//! ```

use ::raft::eraftpb::{ConfState, Entry, EntryType};
use ::raft::{RawNode, Storage};

use crate::groups::ContentProblem;
use crate::groups::raft_interface::{Cursor, Put};
use crate::raft::drivers::driving::configurations::Configurations;
use crate::raft::drivers::driving::guards::apply_change;
use crate::raft::store::codec::conf_state::{decode_conf, encode_conf};
use crate::raft::store::keys::MEMBER_HISTORY;
use crate::raft::{Error, GroupStorage, Result, WriteBatch};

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

/// The group's members as of each entry that a checkpoint or the application may ask for.
#[derive(Debug)]
pub(super) struct Members {
    configurations: Configurations,
    /// The indexes of the newest two changes, applied or ignored.
    newest_change: u64,
    previous_change: u64,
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
    pub(super) fn load(storage: &GroupStorage) -> Result<Members> {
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
        Ok(Members { configurations, newest_change, previous_change: newest_change })
    }

    /// The members as of `index`, if they are still known.
    pub(super) fn at(&self, index: u64) -> Option<&ConfState> {
        self.configurations.at(index)
    }

    /// The index from which the present members hold.
    #[inline]
    pub(super) fn newest_index(&self) -> u64 {
        self.configurations.newest_index()
    }

    #[inline]
    pub(super) fn is_stored(&self) -> bool {
        self.configurations.is_stored()
    }

    /// The outcome of the change at `index`, which raft has seen.
    pub(super) fn outcome(&self, index: u64) -> Option<ChangeOutcome> {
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

    /// Passes the changes among these committed entries to raft. A replay passes changes that the
    /// stored ConfState already includes.
    #[inline]
    pub(super) fn apply_changes<S: Storage>(&mut self, raw: &mut RawNode<S>, committed: &[Entry]) {
        for entry in committed.iter().filter(|entry| entry.get_entry_type() != EntryType::EntryNormal) {
            if entry.index <= self.newest_index() {
                continue;
            }
            self.previous_change = self.newest_change;
            self.newest_change = self.newest_change.max(entry.index);
            match apply_change(raw, entry) {
                Ok(members) => self.configurations.push(entry.index, members),
                Err(why) => {
                    let logger = &raw.raft.raft_log.unstable.logger;
                    slog::warn!(logger, "ignoring the configuration change at {}: {}", entry.index, why);
                }
            }
        }
    }

    /// Adds the members of a snapshot that the log has installed. Earlier changes may still wait to
    /// be handed out, so their outcomes stay.
    pub(super) fn note_snapshot(&mut self, index: u64, members: ConfState) {
        self.configurations.push(index, members);
        self.configurations.set_stored(index);
    }

    /// Drops the configurations that only entries up to `index` need.
    pub(super) fn forget_up_to(&mut self, index: u64) {
        self.configurations.forget_below(index);
    }

    /// Stages the newest members, unless they are stored. A replay starts after `checkpoint`.
    pub(super) fn stage(
        &self,
        batch: &mut WriteBatch,
        storage: &GroupStorage,
        checkpoint: u64,
    ) -> Result<()> {
        let Some((index, members)) = self.configurations.unstored() else { return Ok(()) };
        let group = storage.id();
        batch.set_conf_state(group, index, members)?;
        if self.previous_change > checkpoint {
            batch.put(group, MEMBER_HISTORY, &self.encode())
        } else if storage.shared().log().get(group, MEMBER_HISTORY)?.is_some() {
            batch.delete(group, MEMBER_HISTORY)
        } else {
            Ok(())
        }
    }

    /// Records that the batch of [`Members::stage`] was submitted.
    pub(super) fn set_stored(&mut self) {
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
    use std::sync::Arc;

    use super::*;
    use crate::io::sim::SimDisk;
    use crate::raft::RaftOptions;

    const GOLDEN: [u8; 21] = [1, 0, 7, 1, 0, 1, 1, 0, 0, 0, 0xac, 2, 8, 1, 0, 1, 1, 1, 2, 0, 0];

    #[test]
    fn the_bytes_of_a_history_never_change() {
        let mut configurations = Configurations::new(0, ConfState::from((vec![1], vec![])));
        configurations.push(300, ConfState::from((vec![1], vec![2])));
        let members = Members { configurations, newest_change: 300, previous_change: 0 };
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
        let refused = Members::load(&storage).unwrap_err();
        assert!(matches!(refused, Error::Content { problem: ContentProblem::UnknownVersion(2), .. }));
    }
}
