//! [`RepairPlan`]: the one plan for any corrupt log, with or without groups.
//!
//! ```text
//!  Diagnosis ── the files: superblock, pages, padding, footers, copies from backups
//!     ├── without groups: the longest intact range of segments
//!     └── with groups:    replay across the gaps ── copy from the sources ── settle each group
//! ```
//!
//! A log with groups gets rid of its corrupt bytes in the first of these ways that is possible:
//!
//! | way | possible if | undo copies | new files |
//! |---|---|---|---|
//! | patch | copies and footers determine all corrupt records | the corrupt segments, and the newest | their copies, if space is free |
//! | rewrite | the space is free, or no purge is possible | all files | all live records |
//! | purge | the log opens, and nothing is lost | all files | a few segments at a time |
//!
//! **Invariants.** A group, key or record that the plan does not name is unchanged. With
//! [`Consent::Lossless`], nothing is discarded that the log could still need.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use super::draft::Draft;
use super::group_steps::GroupSteps;
use super::outline::GroupOutline;
use super::rules::{GroupProblem, Rules};
use super::{affected_groups, write};
use crate::error::{Corruption, Error as LogError, RepairProblem};
use crate::format::DATA_START;
use crate::groups::handles::log::GroupLog;
use crate::groups::types::error::{Error, Result};
use crate::groups::types::options::GroupOptions;
use crate::io::Disk;
use crate::repair::{
    Consent, Diagnosis, Layer, Marks, OfflineLog, Only, Repaired, Repairing, Salvage, SpaceNeeded,
};
use crate::report::Cut;
use crate::wal::segment::SegmentReader;
use crate::{LogView, Lsn};

/// A source that is in use may release an entry or a snapshot while it is read.
const SOURCE_READS: usize = 4;

/// A purge fills one segment while the next one is being preallocated.
const SEGMENTS_OF_PURGE: u64 = 2;

/// How the corrupt bytes that remain in the files leave the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cleanup {
    /// There are none, or they stay until the application frees their segments.
    None,
    Purge,
    /// The live records are written into new segments of this total size.
    Rewrite {
        bytes: u64,
    },
}

/// The steps that make a log open and verify. Creating the plan changes nothing.
#[derive(Debug)]
#[doc(hidden)]
pub struct RepairPlan {
    diagnosis: Diagnosis,
    rules: Option<Rules>,
    group_problems: Vec<GroupProblem>,
    torn: Vec<Cut>,
    salvage: Option<Salvage>,
    groups: Option<GroupSteps>,
    cleanup: Cleanup,
}

impl RepairPlan {
    /// Completes the plan. `rules` is `None` for a log without groups.
    ///
    /// # Errors
    /// As [`Plan::of`]; with [`Only::DropGroups`], as [`DropPlan::of`](super::DropPlan::of); the
    /// error of a source that cannot be read.
    pub fn of(diagnosis: Diagnosis, rules: Option<Rules>) -> Result<RepairPlan> {
        let mut plan = RepairPlan {
            diagnosis,
            rules,
            group_problems: Vec::new(),
            torn: Vec::new(),
            salvage: None,
            groups: None,
            cleanup: Cleanup::None,
        };
        let options = plan.diagnosis.request().options.clone();
        let only = plan.diagnosis.request().only;
        let is_corrupt = !plan.diagnosis.problems_left().is_empty();
        if only == Some(Only::DropGroups) {
            affected_groups::check(&plan.diagnosis)?;
        }
        if let Some(Rules(protocol)) = &plan.rules {
            plan.group_problems = protocol.verify(&plan.diagnosis.open_view()?, &options)?;
        }
        if only.is_none() && !is_corrupt && !plan.diagnosis.view()?.would_cut().is_empty() {
            // Verification tells a torn tail from the block that a writer is writing.
            plan.torn = plan.diagnosis.view()?.verify(|_| {})?.torn;
            if plan.diagnosis.view()?.check_keys_and_codecs().is_err() {
                // Only an open truncates it, and that must not keep the other steps from working.
                plan.torn.retain(|cut| cut.has_flipped_bit);
            }
        }
        let has_work = is_corrupt
            || !plan.group_problems.is_empty()
            || plan.torn.iter().any(|cut| cut.has_flipped_bit)
            || plan.diagnosis.begins_later()?;
        match (only, plan.rules.is_some()) {
            (Some(Only::Cut), _) => plan.salvage = Some(Salvage::by_cut(plan.diagnosis.plan_cut()?)),
            (None, _) if !has_work => {}
            (_, true) => plan.plan_groups()?,
            (_, false) => plan.salvage = Some(Salvage::of(&mut plan.diagnosis)?),
        }
        Ok(plan)
    }

    fn plan_groups(&mut self) -> Result<()> {
        let Some(Rules(protocol)) = &mut self.rules else { return Ok(()) };
        let mut steps = GroupSteps::of(&mut self.diagnosis, &mut **protocol)?;
        for _ in 1..SOURCE_READS {
            if !(steps.has_source_changed() && steps.loses_content()) {
                break;
            }
            steps = GroupSteps::of(&mut self.diagnosis, &mut **protocol)?;
        }
        let only = self.diagnosis.request().only;
        if only == Some(Only::Copies) && !steps.opens() {
            affected_groups::check(&self.diagnosis)?;
        }
        // A log with other users gets its copies by ordinary writes, which need as little space.
        if !steps.has_other_users() && only != Some(Only::DropGroups) {
            steps.try_patches(&mut self.diagnosis)?;
        }
        let needs_cleanup = steps.needs_rewrite();
        let can_purge = steps.can_edit_all() && !steps.loses_content() && steps.other_records() == 0;
        self.cleanup = match only {
            None if needs_cleanup => Cleanup::Rewrite { bytes: self.measure_rewrite(&steps)? },
            Some(Only::Copies) if needs_cleanup && can_purge && steps.has_all_copies() => Cleanup::Purge,
            _ => Cleanup::None,
        };
        self.groups = Some(steps);
        if self.rewrites() && can_purge && !self.has_loss() {
            let needed = self.space_needed(Consent::Lossless)?;
            if self.diagnosis.check_space(needed, None).is_err() && needed.log > self.size_of_purge()? {
                self.cleanup = Cleanup::Purge;
            }
        }
        Ok(())
    }

    fn measure_rewrite(&self, steps: &GroupSteps) -> Result<u64> {
        let mut segments = self.diagnosis.measured_segments()?;
        write::rewrite(steps, &self.diagnosis.request().options, &mut segments)?;
        Ok(segments.into_size()?)
    }

    /// The corruption in segments, in the superblock and in snapshots, and the tombstones.
    pub fn corruption(&self) -> impl Iterator<Item = &Corruption> {
        let of_groups = self.group_problems.iter().filter_map(|problem| match problem {
            GroupProblem::Corrupt(corruption) => Some(&**corruption),
            GroupProblem::Refused(_) => None,
        });
        self.diagnosis.problems().iter().chain(of_groups)
    }

    /// The corruption, and the steps that restore files.
    #[must_use]
    pub fn diagnosis(&self) -> &Diagnosis {
        &self.diagnosis
    }

    /// The problems of the groups, once the files are restored.
    #[must_use]
    pub fn group_problems(&self) -> &[GroupProblem] {
        &self.group_problems
    }

    /// The torn tail that the repair truncates, as any open would.
    #[must_use]
    pub fn torn(&self) -> &[Cut] {
        &self.torn
    }

    /// The ranges of records that are discarded, whatever they belong to.
    #[must_use]
    pub fn salvage(&self) -> Option<&Salvage> {
        self.salvage.as_ref()
    }

    /// The plan for the groups, if restoring the files is not enough.
    #[must_use]
    pub fn groups(&self) -> Option<&GroupSteps> {
        self.groups.as_ref()
    }

    /// The LSNs that are discarded from the start of the log, by the operator's choice or because
    /// more follows them.
    ///
    /// # Errors
    /// [`Error::Log`] when a read fails.
    pub fn discarded_start(&self) -> Result<Option<Range<Lsn>>> {
        let is_discarded =
            self.salvage.as_ref().is_some_and(Salvage::begins_later) || self.diagnosis.begins_later()?;
        let first = |view: LogView| view.segments().first().map_or(Lsn::MAX, |first| first.first_lsn());
        Ok(if is_discarded { Some(Lsn::ZERO..first(self.diagnosis.view()?)) } else { None })
    }

    /// Whether the plan changes the groups only by dropping some.
    fn is_restricted(&self) -> bool {
        self.diagnosis.request().only == Some(Only::DropGroups)
    }

    /// Whether the live records are written into new segments.
    #[must_use]
    pub fn rewrites(&self) -> bool {
        matches!(self.cleanup, Cleanup::Rewrite { .. })
    }

    /// Whether purges free the segments with corrupt bytes.
    #[must_use]
    pub fn purges(&self) -> bool {
        self.cleanup == Cleanup::Purge
    }

    fn changed_groups(&self) -> impl Iterator<Item = &GroupOutline> {
        let is_changed = |group: &&GroupOutline| {
            if self.is_restricted() { group.kept.is_none() } else { !group.is_unchanged() }
        };
        self.groups.iter().flat_map(GroupSteps::groups).filter(is_changed)
    }

    /// Whether any step needs [`Consent::Loss`].
    #[must_use]
    pub fn has_loss(&self) -> bool {
        match &self.groups {
            Some(_) if self.is_restricted() => self.changed_groups().next().is_some(),
            Some(steps) => steps.loses_content() || (self.rewrites() && steps.has_other_users()),
            None => {
                self.salvage.as_ref().is_some_and(Salvage::has_loss)
                    || self.torn.iter().any(|cut| cut.has_flipped_bit)
                    || self.diagnosis.begins_later().unwrap_or(true)
            }
        }
    }

    /// Whether the log's groups are voting replicas.
    #[must_use]
    pub fn has_replicas(&self) -> bool {
        self.rules.as_ref().is_some_and(|Rules(protocol)| protocol.has_replicas())
    }

    /// Whether the log's groups are replicas, and one of them loses a vote or an acknowledged
    /// entry, or may have.
    #[must_use]
    pub fn loses_acknowledged(&self) -> bool {
        self.has_replicas()
            && (self.affects_all_groups() || self.changed_groups().any(GroupOutline::loses_acknowledged))
    }

    /// Whether records are lost that may have belonged to any group.
    #[must_use]
    pub fn affects_all_groups(&self) -> bool {
        match &self.groups {
            Some(steps) => !self.is_restricted() && !steps.gaps().is_empty(),
            None => self.has_loss(),
        }
    }

    /// Whether [`RepairPlan::apply`] would change anything.
    #[must_use]
    pub fn has_steps(&self, consent: Consent) -> bool {
        let restores_files = !self.diagnosis.steps().is_empty();
        let is_superblock_lost = self.diagnosis.is_superblock_lost();
        if self.has_loss() {
            // Which superblock is right may depend on the loss that the operator accepts.
            let can_restore = !is_superblock_lost && !self.diagnosis.begins_later().unwrap_or(true);
            return consent == Consent::Loss
                || (can_restore && (restores_files || self.has_lossless_edits()));
        }
        let cuts = self.salvage.as_ref().and_then(Salvage::cut).is_some_and(|cut| !cut.is_empty());
        let changes_groups = self.cleanup != Cleanup::None || self.changed_groups().next().is_some();
        let writes_superblock = is_superblock_lost || self.diagnosis.after_covered_segments().is_some();
        restores_files || writes_superblock || cuts || changes_groups || !self.torn.is_empty()
    }

    /// Whether the log opens, so that entries and snapshots can be replaced before any loss.
    #[must_use]
    pub fn has_lossless_edits(&self) -> bool {
        let has_edit = |draft| {
            write::is_edited(draft, false)
                || draft.outline().unreadable.iter().any(|entry| entry.problem.is_none())
        };
        self.groups.as_ref().is_some_and(|steps| steps.opens() && steps.drafts().iter().any(has_edit))
    }

    /// The steps that `consent` allows.
    fn scope(&self, consent: Consent) -> Scope {
        let is_whole = consent == Consent::Loss || !self.has_loss();
        let opens_log = match &self.groups {
            Some(steps) if is_whole => !steps.needs_only_patches() || !self.torn.is_empty(),
            Some(steps) => steps.opens(),
            None => is_whole && !self.torn.is_empty(),
        };
        Scope { consent, is_whole, cleanup: if is_whole { self.cleanup } else { Cleanup::None }, opens_log }
    }

    fn layer(&self) -> Option<Layer> {
        self.rules.as_ref()?.0.layer()
    }

    /// The files that need no undo copy.
    fn untouched(&self, scope: Scope) -> Result<Vec<String>> {
        // A rewrite or a purge may free any segment, and so does a repair that keeps no record.
        let keeps_nothing = self.salvage.as_ref().is_some_and(|salvage| salvage.cut().is_none());
        if scope.cleanup != Cleanup::None || keeps_nothing {
            return Ok(Vec::new());
        }
        let mut untouched = self.diagnosis.untouched_files()?;
        if let Some(layer) = self.layer()
            && self.groups.as_ref().is_some_and(GroupSteps::needs_only_patches)
        {
            untouched.extend(self.diagnosis.files_of(&layer)?);
        }
        Ok(untouched)
    }

    fn size_of_purge(&self) -> Result<u64> {
        let capacity = self.diagnosis.view()?.segments().iter().map(SegmentReader::capacity).max();
        Ok(SEGMENTS_OF_PURGE * (DATA_START + capacity.unwrap_or(0)))
    }

    /// The free space that the steps need which `consent` allows. Ordinary writes are not counted,
    /// because they may use the log's reserve.
    ///
    /// # Errors
    /// [`Error::Log`] when a read fails.
    pub fn space_needed(&self, consent: Consent) -> Result<SpaceNeeded> {
        let scope = self.scope(consent);
        let undo = self.diagnosis.size_of_copies(&self.untouched(scope)?, self.layer().as_slice())?;
        let mut log = match scope.cleanup {
            Cleanup::Rewrite { bytes } => bytes + self.diagnosis.growth_of_superblock()?,
            Cleanup::Purge => self.diagnosis.size_of_restored_files()? + self.size_of_purge()?,
            Cleanup::None => self.diagnosis.size_of_restored_files()?,
        };
        if scope.is_whole
            && let Some(salvage) = &self.salvage
        {
            log += match salvage.cut() {
                None => self.diagnosis.measured_segments()?.into_size()?,
                Some(cut) => cut.size_of_new_segment(),
            };
        }
        if let (Some(steps), Some(Rules(protocol))) = (&self.groups, &self.rules) {
            for draft in steps.drafts().iter().filter(|draft| scope.changes(draft)) {
                log += protocol.size_of_files(draft.id());
            }
        }
        Ok(SpaceNeeded { undo, log })
    }

    /// Performs the steps that `consent` allows. It first copies the log's files into `undo_dir`,
    /// which must be empty, or into a new directory `repair-<n>` in the log's directory.
    ///
    /// # Errors
    /// As [`Plan::apply`]; [`RepairProblem::NoSpace`]. The plan must come from
    /// [`Diagnosis::locked`].
    pub fn apply(&mut self, consent: Consent, undo_dir: Option<&Arc<dyn Disk>>) -> Result<Repaired> {
        let log = self.diagnosis.lock()?;
        self.apply_to(log, consent, undo_dir)
    }

    /// The log must not have changed between its diagnosis and the lock.
    pub(super) fn apply_to(
        &mut self,
        log: OfflineLog,
        consent: Consent,
        undo_dir: Option<&Arc<dyn Disk>>,
    ) -> Result<Repaired> {
        if !self.has_steps(consent) {
            return Ok(Repaired::nothing());
        }
        let scope = self.scope(consent);
        if !self.torn.is_empty() && self.groups.is_none() {
            self.diagnosis.view()?.check_keys_and_codecs()?;
        }
        let mut needed = self.space_needed(consent)?;
        if scope.cleanup == Cleanup::Purge {
            // That part is only an estimate: a purge can also work within the log's reserve.
            needed.log -= self.size_of_purge()?;
        }
        self.diagnosis.check_space(needed, undo_dir)?;
        let untouched = self.untouched(scope)?;
        let marks = self.marks(scope)?;
        self.diagnosis.close_view();
        let mut repairing =
            self.diagnosis.save(&log, undo_dir, &untouched, self.layer().as_slice(), marks)?;
        // If another program writes to the volume, the first check takes it for two.
        if let Err(e) = self.diagnosis.check_space(SpaceNeeded { undo: 0, ..needed }, None) {
            repairing.abandon();
            return Err(e.into());
        }

        let options = &self.diagnosis.request().options;
        if let (Some(steps), Some(Rules(protocol))) = (&mut self.groups, &mut self.rules) {
            let encrypting = steps.view().keeping_encryption(options.clone());
            let mut drafts: Vec<_> =
                steps.drafts_mut().iter_mut().filter(|draft| scope.changes(draft)).collect();
            if drafts.iter().any(|draft| protocol.size_of_files(draft.id()) > 0) {
                repairing.expect_new_files();
            }
            protocol.write_files(repairing.disk(), &encrypting, &mut drafts)?;
        }
        if let Err(e) = self.change_files(&mut repairing, scope, needed) {
            if matches!(&e, Error::Log(e) if e.is_full()) {
                repairing.abandon();
            }
            return Err(e);
        }

        if self.rules.is_some() {
            repairing.saved().record_groups()?;
        }
        if !scope.opens_log {
            return Ok(repairing.finish()?);
        }
        let disk = Arc::clone(repairing.disk());
        let done = self.open_and_edit(log, scope, repairing)?;
        if scope.is_whole && !self.torn.is_empty() {
            OfflineLog::lock(&disk)?.erase_torn_tail()?;
        }
        Ok(done)
    }

    fn marks(&self, scope: Scope) -> Result<Marks> {
        let mut marks = Marks::default();
        // Without its superblock, nothing proves that the log still has its newest segments.
        let mut affects_all = self.diagnosis.is_superblock_lost();
        if scope.is_whole && self.has_loss() {
            affects_all |= self.affects_all_groups();
            marks.has_loss_of_replica = self.loses_acknowledged();
            // A dropped group's id may be used again, but none of its offsets or votes.
            let kept: Vec<_> = self.changed_groups().filter(|group| group.kept.is_some()).collect();
            marks.is_rewound = !kept.is_empty();
            // In any other log, the plan has marked these groups in their state.
            if kept.iter().any(|group| group.loses_acknowledged()) && self.diagnosis.is_of_host()? {
                marks.lost_data = Some(BTreeSet::new());
            }
        }
        if affects_all {
            marks.is_rewound = true;
            marks.lost_data = Some(self.diagnosis.discarded_groups(self.salvage.as_ref())?);
        }
        Ok(marks)
    }

    fn change_files(&self, repairing: &mut Repairing<'_>, scope: Scope, needed: SpaceNeeded) -> Result<()> {
        if scope.rewrites() {
            self.rewrite(repairing)?;
        } else {
            self.close_files();
            repairing.restore_files(needed.log)?;
            if scope.is_whole {
                repairing.salvage(self.salvage.as_ref())?;
            }
        }
        Ok(repairing.write_marks()?)
    }

    fn rewrite(&self, repairing: &mut Repairing<'_>) -> Result<()> {
        let (Some(steps), Some(Rules(protocol))) = (&self.groups, &self.rules) else { return Ok(()) };
        let options = &self.diagnosis.request().options;
        let mut segments = repairing.new_segments()?;
        write::rewrite(steps, options, &mut segments)?;
        let result = segments.finish()?;
        let view = LogView::open_damaged_on(&result)?.with_codecs_of(options);
        if !view.verify(|_| {})?.is_ok() || !protocol.verify(&view, options)?.is_empty() {
            let path = result.path().to_owned();
            return Err(LogError::Repair { path, problem: RepairProblem::Unverified }.into());
        }
        drop(view);
        self.close_files();
        Ok(repairing.replace_all_segments(segments)?)
    }

    /// Windows may refuse to replace a file that is open, and may keep its name after a removal.
    fn close_files(&self) {
        if let Some(cut) = self.salvage.as_ref().and_then(Salvage::cut) {
            cut.close_files();
        }
        if let Some(steps) = &self.groups {
            steps.view().segments().iter().for_each(SegmentReader::close_files);
        }
    }

    /// Opens the log, which truncates a torn tail and writes the missing footers. Then changes the
    /// groups, unless a rewrite has, and ends the repair once that is durable. The log stays locked
    /// until then, so that no write of the application passes for one of the repair.
    fn open_and_edit(&self, log: OfflineLog, scope: Scope, repairing: Repairing<'_>) -> Result<Repaired> {
        let options = &self.diagnosis.request().options;
        let view = match &self.groups {
            Some(steps) => steps.view(),
            None => &LogView::open_damaged_on(repairing.disk())?.with_codecs_of(options),
        };
        if self.rules.is_none() {
            let wal = log.open_plain(options, view)?;
            let done = repairing.finish()?;
            wal.close()?;
            return Ok(done);
        }
        let options = GroupOptions::new().wal(options.clone()).allow_other_records(true);
        let log = GroupLog::open_for::<Error>(
            &options,
            |_, _| Ok(None),
            |below, summarizer, accept| log.open(below, view, summarizer, accept),
        )?;
        if let Some(steps) = &self.groups
            && !scope.rewrites()
        {
            for draft in steps.drafts().iter().filter(|draft| !draft.outline().is_unchanged()) {
                write::edit(&log, draft, steps, scope.consent == Consent::Loss)?;
            }
        }
        if scope.cleanup == Cleanup::Purge {
            let problems = self.diagnosis.problems_left();
            let is_corrupt = |segment: &&SegmentReader| problems.iter().any(|it| it.file == segment.path());
            if let Some(last) = view.segments().iter().rfind(is_corrupt) {
                write::purge_below(&log, last.end_lsn())?;
            }
        }
        log.wal().sync()?;
        let done = repairing.finish()?;
        log.close()?;
        Ok(done)
    }
}

/// The part of a plan that is applied.
#[derive(Clone, Copy, Debug)]
struct Scope {
    consent: Consent,
    /// Whether it has all steps. Otherwise it has only those that lose nothing.
    is_whole: bool,
    cleanup: Cleanup,
    opens_log: bool,
}

impl Scope {
    fn rewrites(self) -> bool {
        matches!(self.cleanup, Cleanup::Rewrite { .. })
    }

    /// Whether the group is brought to its planned state.
    fn changes(self, draft: &Draft) -> bool {
        self.rewrites() || write::is_edited(draft, self.consent == Consent::Loss)
    }
}
