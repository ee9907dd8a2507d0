//! Validates each group and plans its import, before anything is written.
//!
//! ```text
//!            boundary                     commit          last
//!   - - - - - - -|---------------------------|--------------|
//!     compacted    first entry to import        HardState: term, vote, commit
//!                the ConfState is from here, or at an entry up to the commit index
//! ```
//!
//! Nothing is guessed. The boundary is the last compacted entry. Its term must come from the
//! application's own record, or the group is not imported: raft compares it with the leader's, and
//! a wrong one makes two different logs look the same. The index of the ConfState is known if there
//! is no configuration change after the boundary, committed or not. Otherwise the user must give
//! it, because raft applies the changes after it.

use raft::eraftpb::{ConfState, HardState, Snapshot};

use super::args::{Args, Given, Key, given};
use super::carry_keys::KeyPlan;
use super::decode_raft_state::{self, Stored};
use super::rejection_reasons::Reason;
use super::scan_entries::{Log, scan};
use super::source::Source;
use crate::failure::Failure;
use crate::new_log::write_and_verify_groups::{Boundary, NewGroup};

/// The groups to import, and those that cannot be.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) groups: Vec<NewGroup>,
    pub(super) left: Vec<(u64, Reason)>,
    /// Length of the largest entry in the groups to import.
    pub(super) largest: usize,
    pub(super) keys: KeyPlan,
}

/// A group's data in the source log.
#[derive(Clone, Debug, Default)]
struct InSource {
    log: Log,
    hard: Option<Vec<u8>>,
    truncated: Option<Vec<u8>>,
    members: Option<Vec<u8>>,
    snapshot: Option<Vec<u8>>,
}

impl Plan {
    /// Reads every group once.
    pub(super) fn of(source: &Source, args: &Args) -> Result<Plan, Failure> {
        let mut ids = source.groups();
        check_named(args, &ids)?;
        if let Some(id) = args.log_keys_from.filter(|id| source.span(*id).is_some()) {
            return Err(Failure::Undone(format!(
                "group {id} has entries, so --log-keys-from cannot name it"
            )));
        }
        ids.retain(|id| args.log_keys_from != Some(*id));
        let mut plan = Plan { groups: Vec::new(), left: Vec::new(), largest: 0, keys: KeyPlan::default() };
        // The entries of a group without a HardState are not needed, and may be of another type.
        let has_hard_state = |id: &u64| value(source, *id, args.hard_state_key.as_ref()).is_some();
        let mut logs = scan(source, &ids.iter().copied().filter(has_hard_state).collect::<Vec<_>>())?;
        for id in ids {
            let log = logs.remove(&id).unwrap_or(Err(Reason::NoHardState));
            match log.and_then(|log| plan_group(source, args, id, log)) {
                Ok((group, largest)) => {
                    plan.groups.push(group);
                    plan.largest = plan.largest.max(largest);
                }
                Err(reason) => plan.left.push((id, reason)),
            }
        }
        plan.keys = KeyPlan::of(source, args, plan.groups.iter().map(|group| group.id))?;
        Ok(plan)
    }
}

/// Rejects arguments that name a nonexistent group, a mistake that would otherwise go unnoticed.
fn check_named(args: &Args, ids: &[u64]) -> Result<(), Failure> {
    fn groups<T>(all: &[Given<T>]) -> impl Iterator<Item = u64> {
        all.iter().filter_map(|g| g.group)
    }
    let named = groups(&args.voters).chain(groups(&args.learners)).chain(groups(&args.conf_state_index));
    match named.chain(args.log_keys_from).find(|id| !ids.contains(id)) {
        Some(id) => Err(Failure::Undone(format!("there is no group {id} in {}", args.dir.display()))),
        None => Ok(()),
    }
}

fn value(source: &Source, group: u64, key: Option<&Key>) -> Option<Vec<u8>> {
    source.value(group, &key?.0)
}

/// Plans the import of group `id`. Also returns the length of its largest entry.
fn plan_group(source: &Source, args: &Args, id: u64, log: Log) -> Result<(NewGroup, usize), Reason> {
    let found = InSource {
        log,
        hard: value(source, id, args.hard_state_key.as_ref()),
        truncated: value(source, id, args.truncated_state_key.as_ref()),
        members: value(source, id, args.conf_state_key.as_ref()),
        snapshot: value(source, id, args.snapshot_key.as_ref()),
    };
    Ok((plan_from(id, args, &found)?, found.log.largest))
}

fn plan_from(id: u64, args: &Args, found: &InSource) -> Result<NewGroup, Reason> {
    let Some(hard) = &found.hard else { return Err(Reason::NoHardState) };
    let mut stored = decode_raft_state::hard_state(args.hard_state_format, hard)
        .map_err(|why| Reason::Value { what: "HardState", why })?;
    let (boundary, members_there) = match &found.truncated {
        Some(bytes) => {
            let (boundary, members) = decode_raft_state::truncated_state(args.truncated_state_format, bytes)
                .map_err(|why| Reason::Value { what: "truncated state", why })?;
            (Some(boundary), members)
        }
        None => (None, None),
    };
    let snapshot = found.snapshot.as_deref().map_or(Ok(None), decode_raft_state::snapshot);
    let snapshot = snapshot.map_err(|why| Reason::Value { what: "snapshot", why })?;
    let begins = begins(boundary.or(snapshot.as_ref().map(position)), &found.log)?;
    let last = end(begins, &found.log)?;
    // raft-engine records no applied index, but a snapshot covers only applied entries.
    let mut applied = begins;
    let mut members_there = members_there;
    if let Some(snapshot) = &snapshot {
        applied = check_snapshot(snapshot, begins, &found.log)?;
        members_there = Some(snapshot.get_metadata().get_conf_state().clone());
        stored.hard.commit = stored.hard.commit.max(applied.index);
    }
    check_hard(&stored, begins, last)?;
    let group = NewGroup {
        id,
        begins,
        last: last.index,
        hard: stored.hard,
        members: ConfState::default(),
        members_index: 0,
        applied,
        snapshot: snapshot.as_ref().filter(|snapshot| !snapshot.data.is_empty()).map(position),
    };
    with_members(group, args, found, members_there)
}

fn position(snapshot: &Snapshot) -> Boundary {
    Boundary { index: snapshot.get_metadata().index, term: snapshot.get_metadata().term }
}

/// Checks that the entries after `begins` continue from the snapshot, and returns its position.
fn check_snapshot(snapshot: &Snapshot, begins: Boundary, log: &Log) -> Result<Boundary, Reason> {
    let at = position(snapshot);
    if at != begins && (at.index <= begins.index || log.term(at.index) != Some(at.term)) {
        return Err(Reason::Snapshot { index: at.index, term: at.term });
    }
    check_members(snapshot.get_metadata().get_conf_state())?;
    Ok(at)
}

/// Adds the members to a planned group. `members_there` are those stored with its applied position.
fn with_members(
    group: NewGroup,
    args: &Args,
    found: &InSource,
    members_there: Option<ConfState>,
) -> Result<NewGroup, Reason> {
    let id = group.id;
    let applied = group.applied;
    let (members, known_at) = members(id, args, found, members_there, applied)?;
    let Some(members) = members else {
        // A joining node learns its members from its first snapshot.
        let joins = group.last == 0;
        return if joins { Ok(group) } else { Err(Reason::NoMembers) };
    };
    check_members(&members)?;
    let members_index = match (known_at, found.log.change_above(applied.index)) {
        (Some(index), _) => index,
        (None, None) => applied.index,
        (None, Some(change)) => match given(&args.conf_state_index, id) {
            None => return Err(Reason::MembersUnclear { change }),
            Some(index) if (applied.index..=group.hard.commit).contains(index) => *index,
            Some(index) => {
                let lowest = applied.index;
                let commit = group.hard.commit;
                return Err(Reason::MembersIndex { index: *index, lowest, commit });
            }
        },
    };
    Ok(NewGroup { members, members_index, ..group })
}

/// The entry after which the imported log begins. Entries up to it that raft-engine still has are
/// no longer needed.
fn begins(stored: Option<Boundary>, log: &Log) -> Result<Boundary, Reason> {
    let Some(first) = log.span().map(|span| span.first) else { return Ok(stored.unwrap_or_default()) };
    let Some(Boundary { index, term }) = stored else {
        return if first == 1 { Ok(Boundary::default()) } else { Err(Reason::NoBoundary { first }) };
    };
    if first > index.saturating_add(1) {
        return Err(Reason::Gap { boundary: index, first });
    }
    if let Some(found) = log.term(index)
        && found != term
    {
        return Err(Reason::BoundaryTerm { index, stored: term, found });
    }
    Ok(Boundary { index, term })
}

/// The index and term of the last entry, or `begins` if no entry follows it.
fn end(begins: Boundary, log: &Log) -> Result<Boundary, Reason> {
    let index = begins.index.saturating_add(1);
    let Some(term) = log.term(index) else { return Ok(begins) };
    if term < begins.term {
        return Err(Reason::TermFalls { index, term, before: begins.term });
    }
    let last = log.span().map_or(begins.index, |span| span.last);
    Ok(Boundary { index: last, term: log.term(last).unwrap_or(term) })
}

fn check_hard(stored: &Stored, begins: Boundary, last: Boundary) -> Result<(), Reason> {
    let HardState { term, commit, .. } = stored.hard;
    if term < last.term {
        return Err(Reason::HardStateBehind { term, last: last.term });
    }
    if !(begins.index..=last.index).contains(&commit) {
        return Err(Reason::Commit { commit, first: begins.index.saturating_add(1), last: last.index });
    }
    match stored.last_index {
        Some(index) if index != last.index => Err(Reason::LastIndex { stored: index, last: last.index }),
        _ => Ok(()),
    }
}

/// The members, and the index from which they are in effect, if known.
fn members(
    id: u64,
    args: &Args,
    found: &InSource,
    at_boundary: Option<ConfState>,
    begins: Boundary,
) -> Result<(Option<ConfState>, Option<u64>), Reason> {
    if let Some(bytes) = &found.members {
        let members =
            decode_raft_state::conf_state(bytes).map_err(|why| Reason::Value { what: "ConfState", why })?;
        return Ok((Some(members), None));
    }
    if at_boundary.is_some() {
        return Ok((at_boundary, Some(begins.index)));
    }
    let learners = given(&args.learners, id).cloned().unwrap_or_default();
    let members = given(&args.voters, id).map(|voters| ConfState::from((voters.clone(), learners)));
    Ok((members, None))
}

fn check_members(members: &ConfState) -> Result<(), Reason> {
    let lists = [&members.voters, &members.learners, &members.voters_outgoing, &members.learners_next];
    let twice = |list: &[u64]| list.iter().enumerate().any(|(n, id)| list.iter().take(n).any(|i| i == id));
    if members.voters.is_empty() {
        return Err(Reason::Members("there is no voter"));
    }
    if lists.iter().any(|list| list.contains(&0)) {
        return Err(Reason::Members("0 is not a valid node id"));
    }
    if lists.iter().any(|list| twice(list)) {
        return Err(Reason::Members("a node occurs twice"));
    }
    if members.learners.iter().any(|id| members.voters.contains(id) || members.voters_outgoing.contains(id)) {
        return Err(Reason::Members("a learner is also a voter"));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
