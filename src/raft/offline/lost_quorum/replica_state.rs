//! `Replica`: the on-disk state of one replica, as input to a recovery.

use std::collections::BTreeMap;

use ::raft::eraftpb::{ConfState, Entry, EntryType};

use super::directory_binding::DirectoryFingerprint;
use super::error::RecoverResult;
use super::membership_changes::{Members, all, is_quorum, sorted};
use crate::error::LogUuid;
use crate::groups::EntryKind;
use crate::groups::raft_interface::{GroupContents, Kind, MEMBER_ID};
use crate::raft::error::{Error, Missing};
use crate::raft::store::codec::conf_change::decode_change;
use crate::raft::store::codec::entry;
use crate::raft::store::log::RaftLog;
use crate::raft::store::reconcile_state_machine::check_conf_state;
use crate::raft::store::storage::Recovered;
use crate::wal::segment::SegmentReader;
use crate::{LogView, Lsn};

/// The start of the context of each entry that a recovery appends.
pub(super) const RECOVERY_CONTEXT: &str = "recovery from";

/// One replica of one group, as it is on disk.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Replica {
    /// The group.
    pub group: u64,
    /// The node that the directory is pinned to, or else the node in the options, or else the
    /// member id that the group has stored.
    pub node: Option<u64>,
    /// Whether a driver of the application has run it, and not only a host.
    #[doc(hidden)]
    pub has_member_id: bool,
    /// The replica's stored Raft state.
    pub state: Recovered,
    /// The configuration at the end of its log: the stored one, and the changes in the log after
    /// it, committed or not.
    pub members: ConfState,
    /// The indexes of the configuration changes in the log that follow the stored configuration.
    pub changes: Vec<u64>,
    /// The configuration at the commit index. Elections use it, because later changes take effect
    /// only once applied.
    pub(super) committed: ConfState,
    /// See [`Replica::replicated_progress`].
    replicated: (u64, u64),
    /// The log's UUID; an input to [`Recovery::term`](super::Recovery::term).
    pub(super) uuid: LogUuid,
    pub(super) directory: Directory,
}

/// Where a replica was read. It takes no part in comparisons, so that copies of a replica are
/// equal.
#[derive(Clone, Copy, Debug)]
pub(super) struct Directory(pub(super) Option<DirectoryFingerprint>);

impl PartialEq for Directory {
    fn eq(&self, _: &Directory) -> bool {
        true
    }
}

impl Replica {
    pub(super) fn of(
        group: u64,
        contents: &GroupContents,
        conf_changes: &ConfChanges,
        view: &LogView,
        node: Option<u64>,
        directory: Directory,
    ) -> RecoverResult<Replica> {
        let state = Recovered::of(contents);
        if state.conf_state != ConfState::default()
            && let Err(why) = check_conf_state(&state.conf_state)
        {
            return Err(Error::UnusableConfState { group, index: state.conf_state_index, why }.into());
        }
        let mut members = Members::of(&state.conf_state).map_err(|_| Error::UnusableConfState {
            group,
            index: state.conf_state_index,
            why: "raft does not accept its configuration",
        })?;
        let mut committed = members.state();
        let mut changes = Vec::new();
        for change in conf_changes.of_group(group) {
            members.apply(change);
            changes.push(change.index);
            if change.index <= state.commit {
                committed = members.state();
            }
        }
        let members = members.state();
        let mut replicated = (state.last_term, state.last_index);
        if state.forced_conf.as_ref().is_some_and(|forced| forced.index == state.last_index) {
            let mut segments = Segments { of: view.segments(), newest: None };
            replicated = segments.last_replicated(group, contents, state.last_index)?.unwrap_or(replicated);
        }
        Ok(Replica {
            group,
            node,
            has_member_id: contents.key(MEMBER_ID).is_some(),
            state,
            members,
            changes,
            committed,
            replicated,
            uuid: view.uuid(),
            directory,
        })
    }

    /// This replica once it has been copied into another member's log.
    pub(in crate::raft::offline) fn copied_to(
        &self,
        log: &RaftLog,
        directory: Option<DirectoryFingerprint>,
    ) -> Replica {
        Replica {
            node: log.node_id(),
            uuid: log.wal().uuid(),
            directory: Directory(directory),
            ..self.clone()
        }
    }

    /// The members at the commit index, and those at the end of the log.
    pub(in crate::raft::offline) fn possible_members(&self) -> Vec<u64> {
        sorted([all(&self.committed), all(&self.members)].concat())
    }

    /// Orders the replicas of a group by Raft's up-to-date rule: last term, then last index, both
    /// without an unfinished recovery. Ties go to a replica that has such a recovery, then to a
    /// voter, and then to the higher commit index.
    #[must_use]
    #[doc(hidden)]
    pub fn rank(&self) -> impl Ord + use<> {
        let is_voter = self.node.is_some_and(|node| self.members.voters.contains(&node));
        (self.replicated, self.progress(), is_voter, self.state.commit)
    }

    /// Whether a recovery on this replica can make `id` a voter. It must be a member at the end of
    /// the log, because a node that is removed there stops once it applies its removal. The
    /// exception is this replica's own node, which starts with the configuration after the
    /// recovery.
    #[must_use]
    #[doc(hidden)]
    pub fn can_vote(&self, id: u64) -> bool {
        all(&self.members).contains(&id) || (self.node == Some(id) && all(&self.committed).contains(&id))
    }

    /// Whether these nodes can continue without a recovery. They need a quorum both at the commit
    /// index, to elect a leader, and at the end of the log, to keep committing.
    #[must_use]
    #[doc(hidden)]
    pub fn has_quorum(&self, ids: &[u64]) -> bool {
        is_quorum(&self.committed, ids) && is_quorum(&self.members, ids)
    }

    /// The other voters that the uncommitted changes at the end of the log remove.
    #[must_use]
    #[doc(hidden)]
    pub fn leaving_voters(&self) -> Vec<u64> {
        let mut ids = sorted([self.committed.get_voters(), self.committed.get_voters_outgoing()].concat());
        ids.retain(|id| self.node != Some(*id) && !self.members.get_voters().contains(id));
        ids
    }

    /// The last term and last index. Among several replicas of a group, the one with the greatest
    /// value has every acknowledged entry that any of them has.
    #[must_use]
    pub fn progress(&self) -> (u64, u64) {
        (self.state.last_term, self.state.last_index)
    }

    /// Like [`Replica::progress`], without the entries of recoveries that no leader has followed.
    /// Their term is above all others, even if this replica lacks acknowledged entries.
    #[must_use]
    #[doc(hidden)]
    pub fn replicated_progress(&self) -> (u64, u64) {
        self.replicated
    }
}

/// The configuration changes that follow the stored configurations of some groups, by group and
/// index.
pub(super) struct ConfChanges(BTreeMap<(u64, u64), Entry>);

impl ConfChanges {
    /// Reads in the log's order. Group by group, each group would read the same blocks again.
    pub(super) fn read(view: &LogView, groups: &[(u64, &GroupContents)]) -> Result<ConfChanges, Error> {
        struct Unapplied {
            lsn: Lsn,
            group: u64,
            index: u64,
        }
        let mut entries = Vec::new();
        for &(group, contents) in groups {
            let state = Recovered::of(contents);
            // As in `GroupStorage::start_from`: changes up to the applied index are already in the
            // stored ConfState.
            let first = state.conf_state_index.max(state.applied).saturating_add(1).max(state.first_index);
            for index in first..=state.last_index {
                if let Some(lsn) = contents.lsn(index) {
                    entries.push(Unapplied { lsn, group, index });
                }
            }
        }
        entries.sort_unstable_by_key(|entry| entry.lsn);
        let mut segments = Segments { of: view.segments(), newest: None };
        let mut changes = BTreeMap::new();
        for Unapplied { lsn, group, index } in entries {
            if let Some(change) = segments.conf_change(group, index, lsn)? {
                changes.insert((group, index), change);
            }
        }
        Ok(ConfChanges(changes))
    }

    fn of_group(&self, group: u64) -> impl Iterator<Item = &Entry> {
        self.0.range((group, 0)..=(group, u64::MAX)).map(|(_, change)| change)
    }
}

/// Reads records by LSN.
struct Segments<'a> {
    of: &'a [SegmentReader],
    /// The segment of the previous read, which usually holds the next record too.
    newest: Option<&'a SegmentReader>,
}

impl Segments<'_> {
    /// The term and index of the last entry up to `index` that no recovery has appended.
    fn last_replicated(
        &mut self,
        group: u64,
        contents: &GroupContents,
        mut index: u64,
    ) -> Result<Option<(u64, u64)>, Error> {
        while let Some(lsn) = contents.lsn(index)
            && let Some(entry) = self.conf_change(group, index, lsn)?
            && decode_change(&entry)
                .is_ok_and(|change| change.context.starts_with(RECOVERY_CONTEXT.as_bytes()))
        {
            index -= 1;
        }
        Ok(contents.term(index).map(|term| (term, index)))
    }

    /// The entry at this LSN, if it is a configuration change.
    fn conf_change(&mut self, group: u64, index: u64, lsn: Lsn) -> Result<Option<Entry>, Error> {
        let missing = Error::Incomplete { group, index, what: Missing::Entries };
        let has = |s: &&SegmentReader| s.first_lsn() <= lsn && lsn < s.end_lsn();
        let segment = self.newest.filter(has).or_else(|| self.of.iter().find(has));
        self.newest = segment;
        let Some(segment) = segment else { return Err(missing) };
        let head = segment.read_stored(lsn)?;
        let label = head.label();
        let kind = label.and_then(Kind::of).and_then(entry_kind);
        let (Some(label), Some(kind)) = (label, kind) else {
            return Err(missing);
        };
        let content = |problem| Error::Content { group, index, lsn, problem };
        let shape = entry::Shape::of_kind(kind).map_err(content)?;
        if shape.kind == EntryType::EntryNormal {
            return Ok(None);
        }
        let record = segment.read(lsn)?;
        entry::decode(shape, index, label.extra, record.into_bytes()).map(Some).map_err(content)
    }
}

fn entry_kind(kind: Kind) -> Option<EntryKind> {
    match kind {
        Kind::Entry(kind) | Kind::Relocated(kind) => Some(kind),
        _ => None,
    }
}
