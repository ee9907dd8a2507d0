//! Binds each group to the id of its member, so that no other member starts on its votes and
//! entries.
//!
//! **Invariant.** A group has a stored member id no later than its first vote or entry. That id is
//! in the group's key [`MEMBER_ID`]. A host has only its log's node id, so the key also tells the
//! application's groups from the host's.
//!
//! * A `RawNode` that the application has created itself shows its id only in its messages, and
//!   when it becomes the leader. The batch that stores that Ready checks and stores the id. A bare
//!   HardState shows no id, so the store refuses one after `RawNode::new`, unless the open has
//!   checked a node id.
//! * The key is submitted without a sync. Every later write of the group follows it in the log, so
//!   a crash that loses the key loses those writes too.
//! * A full disk refuses the key, which must not use the reserve. The driver starts regardless,
//!   because it may have to compact, and the key joins the group's next vote or entry.
//! * An open gives a log its node id only if no group belongs to another member. The node id can
//!   therefore overrule the keys, which the restore of a whole cluster from one archive relies on.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};

use ::raft::eraftpb::{ConfState, Message, MessageType};
use ::raft::{INVALID_ID, Ready, StateRole};
use parking_lot::Mutex;

use super::codec::state_fields;
use super::storage::GroupStorage;
use crate::Flush;
use crate::groups::raft_interface::{Cursor, GroupContents, MEMBER_ID};
use crate::groups::{self, ContentProblem, Group};
use crate::raft::error::{Error, Result, StartProblem};

const VERSION: u8 = 1;

pub(in crate::raft) fn encode(id: u64) -> Vec<u8> {
    [&[VERSION][..], &id.to_le_bytes()].concat()
}

fn decode(bytes: &[u8]) -> Result<u64, ContentProblem> {
    let mut cursor = Cursor::new(bytes);
    let version = cursor.u8()?;
    if version != VERSION {
        return Err(ContentProblem::UnknownVersion(version.into()));
    }
    let id = cursor.u64()?;
    cursor.finish()?;
    Ok(id)
}

/// The id in the group's key.
pub(in crate::raft) fn stored_member(group: u64, contents: &GroupContents) -> Result<Option<u64>> {
    let Some(bytes) = contents.key(MEMBER_ID) else { return Ok(None) };
    match decode(bytes) {
        Ok(id) => Ok(Some(id)),
        Err(problem) => Err(Error::Content { group, index: 0, lsn: contents.state_lsn(), problem }),
    }
}

/// Fails if the group's key names another member than `id`.
pub(in crate::raft) fn check_member(group: u64, contents: &GroupContents, id: u64) -> Result<()> {
    let Some(owner) = stored_member(group, contents)? else { return Ok(()) };
    // After a loss of unknown extent, the member learns from its leader how far it must catch up
    // before it votes. That protects any member, so all can be restored from one backup.
    let forgotten = state_fields::fixed_of(contents.state()).forgotten;
    let awaits_leader = forgotten.is_some_and(|forgotten| !forgotten.is_final);
    if owner == id || awaits_leader {
        return Ok(());
    }
    Err(other_node(group, id, owner))
}

fn other_node(group: u64, configured: u64, owner: u64) -> Error {
    Error::CannotStart { group, problem: StartProblem::OtherNode { configured, owner } }
}

/// Fails unless the member `id` may run the group, in a log with the node id `owner`.
pub(super) fn check_runs(group: u64, contents: &GroupContents, owner: Option<u64>, id: u64) -> Result<()> {
    match owner {
        Some(owner) if owner != id => Err(other_node(group, id, owner)),
        Some(_) => Ok(()),
        None => check_member(group, contents, id),
    }
}

/// The member whose Ready this is, if the Ready tells.
pub(super) fn member_of(ready: &Ready) -> Option<u64> {
    if let Some(soft) = ready.ss()
        && soft.raft_state == StateRole::Leader
    {
        return Some(soft.leader_id);
    }
    // A forwarded request names its original sender, or the next leader.
    let is_forwarded = |message: &Message| {
        matches!(
            message.get_msg_type(),
            MessageType::MsgPropose | MessageType::MsgReadIndex | MessageType::MsgTransferLeader
        )
    };
    let mut messages = ready.persisted_messages().iter().chain(ready.messages());
    messages.find(|message| !is_forwarded(message)).map(|message| message.from)
}

/// Whether the application has taken the messages of a Ready that names no member. Raft tells a
/// peer of each vote, entry and snapshot, unless the member is the only voter.
pub(super) fn lacks_its_messages(ready: &Ready, members: &ConfState) -> bool {
    let vote = ready.hs().map(|hard| hard.vote).filter(|&vote| vote != INVALID_ID);
    let has_news = vote.is_some() || !ready.entries().is_empty() || !ready.snapshot().is_empty();
    let is_only_voter = members.voters_outgoing.is_empty()
        && matches!(members.voters[..], [only] if vote.is_none_or(|vote| vote == only));
    has_news && !is_only_voter
}

/// The term in which a Ready's messages grant or request a vote.
pub(super) fn term_of_vote(ready: &Ready) -> Option<u64> {
    let is_vote = |message: &&Message| match message.get_msg_type() {
        MessageType::MsgRequestVote => true,
        MessageType::MsgRequestVoteResponse => !message.reject,
        _ => false,
    };
    ready.persisted_messages().iter().filter(is_vote).map(|vote| vote.term).min()
}

pub(super) fn stage(batch: &mut groups::WriteBatch, group: u64, id: u64) -> groups::Result<()> {
    batch.allow_exceeding_key_limit();
    batch.put(group, MEMBER_ID, &encode(id))
}

impl GroupStorage {
    /// Whether the application has run this group, and not only a host.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    #[doc(hidden)]
    pub fn has_member_id(&self) -> Result<bool> {
        Ok(self.as_group().has_member_id()?)
    }

    /// Makes sure that this group belongs to the member `id`. Every start calls this before it
    /// writes. It waits for no sync.
    pub(in crate::raft) fn bind_member(&self, id: u64, is_hosted: bool) -> Result<()> {
        let group = self.id();
        let shared = self.shared();
        let stored = stored_member(group, &*self.read()?)?;
        let owner = shared.wal().owner();
        check_runs(group, &*self.read()?, owner, id)?;
        shared.unidentified().remove(group);
        if is_hosted && owner.is_some() && stored.is_none() {
            return Ok(());
        }
        let deferred = shared.deferred_member_ids();
        deferred.remove(group);
        if stored == Some(id) {
            return Ok(());
        }
        let mut batch = shared.log().batch();
        stage(&mut batch, group, id)?;
        match shared.log().submit_with(batch, Flush::WithNext) {
            Ok(_ticket) => {}
            Err(e) if e.is_full() => deferred.insert(self.as_group().clone(), id),
            Err(e) => return Err(e.into()),
        }
        Ok(())
    }
}

/// The groups on which the application may have called `RawNode::new`, and whose member has not
/// shown its id yet. `None` if the open has named a node id, which then holds for all groups.
#[derive(Debug)]
pub(super) struct Unidentified(Option<Mutex<HashSet<u64>>>);

impl Unidentified {
    pub(super) fn new(node_id: Option<u64>) -> Self {
        Unidentified(if node_id.is_none() { Some(Mutex::default()) } else { None })
    }

    pub(super) fn insert(&self, group: u64) {
        if let Some(groups) = &self.0 {
            groups.lock().insert(group);
        }
    }

    pub(super) fn remove(&self, group: u64) {
        if let Some(groups) = &self.0 {
            groups.lock().remove(&group);
        }
    }

    pub(super) fn has(&self, group: u64) -> bool {
        self.0.as_ref().is_some_and(|groups| groups.lock().contains(&group))
    }
}

/// The member ids that a full disk has refused.
#[derive(Debug, Default)]
pub(super) struct DeferredMemberIds {
    /// Whether `by_group` has any, so that an append need not take its lock.
    has_any: AtomicBool,
    by_group: Mutex<HashMap<u64, Deferred>>,
}

#[derive(Debug)]
struct Deferred {
    /// Unlike the group's id, this handle does not refer to a later group with that id.
    group: Group,
    member: u64,
}

impl DeferredMemberIds {
    fn insert(&self, group: Group, member: u64) {
        let mut by_group = self.by_group.lock();
        by_group.insert(group.id(), Deferred { group, member });
        self.has_any.store(true, Ordering::Release);
    }

    fn remove(&self, group: u64) {
        let mut by_group = self.by_group.lock();
        by_group.remove(&group);
        self.has_any.store(!by_group.is_empty(), Ordering::Release);
    }

    #[inline]
    pub(super) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Acquire)
    }

    /// Adds the group's id to a batch with a vote or an entry. The id stays deferred until a later
    /// call finds it stored, because the batch may be refused too.
    #[cold]
    pub(super) fn stage_into(&self, batch: &mut groups::WriteBatch, group: u64) -> Result<()> {
        let deferred = self.by_group.lock().get(&group).map(|it| (it.group.clone(), it.member));
        let Some((handle, member)) = deferred else { return Ok(()) };
        let is_needed = match handle.read() {
            Ok(contents) => stored_member(group, &contents)? != Some(member),
            Err(_removed) => false,
        };
        if is_needed {
            stage(batch, group, member)?;
        } else {
            self.remove(group);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::sync::Arc;

    use super::*;
    use crate::io::sim::SimDisk;
    use crate::raft::RaftOptions;

    /// Unit tests have a limit that they can reach quickly.
    #[test]
    fn the_id_is_stored_even_at_the_limit_of_the_keys() {
        let log = RaftOptions::new().first_start(true).open_on(Arc::new(SimDisk::new())).unwrap();
        let storage = log.create_group(7, (vec![1, 2, 3], vec![]).into()).unwrap();
        let put = |key: u64| {
            let mut batch = log.batch();
            batch.put(7, &key.to_be_bytes(), b"").unwrap();
            log.commit(batch)
        };
        let refused = (0..).find_map(|key| put(key).err()).unwrap();
        assert_matches!(refused, Error::KeyLimit { .. });
        storage.bind_member(3, false).unwrap();
        storage.bind_member(2, false).unwrap_err();
    }

    #[test]
    fn the_bytes_of_a_member_id_never_change() {
        const GOLDEN: [u8; 9] = [1, 0x2c, 1, 0, 0, 0, 0, 0, 0];
        assert_eq!(encode(300), GOLDEN);
        assert_eq!(decode(&GOLDEN), Ok(300));
        assert_eq!(decode(&[VERSION + 1]), Err(ContentProblem::UnknownVersion(2)));
    }
}
