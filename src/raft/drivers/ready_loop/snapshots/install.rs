//! Installs a leader's snapshot for a database: in the database first, then in the log.
//!
//! ```text
//! raft has a pending snapshot
//!   └─> Announcing         a record of the intent is written to the log
//!         │ it is durable
//!         v
//!       InDatabase         the driver hands out the snapshot
//!         │ the application reports it as durable
//!         v
//!       Installed          the Ready is taken, and the snapshot is installed in the log
//! ```
//!
//! The group takes no Ready meanwhile, because everything in that Ready follows the snapshot.
//! Nothing has been acknowledged at this point.
//!
//! After a crash, the log may hold the announcement, and the database either has the snapshot or
//! does not. If it does not, nothing has changed, and the leader sends a snapshot again. If it
//! does, [`GroupStorage::finish_snapshot`] completes the installation at the next start. The
//! opposite order could not be recovered: a log that starts after the database's position lacks
//! the entries to replay.
//!
//! [`GroupStorage::finish_snapshot`]: crate::raft::GroupStorage::finish_snapshot

use ::raft::eraftpb::{Snapshot, SnapshotMetadata};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Announcing,
    InDatabase,
    Installed,
}

/// The installation in progress, if there is one.
#[derive(Debug, Default)]
pub(in crate::raft) struct Install(Option<(Phase, SnapshotMetadata)>);

/// A driver's next step for raft's pending snapshot.
#[derive(Debug)]
pub(in crate::raft) enum Step {
    /// Write the announcement, and then call [`Install::begin`].
    Announce,
    Wait,
    /// Take the Ready, and call [`Install::finish`] once it is submitted.
    TakeReady,
    /// The database has installed this snapshot, but raft has accepted a newer one meanwhile, and
    /// will never return the older one in a Ready. Install it in the log before its announcement is
    /// replaced, and call [`Install::finish`].
    FinishOlder(SnapshotMetadata),
}

impl Install {
    pub(in crate::raft) fn next_step(&self, pending: &Snapshot) -> Step {
        match &self.0 {
            None => Step::Announce,
            Some((Phase::Announcing | Phase::InDatabase, _)) => Step::Wait,
            Some((Phase::Installed, metadata)) if metadata.index == pending.get_metadata().index => {
                Step::TakeReady
            }
            Some((Phase::Installed, older)) => Step::FinishOlder(older.clone()),
        }
    }

    pub(in crate::raft) fn is_in_progress(&self) -> bool {
        self.0.is_some()
    }

    /// Whether the database was given a snapshot, and has not confirmed it yet.
    pub(in crate::raft) fn is_in_database(&self) -> bool {
        matches!(self.0, Some((Phase::InDatabase, _)))
    }

    /// Records that the announcement was submitted.
    pub(in crate::raft) fn begin(&mut self, metadata: SnapshotMetadata) {
        debug_assert!(self.0.is_none(), "two snapshots are announced at once");
        self.0 = Some((Phase::Announcing, metadata));
    }

    /// Records that the announcement is durable. Returns whether to hand out `pending`. If raft has
    /// accepted another snapshot meanwhile, that one needs an announcement of its own.
    pub(in crate::raft) fn announced(&mut self, pending: &Snapshot) -> bool {
        debug_assert!(matches!(self.0, Some((Phase::Announcing, _))));
        let announced = self.0.take().filter(|(_, metadata)| metadata.index == pending.get_metadata().index);
        self.0 = announced.map(|(_, metadata)| (Phase::InDatabase, metadata));
        self.0.is_some()
    }

    /// Records that the database is durable up to `index`. Returns whether that covers a snapshot
    /// which it was given, and which the log lacks.
    pub(in crate::raft) fn confirm(&mut self, index: u64) -> bool {
        match &mut self.0 {
            Some((phase, metadata)) if *phase != Phase::Announcing && index >= metadata.index => {
                *phase = Phase::Installed;
                true
            }
            _ => false,
        }
    }

    /// Records that the log has installed a snapshot. Returns whether the database has it already.
    pub(in crate::raft) fn finish(&mut self) -> bool {
        let finished = self.0.take();
        debug_assert!(
            matches!(finished, None | Some((Phase::Installed, _))),
            "the log is ahead of the database"
        );
        finished.is_some()
    }
}
