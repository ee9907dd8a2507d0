//! Chooses the copy from which one group continues, and finds what that choice loses.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::log_copy::LogCopy;
use super::{Loss, Member, Result};
use crate::raft::lost_quorum::Replica;

/// A group, with the replica that all its members get.
#[derive(Clone, Debug)]
pub struct Choice {
    replica: Replica,
    /// The position of the replica's copy in the plan.
    copy: usize,
    path: PathBuf,
    largest_entry: u64,
}

/// A replica, and the copy that has it.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    number: usize,
    copy: &'a LogCopy,
    replica: &'a Replica,
}

/// A candidate whose entries and snapshot have been read.
struct Intact<'a> {
    chosen: Candidate<'a>,
    largest_entry: u64,
}

/// Finds each group's first candidate that is whole and intact. A round checks the next candidate
/// of every group that has none yet, in one pass over each copy.
fn first_intact<'a>(
    candidates: &BTreeMap<u64, Vec<Candidate<'a>>>,
    copies: &[LogCopy],
    mut progress: impl FnMut(f64),
) -> Result<BTreeMap<u64, Intact<'a>>> {
    const ENTRIES_PER_REPORT: u64 = 1000;
    let total: u64 = candidates.values().filter_map(|all| all.first()).map(Candidate::entries).sum();
    let mut read = 0;
    progress(0.0);
    let mut on_read = || {
        read += 1;
        if read % ENTRIES_PER_REPORT == 0 {
            progress((read as f64 / total as f64).min(1.0));
        }
    };
    let mut intact = BTreeMap::new();
    for round in 0..copies.len() {
        for (number, copy) in copies.iter().enumerate() {
            let mut next = BTreeMap::new();
            for (&group, all) in candidates {
                if let Some(candidate) = all.iter().filter(|it| is_whole(it.replica)).nth(round)
                    && candidate.number == number
                    && !intact.contains_key(&group)
                {
                    next.insert(group, *candidate);
                }
            }
            let sizes = copy.check(next.keys().copied(), &mut on_read)?;
            for (group, chosen) in next {
                if let Some(&largest_entry) = sizes.get(&group) {
                    intact.insert(group, Intact { chosen, largest_entry });
                }
            }
        }
    }
    Ok(intact)
}

impl Choice {
    /// Chooses each group's most advanced replica that is whole and intact, if there is one.
    pub(super) fn of_all(
        copies: &[LogCopy],
        losses: &mut Vec<Loss>,
        progress: impl FnMut(f64),
    ) -> Result<Vec<Choice>> {
        let groups: BTreeSet<u64> = copies.iter().flat_map(LogCopy::groups).collect();
        let candidates = groups.into_iter().map(|group| (group, Candidate::ranked(group, copies))).collect();
        let intact = first_intact(&candidates, copies, progress)?;
        let mut choices = Vec::new();
        for (&group, candidates) in &candidates {
            let Some(&Intact { chosen, largest_entry }) = intact.get(&group) else {
                losses.push(Loss::Group { group });
                continue;
            };
            for other in candidates {
                losses.extend(chosen.loses(other)?);
            }
            let path = chosen.copy.path().to_owned();
            choices.push(Choice {
                replica: chosen.replica.clone(),
                copy: chosen.number,
                path,
                largest_entry,
            });
        }
        Ok(choices)
    }

    /// The group.
    #[must_use]
    pub fn group(&self) -> u64 {
        self.replica.group
    }

    /// The chosen replica.
    #[must_use]
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// The directory of the copy that has that replica.
    #[must_use]
    pub fn copy(&self) -> &Path {
        &self.path
    }

    /// The voter that leads the group first if its members are hosts. It is the chosen replica's
    /// own member if possible, because that member's database fits the log.
    #[must_use]
    pub fn first_leader(&self) -> Option<u64> {
        let voters = &self.replica.members.voters;
        self.replica.node.filter(|node| voters.contains(node)).or(voters.iter().copied().min())
    }

    /// Whether this member gets the group.
    #[must_use]
    pub fn is_for(&self, member: Member) -> bool {
        if self.is_recovered_for(member) {
            // The recovery commits every change in the log.
            let members = &self.replica.members;
            [&members.voters, &members.learners, &members.learners_next]
                .iter()
                .any(|ids| ids.contains(&member.id()))
        } else {
            self.members().contains(&member.id())
        }
    }

    /// Whether the group's first leader must be recovered. The application's own groups in a
    /// host's log have a member id.
    pub(super) fn is_recovered_for(&self, member: Member) -> bool {
        matches!(member, Member::Host(_)) && !self.replica.has_member_id
    }

    /// A voter that an uncommitted change removes is still needed for elections.
    pub(super) fn members(&self) -> Vec<u64> {
        self.replica.possible_members()
    }

    pub(super) fn largest_entry(&self) -> u64 {
        self.largest_entry
    }

    pub(super) fn copy_number(&self) -> usize {
        self.copy
    }
}

/// The index up to which a replica knows the group's log to be committed. The snapshot of a stream,
/// and a mark of lost data, may be ahead of the replica's own log.
fn known_commit(replica: &Replica) -> u64 {
    let marked = replica.state.forgotten.map_or(0, |forgotten| forgotten.index);
    replica.state.commit.max(state_index(replica)).max(marked)
}

fn state_index(replica: &Replica) -> u64 {
    let state = &replica.state;
    state.snapshot.map_or(0, |(index, _)| index).max(state.conf_state_index)
}

/// Whether a replica has its members, and all entries that its snapshot retains.
fn is_whole(replica: &Replica) -> bool {
    !replica.members.voters.is_empty() && state_index(replica) <= replica.state.last_index
}

impl Candidate<'_> {
    /// The replicas of a group, the most advanced first.
    fn ranked(group: u64, copies: &[LogCopy]) -> Vec<Candidate<'_>> {
        let mut candidates = Vec::new();
        for (number, copy) in copies.iter().enumerate() {
            candidates.extend(copy.replica(group).map(|replica| Candidate { number, copy, replica }));
        }
        // The order of the copies must not decide a tie, because it may differ between machines.
        candidates.sort_by_key(|it| Reverse((it.replica.rank(), it.replica.node, it.copy.view().end_lsn())));
        candidates
    }

    fn entries(&self) -> u64 {
        let state = &self.replica.state;
        state.last_index.saturating_add(1).saturating_sub(state.first_index)
    }

    /// Returns the loss, if any, of restoring from this candidate instead of `other`.
    fn loses(&self, other: &Candidate<'_>) -> Result<Option<Loss>> {
        let group = self.replica.group;
        let copy = other.copy.path().to_owned();
        let ours = self.copy.stored(group)?;
        let theirs = other.copy.stored(group)?;
        let committed = self.replica.state.last_index.min(other.replica.state.commit);
        let terms = ours.contents.term(committed).zip(theirs.contents.term(committed));
        let has_other_term = terms.is_some_and(|(ours, theirs)| ours != theirs);
        if has_other_term || (self.number != other.number && ours.has_same_history(theirs) == Some(false)) {
            return Ok(Some(Loss::OtherHistory { group, copy }));
        }
        let last = self.replica.state.last_index;
        let mut reached = known_commit(other.replica);
        // A leader may have acknowledged entries that this replica did not know to be committed.
        let is_ahead = other.replica.replicated_progress() > self.replica.replicated_progress();
        if is_ahead {
            reached = reached.max(other.replica.state.last_index);
        }
        if reached > last {
            return Ok(Some(Loss::Entries { group, last, reached, copy }));
        }
        Ok(is_ahead.then_some(Loss::OtherHistory { group, copy }))
    }
}
