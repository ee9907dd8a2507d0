//! A leader's snapshot, from its admission until the log has it.
//!
//! **Invariant.** A snapshot without data is installed only if the loop's `step` has admitted it.
//! Raft keeps nothing of a message but its `Snapshot`, which does not tell an empty state from one
//! whose data is streamed.

use std::task::{Poll, Waker};

use ::raft::eraftpb::{Message, MessageType, Snapshot};
use ::raft::{Raft, StateRole};

use crate::raft::store::codec::declaration::{self, Declared};
use crate::raft::store::snapshot_thread::{Job, Outcome, PendingFile};
use crate::raft::store::storage::last;
use crate::raft::{Error, GroupStorage, ReceivedSnapshot, Result, SafeStorage, SnapshotPolicy};

/// What the loop knows about a snapshot that raft has accepted.
pub(in crate::raft) struct Admitted {
    index: u64,
    /// The index from which its members hold: see [`members_index`].
    members_index: u64,
    /// Its file, if the data was streamed, or written in the background.
    received: Option<ReceivedSnapshot>,
}

#[derive(Default)]
pub(in crate::raft) struct Incoming {
    admitted: Option<Box<Admitted>>,
    /// The file that a database is installing. Raft may accept a newer snapshot meanwhile.
    in_database: Option<ReceivedSnapshot>,
    /// The job that writes the file of raft's pending snapshot.
    pub(in crate::raft) receiving: Option<PendingFile>,
}

/// Whether a snapshot's message has come without its data. Installing it would replace the state
/// machine by an empty one.
pub(in crate::raft) fn lacks_data(message: &Message) -> bool {
    message.get_snapshot().data.is_empty() && !declaration::is(message, Declared::Empty)
}

/// The index of the state and the members in a snapshot's message. It is above the snapshot's own
/// index if the group retains its entries, and is then in `commit`, which raft does not use here.
pub(in crate::raft) fn members_index(storage: &GroupStorage, message: &Message) -> u64 {
    let index = message.get_snapshot().get_metadata().index;
    if storage.retains_entries() { index.max(message.commit) } else { index }
}

impl Admitted {
    pub(in crate::raft) fn of(
        storage: &GroupStorage,
        message: &Message,
        received: Option<ReceivedSnapshot>,
    ) -> Admitted {
        let index = message.get_snapshot().get_metadata().index;
        Admitted { index, members_index: members_index(storage, message), received }
    }
}

impl Incoming {
    pub(in crate::raft) fn admit(&mut self, admitted: Admitted) {
        self.admitted = Some(Box::new(admitted));
    }

    #[inline]
    fn admitted(&self, snapshot: &Snapshot) -> Option<&Admitted> {
        self.admitted.as_deref().filter(|admitted| admitted.index == snapshot.get_metadata().index)
    }

    #[inline]
    pub(in crate::raft) fn received(&self, snapshot: &Snapshot) -> Option<&ReceivedSnapshot> {
        self.admitted(snapshot)?.received.as_ref()
    }

    /// Keeps the file of this snapshot readable until the log has installed one.
    pub(in crate::raft) fn keep_for_database(&mut self, snapshot: &Snapshot) {
        self.in_database = self.received(snapshot).cloned();
    }

    /// The index from which the members of `snapshot` hold.
    pub(in crate::raft) fn members_index(&self, snapshot: &Snapshot) -> u64 {
        self.admitted(snapshot).map_or(snapshot.get_metadata().index, |admitted| admitted.members_index)
    }

    /// Fails for a snapshot that may lack its data.
    pub(in crate::raft) fn check(&self, storage: &GroupStorage, pending: &Snapshot) -> Result<()> {
        if pending.data.is_empty() && self.admitted(pending).is_none() {
            return Err(Error::SnapshotNotReceived {
                group: storage.id(),
                index: pending.get_metadata().index,
            });
        }
        Ok(())
    }

    pub(in crate::raft) fn is_receiving(&self) -> bool {
        self.receiving.is_some()
    }

    /// Waits for the file that is being written, if there is one.
    pub(in crate::raft) fn wait_for_file(&self) {
        self.receiving.as_ref().inspect(|job| job.finish_here());
    }

    /// Takes the outcome of the job that writes a file, if there is one.
    pub(in crate::raft) fn poll_file(&mut self, pending: &Snapshot) -> Result<Poll<()>> {
        let Some(job) = &self.receiving else { return Ok(Poll::Ready(())) };
        let Poll::Ready(outcome) = job.take_outcome() else { return Ok(Poll::Pending) };
        self.receiving = None;
        let index = pending.get_metadata().index;
        match outcome {
            Some(Outcome::Failed(e)) => return Err(e),
            // Raft may have accepted a newer snapshot meanwhile.
            Some(Outcome::Received(received)) if received.file().at.index == index => {
                let members_index = self.members_index(pending);
                self.admitted = Some(Box::new(Admitted { index, members_index, received: Some(received) }));
            }
            _ => {}
        }
        Ok(Poll::Ready(()))
    }

    /// Lets the log's snapshot thread write the file of raft's pending snapshot, if it needs one.
    pub(in crate::raft) fn write_file(
        &mut self,
        storage: &GroupStorage,
        pending: &Snapshot,
        waker: Option<&Waker>,
    ) {
        let needs_file =
            storage.snapshot_policy() == SnapshotPolicy::Kept && self.received(pending).is_none();
        if needs_file && storage.shared().has_threads() {
            let job = Job::Receive(storage.clone(), pending.clone());
            self.receiving = Some(storage.shared().snapshot_thread().submit(job, waker.cloned()));
        }
    }
}

/// Gives raft back the stored entries that follow its pending snapshot.
///
/// After `request_snapshot`, raft accepts any snapshot from its commit index on, even a late copy
/// of an earlier one, and discards the whole log. This member may have acknowledged the later
/// entries. `ReadyLoop::step` ignores such a copy, so this is for direct calls of `RawNode::step`.
#[inline]
pub(in crate::raft) fn keep_later_entries(raft: &mut Raft<SafeStorage>) -> Result<()> {
    if raft.snap().is_some() { append_stored_entries(raft) } else { Ok(()) }
}

#[cold]
fn append_stored_entries(raft: &mut Raft<SafeStorage>) -> Result<()> {
    let storage = raft.store().group();
    let kept = raft.raft_log.last_index();
    let stored = storage.read()?;
    let stored_last = last(&stored).index;
    // By log matching, the stored log then begins with raft's.
    let is_prefix = stored.term(kept) == Some(raft.raft_log.last_term());
    drop(stored);
    if is_prefix && kept < stored_last && raft.state != StateRole::Leader {
        let entries = storage.collect(kept + 1..stored_last + 1, None)?;
        raft.raft_log.append(&entries);
        // Raft may have compared a candidate's log with the shortened one.
        let grants_vote = |m: &Message| m.get_msg_type() == MessageType::MsgRequestVoteResponse && !m.reject;
        raft.msgs.retain(|message| !grants_vote(message));
    }
    // Entries that were not stored yet are gone, but their acknowledgements are still to be sent.
    let end = raft.raft_log.last_index();
    let is_untrue =
        |m: &Message| m.get_msg_type() == MessageType::MsgAppendResponse && !m.reject && m.index > end;
    raft.msgs.retain(|message| !is_untrue(message));
    Ok(())
}
