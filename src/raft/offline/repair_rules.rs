//! The rules by which a repair settles a Raft group whose entries or snapshot cannot all be read.
//!
//! A replica needs a *base*, which is its snapshot or the position of its durable state machine,
//! and all entries after that base. In order of preference:
//!
//! | step | loses |
//! |---|---|
//! | compact the holes that the base covers | nothing |
//! | take a snapshot that covers them, as raft would from a leader | nothing |
//! | take an older snapshot, with the entries that follow it | nothing |
//! | truncate the group at its first hole | the entries from there on |
//! | drop the group, if it has no base | everything |

use std::collections::BTreeMap;
use std::sync::Arc;

use ::raft::eraftpb::ConfState;

use super::verify::problems_of_groups;
use crate::error::{Error as LogError, LogUuid};
use crate::groups::raft_interface::{
    Context, Draft, GroupContents, NO_SOURCE, OTHER_CLUSTER, Protocol, SourceLog, StoredGroup,
};
use crate::groups::repair::{GroupProblem, NewSnapshot, Rules};
use crate::groups::{Position, Result, State};
use crate::io::Disk;
use crate::raft::error::Error;
use crate::raft::store::codec::conf_state::encode_conf;
use crate::raft::store::codec::state_fields::{
    self, APPLIED, CONF, DURABLE, FORGOTTEN, HARD, ON_DEMAND, SNAPSHOT,
};
use crate::raft::store::options::{RaftOptions, SNAPSHOT_CHUNK};
use crate::raft::store::snapshot::{self, FileWriter, Meta, SnapshotDir, SnapshotFiles, SnapshotSource};
use crate::raft::store::state::{Durable, Fixed, Forgotten, SnapshotRef, Snapshots};
use crate::raft::store::validate_batch;
use crate::repair::Layer;
use crate::{LogView, Options};

/// The rules for a Raft log.
#[doc(hidden)]
#[must_use]
pub fn rules() -> Rules {
    Rules(Box::new(RaftRules::default()))
}

/// Like [`rules`], for a program that has chosen its source. That source's snapshot needs no other
/// evidence if this log has applied its last entry.
pub(super) fn rules_with_trusted_source() -> Rules {
    Rules(Box::new(RaftRules { trusts_source: true, ..RaftRules::default() }))
}

/// Describes the snapshot files of a Raft log, so that a repair includes them in its undo copies.
#[must_use]
pub fn files_beside_the_log() -> Layer {
    Layer { directory: snapshot::DIRECTORY.to_owned(), ending: snapshot::SUFFIX.to_owned() }
}

#[derive(Debug, Default)]
struct RaftRules {
    trusts_source: bool,
    /// The snapshots to be copied, by group.
    copies: BTreeMap<u64, SnapshotSource>,
    /// The highest serial number that a group refers to. Its file may be missing.
    highest_serial: u64,
    uuid: Option<LogUuid>,
    /// The newest file of each group in a directory, by the position of its log among the sources.
    /// `None` stands for the log under repair.
    newest: BTreeMap<Option<usize>, BTreeMap<u64, SnapshotRef>>,
}

/// A snapshot that could become a group's base.
#[derive(Debug)]
struct Candidate {
    file: SnapshotSource,
    /// The position of its log among the sources; `None` for the log under repair.
    source: Option<usize>,
    is_confirmed: bool,
}

impl Candidate {
    fn at(&self) -> Position {
        self.file.reference().at
    }
}

fn files_of(disk: &Arc<dyn Disk>, view: &LogView) -> Result<SnapshotFiles> {
    Ok(SnapshotFiles::of(disk, view.uuid())?.with_keys(view.keys()))
}

fn members(conf: &ConfState) -> impl Iterator<Item = u64> {
    [&conf.voters, &conf.learners, &conf.voters_outgoing, &conf.learners_next].into_iter().flatten().copied()
}

fn is_member(conf: &ConfState, node: u64) -> bool {
    members(conf).any(|member| member == node)
}

impl Protocol for RaftRules {
    fn has_replicas(&self) -> bool {
        true
    }

    /// An entry vouches for all that it follows, because every uncertain join has been removed.
    fn first_uncertain(&self, draft: &Draft) -> u64 {
        if draft.has_its_end() { u64::MAX } else { settled_index(draft).saturating_add(1) }
    }

    fn layer(&self) -> Option<Layer> {
        Some(files_beside_the_log())
    }

    fn verify(&self, log: &LogView, options: &Options) -> Result<Vec<GroupProblem>> {
        let problem = |error: Error| match error {
            Error::Log(LogError::Corruption(c)) => Ok(GroupProblem::Corrupt(c)),
            Error::Log(other) => Err(other.into()),
            other => Ok(GroupProblem::Refused(other.to_string())),
        };
        match problems_of_groups(log, &RaftOptions::new().wal(options.clone())) {
            Ok(problems) => problems.into_iter().map(problem).collect(),
            Err(error) => problem(error).map(|problem| vec![problem]),
        }
    }

    fn is_complete(&self, id: u64, contents: &GroupContents) -> bool {
        contents.verify_complete(id).is_ok() && validate_batch::verify_complete(id, contents).is_ok()
    }

    fn may_have_had(&self, view: &LogView, theirs: StoredGroup<'_>) -> bool {
        let conf = state_fields::conf_of(theirs.contents.state()).unwrap_or_default();
        theirs.view.uuid() == view.uuid() || view.owner().is_some_and(|node| is_member(&conf, node))
    }

    fn has_other_commits(&self, ours: StoredGroup<'_>, settled: &State, theirs: StoredGroup<'_>) -> bool {
        let common = state_fields::commit_of(settled).min(state_fields::commit_of(theirs.contents.state()));
        let terms = ours.contents.term(common).zip(theirs.contents.term(common));
        terms.is_some_and(|(ours, theirs)| ours != theirs)
    }

    fn has_no_common_member(&self, ours: StoredGroup<'_>, theirs: StoredGroup<'_>) -> bool {
        let ours = state_fields::conf_of(ours.contents.state()).unwrap_or_default();
        let theirs = state_fields::conf_of(theirs.contents.state()).unwrap_or_default();
        let are_known = !ours.voters.is_empty() && !theirs.voters.is_empty();
        are_known && !members(&ours).any(|node| is_member(&theirs, node))
    }

    fn examine(&mut self, draft: &mut Draft, cx: Context<'_>) -> Result<bool> {
        let fixed = decode(draft, cx)?;
        self.uuid = Some(cx.view.uuid());
        self.copies.remove(&draft.id());
        draft.begin_at_one();
        draft.reach(fixed.hard.commit);
        let mut problem = None;
        if let Some(file) = fixed.snapshot() {
            self.highest_serial = self.highest_serial.max(file.serial);
            match files_of(cx.view.disk(), cx.view)?.verify(draft.id(), file) {
                Err(LogError::Corruption(c)) => problem = Some(c.reason),
                verified => verified?,
            }
        }
        let replica = draft.replica();
        (replica.commit, replica.term, replica.vote) = (fixed.hard.commit, fixed.hard.term, fixed.hard.vote);
        replica.snapshot = fixed.snapshot().map(|file| file.at);
        replica.snapshot_problem = problem;
        Ok(problem.is_some())
    }

    fn settle(&mut self, draft: &mut Draft, cx: Context<'_>) -> Result<()> {
        let mut fixed = decode(draft, cx)?;
        let found = fixed;
        let mut base = base_of(draft, &fixed);
        if base.is_some() && draft.is_intact() {
            return Ok(());
        }
        let mut conf = None;
        let is_covered = |base: Position| last_needed(draft).is_none_or(|needed| needed <= base.index);
        if !base.is_some_and(is_covered) && matches!(fixed.snapshots, Snapshots::Kept(_)) {
            match self.find_snapshot(draft, base, cx)? {
                Some(candidate) => {
                    base = Some(candidate.at());
                    conf = Some(candidate.file.conf_state().clone());
                    self.take_snapshot(draft, &mut fixed, candidate);
                }
                None if base.is_none() && begin_with_first_entry(draft, cx) => {
                    base = Some(Position::default());
                    fixed.snapshots = Snapshots::Kept(None);
                    draft.replica().new_snapshot = Some(NewSnapshot::NotNeeded);
                }
                None => {}
            }
        }
        let Some(base) = base else {
            draft.drop_group();
            return Ok(());
        };
        let is_truncated = remove_holes(draft, base);
        fit_state(draft, &mut fixed, base, is_truncated);
        let knows_members =
            base.index <= found.conf_index || (base.index <= found.applied.index && !draft.is_in_doubt(CONF));
        if let Some(conf) = conf.filter(|_| !knows_members || draft.state().get(CONF).is_none()) {
            draft.set(CONF, Position { index: base.index, term: 0 }, &encode_conf(&conf));
        }
        fit_members(draft, &fixed, is_truncated, cx);
        write_state(draft, &found, &fixed);
        Ok(())
    }

    fn mark_lost_data(&self, draft: &mut Draft, cx: Context<'_>) -> Result<()> {
        let Fixed { hard, forgotten, .. } = decode(draft, cx)?;
        let earlier = forgotten.unwrap_or(Forgotten::at_least(0, 0));
        // The repair may have lowered the commit index, together with the end of the log.
        let index = draft.replica().commit.max(hard.commit).max(earlier.index);
        let mark = Forgotten::at_least(index, hard.term.max(earlier.term));
        let (at, bytes) = state_fields::forgotten(Some(mark));
        draft.set(FORGOTTEN, at, bytes);
        Ok(())
    }

    fn size_of_files(&self, group: u64) -> u64 {
        /// More than a file's header and trailer take.
        const FRAMING: u64 = 8 << 10;
        self.copies.get(&group).map_or(0, |snapshot| snapshot.len() + FRAMING)
    }

    fn write_files(
        &mut self,
        disk: &Arc<dyn Disk>,
        options: &Options,
        drafts: &mut [&mut Draft],
    ) -> Result<()> {
        let Some(uuid) = self.uuid else { return Ok(()) };
        let directory = disk
            .subdir(snapshot::DIRECTORY)
            .map_err(LogError::at("open", disk.path_of(snapshot::DIRECTORY)))?;
        let files = SnapshotDir::for_repair(
            directory,
            uuid,
            SNAPSHOT_CHUNK as usize,
            options.keys(),
            self.highest_serial,
        )?;
        let files = Arc::new(files);
        for draft in drafts {
            let Some(mut source) = self.copies.get(&draft.id()).cloned() else { continue };
            let meta = Meta { group: draft.id(), at: source.reference().at, conf: source.conf_state() };
            let mut writer = FileWriter::create(&files, &meta)?;
            source.for_each_chunk(|chunk| writer.take_all(chunk))?;
            let value = state_fields::snapshot(writer.finish()?);
            draft.set(SNAPSHOT, value.at, &value.bytes);
        }
        Ok(())
    }
}

/// A field that this layer never writes may be a newer release's, so the repair refuses it.
fn decode(draft: &Draft, cx: Context<'_>) -> Result<Fixed> {
    let lsn = draft.found(cx.view).contents.state_lsn();
    let refused = |problem| crate::groups::Error::Content { group: draft.id(), index: 0, lsn, problem };
    state_fields::decode(draft.state()).map_err(refused)
}

/// The position up to which the state machine needs no entry; `None` if its snapshot is lost.
fn base_of(draft: &mut Draft, fixed: &Fixed) -> Option<Position> {
    let compacted = draft.before().unwrap_or_default();
    match fixed.snapshots {
        // The log is compacted only up to what is durably applied.
        Snapshots::OnDemand(Durable { applied, .. }) if applied.index < compacted.index => Some(compacted),
        Snapshots::OnDemand(Durable { applied, .. }) => Some(applied),
        Snapshots::Kept(Some(file)) => {
            let is_usable = draft.replica().snapshot_problem.is_none() && file.at.index >= compacted.index;
            is_usable.then_some(file.at)
        }
        Snapshots::Kept(None) if compacted.index > 0 && draft.is_in_doubt(SNAPSHOT) => None,
        Snapshots::Kept(None) => Some(compacted),
    }
}

/// The commit index before the first gap. No record in a gap has replaced an entry up to there.
fn settled_index(draft: &Draft) -> u64 {
    draft.state_at_gap().map_or(u64::MAX, state_fields::commit_of)
}

/// A range of indexes at which a group's log cannot be trusted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Flaw {
    first: u64,
    last: u64,
}

/// The first index that a truncation must remove to get rid of each flaw, and the last index that a
/// base must cover for that. Ascending.
fn flaws(draft: &Draft) -> Vec<Flaw> {
    let holes = draft.holes().into_iter().map(|hole| Flaw { first: hole.start, last: hole.end - 1 });
    let joins = draft
        .uncertain_joins(settled_index(draft))
        .into_iter()
        .map(|index| Flaw { first: index, last: index });
    let mut flaws: Vec<_> = holes.chain(joins).collect();
    flaws.sort_unstable();
    flaws
}

fn last_needed(draft: &Draft) -> Option<u64> {
    flaws(draft).into_iter().map(|flaw| flaw.last).max()
}

impl RaftRules {
    /// The oldest snapshot that covers all flaws, or else the newest one that covers more than
    /// `base` does.
    fn find_snapshot(
        &mut self,
        draft: &mut Draft,
        base: Option<Position>,
        cx: Context<'_>,
    ) -> Result<Option<Candidate>> {
        let mut candidates = Vec::new();
        if draft.is_in_doubt(SNAPSHOT) {
            let files = files_of(cx.view.disk(), cx.view)?;
            let file = self.open_newest(None, &files, draft.id())?;
            candidates.extend(file.map(|file| Candidate { file, source: None, is_confirmed: true }));
        }
        let mut refusal = NO_SOURCE;
        for (number, source) in cx.sources.iter().enumerate() {
            match self.snapshot_of(number, source, draft, cx)? {
                Ok(candidate) => candidates.push(candidate),
                Err(why) => refusal = why,
            }
        }
        let flaws = flaws(draft);
        let covered = |at: Position| flaws.iter().take_while(|flaw| flaw.last <= at.index).count();
        candidates.retain(|it| base.is_none_or(|base| covered(it.at()) > covered(base)));
        let compacted = draft.before().unwrap_or_default();
        candidates.sort_by_key(|candidate| {
            let at = candidate.at();
            (flaws.len() - covered(at), !candidate.is_confirmed, at.index < compacted.index, at.index)
        });
        for candidate in candidates {
            let theirs =
                candidate.source.and_then(|n| Some((n, cx.sources.get(n)?.whole_group(draft.id()).ok()?)));
            let at = candidate.at();
            if at.index >= compacted.index || theirs.is_some_and(|(n, theirs)| draft.prepend(n, theirs, at)) {
                return Ok(Some(candidate));
            }
            refusal = "this log does not continue the other log's snapshot";
        }
        draft.replica().refusal = Some(refusal);
        Ok(None)
    }

    fn open_newest(
        &mut self,
        log: Option<usize>,
        files: &SnapshotFiles,
        group: u64,
    ) -> Result<Option<SnapshotSource>> {
        let newest = match self.newest.entry(log) {
            std::collections::btree_map::Entry::Occupied(known) => known.into_mut(),
            std::collections::btree_map::Entry::Vacant(unknown) => unknown.insert(files.newest()?),
        };
        Ok(newest.get(&group).and_then(|file| open_intact(files, group, *file)))
    }

    /// The snapshot of a source, or why it cannot be used.
    fn snapshot_of(
        &mut self,
        number: usize,
        source: &SourceLog,
        draft: &Draft,
        cx: Context<'_>,
    ) -> Result<Result<Candidate, &'static str>> {
        let id = draft.id();
        let theirs = match source.group(id) {
            // Nothing of our own remains to check a snapshot against.
            Ok(_) if source.contradicts() => return Ok(Err(OTHER_CLUSTER)),
            Ok(theirs) => theirs,
            Err(why) => return Ok(Err(why)),
        };
        let Some(referred) = state_fields::decode(theirs.contents.state()).ok().and_then(|it| it.snapshot())
        else {
            return Ok(Err("the other log has no snapshot"));
        };
        let files = files_of(&source.disk, &source.view)?;
        let mut file = open_intact(&files, id, referred);
        if file.is_none() {
            // A running member may have replaced that snapshot since its log was read.
            self.newest.remove(&Some(number));
            file = self.open_newest(Some(number), &files, id)?;
        }
        let Some(file) = file else { return Ok(Err("the other log's snapshot is unreadable too")) };
        file.check_key()?;
        let is_backup = source.view.uuid() == cx.view.uuid();
        let is_same = draft.found(cx.view).has_same_history(theirs);
        if is_same == Some(false) || contradicts(draft, theirs, file.reference().at) {
            return Ok(Err(OTHER_CLUSTER));
        }
        let conf = state_fields::conf_of(theirs.contents.state()).unwrap_or_default();
        let is_stranger = |node| !is_member(&conf, node) && !is_member(file.conf_state(), node);
        let at = file.reference().at;
        let is_applied =
            at.index <= decode(draft, cx)?.applied.index && draft.term(at.index) == Some(at.term);
        let is_same_group =
            is_backup || (self.trusts_source && is_applied) || draft.found(cx.view).shares_data_with(theirs);
        if !is_same_group && cx.view.owner().is_some_and(is_stranger) {
            return Ok(Err("this node is no member of the other log's group"));
        }
        let is_confirmed = is_same_group || source.is_of_same_cluster();
        Ok(Ok(Candidate { file, source: Some(number), is_confirmed }))
    }

    fn take_snapshot(&mut self, draft: &mut Draft, fixed: &mut Fixed, candidate: Candidate) {
        let at = candidate.at();
        let Candidate { file, source, is_confirmed } = candidate;
        // The serial number of a copy is known once it is written.
        fixed.snapshots = Snapshots::Kept(Some(file.reference()));
        draft.replica().new_snapshot =
            Some(source.map_or(NewSnapshot::Own(at), |_| NewSnapshot::Copied { at, is_confirmed }));
        if source.is_some() {
            self.copies.insert(draft.id(), file);
        }
    }
}

fn open_intact(files: &SnapshotFiles, group: u64, file: SnapshotRef) -> Option<SnapshotSource> {
    // Opened first, so that it stays readable if its log removes it.
    let source = files.open(group, file).ok()?;
    files.verify(group, file).ok().map(|()| source)
}

/// Whether the two logs have committed entries with different terms at one index.
fn contradicts(draft: &Draft, theirs: StoredGroup<'_>, snapshot: Position) -> bool {
    let ours = state_fields::commit_of(draft.state()).min(settled_index(draft));
    let common = ours.min(state_fields::commit_of(theirs.contents.state()));
    let differs = |index, term: Option<u64>| draft.term(index).zip(term).is_some_and(|(a, b)| a != b);
    differs(common, theirs.contents.term(common))
        || (snapshot.index <= ours && differs(snapshot.index, Some(snapshot.term)))
}

/// Whether the group has, or can get from a source, all entries from index 1 on. It then needs no
/// snapshot.
fn begin_with_first_entry(draft: &mut Draft, cx: Context<'_>) -> bool {
    let id = draft.id();
    let mut whole =
        cx.sources.iter().enumerate().filter_map(|(n, source)| Some((n, source.whole_group(id).ok()?)));
    draft.before().is_none_or(|before| before.index == 0)
        || whole.any(|(n, theirs)| {
            theirs.contents.first_index() == 1
                && draft.found(cx.view).has_same_history(theirs) != Some(false)
                && draft.prepend(n, theirs, Position::default())
        })
}

/// Compacts the flaws that `base` covers, and truncates the group at the next one. Returns whether
/// there was one.
fn remove_holes(draft: &mut Draft, base: Position) -> bool {
    if draft.term(base.index).is_some_and(|term| term != base.term) {
        draft.discard_replaced(base.index);
    }
    let covered = flaws(draft).into_iter().rfind(|flaw| flaw.first <= base.index).map(|flaw| flaw.last);
    let lacks_base = draft.term(base.index).is_none();
    if let Some(last) = covered.or(lacks_base.then_some(base.index)) {
        let known = draft.known_position_from(last).filter(|known| known.index <= base.index && !lacks_base);
        draft.compact(known.unwrap_or(base));
    }
    // An entry after the base cannot have a lower term, unless a record in a gap has replaced it.
    let is_stale = draft.term(base.index + 1).is_some_and(|term| term < base.term);
    let first = flaws(draft).first().map(|flaw| flaw.first);
    let Some(first) = first.into_iter().chain(is_stale.then_some(base.index + 1)).min() else { return false };
    draft.lose_from(first);
    true
}

/// Brings the HardState and the applied index into the range of the group's entries.
fn fit_state(draft: &Draft, fixed: &mut Fixed, base: Position, is_truncated: bool) {
    let last = draft.last().unwrap_or_default();
    let mut commit = fixed.hard.commit.max(fixed.applied.index).min(last.index);
    if is_truncated {
        // The entries that remain may have been replaced before they were committed.
        commit = commit.min(settled_index(draft));
    }
    fixed.hard.commit = commit;
    fixed.hard = fixed.hard.raised_to(base).raised_to(Position { index: 0, term: last.term });
    let index = fixed.applied.index.clamp(base.index, fixed.hard.commit);
    if index != fixed.applied.index {
        fixed.applied = Position { index, term: draft.term(index).unwrap_or(base.term) };
    }
    if let Snapshots::OnDemand(durable) = &mut fixed.snapshots {
        durable.applied = base;
    }
}

/// Takes the members from a source if they are lost, and keeps their index within the log.
fn fit_members(draft: &mut Draft, fixed: &Fixed, is_truncated: bool, cx: Context<'_>) {
    let own = draft.state().get(CONF).map(|(at, bytes)| (at, bytes.to_vec()));
    let is_lost = own.is_none();
    let of_source = |source: &SourceLog| {
        let (at, bytes) = source.whole_group(draft.id()).ok()?.contents.state().get(CONF)?;
        Some((at, bytes.to_vec()))
    };
    let known = own.or_else(|| cx.sources.iter().find_map(of_source));
    draft.replica().lacks_members = known.is_none();
    let (at, bytes) = known.unwrap_or_else(|| (Position::default(), encode_conf(&ConfState::default())));
    if is_lost || is_truncated {
        draft.set(CONF, Position { index: at.index.min(fixed.hard.commit), term: 0 }, &bytes);
    }
}

fn write_state(draft: &mut Draft, found: &Fixed, fixed: &Fixed) {
    let hard = state_fields::hard(&fixed.hard);
    draft.set(HARD, hard.at, &hard.bytes);
    if fixed.applied != found.applied || draft.state().get(APPLIED).is_none() {
        draft.set(APPLIED, fixed.applied, &[]);
    }
    match fixed.snapshots {
        _ if fixed.snapshots == found.snapshots => {}
        Snapshots::Kept(file) => {
            let value = state_fields::snapshot(file.unwrap_or_default());
            draft.set(SNAPSHOT, value.at, &value.bytes);
        }
        Snapshots::OnDemand(durable) => draft.set(DURABLE, durable.applied, &ON_DEMAND),
    }
}
