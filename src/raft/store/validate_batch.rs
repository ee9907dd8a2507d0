//! Validates batch operations against Raft's invariants before anything is staged.
//!
//! A [`View`] is a group's state as a batch sees it: the state when the batch first touched the
//! group, plus the batch's changes. Each method either returns an error and changes nothing, or
//! updates the view exactly as the group will be updated. Terms of entries are looked up in the
//! batch's draft, the `groups` layer's record of the changes that the batch will make.

use ::raft::eraftpb::{ConfState, Entry};

use super::codec::state_fields;
use super::state::{Durable, Fixed, Forgotten, Hard, SnapshotRef, Snapshots};
use crate::groups::Position;
use crate::groups::raft_interface::GroupContents;
use crate::raft::error::{ContentProblem, Error, Missing, Result};

/// Looks up the term of an entry, as it is before the operation being checked.
pub(crate) type TermAt<'a> = &'a dyn Fn(u64) -> Option<u64>;

/// The bounds of a group's log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extent {
    group: u64,
    compacted: Position,
    last: Position,
}

impl Extent {
    /// Builds the bounds from the last purged entry and the last entry.
    pub(crate) fn of(group: u64, purged: Option<Position>, last: Option<Position>) -> Extent {
        let compacted = purged.unwrap_or_default();
        Extent { group, compacted, last: last.unwrap_or(compacted) }
    }

    /// The term at an index from the compacted one to the last.
    fn term(&self, terms: TermAt<'_>, index: u64) -> u64 {
        let known = [self.compacted, self.last].into_iter().find(|known| known.index == index);
        known.map(|known| known.term).or_else(|| terms(index)).unwrap_or(0)
    }

    /// Whether these entries come after the log's last entry.
    pub(crate) fn ends_before(&self, entries: &[Entry]) -> bool {
        entries.first().is_some_and(|first| first.index > self.last.index)
    }

    /// Entries must be contiguous, leave no gap, and not overwrite compacted or committed entries.
    /// Their terms must not decrease.
    #[inline]
    pub(crate) fn append(&mut self, terms: TermAt<'_>, commit: u64, entries: &[Entry]) -> Result<()> {
        let Some(first) = entries.first().map(|e| e.index) else { return Ok(()) };
        let group = self.group;
        let first_index = self.compacted.index.saturating_add(1);
        if first < first_index {
            return Err(Error::BelowFirst { group, index: first, first: first_index });
        }
        if first <= commit {
            return Err(Error::OverwritesCommitted { group, index: first, commit });
        }
        let expected = self.last.index.saturating_add(1);
        if first > expected {
            return Err(Error::Gap { group, index: first, expected });
        }
        let before = Position { index: first - 1, term: self.term(terms, first - 1) };
        self.last = self.check_run(before, entries)?;
        Ok(())
    }

    /// Checks that entries follow `before` without gaps; returns the last of them.
    fn check_run(&self, before: Position, entries: &[Entry]) -> Result<Position> {
        let group = self.group;
        let mut last = before;
        for entry in entries {
            let expected = last.index.saturating_add(1);
            if entry.index != expected {
                return Err(Error::NotContiguous { group, index: entry.index, expected });
            }
            if entry.index == u64::MAX {
                return Err(Error::IndexExhausted { group, index: entry.index });
            }
            if entry.term < last.term {
                return Err(Error::TermFalls {
                    group,
                    index: entry.index,
                    term: entry.term,
                    previous: last.term,
                });
            }
            last = Position { index: entry.index, term: entry.term };
        }
        Ok(last)
    }
}

/// A group's state as a batch sees it. It is separate from the `groups` layer's record of the
/// batch's changes (its draft), because a whole Ready must be validated before any part of it is
/// staged there.
#[derive(Clone, Copy, Debug)]
pub(crate) struct View {
    log: Extent,
    fixed: Fixed,
}

impl View {
    /// The view of a group with this log and this state.
    pub(crate) fn new(log: Extent, fixed: Fixed) -> View {
        View { log, fixed }
    }

    pub(crate) fn of(group: u64, contents: &GroupContents) -> View {
        View::new(
            Extent::of(group, contents.before(), contents.last()),
            state_fields::fixed_of(contents.state()),
        )
    }

    /// Sets the position that a replica which lost acknowledged data must reach before it votes
    /// again. It is not validated, because it is derived from messages, not from the log.
    pub(crate) fn set_forgotten(&mut self, forgotten: Option<Forgotten>) {
        self.fixed.forgotten = forgotten;
    }

    /// The group's state with the ConfState left out.
    pub(crate) fn fixed(&self) -> &Fixed {
        &self.fixed
    }

    /// Records the file of the installed snapshot.
    pub(crate) fn installed(&mut self, file: SnapshotRef) {
        self.fixed.snapshots = Snapshots::Kept(Some(file));
    }

    /// Checks that the entries may be appended ([`Extent::append`]), and advances the last index.
    pub(crate) fn append(&mut self, terms: TermAt<'_>, entries: &[Entry]) -> Result<()> {
        self.log.append(terms, self.fixed.hard.commit, entries)
    }

    /// Term and commit index must not decrease, a vote must not change within its term, and
    /// committed entries must exist: raft refuses to start with a commit index beyond the last
    /// index (`load_state` in the raft crate).
    ///
    /// Whether the terms of entries stay at or below the HardState's is not checked: raft may
    /// return an entry and the HardState of its term in one Ready, and they arrive here one after
    /// the other.
    pub(crate) fn set_hard(&mut self, hard: Hard) -> Result<()> {
        let group = self.log.group;
        let now = self.fixed.hard;
        if hard.term < now.term {
            return Err(Error::HardStateTermFalls { group, term: hard.term, current: now.term });
        }
        if hard.commit < now.commit {
            return Err(Error::CommitFalls { group, index: hard.commit, current: now.commit });
        }
        let has_voted = hard.term == now.term && now.vote != 0;
        if has_voted && hard.vote != now.vote {
            return Err(Error::VoteChanges { group, term: hard.term, vote: hard.vote, current: now.vote });
        }
        if hard.commit > self.log.last.index {
            return Err(Error::CommitBeyondLast { group, index: hard.commit, last: self.log.last.index });
        }
        self.fixed.hard = hard;
        Ok(())
    }

    /// The applied index must not exceed the commit index, and its term must match the log. A lower
    /// index than the stored one changes nothing.
    pub(crate) fn set_applied(&mut self, terms: TermAt<'_>, applied: Position) -> Result<()> {
        let group = self.log.group;
        let index = applied.index;
        if index > self.fixed.hard.commit {
            return Err(Error::AppliedBeyondCommit { group, index, commit: self.fixed.hard.commit });
        }
        if index >= self.log.compacted.index {
            self.check_known(terms, applied)?;
        }
        if index >= self.fixed.applied.index {
            self.fixed.applied = applied;
        }
        Ok(())
    }

    fn durable(&self) -> Result<Durable> {
        match self.fixed.snapshots {
            Snapshots::OnDemand(durable) => Ok(durable),
            Snapshots::Kept(_) => Err(Error::SnapshotsAreKept { group: self.log.group }),
        }
    }

    /// Like [`View::set_applied`], for the durably applied index. Raises the applied index too if
    /// necessary.
    pub(crate) fn set_durably_applied(&mut self, terms: TermAt<'_>, to: Position) -> Result<()> {
        let group = self.log.group;
        let now = self.durable()?;
        if to.index < now.applied.index {
            return Err(Error::AppliedFalls { group, index: to.index, current: now.applied.index });
        }
        if to.index > self.fixed.applied.index {
            self.set_applied(terms, to)?;
        } else {
            self.check_known(terms, to)?;
        }
        self.fixed.snapshots = Snapshots::OnDemand(Durable { applied: to, ..now });
        Ok(())
    }

    /// Checks that `at` matches an entry in the log or the compaction point.
    fn check_known(&self, terms: TermAt<'_>, at: Position) -> Result<()> {
        let group = self.log.group;
        let Position { index, term } = at;
        if index < self.log.compacted.index {
            let first = self.log.compacted.index.saturating_add(1);
            return Err(Error::BelowFirst { group, index, first });
        }
        let expected = self.log.term(terms, index);
        if term != expected {
            return Err(Error::TermMismatch { group, index, term, expected });
        }
        Ok(())
    }

    /// Switches to on-demand snapshots, with everything up to `to` durably applied.
    pub(crate) fn snapshots_on_demand(&mut self, terms: TermAt<'_>, to: Position) -> Result<()> {
        self.check_known(terms, to)?;
        let before = self.fixed;
        self.fixed.snapshots = Snapshots::OnDemand(Durable::default());
        self.set_durably_applied(terms, to).inspect_err(|_| self.fixed = before)
    }

    /// Switches to snapshot files beside the log.
    pub(crate) fn keep_snapshots(&mut self) -> Result<()> {
        self.durable()?;
        self.fixed.snapshots = Snapshots::Kept(None);
        Ok(())
    }

    /// Records that the state machine is about to install this snapshot. With on-demand snapshots,
    /// only an announced one may replace the log.
    pub(crate) fn announce(&mut self, terms: TermAt<'_>, at: Position, conf: &ConfState) -> Result<()> {
        let durable = Durable { announced: Some(at), ..self.durable()? };
        let mut tried = *self;
        tried.fixed.snapshots = Snapshots::OnDemand(durable);
        tried.install(terms, at, conf)?;
        self.fixed.snapshots = Snapshots::OnDemand(durable);
        Ok(())
    }

    pub(crate) fn set_conf(&mut self, index: u64) -> Result<()> {
        let group = self.log.group;
        if index < self.fixed.conf_index {
            return Err(Error::ConfStateFalls { group, index, current: self.fixed.conf_index });
        }
        if index > self.fixed.hard.commit {
            return Err(Error::ConfStateBeyondCommit { group, index, commit: self.fixed.hard.commit });
        }
        self.fixed.conf_index = index;
        Ok(())
    }

    pub(crate) fn set_conf_ahead(&mut self, index: u64) {
        self.fixed.conf_index = index;
    }

    /// Returns the new compaction point, or `None` if the log is already compacted that far.
    pub(crate) fn compact(&mut self, terms: TermAt<'_>, index: u64) -> Result<Option<Position>> {
        let group = self.log.group;
        if index <= self.log.compacted.index {
            return Ok(None);
        }
        if index > self.fixed.applied.index {
            return Err(Error::CompactBeyondApplied { group, index, applied: self.fixed.applied.index });
        }
        match self.fixed.snapshots {
            Snapshots::Kept(file) => {
                let snapshot = file.map_or(0, |file| file.at.index);
                if index > snapshot {
                    return Err(Error::CompactBeyondSnapshot { group, index, snapshot });
                }
            }
            Snapshots::OnDemand(Durable { applied, .. }) => {
                if index > applied.index {
                    return Err(Error::CompactBeyondDurable { group, index, durable: applied.index });
                }
            }
        }
        let to = Position { index, term: self.log.term(terms, index) };
        self.log.compacted = to;
        Ok(Some(to))
    }

    /// Refuses a snapshot at the commit index that would only discard the entries after it.
    pub(crate) fn check_keeps_later_entries(&self, index: u64) -> Result<()> {
        let commit = self.fixed.hard.commit;
        if index == commit && self.log.last.index > commit {
            return Err(Error::SnapshotOutOfDate { group: self.log.group, index, commit });
        }
        Ok(())
    }

    /// A snapshot must name members, lie at or beyond the commit index, and have a term that does
    /// not contradict the log.
    ///
    /// Raft restores a snapshot at its commit index after `request_snapshot` (`restore` in the raft
    /// crate: only a lower one is dropped), and its Ready must be stored.
    pub(crate) fn install(&mut self, terms: TermAt<'_>, at: Position, conf: &ConfState) -> Result<()> {
        let group = self.log.group;
        let Position { index, term } = at;
        let commit = self.fixed.hard.commit;
        if conf.voters.is_empty() {
            return Err(Error::EmptyConfState { group, index });
        }
        let previous = self.log.term(terms, commit);
        let at_commit = index == commit && index > 0 && term == previous;
        if index <= commit && !at_commit {
            return Err(Error::SnapshotOutOfDate { group, index, commit });
        }
        if index == u64::MAX {
            return Err(Error::IndexExhausted { group, index });
        }
        if term < previous {
            return Err(Error::SnapshotTermFalls { group, index, term, previous });
        }
        let snapshots = match self.fixed.snapshots {
            // The snapshot's file is known only when the batch is staged; until then only its
            // position counts.
            Snapshots::Kept(_) => Snapshots::Kept(Some(SnapshotRef { at, serial: 0 })),
            Snapshots::OnDemand(Durable { announced: Some(announced), .. }) if announced == at => {
                Snapshots::OnDemand(Durable { applied: at, announced: None })
            }
            Snapshots::OnDemand(_) => return Err(Error::SnapshotNotAnnounced { group, index }),
        };
        self.fixed = self.fixed.restarted_from(at, snapshots);
        self.log.compacted = at;
        self.log.last = at;
        Ok(())
    }
}

/// The compaction point: the entry before the first. It always exists, because Raft logs start at
/// index 1.
pub(crate) fn compacted(contents: &GroupContents) -> Position {
    contents.before().unwrap_or_default()
}

/// Checks that a new group may start after this entry, using the rule for installing a snapshot in
/// an empty group.
pub(crate) fn check_start_after(id: u64, at: Position, conf: &ConfState) -> Result<()> {
    let mut empty = View::of(id, &GroupContents::default());
    empty.install(&|_| None, at, conf)
}

/// Checks that the application may save a snapshot at `index`. Returns the position of that entry.
/// If the newest snapshot `is_corrupt`, its replacement may have the same or a lower index,
/// down to the compaction point.
pub(crate) fn save_snapshot(
    id: u64,
    contents: &GroupContents,
    index: u64,
    conf: &ConfState,
    is_corrupt: bool,
) -> Result<Position> {
    let Fixed { applied, snapshots, .. } = state_fields::fixed_of(contents.state());
    let current = match snapshots {
        Snapshots::Kept(file) => file.map_or(0, |file| file.at.index),
        Snapshots::OnDemand(_) => return Err(Error::SnapshotsOnDemand { group: id }),
    };
    if conf.voters.is_empty() {
        return Err(Error::EmptyConfState { group: id, index });
    }
    if index > applied.index {
        return Err(Error::SnapshotBeyondApplied { group: id, index, applied: applied.index });
    }
    if index <= current && (!is_corrupt || index == 0) {
        return Err(Error::SnapshotNotNewer { group: id, index, current });
    }
    // Below the first index there is no term: the group began after `index` and has no snapshot
    // yet.
    let below = Error::BelowFirst { group: id, index, first: contents.first_index() };
    let term = contents.term(index).ok_or(below)?;
    Ok(Position { index, term })
}

/// Checks that replay produced a group that raft can be started with.
pub(crate) fn verify_complete(group: u64, contents: &GroupContents) -> Result<()> {
    // A Raft group that has lost its State record has lost its members with it.
    let is_plain =
        || contents.state().get(state_fields::CONF).is_none() && contents.verify_complete(group).is_ok();
    check_complete(group, contents).map_err(|e| match is_plain() {
        true => {
            Error::Content { group, index: 0, lsn: contents.state_lsn(), problem: ContentProblem::NotRaft }
        }
        false => e,
    })
}

fn check_complete(group: u64, contents: &GroupContents) -> Result<()> {
    let missing = |index, what| Err(Error::Incomplete { group, index, what });
    let lsn = contents.state_lsn();
    let content = |problem| Error::Content { group, index: 0, lsn, problem };
    let fixed = state_fields::check(contents.state()).map_err(content)?;
    let (Some(compacted), Some(last)) = (contents.before(), contents.last()) else {
        return Err(content(ContentProblem::Field("first index")));
    };
    let commit = fixed.hard.commit;
    if commit > last.index {
        return missing(last.index.saturating_add(1), Missing::Committed);
    }
    if commit < compacted.index {
        return missing(commit, Missing::Committed);
    }
    if fixed.applied.index > commit || fixed.applied.index < compacted.index {
        return missing(fixed.applied.index, Missing::Applied);
    }
    match fixed.snapshots {
        Snapshots::OnDemand(Durable { applied, .. }) if applied.index < compacted.index => {
            missing(applied.index, Missing::Applied)
        }
        _ => Ok(()),
    }
}
