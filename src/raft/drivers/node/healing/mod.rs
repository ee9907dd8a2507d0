//! Repairs corrupt entries and snapshots from the other members (guarantee W24 in
//! `docs/reference/guarantees.md`), following "Protocol-Aware Recovery for Consensus-Based
//! Storage" (Alagappan et al., FAST 2018).
//!
//! ```text
//!  corrupt entry ──> the log's own record reads again ─────────────────────────> rewritten
//!        └──> ask all members ──> one has a copy ──────────────────────────────> replaced
//!                  └─ none within an election timeout:
//!                       applied here ──────> save a snapshot, compact ─────────> not needed
//!                       a peer compacted it ──> adopt that peer's snapshot ────> not needed
//!                       not known to be committed ──> stop campaigning ──> another leader overwrites it
//!                       otherwise ──> wait, keep asking, and name it in the status
//!  corrupt snapshot ──> the state machine is running ──> save it again
//!        └──> adopt any peer's snapshot
//! ```
//!
//! # Why this is safe
//!
//! 1. *The log that Raft sees never changes.* Index and term of a corrupt entry come from its
//!    segment's footer or its record's header. So the node acknowledges and commits exactly as if
//!    the entry were intact. Reads stop before the entry, which to Raft is a slow state machine or
//!    a slow network. Corruption that neither describes may hide a vote, and still fails the open.
//! 2. *A replacement is the original.* By Log Matching, entries with the same index and term are
//!    equal, whoever has them and whether or not they are committed. The store accepts a copy only
//!    while it has that index and term, so a late or duplicated reply is harmless.
//! 3. *The node never drops an entry.* Only a leader's append does, and by Leader Completeness a
//!    leader that lacks the entry proves that it was not committed. The election is the proof by a
//!    quorum: by 1, a member whose copy is corrupt refuses its vote like one whose copy is intact,
//!    unless vote requests prove the entry uncommitted: see [`uncommitted_suffix`]. "Lacking"
//!    replies prove nothing, and "compacted" replies only choose between waiting and asking for a
//!    snapshot, so stale ones cannot lose data.
//! 4. *A peer's snapshot replaces only a committed prefix of the log:* see [`adopt_snapshot`].
//! 5. *No election uses an outdated configuration.* A committed entry that is corrupt and not known
//!    to be in the stored configuration counts as an unapplied change, which bars campaigning.

mod adopt_snapshot;
pub(super) mod exchange_snapshots;
mod message;
mod uncommitted_suffix;

use std::collections::{BTreeMap, BTreeSet};

use ::raft::eraftpb::Message;

use self::exchange_snapshots::SnapshotRequests;
pub use self::message::RepairMessage;
use self::message::{Item, MAX_ITEMS};
use self::uncommitted_suffix::Candidates;
use super::error::{NodeError, NodeResult};
use super::member::Member;
use super::status::CorruptEntry;
use super::trace;
use crate::groups::raft_interface::Rewrite;
use crate::groups::{EntryKind, Position};
use crate::raft::Result;
use crate::raft::store::scrub_and_replace::mark_snapshot;

/// Ticks between requests for copies of corrupt entries, while no repair succeeds.
const RETRY_TICKS: u64 = 4;

/// Ticks between attempts to read a corrupt record again. A bad sector can block for seconds.
const REREAD_TICKS: u64 = 100;

/// Bytes that are checked after a newly found corrupt entry, so that one request covers all the
/// entries of a bad sector.
const LOOK_AHEAD: u64 = 256 << 10;

/// The most corrupt entries that the status lists.
const MAX_LISTED: usize = 100;

/// The most senders that a node remembers as possible members.
const MAX_HEARD: usize = 32;

/// The progress of repairs. A node that does not repair only serves its peers' requests.
#[derive(Debug, Default)]
pub(super) struct Healing {
    /// The corrupt entries by index.
    wanted: BTreeMap<u64, Wanted>,
    ticks: u64,
    /// The tick of the next request for copies.
    next_request_at: u64,
    /// The first entry index to ask for in that request.
    next_request_from: u64,
    /// The state machine's applied index when the node started. Raft may start below it (see
    /// [`Member::start`]); entries up to it are not given to the state machine again.
    already_applied: u64,
    /// The state machine could not be restored, or is about to be replaced, so nothing can be
    /// applied until a snapshot is installed.
    lacks_state: bool,
    repaired: u64,
    /// The nodes that have sent a Raft message while this one had corruption.
    heard: BTreeSet<u64>,
    snapshots: SnapshotRequests,
    candidates: Candidates,
    /// The index of the peer's snapshot that is being installed.
    adopting: Option<u64>,
}

#[derive(Debug, Default)]
struct Wanted {
    term: u64,
    /// The tick from which the entry is overdue: the node keeps asking for a copy, but also tries
    /// to do without one.
    overdue_at: u64,
    reread_at: u64,
    /// The members that have replied without a copy, and those of them that have compacted it.
    replied: BTreeSet<u64>,
    compacted_by: BTreeSet<u64>,
}

impl Healing {
    pub(super) fn new(member: &Member) -> Self {
        let already_applied = member.config.applied.unwrap_or_default().index;
        let lacks_state = member.core.applying().applied > already_applied;
        Healing { already_applied, lacks_state, ..Healing::default() }
    }

    pub(super) fn already_applied(&self) -> u64 {
        self.already_applied
    }

    pub(super) fn lacks_state(&self) -> bool {
        self.lacks_state
    }

    pub(super) fn awaits_snapshot(&self) -> bool {
        self.lacks_state && !self.is_adopting()
    }

    pub(super) fn repaired(&self) -> u64 {
        self.repaired
    }

    /// The corrupt entries above `index` for which no copy has arrived within an election timeout.
    fn overdue(&self, index: u64) -> impl DoubleEndedIterator<Item = (&u64, &Wanted)> {
        self.wanted.range(index.saturating_add(1)..).filter(|(_, wanted)| wanted.overdue_at <= self.ticks)
    }
}

/// The other members, ascending.
fn peers(member: &Member) -> BTreeSet<u64> {
    member.raft().prs().iter().map(|(id, _)| *id).filter(|id| *id != member.id()).collect()
}

/// Fetching copies of corrupt entries from the other members.
impl Healing {
    /// Processes a peer's message.
    pub(super) fn step(&mut self, member: &mut Member, message: RepairMessage) -> NodeResult<()> {
        let RepairMessage { from, to, items } = message;
        if to != member.id() {
            return Err(NodeError::WrongNode { group: member.group(), to, id: member.id() });
        }
        let mut reply = RepairMessage { from: to, to: from, items: Vec::new() };
        let mut result = Ok(());
        let mut bytes = 0;
        for (at, item) in items {
            let wanted = self.wanted.get_mut(&at.index).filter(|wanted| wanted.term == at.term);
            match (item, wanted) {
                (Item::Wanted, _) if bytes <= member.config.raft.max_size_per_msg => {
                    let answer = self.answer_request(member, at);
                    let is_first = bytes == 0;
                    bytes += if let Item::Copy(_, payload) = &answer { payload.len() as u64 } else { 0 };
                    reply.items.extend(
                        (is_first || bytes <= member.config.raft.max_size_per_msg).then_some((at, answer)),
                    );
                }
                (Item::SnapshotWanted { committed_in }, _) => {
                    self.note_snapshot_request(member, from, at, committed_in);
                }
                (Item::Wanted, _) | (_, None) => {}
                (Item::Copy(kind, payload), Some(_)) => {
                    result = result.and(self.repair(member, at, Some((kind, &payload))))
                }
                (item, Some(wanted)) => {
                    wanted.replied.insert(from);
                    wanted.compacted_by.remove(&from);
                    wanted.compacted_by.extend((item == Item::Compacted).then_some(from));
                }
            }
        }
        member.out.repairs.extend(Some(reply).filter(|reply| !reply.items.is_empty()));
        result
    }

    fn answer_request(&self, member: &Member, Position { index, term }: Position) -> Item {
        let group = member.storage().as_group();
        let range = index..index + 1;
        if group.indexes().is_ok_and(|indexes| index < indexes.start) {
            return if self.lacks_state { Item::Lacking } else { Item::Compacted };
        }
        // The scan makes this node repair its own copy, if that turns out to be corrupt too.
        let is_intact =
            group.scan(range.clone(), 0).is_ok() && group.known_corrupt(range.clone(), 1).is_empty();
        let entry = is_intact.then(|| group.entries(range, 0).ok()?.pop()).flatten();
        entry
            .filter(|entry| entry.term == term)
            .map_or(Item::Lacking, |entry| Item::Copy(entry.kind, entry.payload))
    }

    /// Rewrites a corrupt entry from a peer's `copy`, or else by rereading its local record. Does
    /// nothing if the write would block.
    fn repair(
        &mut self,
        member: &mut Member,
        at: Position,
        copy: Option<(EntryKind, &[u8])>,
    ) -> NodeResult<()> {
        if !member.can_write(copy.map_or(0, |(_, payload)| payload.len() as u64)) {
            return Ok(());
        }
        // The entry may have been compacted or overwritten since the last tick.
        if member.storage().read()?.lsn(at.index).is_none()
            || member.storage().read()?.term(at.index) != Some(at.term)
        {
            return Ok(());
        }
        let done = member.storage().as_group().rewrite(at, copy).map_err(crate::raft::Error::from)?;
        if done != Rewrite::NeedsCopy {
            self.wanted.remove(&at.index);
            self.repaired += u64::from(done == Rewrite::Submitted);
            self.next_request_at = 0;
        }
        Ok(())
    }

    /// Whether a tick has work: a repair of this node, or a peer's request.
    pub(super) fn has_work(&self, member: &Member) -> bool {
        let has_corruption = || {
            self.lacks_state
                || !self.wanted.is_empty()
                || member.has_found_corruption()
                || member.storage().corrupt_snapshot().is_some()
                || !member.storage().corrupt_entries().is_ok_and(|entries| entries.is_empty())
        };
        self.snapshots.has_open() || (member.config.repairs && has_corruption())
    }

    /// Advances the repairs by one tick. `progress` grows while a snapshot arrives.
    pub(super) fn tick(&mut self, member: &mut Member, progress: Option<u64>) -> Result<()> {
        self.ticks += 1;
        self.serve_snapshot_requests(member);
        if self.snapshots.has_open() {
            member.store_durable_position()?;
        }
        if let Some(index) = member.take_corrupt_snapshot()
            && let Ok(Some(file)) = member.storage().snapshot_ref()
            && file.at.index == index
        {
            mark_snapshot(member.storage().as_group(), file);
        }
        if !member.config.repairs {
            return Ok(());
        }
        self.update_wanted(member);
        if self.ticks >= self.next_request_at && !self.wanted.is_empty() {
            self.request_copies(member);
        }
        self.cover_with_own_snapshot(member);
        self.extend_catch_up(member);
        if member.is_leader() && !member.is_only_voter() && self.leaves_leading_to_others(member) {
            member.step_down();
        }
        self.seek_snapshot(member, progress);
        Ok(())
    }

    /// Adopts the store's list of corrupt entries.
    fn update_wanted(&mut self, member: &Member) {
        let group = member.storage().as_group();
        let mut corrupt = group.corrupt_entries().unwrap_or_default();
        if let Some(new) = corrupt.iter().find(|at| !self.wanted.contains_key(&at.index)) {
            // An entry that cannot be repaired fails the node when raft reads it.
            drop(group.scan(new.index..member.raft().raft_log.last_index() + 1, LOOK_AHEAD));
            corrupt = group.corrupt_entries().unwrap_or_default();
        }
        let mut before = std::mem::take(&mut self.wanted);
        let overdue_at = self.ticks + member.config.election_ticks();
        for Position { index, term } in corrupt {
            let known = before.remove(&index).filter(|wanted| wanted.term == term);
            self.wanted.insert(index, known.unwrap_or(Wanted { term, overdue_at, ..Wanted::default() }));
        }
    }

    /// Asks all members for the next corrupt entries, round-robin, so that entries which no member
    /// has do not starve the others.
    fn request_copies(&mut self, member: &mut Member) {
        let now = self.ticks;
        let from = self.next_request_from;
        let all = self.wanted.range(from..).chain(self.wanted.range(..from));
        let mut asked: Vec<_> =
            all.take(MAX_ITEMS).map(|(index, w)| Position { index: *index, term: w.term }).collect();
        self.next_request_at = now + RETRY_TICKS;
        self.next_request_from = asked.last().map_or(0, |at| at.index + 1);
        for at in &asked {
            if let Some(wanted) = self.wanted.get_mut(&at.index).filter(|wanted| wanted.reread_at <= now) {
                wanted.reread_at = now + REREAD_TICKS;
                if let Err(e) = self.repair(member, *at, None) {
                    trace::event!(
                        warn,
                        group = member.group(),
                        index = at.index,
                        error = e.to_string(),
                        "repair failed"
                    );
                }
            }
        }
        asked.retain(|at| self.wanted.contains_key(&at.index));
        let items: Vec<_> = asked.into_iter().map(|at| (at, Item::Wanted)).collect();
        for to in self.sources(member).into_iter().filter(|_| !items.is_empty()) {
            member.out.repairs.push(RepairMessage { from: member.id(), to, items: items.clone() });
        }
    }

    /// The nodes to ask for copies and snapshots. A node that cannot apply may have an outdated
    /// configuration, so it also asks those that it has heard from.
    fn sources(&self, member: &Member) -> BTreeSet<u64> {
        &peers(member) | &self.heard
    }

    /// The corrupt entries, for the status.
    pub(super) fn corrupt_entries(&self, member: &Member) -> Vec<CorruptEntry> {
        let entry = |(index, wanted): (&u64, &Wanted)| CorruptEntry {
            index: *index,
            term: wanted.term,
            is_lost: (*index > member.core.applying().handed_out || member.config.retains_entries)
                && wanted.compacted_by.is_empty()
                && peers(member).is_subset(&wanted.replied),
        };
        self.wanted.iter().take(MAX_LISTED).map(entry).collect()
    }
}

/// Fallbacks for corruption for which no member supplies a copy.
impl Healing {
    /// Replaces a corrupt snapshot by asking the application for a new one. Also compacts away
    /// corrupt entries that the state machine has applied and that no peer supplied within an
    /// election timeout, unless the entries are the group's data.
    fn cover_with_own_snapshot(&mut self, member: &mut Member) {
        let applied = member.core.applying().applied;
        let corrupt = member.storage().corrupt_snapshot().map(|(index, _)| index);
        let is_dispensable = |index: u64, most| index <= most && !member.config.retains_entries;
        let highest = |most| self.overdue(0).map(|(index, _)| *index).rfind(|at| is_dispensable(*at, most));
        if self.lacks_state || (corrupt.is_none() && highest(applied).is_none()) {
            return;
        }
        let intact =
            member.storage().recovered().snapshot.filter(|_| corrupt.is_none()).map(|(index, _)| index);
        let covered = member.core.applying().durable.or(intact).unwrap_or(0).min(applied);
        let compact = highest(covered);
        let needed = highest(applied).filter(|index| *index > covered);
        if let Some(index) = needed.max(corrupt.filter(|index| *index <= applied)) {
            member.want_snapshot(index);
        }
        if let Some(index) = compact
            && member.can_write(0)
            && let Err(e) = member.compact(index)
        {
            trace::event!(
                warn,
                group = member.group(),
                index = index,
                error = e.to_string(),
                "repair failed"
            );
        }
    }

    /// Notes the sender of a checked message, and returns the message as raft is to see it.
    #[inline]
    pub(super) fn review_message(&mut self, member: &Member, m: Message) -> Message {
        if (self.lacks_state || !self.wanted.is_empty()) && m.from != member.id() {
            if self.heard.len() >= MAX_HEARD {
                self.heard.clear();
            }
            self.heard.insert(m.from);
        }
        self.waive_uncommitted_suffix(member, m)
    }

    /// Whether this node has a corrupt entry that may be uncommitted and that no member supplies.
    /// As leader, this node could replicate nothing after that entry, whereas the voters that lack
    /// the entry can elect one of their own if they are at least half.
    fn lacks_uncommitted_entry(&self, member: &Member) -> bool {
        self.overdue(member.raft().raft_log.committed).any(|(_, wanted)| wanted.compacted_by.is_empty())
    }

    fn leaves_leading_to_others(&self, member: &Member) -> bool {
        self.lacks_uncommitted_entry(member) && !self.is_catching_up_voters()
    }

    /// Whether corruption keeps this node from campaigning. It still votes.
    pub(super) fn abstains(&self, member: &Member) -> bool {
        let log = &member.raft().raft_log;
        let unknown = || log.applied.max(member.storage().configured_through());
        let may_be_change = || self.wanted.range(unknown() + 1..).any(|(index, _)| *index <= log.committed);
        !self.wanted.is_empty() && (self.leaves_leading_to_others(member) || may_be_change())
    }
}
