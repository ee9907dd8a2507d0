//! The oracle: Raft's guarantees, checked from outside the nodes.
//!
//! ```text
//!   every entry that any log ever held   (index, term) -> digest, term before it      log matching
//!   every leader                         term -> node                                 election safety
//!   every committed entry                index -> term, hash of the state after it    state-machine safety
//!                                        and the term in which that was first seen    leader completeness
//!   every proposal                       (index, term) -> the leader's commit index    writes keep their order
//!   every configuration                  index -> members                             they follow from the log, too
//! ```
//!
//! Log matching is checked entry by entry: if index and term agree, the entry and the preceding
//! term must agree, and by induction so does the whole prefix. Each entry is therefore checked
//! once, when it appears in a log, and all entries are rechecked when a log is opened.

use std::collections::hash_map::{Entry as Slot, HashMap};
use std::collections::{BTreeMap, VecDeque};

use raft::eraftpb::{ConfState, Entry, EntryType};
use raft::{GetEntriesContext, Storage as _};
use seawall::raft::{ChangeOutcome, GroupStorage};

use super::driver::{Change, Driver, Status};
use super::events::{Checked, Kind, Violation};
use super::machine::{Machine, chain, digest};
use super::members::{MemberHistory, sorted};

/// A committed entry.
#[derive(Clone, Copy, Debug)]
pub struct Committed {
    pub term: u64,
    pub digest: u64,
    /// The state machine's hash after this entry.
    pub hash: u64,
    /// The term of the first node seen to know that the entry is committed. It is at least the term
    /// in which the entry was committed.
    seen_in: u64,
}

/// The oracle's record of one group.
#[derive(Debug, Default)]
pub struct Facts {
    entries: HashMap<(u64, u64), (u64, u64)>,
    leaders: BTreeMap<u64, u64>,
    /// The committed entries, starting at index 1.
    committed: Vec<Committed>,
    /// The configuration changes among `entries`.
    changes: HashMap<(u64, u64), Entry>,
    members: Option<MemberHistory>,
    /// The commit index of the leader that accepted each proposal.
    commit_before: HashMap<(u64, u64), u64>,
}

/// The last seen content of one node's log.
#[derive(Debug, Default)]
struct Mirror {
    /// The index before the first entry in `terms`.
    base: u64,
    terms: VecDeque<u64>,
}

impl Mirror {
    fn last(&self) -> u64 {
        self.base + self.terms.len() as u64
    }

    fn term(&self, index: u64) -> Option<u64> {
        self.terms.get(usize::try_from(index.checked_sub(self.base + 1)?).ok()?).copied()
    }
}

/// The result of examining a node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observation {
    /// Whether the node is a leader that the oracle had not yet seen in this term.
    pub elected: bool,
    /// The number of entries that the oracle newly learned to be committed.
    pub committed: u64,
}

#[derive(Debug, Default)]
pub struct Oracle {
    groups: BTreeMap<u64, Facts>,
    mirrors: BTreeMap<(u64, u64), Mirror>,
}

impl Oracle {
    pub fn facts(&mut self, group: u64) -> &mut Facts {
        self.groups.entry(group).or_default()
    }

    /// The node's log was replaced: everything in it will be examined.
    pub fn forget_log(&mut self, node: u64, group: u64) {
        self.mirrors.remove(&(node, group));
    }

    /// Examines what is new in a node's log.
    pub fn check_log(&mut self, node: u64, storage: &GroupStorage) -> Checked {
        let group = storage.id();
        let facts = self.groups.entry(group).or_default();
        facts.check_order_of_writes(node, storage)?;
        let mirror = self.mirrors.entry((node, group)).or_default();
        let unreadable =
            |e: raft::Error| Violation::new(Kind::Unexplained, format!("node {node}, group {group}: {e}"));
        let first = storage.first_index().map_err(unreadable)?;
        let last = storage.last_index().map_err(unreadable)?;
        let mut same = mirror.last().min(last);
        while same >= first && mirror.term(same) != storage.term(same).ok() {
            same -= 1;
        }
        let same = same.max(first - 1);
        if same < last {
            // An entry that a purge has replaced with a tombstone is unreadable for the oracle too.
            // Only the entries after it are examined, and the state machines check its replacement.
            for from in same + 1..=last {
                match storage.entries(from, last + 1, None, GetEntriesContext::empty(false)) {
                    Err(e) if e.to_string().contains("a tombstone for") => {}
                    new => {
                        facts.add(
                            node,
                            storage.term(from - 1).map_err(unreadable)?,
                            &new.map_err(unreadable)?,
                        )?;
                        break;
                    }
                }
            }
            if same > mirror.last() || same < mirror.base {
                *mirror = Mirror { base: same, terms: VecDeque::new() };
            }
            mirror.terms.truncate((same - mirror.base) as usize);
            for index in same + 1..=last {
                mirror.terms.push_back(storage.term(index).map_err(unreadable)?);
            }
        } else if same < mirror.base || same > mirror.last() {
            *mirror = Mirror { base: same, terms: VecDeque::new() };
        } else {
            mirror.terms.truncate((same - mirror.base) as usize);
        }
        while mirror.base + 1 < first && mirror.terms.pop_front().is_some() {
            mirror.base += 1;
        }
        Ok(())
    }

    /// Checks a node between two calls: whether it leads, whether it is allowed to, and which
    /// entries it considers committed.
    pub fn check_node(&mut self, status: &Status, storage: &GroupStorage) -> Checked<Observation> {
        let facts = self.groups.entry(status.group).or_default();
        let mut news = Observation::default();
        if status.is_leader {
            news.elected = facts.leads(status.id, status.term)?;
            if news.elected {
                facts.is_complete(status, storage)?;
            }
        }
        news.committed = facts.commits(status, storage)?;
        Ok(news)
    }

    /// Rechecks an existing leader: it must also have newly committed entries from earlier terms.
    pub fn check_old_leader(&mut self, status: &Status, storage: &GroupStorage) -> Checked {
        self.groups.entry(status.group).or_default().is_complete(status, storage)
    }
}

impl Facts {
    /// Records the members and the state with which the group begins.
    pub fn found(&mut self, members: ConfState, state: Machine) {
        self.members = Some(MemberHistory::new(members));
        let before = Committed { term: state.term, digest: 0, hash: state.hash, seen_in: 0 };
        self.committed = vec![before; state.index as usize];
    }

    /// The members after the last committed entry.
    pub fn members(&self) -> &ConfState {
        self.members.as_ref().unwrap().at(u64::MAX)
    }

    /// See [`MemberHistory::last_shared_change`].
    pub fn last_shared_change(&self, index: u64) -> u64 {
        self.members.as_ref().unwrap().last_shared_change(index)
    }

    /// Records the commits that these entries prove, which a member in `term` has handed out. The
    /// member may have compacted them before its log can be examined.
    pub fn handed_out(&mut self, node: u64, term: u64, entries: &[Entry]) -> Checked {
        for entry in entries {
            if entry.index == self.committed() + 1 {
                let before = self.committed.last().map_or(0, |last| last.term);
                self.add(node, before, std::slice::from_ref(entry))?;
                self.commit((entry.index, entry.term), term);
            }
        }
        Ok(())
    }

    pub fn committed(&self) -> u64 {
        self.committed.len() as u64
    }

    pub fn committed_at(&self, index: u64) -> Option<&Committed> {
        self.committed.get(usize::try_from(index.checked_sub(1)?).ok()?)
    }

    /// Records entries of a node's log. `before` is the term of the entry that precedes them.
    pub fn add(&mut self, node: u64, mut before: u64, entries: &[Entry]) -> Checked {
        for e in entries {
            let is = (digest(e), before);
            match self.entries.entry((e.index, e.term)) {
                Slot::Vacant(slot) => drop(slot.insert(is)),
                Slot::Occupied(slot) if *slot.get() == is => {}
                Slot::Occupied(slot) => {
                    let what = format!(
                        "node {node} has another entry {} of term {}, or another before it: {is:x?}, elsewhere {:x?}",
                        e.index,
                        e.term,
                        slot.get()
                    );
                    return Err(Violation::new(Kind::LogMatching, what));
                }
            }
            if e.get_entry_type() != EntryType::EntryNormal {
                self.changes.insert((e.index, e.term), e.clone());
            }
            before = e.term;
        }
        Ok(())
    }

    /// Forgets the entries that a node has lost with the term in which it led. Only a group's only
    /// voter leads before its term is durable, and the promises show that it has sent nothing then.
    pub fn forget_terms_after(&mut self, node: u64, durable_term: u64) {
        let is_lost = |term: u64| term > durable_term && self.leaders.get(&term) == Some(&node);
        self.entries.retain(|(_, term), _| !is_lost(*term));
        self.changes.retain(|(_, term), _| !is_lost(*term));
        self.commit_before.retain(|(_, term), _| !is_lost(*term));
        self.leaders.retain(|term, leader| *term <= durable_term || *leader != node);
    }

    /// Records that a leader has appended a proposal at `index`.
    pub fn proposed(&mut self, leader: &Status, index: u64) {
        self.commit_before.insert((index, leader.term), leader.raft_commit);
    }

    /// Checks that a stored state, which a crash may leave, is that of some prefix of raft's
    /// Readys. Raft learns a leader's commit index no later than the leader's next entry, and
    /// relies on that: it is how a restarted member knows of all but the last change of the
    /// members.
    pub fn check_order_of_writes(&self, node: u64, storage: &GroupStorage) -> Checked {
        let stored = storage.recovered();
        match self.commit_before.get(&(stored.last_index, stored.last_term)) {
            Some(commit) if stored.commit < *commit => {
                let group = storage.id();
                let what = format!(
                    "node {node}, group {group}: the last entry was proposed after the commit of {commit}: {stored:?}"
                );
                Err(Violation::new(Kind::ReorderedWrites, what))
            }
            _ => Ok(()),
        }
    }

    /// Records that a node leads; returns whether that is new.
    pub fn leads(&mut self, node: u64, term: u64) -> Checked<bool> {
        match self.leaders.insert(term, node) {
            None => Ok(true),
            Some(other) if other == node => Ok(false),
            Some(other) => {
                let what = format!("term {term} has two leaders, {other} and {node}");
                Err(Violation::new(Kind::ElectionSafety, what))
            }
        }
    }

    fn is_complete(&self, status: &Status, storage: &GroupStorage) -> Checked {
        // By log matching, it is enough to check the last entry committed in an earlier term.
        let earlier = self.committed.iter().rposition(|c| c.seen_in < status.term);
        let Some(at) = earlier else { return Ok(()) };
        let index = at as u64 + 1;
        match storage.term(index) {
            Err(raft::Error::Store(raft::StorageError::Compacted)) => Ok(()),
            Ok(term) if Some(term) == self.committed_at(index).map(|c| c.term) => Ok(()),
            found => {
                let what = format!(
                    "node {} leads term {} without committed entry {index} {:?}: {found:?}",
                    status.id,
                    status.term,
                    self.committed_at(index)
                );
                Err(Violation::new(Kind::LeaderCompleteness, what))
            }
        }
    }

    /// Records a node's commit index; returns how many commits are new.
    fn commits(&mut self, status: &Status, storage: &GroupStorage) -> Checked<u64> {
        // A node that is installing a snapshot has no entries to check yet.
        if status.is_installing {
            return Ok(0);
        }
        let known = self.committed();
        let wrong = |what: String| {
            Err(Violation::new(Kind::StateMachineSafety, format!("node {}: {what}", status.id)))
        };
        for index in known.min(status.commit).max(1)..=status.commit {
            let term = match storage.term(index) {
                Ok(term) => term,
                Err(raft::Error::Store(raft::StorageError::Compacted)) if index <= known => continue,
                Err(e) => return wrong(format!("says that {index} is committed and has no such entry: {e}")),
            };
            match self.committed_at(index) {
                Some(other) if other.term == term => continue,
                Some(other) => return wrong(format!("committed {index} of term {term}, others {other:?}")),
                None => {}
            }
            if !self.commit((index, term), status.term) {
                return wrong(format!("committed {index} of term {term}, which no log held"));
            }
        }
        Ok(self.committed() - known)
    }

    /// Records the next committed entry, as seen by a node in term `seen_in`. Returns `false` if no
    /// log ever held it.
    pub fn commit(&mut self, at: (u64, u64), seen_in: u64) -> bool {
        let Some((digest, _)) = self.entries.get(&at).copied() else { return false };
        let before = self.committed.last().map_or(0, |c| c.hash);
        self.committed.push(Committed { term: at.1, digest, hash: chain(before, digest), seen_in });
        if let (Some(change), Some(members)) = (self.changes.get(&at), &mut self.members) {
            members.commit(change);
        }
        true
    }

    /// Checks the members that a driver has stored, and those that a `Node` uses.
    pub fn configured(&self, driver: &dyn Driver) -> Checked {
        let id = driver.status().id;
        let stored = driver.storage().recovered();
        self.check_members(id, stored.conf_state_index, &stored.conf_state)?;
        let Some(status) = driver.as_node().map(|node| node.status()) else { return Ok(()) };
        // After a snapshot or a restart, the stored configuration may be ahead of the applied
        // index.
        if status.failed || status.first > status.applied + 1 || stored.conf_state_index > status.applied {
            return Ok(());
        }
        self.check_members(id, status.applied, &driver.conf_state())
    }

    /// Checks a node's idea of the members at `index`. One that is joining has none.
    pub fn check_members(&self, node: u64, index: u64, members: &ConfState) -> Checked {
        let expected = self.members.as_ref().unwrap().at(index);
        let is_joining = index == 0 && *members == ConfState::default();
        if is_joining || index > self.committed() || sorted(members.clone()) == *expected {
            return Ok(());
        }
        let what = format!("node {node} has members {members:?} at {index}, expected {expected:?}");
        Err(Violation::new(Kind::StateMachineSafety, what))
    }

    pub fn check_change(&self, node: u64, change: &Change) -> Checked {
        let expected = self.members.as_ref().unwrap().after_change(change.index);
        let expected = expected.cloned().map_or(ChangeOutcome::Ignored, ChangeOutcome::Applied);
        if change.index > self.committed() || change.outcome.as_ref() == Some(&expected) {
            return Ok(());
        }
        Err(Violation::new(Kind::WrongOutcome, format!("node {node} says {change:?}, expected {expected:?}")))
    }

    /// Checks that a node's state machine has the hash of the committed entries up to its index.
    pub fn applies(&self, node: u64, machine: &Machine) -> Checked {
        let expected = self.committed_at(machine.index).map(|c| (c.term, c.hash));
        if machine.index == 0 || expected == Some((machine.term, machine.hash)) {
            return Ok(());
        }
        let what = format!("node {node} is at {machine:x?}, expected {expected:x?}");
        Err(Violation::new(Kind::StateMachineSafety, what))
    }
}
