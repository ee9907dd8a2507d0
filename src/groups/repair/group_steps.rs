//! [`GroupSteps`]: the second half of a repair's plan, which decides what each group will hold.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

use super::draft::{Context, Draft};
use super::outline::{GroupOutline, KeyOutline};
use super::remains::{Doubts, Extent, RemainingGroup, Remains, other_records};
use super::rules::Protocol;
use super::source::{Kinship, SourceLimit, SourceLog, StoredGroup};
use super::{consumers, replacements};
use crate::error::CorruptionReason;
use crate::groups::table::keys::KeyTable;
use crate::groups::table::shared_group::GroupContents;
use crate::groups::types::error::Result;
use crate::groups::types::group_tombstone::GroupTombstone;
use crate::groups::types::raft_signature::{is_of_openraft, is_of_raft};
use crate::groups::types::state::State;
use crate::groups::types::stream_tag;
use crate::repair::{Diagnosis, Only, Replacements};
use crate::wal::manager::Mark;
use crate::wal::segment::SegmentReader;
use crate::{LogView, Lsn, SegmentId};

/// The plan for the groups of a corrupt log.
#[derive(Debug)]
#[doc(hidden)]
pub struct GroupSteps {
    view: LogView,
    drafts: Vec<Draft>,
    /// The outlines of the drafts, with what depends on other groups.
    outlines: Vec<GroupOutline>,
    /// The dropped groups that must not vote if they are created again.
    tombstones: BTreeMap<u64, GroupTombstone>,
    sources: Vec<SourceLog>,
    log_keys: KeyTable,
    log_key_outline: KeyOutline,
    gaps: Vec<Range<Lsn>>,
    has_corrupt_segment: bool,
    /// Whether the corrupt entries are restored in place.
    is_patched: bool,
    opens: bool,
    other_records: usize,
    has_archiver: bool,
    /// Whether a source has released records while it was read.
    has_source_changed: bool,
}

impl GroupSteps {
    pub(super) fn of(diagnosis: &mut Diagnosis, protocol: &mut dyn Protocol) -> Result<GroupSteps> {
        let (view, mut remains) = replay(diagnosis, protocol)?;
        let request = diagnosis.request();
        let mut sources = Vec::new();
        for disk in &request.sources {
            let mut source = SourceLog::open(disk, &request.options)?;
            source.set_kinship(kinship(diagnosis, &view, &remains, protocol, &source));
            sources.push(source);
        }
        let problems = diagnosis.problems_left();
        // If the chain is broken, verification does not read every part of every segment.
        let is_corrupt = |segment: &&SegmentReader| {
            !remains.gaps.is_empty() || problems.iter().any(|problem| problem.file == segment.path())
        };
        let corrupt: Vec<SegmentId> =
            view.segments().iter().filter(is_corrupt).map(SegmentReader::id).collect();
        let gaps = remains.gaps.clone();
        let cx = Context { view: &view, sources: &sources, gaps: &gaps, corrupt: &corrupt };
        let adopted = adopt_lost_groups(&mut remains, protocol, cx);
        // A host's replicas take new ids instead, and no restricted repair truncates a group.
        let marks_groups = request.only.is_none() && !diagnosis.is_of_host()?;
        let mut drafts = Vec::new();
        for (id, group) in remains.groups {
            let mut draft = Draft::of(id, group, cx)?;
            if adopted.contains(&id) {
                draft.mark_as_from_source();
            }
            plan_group(&mut draft, protocol, request.only, cx)?;
            if marks_groups && draft.outline().kept.is_some() && draft.outline().loses_acknowledged() {
                protocol.mark_lost_data(&mut draft, cx)?;
            }
            drafts.push(draft);
        }
        let mut outlines: Vec<_> = drafts.iter().map(|draft| draft.outline().clone()).collect();
        consumers::fit_positions(&mut drafts, &mut outlines);
        // An open reads only the footer of a segment that has one, and accepts a corrupt payload.
        let is_accepted = |problem: &crate::error::Corruption| {
            let has_footer = |s: &SegmentReader| s.path() == problem.file && s.summary().is_some();
            match problem.reason {
                CorruptionReason::Payload | CorruptionReason::Padding => true,
                CorruptionReason::BlockHeader | CorruptionReason::RecordHeader => {
                    view.segments().iter().any(has_footer)
                }
                _ => false,
            }
        };
        Ok(GroupSteps {
            tombstones: tombstones(&drafts, protocol, &remains.log_keys)?,
            drafts,
            outlines,
            log_key_outline: KeyOutline::of(&remains.log_keys, remains.log_keys_below),
            log_keys: remains.log_keys,
            has_corrupt_segment: !problems.is_empty(),
            is_patched: false,
            opens: gaps.is_empty() && !remains.has_unreadable_metadata && problems.iter().all(is_accepted),
            other_records: view.segments().iter().map(|segment| other_records(&view, segment).count()).sum(),
            has_archiver: Mark::read_all(&*diagnosis.disk())?.is_some(),
            has_source_changed: sources.iter().any(|source| source.view.has_changed().unwrap_or(false)),
            sources,
            gaps,
            view,
        })
    }

    /// All groups, by ascending id.
    pub fn groups(&self) -> impl Iterator<Item = &GroupOutline> {
        self.outlines.iter()
    }

    /// The sources that are not used in full, by their directory, with each reason.
    pub fn source_limits(&self) -> impl Iterator<Item = (&Path, SourceLimit)> {
        self.sources.iter().flat_map(|source| source.limits().into_iter().map(|it| (source.disk.path(), it)))
    }

    /// The keys of no group.
    #[must_use]
    pub fn log_keys(&self) -> &KeyOutline {
        &self.log_key_outline
    }

    /// The ranges of the log whose records are unknown, so that they may have belonged to any
    /// group. A range at the end of the log ends at `Lsn::MAX`.
    #[must_use]
    pub fn gaps(&self) -> &[Range<Lsn>] {
        &self.gaps
    }

    /// Whether the live records must be written into new segments, because the old ones have
    /// corrupt bytes or cannot be brought to the planned state.
    #[must_use]
    pub(crate) fn needs_rewrite(&self) -> bool {
        self.has_corrupt_segment || !self.can_edit_all()
    }

    /// Whether a source supplies every corrupt entry.
    pub(super) fn has_all_copies(&self) -> bool {
        self.groups().flat_map(|group| &group.unreadable).all(|wanted| wanted.problem.is_none())
    }

    /// Whether the log opens, and ordinary writes can bring all groups to their planned state.
    pub(super) fn can_edit_all(&self) -> bool {
        self.opens && self.drafts.iter().all(|draft| can_edit(draft.outline()))
    }

    /// Restores the corrupt entries in place, if that leaves no corrupt byte. Then only their own
    /// segments change, and no record moves.
    pub(super) fn try_patches(&mut self, diagnosis: &mut Diagnosis) -> Result<()> {
        let is_lossless = self.has_all_copies() && !self.loses_content();
        if !self.has_corrupt_segment || !self.can_edit_all() || !is_lossless {
            return Ok(());
        }
        let patches: Vec<_> = self.drafts.iter().flat_map(|draft| draft.patches(&self.view)).collect();
        let replacements = self.replacements(diagnosis);
        let has_candidates = !patches.is_empty() || !replacements.is_empty();
        if has_candidates && diagnosis.try_patches(patches, &replacements, replacements::matches_footer)? {
            self.has_corrupt_segment = false;
            self.is_patched = true;
        }
        Ok(())
    }

    /// The records for the corrupt blocks, by their segment.
    fn replacements(&self, diagnosis: &Diagnosis) -> BTreeMap<SegmentId, Replacements> {
        let mut by_segment = BTreeMap::new();
        for segment in self.view.segments() {
            let problems = diagnosis.problems_left().iter().filter(|problem| problem.file == segment.path());
            let Some(corrupt_from) = problems.map(|problem| problem.lsns.start).min() else { continue };
            let Some(mut found) = replacements::of_segment(segment, corrupt_from) else { continue };
            let entries = self.drafts.iter().flat_map(|draft| draft.copied_records(segment));
            found.placed.extend(entries);
            by_segment.insert(segment.id(), found);
        }
        by_segment
    }

    /// Whether the patches are the whole repair, so that the log need not be opened.
    pub(super) fn needs_only_patches(&self) -> bool {
        let needs_more =
            |draft: &Draft| draft.needs_more_than_patches() || draft.outline().new_snapshot().is_some();
        self.is_patched && !self.drafts.iter().any(needs_more)
    }

    /// Whether anything but the groups depends on the LSNs of the records.
    #[must_use]
    pub fn has_other_users(&self) -> bool {
        self.other_records > 0 || self.has_archiver
    }

    /// The number of records that belong to no group. A rewrite changes their LSNs.
    #[must_use]
    pub fn other_records(&self) -> usize {
        self.other_records
    }

    /// Whether the log has an archiver. A rewrite frees the records that it has not saved yet.
    #[must_use]
    pub fn has_archiver(&self) -> bool {
        self.has_archiver
    }

    /// Whether a group or a key is lost, or may have been.
    #[must_use]
    pub fn loses_content(&self) -> bool {
        !self.gaps.is_empty()
            || self.log_key_outline.may_be_missing
            || self.groups().any(GroupOutline::needs_consent)
    }

    /// Whether the log opens once its files are restored.
    #[must_use]
    pub fn opens(&self) -> bool {
        self.opens
    }

    /// The log before these steps.
    #[must_use]
    pub(crate) fn view(&self) -> &LogView {
        &self.view
    }

    pub(super) fn has_source_changed(&self) -> bool {
        self.has_source_changed
    }

    pub(super) fn tombstones(&self) -> &BTreeMap<u64, GroupTombstone> {
        &self.tombstones
    }

    pub(super) fn sources(&self) -> &[SourceLog] {
        &self.sources
    }

    pub(crate) fn drafts(&self) -> &[Draft] {
        &self.drafts
    }

    pub(super) fn drafts_mut(&mut self) -> &mut [Draft] {
        &mut self.drafts
    }

    pub(super) fn log_key_table(&self) -> &KeyTable {
        &self.log_keys
    }
}

/// Whether ordinary writes to the open log can bring a group to its planned state.
pub(super) fn can_edit(outline: &GroupOutline) -> bool {
    let is_edit = |kept: &Range<u64>| {
        !outline.has_loss() && outline.copied.is_empty() && (kept.is_empty() || kept.end == outline.found.end)
    };
    outline.kept.as_ref().is_none_or(is_edit)
}

fn tombstones(
    drafts: &[Draft],
    protocol: &dyn Protocol,
    log_keys: &KeyTable,
) -> Result<BTreeMap<u64, GroupTombstone>> {
    let mut tombstones = BTreeMap::new();
    for draft in drafts.iter().filter(|draft| draft.outline().kept.is_none()) {
        let state = draft.state();
        // The public `DropPlan` does not know whose groups it drops.
        if protocol.has_replicas() || is_of_raft(state) || is_of_openraft(state) {
            let tombstone = GroupTombstone::of(state, log_keys.tombstone(draft.id())?);
            tombstones.insert(draft.id(), GroupTombstone { has_lost_data: true, ..tombstone });
        }
    }
    Ok(tombstones)
}

/// Replays the log, and decides whether the segments before its first one were released or lost.
fn replay(diagnosis: &mut Diagnosis, protocol: &dyn Protocol) -> Result<(LogView, Remains)> {
    let is_complete = |remains: &Remains| {
        remains.groups.iter().all(|(id, group)| protocol.is_complete(*id, &group.contents))
    };
    let mut chain = diagnosis.chain()?;
    let mut view = diagnosis.view_of(&chain);
    view.check_keys_and_codecs()?;
    let extent = if diagnosis.begins_later()? { Extent::AfterLostStart } else { Extent::Whole };
    let mut remains = Remains::of(&view, &chain, extent)?;
    // A lost superblock no longer says which files were released. Those before a gap were, if they
    // have nothing that the segments after it lack.
    if let Some(oldest) = diagnosis.newest_chain() {
        let newest_chain = diagnosis.chain_from(oldest)?;
        let of_newest = Remains::of(&diagnosis.view_of(&newest_chain), &newest_chain, Extent::Whole)?;
        if is_complete(&of_newest) && !of_newest.lacks_anything_of(&remains) {
            diagnosis.begin_with(oldest)?;
            chain = diagnosis.chain()?;
            view = diagnosis.view_of(&chain);
            remains = Remains::of(&view, &chain, Extent::Whole)?;
        }
    }
    // If no gap explains why a group is incomplete, its records were before the first segment.
    let is_explained =
        |group: &RemainingGroup| group.doubts.state_at_gap.is_some() && !diagnosis.is_superblock_lost();
    let is_unexplained = |(id, group): (&u64, &RemainingGroup)| {
        !protocol.is_complete(*id, &group.contents) && !is_explained(group) && group.doubts.fields.is_empty()
    };
    if remains.groups.iter().any(is_unexplained) {
        remains = Remains::of(&view, &chain, Extent::AfterLostStart)?;
        for (id, group) in &mut remains.groups {
            if !protocol.is_complete(*id, &group.contents) && group.doubts.state_at_gap.is_none() {
                group.doubts = Doubts::of_unknown_group(Lsn::ZERO);
            }
        }
    }
    Ok((view, remains))
}

/// Compares each group that both logs have. One that contradicts ours suggests another cluster,
/// whose other groups are foreign too, even if nothing in them shows it.
fn kinship(
    diagnosis: &Diagnosis,
    view: &LogView,
    remains: &Remains,
    protocol: &dyn Protocol,
    source: &SourceLog,
) -> Kinship {
    let mut kinship = Kinship::default();
    // A backup is this log's own past, in which a group may have had other entries.
    if source.view.uuid() == view.uuid() && !diagnosis.diverged().contains_key(source.disk.path()) {
        return kinship;
    }
    for (&id, group) in &remains.groups {
        let Ok(theirs) = source.group(id) else { continue };
        let ours = StoredGroup { id, view, contents: &group.contents };
        if ours.is_other_stream(theirs) {
            continue;
        }
        let settled = group.doubts.state_at_gap.as_ref().unwrap_or(group.contents.state());
        let has_other_commits =
            source.whole_group(id).is_ok_and(|whole| protocol.has_other_commits(ours, settled, whole));
        if !has_other_commits && ours.has_same_history(theirs) != Some(false) {
            if ours.shares_data_with(theirs) {
                kinship.shared.insert(id);
            }
        } else if protocol.has_no_common_member(ours, theirs) {
            kinship.unrelated.insert(id);
        } else {
            kinship.contradiction.get_or_insert(id);
        }
    }
    kinship
}

/// Adds an empty group for each group of a source that a gap may have swallowed whole.
fn adopt_lost_groups(remains: &mut Remains, protocol: &dyn Protocol, cx: Context<'_>) -> BTreeSet<u64> {
    let mut adopted = BTreeSet::new();
    let Some(gap) = cx.gaps.last() else { return adopted };
    let tag_of = |contents: &GroupContents| contents.state().tag().map(|tag| tag.key.to_vec());
    let mut tags: BTreeSet<_> = remains.groups.values().filter_map(|group| tag_of(&group.contents)).collect();
    for source in cx.sources {
        if !may_share_history(remains, cx.view, source) {
            continue;
        }
        for theirs in source.whole_groups().filter(|theirs| protocol.may_have_had(cx.view, *theirs)) {
            let is_known = remains.groups.contains_key(&theirs.id) || remains.removed.contains(&theirs.id);
            if !is_known && tag_of(theirs.contents).is_none_or(|tag| tags.insert(tag)) {
                let doubts = Doubts::of_unknown_group(gap.end);
                remains.groups.insert(theirs.id, RemainingGroup { doubts, ..RemainingGroup::default() });
                adopted.insert(theirs.id);
            }
        }
    }
    adopted
}

/// Two logs may have given one id to different streams. That counts against the source only if no
/// other group shows a common history.
fn may_share_history(remains: &Remains, view: &LogView, source: &SourceLog) -> bool {
    let mut has_other_stream = false;
    let mut has_same_group = false;
    for theirs in source.whole_groups() {
        let Some(group) = remains.groups.get(&theirs.id) else { continue };
        let ours = StoredGroup { contents: &group.contents, view, ..theirs };
        match ours.has_same_history(theirs) {
            Some(false) if ours.is_other_stream(theirs) => has_other_stream = true,
            Some(false) => return false,
            Some(true) => has_same_group = true,
            None => {}
        }
    }
    has_same_group || !has_other_stream
}

fn plan_group(
    draft: &mut Draft,
    protocol: &mut dyn Protocol,
    only: Option<Only>,
    cx: Context<'_>,
) -> Result<()> {
    let id = draft.id();
    for theirs in cx.sources.iter().filter_map(|source| source.whole_group(id).ok()) {
        draft.complete_state(base_state(cx.view, theirs));
    }
    let needs_file = protocol.examine(draft, cx)?;
    draft.copy_from_sources(cx);
    match only {
        Some(Only::DropGroups) if needs_file || !draft.holes().is_empty() => draft.drop_group(),
        Some(Only::DropGroups) => {}
        Some(Only::Copies) if cx.gaps.is_empty() => {
            draft.keep_unreadable();
            protocol.settle(draft, cx)?;
        }
        _ => protocol.settle(draft, cx)?,
    }
    draft.finish(cx, protocol.first_uncertain(draft));
    Ok(())
}

/// The fields that a source can supply. Those of a backup were this log's own. Of another member's,
/// only the name of a stream holds here too.
fn base_state(view: &LogView, theirs: StoredGroup<'_>) -> State {
    let state = theirs.contents.state();
    if theirs.view.uuid() == view.uuid() {
        return state.clone();
    }
    let mut base = State::new();
    if let Some((at, name)) = state.tag().and(state.get(stream_tag::FIELD)) {
        base.set_stored(stream_tag::FIELD, at, name);
    }
    base
}
