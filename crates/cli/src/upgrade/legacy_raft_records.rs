//! Decodes the Raft records of the legacy format. Entries have the same payload as in format
//! version 1; all other state used different records.
//!
//! ```text
//! kind                 record             sequence         extra           payload
//! 0x01, 0x02, 0x03     entry              index            term            data; normal, ConfChange, ConfChangeV2
//! 0x41, 0x42, 0x43     the same           index            term            context length u32, context, data
//! 0x80 + one of these  relocated entry    index            term            as the entry
//! 0x10                 HardState          commit           term            term, vote, commit
//! 0x11                 applied            index            term            none
//! 0x12                 compacted          last index gone  its term        none
//! 0x13                 ConfState          index            0               see `conf`
//! 0x14                 snapshot saved     index            term            serial
//! 0x20                 State              compacted index  compacted term  see `state`
//! 0x21                 created            compacted index  compacted term  as State; what the id meant before is gone
//! 0x22                 installed          compacted index  compacted term  as State; the entries before are gone
//! 0x23                 removed            0                0               none
//!
//! State      version u8 = 1 | has a snapshot u8 | zeros (6) | incarnation | term, vote, commit | applied index, term
//!            compacted index, term | ConfState's index | snapshot's index, term, serial | ConfState to the end
//! ConfState  version u8 = 1 | auto_leave u8 | four lists, each a count u32 and its numbers: voters, learners, voters_outgoing,
//!            learners_next
//! ```
//!
//! Numbers without a type are u64; all are little-endian. A State record holds everything about a
//! group except its entries, and the records 0x10 to 0x14 each change a part of it. A relocated
//! entry truncates nothing: it only gives the entry's new location.

use raft::eraftpb::{ConfState, Entry, EntryType, HardState};
use seawall::Label;

use crate::new_log::write_and_verify_groups::Boundary;

/// A group's state, without its entries.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct State {
    pub(super) hard: HardState,
    pub(super) applied: Boundary,
    pub(super) compacted: Boundary,
    pub(super) members: ConfState,
    pub(super) members_index: u64,
    pub(super) snapshot: Option<SavedSnapshot>,
}

/// Identifies the group's snapshot file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SavedSnapshot {
    pub(super) at: Boundary,
    pub(super) serial: u64,
}

/// The effect of a record on its group.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Change {
    Entry,
    Relocated,
    Hard(HardState),
    Applied(Boundary),
    Compacted(Boundary),
    Members(u64, ConfState),
    Snapshot(SavedSnapshot),
    /// The whole state. The group keeps its earlier entries.
    State(State),
    /// The whole state. The group loses its earlier entries.
    Reset(State),
    Removed,
}

const RELOCATED: u8 = 0x80;
const WITH_CONTEXT: u8 = 0x40;

/// Whether the payload of this kind of record must be read during replay.
pub(super) fn has_payload(kind: u8) -> bool {
    matches!(kind, 0x10 | 0x13 | 0x14 | 0x20..=0x22)
}

/// Decodes a record. `None` if it is not a valid record of a group.
pub(super) fn change(label: Label, payload: &[u8]) -> Option<Change> {
    let at = Boundary { index: label.sequence, term: label.extra };
    let mut fields = Fields(payload);
    let change = match label.kind {
        kind if entry_type(kind & !RELOCATED).is_some() => {
            return Some(if kind & RELOCATED == 0 { Change::Entry } else { Change::Relocated });
        }
        0x10 => Change::Hard(fields.hard()?),
        0x11 => Change::Applied(at),
        0x12 => Change::Compacted(at),
        0x13 => Change::Members(at.index, fields.conf()?),
        0x14 => Change::Snapshot(SavedSnapshot { at, serial: fields.number()? }),
        0x20 => Change::State(fields.state()?),
        0x21 | 0x22 => Change::Reset(fields.state()?),
        0x23 => Change::Removed,
        _ => return None,
    };
    fields.0.is_empty().then_some(change)
}

fn entry_type(kind: u8) -> Option<EntryType> {
    match kind & !WITH_CONTEXT {
        1 => Some(EntryType::EntryNormal),
        2 => Some(EntryType::EntryConfChange),
        3 => Some(EntryType::EntryConfChangeV2),
        _ => None,
    }
}

/// The entry in a record.
// An entry's data is `Bytes` with one of the raft crate's protobuf libraries and `Vec<u8>` with the
// other, so only one of them needs the conversion.
#[allow(clippy::useless_conversion)]
pub(super) fn entry(label: Label, payload: &[u8]) -> Option<Entry> {
    let mut entry = Entry::default();
    entry.set_entry_type(entry_type(label.kind & !RELOCATED)?);
    entry.index = label.sequence;
    entry.term = label.extra;
    let mut fields = Fields(payload);
    if label.kind & WITH_CONTEXT != 0 {
        let len = usize::try_from(fields.count()?).ok()?;
        entry.context = fields.take(len)?.to_vec().into();
    }
    entry.data = fields.0.to_vec().into();
    Some(entry)
}

/// The members as they were written in a snapshot's header.
pub(super) fn members(bytes: &[u8]) -> Option<ConfState> {
    let mut fields = Fields(bytes);
    let members = fields.conf()?;
    fields.0.is_empty().then_some(members)
}

/// A bounds-checked reader of consecutive fields.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    fn number(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn count(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    fn boundary(&mut self) -> Option<Boundary> {
        Some(Boundary { index: self.number()?, term: self.number()? })
    }

    fn hard(&mut self) -> Option<HardState> {
        let mut hard = HardState::default();
        hard.term = self.number()?;
        hard.vote = self.number()?;
        hard.commit = self.number()?;
        Some(hard)
    }

    fn list(&mut self) -> Option<Vec<u64>> {
        (0..self.count()?).map(|_| self.number()).collect()
    }

    fn conf(&mut self) -> Option<ConfState> {
        let [1, auto_leave @ (0 | 1)] = self.array()? else { return None };
        let mut members = ConfState::default();
        members.auto_leave = auto_leave == 1;
        members.voters = self.list()?;
        members.learners = self.list()?;
        members.voters_outgoing = self.list()?;
        members.learners_next = self.list()?;
        Some(members)
    }

    fn state(&mut self) -> Option<State> {
        let [1, has_snapshot @ (0 | 1), 0, 0, 0, 0, 0, 0] = self.array()? else { return None };
        let _incarnation = self.number()?;
        let hard = self.hard()?;
        let applied = self.boundary()?;
        let compacted = self.boundary()?;
        let members_index = self.number()?;
        let snapshot = SavedSnapshot { at: self.boundary()?, serial: self.number()? };
        let snapshot = (has_snapshot == 1).then_some(snapshot);
        Some(State { hard, applied, compacted, members: self.conf()?, members_index, snapshot })
    }
}
