//! [`GroupScan`]: the snapshot of each group in archived segments.
//!
//! The scan works from the labels of records, which no codec encodes, so it needs neither the log's
//! codec nor the Raft layer. `docs/internals/format-groups.md` specifies the labels.

use std::collections::BTreeMap;

use seawall::Label;
use seawall::groups::{Field, Position, State};

use crate::error::Result;
use crate::layout::archived_file_names::FileRef;
use crate::segment_walk::{Found, walk};

/// The field in which a Raft group refers to its snapshot file.
const SNAPSHOT: Field = Field::ALL[8];
/// The field that every openraft group has. Such a group uses [`SNAPSHOT`] for something else.
const OPENRAFT: Field = Field::ALL[9];

#[derive(Debug, Default)]
pub(crate) struct GroupScan {
    groups: BTreeMap<u64, Group>,
}

#[derive(Debug, Default)]
struct Group {
    snapshot: Option<Snapshot>,
    is_openraft: bool,
}

/// A group's reference to a snapshot file.
#[derive(Clone, Copy, Debug)]
struct Snapshot {
    at: Position,
    evidence: Evidence,
}

#[derive(Clone, Copy, Debug)]
enum Evidence {
    /// The record could be read, and gives the file's serial number.
    Serial(u64),
    /// The record's payload is encoded.
    Label,
    /// The group was reset to this position by an encoded record. It refers to a file there unless
    /// it makes its snapshots on demand.
    Reset,
}

impl GroupScan {
    /// Scans the next segment. `read` fills a buffer from an offset of its file.
    pub(crate) fn add_segment(
        &mut self,
        file: &FileRef,
        read: impl Fn(u64, &mut [u8]) -> Result<()>,
    ) -> Result<()> {
        walk(file, None, read, |found| match found {
            Found::Record(record) => {
                let plain = || record.header.codec.map_or_else(|| record.verified_payload(), |_| None);
                record.header.label.into_iter().for_each(|label| self.add_record(label, plain));
            }
            Found::Corruption => self.skip_corruption(),
        })?;
        Ok(())
    }

    /// Unreadable records may have replaced any group's snapshot.
    fn skip_corruption(&mut self) {
        self.groups.values_mut().for_each(|group| group.snapshot = None);
    }

    /// `plain` returns the record's payload, unless it is encoded or corrupt.
    fn add_record<'a>(&mut self, label: Label, plain: impl Fn() -> Option<&'a [u8]>) {
        const ENTRY: u8 = 0x80;
        const FIELD: u8 = 0xc0;
        const STATE: u8 = 0xe0;
        const CREATED: u8 = 0xe1;
        const RESET: u8 = 0xe2;
        const REMOVED: u8 = 0xe3;
        let at = Position { index: label.sequence, term: label.extra };
        let before = Position { index: at.index.saturating_sub(1), term: at.term };
        if (CREATED..=REMOVED).contains(&label.kind) {
            self.groups.remove(&label.stream);
        }
        if !(ENTRY..REMOVED).contains(&label.kind) {
            return;
        }
        let group = self.groups.entry(label.stream).or_default();
        match label.kind {
            STATE | CREATED | RESET => match plain().and_then(State::of_record) {
                Some(state) => group.set_state(&state),
                None if label.kind == RESET => group.snapshot = Snapshot::new(before, Evidence::Reset),
                None => {}
            },
            kind if kind == FIELD + SNAPSHOT.number() => group.snapshot = Snapshot::of_field(at, plain()),
            kind => group.is_openraft |= kind == FIELD + OPENRAFT.number(),
        }
    }

    pub(crate) fn has_groups(&self) -> bool {
        !self.groups.is_empty()
    }

    /// The groups that refer to a snapshot which is not among `files`.
    pub(crate) fn lacking_snapshots(&self, files: &[FileRef]) -> Vec<u64> {
        let names: std::collections::BTreeSet<&str> = files.iter().map(FileRef::name).collect();
        let has = |prefix: &str| names.range(prefix..).next().is_some_and(|name| name.starts_with(prefix));
        let lacks = |id: u64, Snapshot { at, evidence }: Snapshot| {
            let group = format!("{id:016x}-");
            let position = format!("{group}{:016x}-{:016x}-", at.index, at.term);
            match evidence {
                Evidence::Serial(serial) => !has(&format!("{position}{serial:016x}")),
                // Without any snapshot file, these may not be the groups of a `RaftLog` at all.
                Evidence::Label => !names.is_empty() && !has(&position),
                Evidence::Reset => has(&group) && !has(&position),
            }
        };
        let raft_groups = self.groups.iter().filter(|(_, group)| !group.is_openraft);
        let lacking =
            raft_groups.filter(|(id, group)| group.snapshot.is_some_and(|snapshot| lacks(**id, snapshot)));
        lacking.map(|(id, _)| *id).collect()
    }
}

impl Group {
    fn set_state(&mut self, state: &State) {
        self.snapshot = state.get(SNAPSHOT).and_then(|(at, bytes)| Snapshot::of_field(at, Some(bytes)));
        self.is_openraft = state.get(OPENRAFT).is_some();
    }
}

impl Snapshot {
    /// Position 0 means that the group has no snapshot.
    fn new(at: Position, evidence: Evidence) -> Option<Snapshot> {
        (at != Position::default()).then_some(Snapshot { at, evidence })
    }

    fn of_field(at: Position, plain: Option<&[u8]>) -> Option<Snapshot> {
        match plain {
            Some(bytes) => Snapshot::new(at, Evidence::Serial(u64::from_le_bytes(bytes.try_into().ok()?))),
            None => Snapshot::new(at, Evidence::Label),
        }
    }
}
