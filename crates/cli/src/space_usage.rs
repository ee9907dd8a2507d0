//! Space usage per segment and per stream, computed in one pass over all record headers.

use std::collections::BTreeMap;
use std::path::Path;

use seawall::error::Corruption;
use seawall::format::superblock::Checkpoint;
use seawall::groups::inspect::{GroupView, ReadableGroups};
use seawall::groups::{ContentProblem, Error as GroupError, Field, LABEL_KINDS};
use seawall::inspect::{RecordHead, SegmentReader};
use seawall::repair::Layer;
use seawall::{Batch, Error, LogView, Lsn};

use crate::corruption::Damage;
use crate::failure::Failure;

/// The layer that wrote a log's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Raft groups.
    Raft,
    /// Groups of another protocol, or of none.
    Groups,
    /// Plain records, appended directly by the application.
    Records,
}

/// The groups of a log: Raft groups, or groups of another protocol that the CLI cannot interpret.
pub(crate) enum Groups {
    #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
    Raft(seawall::raft::inspect::RaftView),
    Plain(GroupView),
}

impl Groups {
    /// The ids, ascending.
    pub(crate) fn ids(&self) -> Vec<u64> {
        match self {
            #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
            Groups::Raft(view) => view.groups(),
            Groups::Plain(view) => view.groups(),
        }
    }

    fn is_live(&self, head: &RecordHead) -> bool {
        match self {
            #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
            Groups::Raft(view) => view.is_live(head),
            Groups::Plain(view) => view.is_live(head),
        }
    }
}

/// One stream's usage in one segment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Part {
    pub(crate) records: u64,
    pub(crate) bytes: u64,
    pub(crate) live: u64,
    /// Live bytes that were relocated from an older segment.
    pub(crate) relocated: u64,
}

impl Part {
    pub(crate) fn add(&mut self, other: Part) {
        self.records += other.records;
        self.bytes += other.bytes;
        self.live += other.live;
        self.relocated += other.relocated;
    }
}

/// The space usage of one segment.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) file: String,
    pub(crate) id: u64,
    pub(crate) first: u64,
    pub(crate) end: u64,
    pub(crate) blocks: u64,
    pub(crate) records: u64,
    /// Bytes of the file, up to the end of the last block.
    pub(crate) bytes: u64,
    /// The records after the log's checkpoint.
    pub(crate) replayed: Part,
    /// Usage by stream. Records without a label are not included.
    pub(crate) streams: BTreeMap<u64, Part>,
}

impl Segment {
    pub(crate) fn live(&self) -> u64 {
        self.streams.values().map(|p| p.live).sum()
    }

    pub(crate) fn relocated(&self) -> u64 {
        self.streams.values().map(|p| p.relocated).sum()
    }

    /// Bytes that no group needs, including block headers and padding.
    pub(crate) fn dead(&self) -> u64 {
        (self.end - self.first).saturating_sub(self.live())
    }
}

/// A log's groups, and the usage of its segments.
pub(crate) struct Usage {
    pub(crate) groups: Option<Groups>,
    pub(crate) segments: Vec<Segment>,
    pub(crate) damage: Damage,
}

impl Usage {
    pub(crate) fn of(log: &LogView, kind: Kind) -> Result<Usage, Failure> {
        let (groups, refused) = groups(kind, log)?;
        let (segments, places) = segments(log, groups.as_ref())?;
        Ok(Usage { groups, segments, damage: Damage { places, refused } })
    }
}

/// Detects which layer wrote the log in this directory. A Raft log has a snapshot directory from
/// its first open; if that was lost, the records are examined instead.
///
/// The application's own records may precede those of groups, so every record header is examined
/// before a log is taken for one without groups. That is free once the view is verified, so a
/// command that verifies it anyway begins with [`likely_kind`].
pub(crate) fn kind(dir: &Path, log: &LogView) -> Kind {
    kind_by_first(usize::MAX, dir, log, drop)
}

/// Like [`kind`], but fails if a read error may have hidden the records of groups.
pub(crate) fn certain_kind(dir: &Path, log: &LogView) -> Result<Kind, seawall::Error> {
    let mut read_error = None;
    let kind = kind_by_first(usize::MAX, dir, log, |e| {
        // A writer may have released the segment.
        if matches!(&e, seawall::Error::Io { source, .. } if source.kind() != std::io::ErrorKind::NotFound) {
            read_error = Some(e);
        }
    });
    match read_error {
        Some(e) if kind == Kind::Records => Err(e),
        _ => Ok(kind),
    }
}

/// Like [`kind`], but looks only at the first records of each segment. So a log with groups
/// may be taken for one without.
pub(crate) fn likely_kind(dir: &Path, log: &LogView) -> Kind {
    kind_by_first(64, dir, log, drop)
}

/// Fails for a log whose groups are not those of the raft crate. If this build lacks the log's
/// codec, it cannot tell, and the caller's own read reports the missing codec.
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
pub(crate) fn refuse_other_protocol(dir: &Path) -> Result<(), Failure> {
    let is_foreign = |log| kind(dir, &log) == Kind::Groups && can_read_groups(&log);
    if crate::open_log_view::open_damaged(dir).is_ok_and(is_foreign) {
        let dir = dir.display();
        return Err(Failure::Undone(format!(
            "{dir} holds groups of another protocol: this is for groups of the raft crate"
        )));
    }
    Ok(())
}

/// Whether the view has the codecs and keys that the log's groups need.
pub(crate) fn can_read_groups(log: &LogView) -> bool {
    GroupView::readable(log).ok().is_none_or(|groups| groups.missing.is_none())
}

fn kind_by_first(
    records: usize,
    dir: &Path,
    log: &LogView,
    mut on_error: impl FnMut(seawall::Error),
) -> Kind {
    if files_of_raft(dir).is_some() {
        return Kind::Raft;
    }
    let has_group_record = |segment: &SegmentReader| {
        if log.label_kinds(segment).end() < LABEL_KINDS.start() {
            return false;
        }
        let mut heads = segment.salvage().filter_map(|head| head.map_err(&mut on_error).ok()).take(records);
        heads.any(|head| head.label.is_some_and(|label| LABEL_KINDS.contains(&label.kind)))
    };
    match log.segments().iter().any(has_group_record) {
        true if has_groups_of_raft(log) => Kind::Raft,
        true => Kind::Groups,
        false => Kind::Records,
    }
}

/// Describes the snapshot files of a Raft log, if this directory has a snapshot directory.
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
pub(crate) fn files_of_raft(dir: &Path) -> Option<Layer> {
    Some(seawall::raft::repair::files_beside_the_log()).filter(|files| dir.join(&files.directory).is_dir())
}

#[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
pub(crate) fn files_of_raft(_: &Path) -> Option<Layer> {
    None
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn has_groups_of_raft(log: &LogView) -> bool {
    use seawall::raft::Error as RaftError;
    use seawall::raft::inspect::RaftView;
    let is_foreign = |e: &RaftError| matches!(e, RaftError::Content { .. });
    let Ok((groups, wrong)) = GroupView::salvage(log) else { return false };
    // A Raft group is created with its members, in field 5. Only an incomplete one can lack them.
    let is_plain = |id: &u64| {
        let is_incomplete = |e: &GroupError| matches!(e, GroupError::Incomplete { group, .. } if group == id);
        groups.state(*id).is_some_and(|state| state.get(Field::ALL[5]).is_none())
            && !wrong.iter().any(is_incomplete)
    };
    if groups.groups().iter().any(is_plain) {
        return false;
    }
    let (view, wrong) = RaftView::of_salvaged(groups, wrong);
    !view.groups().is_empty() && !wrong.iter().any(is_foreign)
}

#[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
fn has_groups_of_raft(_: &LogView) -> bool {
    false
}

/// The prefix that `seawall-openraft` stores in field 9 of each group, before the name of its
/// codec.
const OPENRAFT: &str = "openraft/";

/// The codec of the group's entries, if it is openraft's.
pub(crate) fn openraft_codec(view: &GroupView, group: u64) -> Option<&str> {
    let (_, bytes) = view.state(group)?.get(Field::ALL[9])?;
    std::str::from_utf8(bytes).ok()?.strip_prefix(OPENRAFT)
}

/// Whether the groups are voting replicas, for which losing acknowledged data is unsafe.
pub(crate) fn are_replicas(kind: Kind, log: &LogView) -> bool {
    let are_openraft = |view: &GroupView| view.groups().iter().any(|id| openraft_codec(view, *id).is_some());
    // Assume replicas if that cannot be ruled out: this build has no Raft layer, or cannot read the
    // groups.
    let has_raft_layer = cfg!(any(feature = "raft-protobuf", feature = "raft-prost"));
    let may_vote = |groups: ReadableGroups| groups.missing.is_some() || are_openraft(&groups.view);
    kind == Kind::Raft || !has_raft_layer || GroupView::readable(log).map_or(true, may_vote)
}

/// Reconstructs the log's groups, if it has any, skipping corrupt records. Also returns their
/// problems. Without their codec or key, even Raft groups are plain ones with empty states.
pub(crate) fn groups(kind: Kind, log: &LogView) -> Result<(Option<Groups>, Vec<String>), Failure> {
    if kind == Kind::Records {
        return Ok((None, Vec::new()));
    }
    let ReadableGroups { view, problems, missing } = GroupView::readable(log)?;
    if kind == Kind::Raft && missing.is_none() {
        return Ok(groups_of_raft(view, problems));
    }
    // Corruption is reported later, when the segments are read. Stream offsets that decrease do not
    // keep the log from opening.
    let told = |e: &&GroupError| {
        !matches!(
            e,
            GroupError::Log(Error::Corruption(_))
                | GroupError::Content { problem: ContentProblem::FallingOffset, .. }
        )
    };
    Ok((Some(Groups::Plain(view)), problems.iter().filter(told).map(ToString::to_string).collect()))
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn groups_of_raft(view: GroupView, problems: Vec<GroupError>) -> (Option<Groups>, Vec<String>) {
    use seawall::raft::Error as RaftError;
    use seawall::raft::inspect::RaftView;
    let (groups, wrong) = RaftView::of_salvaged(view, problems);
    let told = |e: &&RaftError| !matches!(e, RaftError::Log(Error::Corruption(_)));
    (Some(Groups::Raft(groups)), wrong.iter().filter(told).map(ToString::to_string).collect())
}

#[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
fn groups_of_raft(_: GroupView, _: Vec<GroupError>) -> (Option<Groups>, Vec<String>) {
    (None, Vec::new())
}

/// Whether a record is still needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Liveness {
    Live,
    Relocated,
    Dead,
}

pub(crate) fn liveness(groups: Option<&Groups>, head: &RecordHead) -> Liveness {
    match groups {
        Some(g) if g.is_live(head) && GroupView::is_relocated(head) => Liveness::Relocated,
        Some(g) if g.is_live(head) => Liveness::Live,
        Some(_) => Liveness::Dead,
        // Without groups, everything not released is live.
        None => Liveness::Live,
    }
}

pub(crate) fn size(head: &RecordHead) -> u64 {
    Batch::record_size(u64::from(head.payload_len), head.label.is_some())
}

/// The usage of all segments, and the corruption found: the reason why an open would fail, and
/// corrupt record headers. Payloads are not read.
fn segments(log: &LogView, groups: Option<&Groups>) -> Result<(Vec<Segment>, Vec<Corruption>), Failure> {
    let bar = crate::style::bar(log.segments().len() as u64, "segments");
    let mut all = Vec::with_capacity(log.segments().len());
    let mut damage: Vec<Corruption> = log.damage().into_iter().cloned().collect();
    let replay_start = log.checkpoint().map_or(Lsn::ZERO, Checkpoint::replay_start);
    for reader in log.segments() {
        all.push(segment(reader, groups, replay_start, &mut damage)?);
        bar.inc(1);
    }
    bar.finish_and_clear();
    Ok((all, damage))
}

fn segment(
    reader: &SegmentReader,
    groups: Option<&Groups>,
    replay_start: Lsn,
    damage: &mut Vec<Corruption>,
) -> Result<Segment, Failure> {
    let mut streams: BTreeMap<u64, Part> = BTreeMap::new();
    let mut heads = reader.salvage();
    let mut records = 0;
    let mut replayed = Part::default();
    for head in heads.by_ref() {
        let head = match head {
            Ok(head) => head,
            Err(Error::Corruption(c)) => {
                let is_known = damage.iter().any(|d| d.file == c.file && d.lsns.start == c.lsns.start);
                // If corruption from before the checkpoint reaches beyond it, verification says so.
                if !is_known && c.lsns.start >= replay_start {
                    damage.push(*c);
                }
                continue;
            }
            Err(e) => return Err(e.into()),
        };
        records += 1;
        if head.lsn >= replay_start {
            replayed.records += 1;
            replayed.bytes += size(&head);
        }
        let Some(label) = head.label else { continue };
        let bytes = size(&head);
        let liveness = liveness(groups, &head);
        streams.entry(label.stream).or_default().add(Part {
            records: 1,
            bytes,
            live: if liveness == Liveness::Dead { 0 } else { bytes },
            relocated: if liveness == Liveness::Relocated { bytes } else { 0 },
        });
    }
    Ok(Segment {
        file: reader.file_name().to_owned(),
        id: reader.id().get(),
        first: reader.first_lsn().get(),
        end: reader.end_lsn().get(),
        blocks: heads.blocks(),
        records,
        bytes: reader.used_bytes(),
        replayed,
        streams,
    })
}
