//! [`RepairPlan`]: the one plan for any corrupt log, with or without groups.
//!
//! ```text
//!  Diagnosis ── the files: superblock, pages, padding, footers, copies from backups
//!     ├── without groups: the longest intact range of segments
//!     └── with groups:    replay across the gaps ── copy from the sources ── settle each group
//! ```
//!
//! **Invariants.** A group, key or record that the plan does not name is unchanged. With
//! [`Consent::Lossless`], nothing is discarded that the log could still need.

use std::ops::Range;
use std::sync::Arc;

use super::damage::Damage;
use super::group_steps::GroupSteps;
use super::outline::GroupOutline;
use super::rules::{GroupProblem, Rules};
use super::write;
use crate::error::{Error as LogError, RepairProblem};
use crate::groups::error::{Error, Result};
use crate::groups::log::GroupLog;
use crate::groups::options::GroupOptions;
use crate::io::Disk;
use crate::repair::{Choice, Consent, Diagnosis, OfflineLog, Only, Plan, Repaired, Repairing, Salvage};
use crate::report::Cut;
use crate::{LogView, Lsn, Options, verify_on};

/// A source that is in use may release an entry or a snapshot while it is read.
const SOURCE_READS: usize = 4;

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
        };
        let disk = plan.diagnosis.disk();
        let options = plan.diagnosis.request().options.clone();
        let only = plan.diagnosis.request().only;
        let is_corrupt = !plan.diagnosis.problems_left().is_empty();
        if only == Some(Only::DropGroups) {
            Damage::of(&disk, &options)?;
        }
        if let Some(Rules(protocol)) = &plan.rules {
            plan.group_problems = protocol.verify(&disk, &options)?;
        }
        if only.is_none() && !is_corrupt && !plan.diagnosis.view()?.would_cut().is_empty() {
            // Verification tells a torn tail from the block that a writer is writing.
            plan.torn = verify_on(&disk)?.torn;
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
            (Some(Only::Cut), _) => plan.salvage = Some(Salvage::by_cut(Plan::of(&disk, Choice::Cut)?)),
            (Some(Only::Footers | Only::Superblock), _) => {}
            (None, _) if !has_work => {}
            (_, true) => plan.plan_groups()?,
            (_, false) => plan.salvage = Some(Salvage::of(&mut plan.diagnosis)?),
        }
        Ok(plan)
    }

    fn plan_groups(&mut self) -> Result<()> {
        let Some(Rules(protocol)) = &mut self.rules else { return Ok(()) };
        for _ in 0..SOURCE_READS {
            let steps = self.groups.insert(GroupSteps::of(&mut self.diagnosis, &mut **protocol)?);
            if !(steps.has_source_changed() && steps.loses_content()) {
                break;
            }
        }
        Ok(())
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

    fn is_restricted(&self) -> bool {
        self.diagnosis.request().only.is_some()
    }

    /// Whether the live records are written into new segments.
    #[must_use]
    pub fn rewrites(&self) -> bool {
        !self.is_restricted() && self.groups.as_ref().is_some_and(GroupSteps::needs_rewrite)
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
        let has_other_users = |steps: &GroupSteps| steps.other_records() > 0 || steps.has_archiver();
        match &self.groups {
            Some(_) if self.is_restricted() => self.changed_groups().next().is_some(),
            Some(steps) => steps.loses_content() || (steps.needs_rewrite() && has_other_users(steps)),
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
        let changes_groups = self.rewrites() || self.changed_groups().next().is_some();
        restores_files || is_superblock_lost || cuts || changes_groups || !self.torn.is_empty()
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

    /// Performs the steps that `consent` allows. It first copies the log's files into `undo_dir`,
    /// which must be empty, or into a new directory `repair-<n>` in the log's directory.
    ///
    /// # Errors
    /// As [`Plan::apply`]. The plan must come from [`Diagnosis::locked`].
    pub fn apply(&mut self, consent: Consent, undo_dir: Option<&Arc<dyn Disk>>) -> Result<Repaired> {
        let log = self.diagnosis.lock()?;
        if !self.has_steps(consent) {
            return Ok(Repaired::nothing());
        }
        let is_whole = consent == Consent::Loss || !self.has_loss();
        let loses = is_whole && self.has_loss();
        let rewrites = is_whole && self.rewrites();
        // A dropped group's id may be used again, but none of its offsets or votes.
        let is_rewound =
            loses && (self.affects_all_groups() || self.changed_groups().any(|it| it.kept.is_some()));
        let is_truncated = is_rewound
            && (self.affects_all_groups()
                || self.changed_groups().any(|it| it.kept.is_some() && it.loses_acknowledged()));
        let opens_log = self.groups.is_some() || !self.torn.is_empty();
        if opens_log && self.groups.is_none() {
            self.diagnosis.view()?.check_keys_and_codecs()?;
        }
        let untouched = if rewrites { Vec::new() } else { self.diagnosis.untouched_files()? };
        let layer = self.rules.as_ref().and_then(|Rules(protocol)| protocol.layer());
        let mut repairing = self.diagnosis.save(log, undo_dir, &untouched, layer.as_slice())?;
        let loss = if loses && self.loses_acknowledged() { Some(repairing.begin_loss()?) } else { None };
        if is_rewound || self.diagnosis.is_superblock_lost() {
            repairing.mark_rewound()?;
        }
        if is_truncated {
            repairing.mark_host()?;
            // A plan that decides about each group has marked the affected ones.
            if self.groups.is_none() && layer.is_some() {
                repairing.mark_all_groups()?;
            }
        }
        let options = &self.diagnosis.request().options;
        if let (Some(steps), Some(Rules(protocol))) = (&mut self.groups, &mut self.rules) {
            let encrypting = steps.view().keeping_encryption(options.clone());
            let drafts = steps.drafts_mut().iter_mut();
            let mut drafts: Vec<_> =
                drafts.filter(|draft| is_whole || write::is_edited(draft, false)).collect();
            protocol.write_files(repairing.disk(), &encrypting, &mut drafts)?;
        }
        if rewrites {
            self.rewrite(&mut repairing)?;
        } else {
            repairing.restore_files()?;
            if is_whole {
                repairing.salvage(self.salvage.as_ref())?;
            }
        }
        let disk = Arc::clone(repairing.disk());
        let (log, saved) = repairing.finish();
        match &self.groups {
            Some(steps) if !is_whole && !steps.opens() => drop(log),
            None if !is_whole || !opens_log => drop(log),
            _ => self.open_and_edit(log, &disk, options, if rewrites { None } else { Some(consent) })?,
        }
        if is_whole && !self.torn.is_empty() {
            OfflineLog::lock(&disk)?.erase_torn_tail()?;
        }
        loss.map_or(Ok(()), |loss| loss.finish())?;
        Ok(saved.finish()?)
    }

    fn rewrite(&self, repairing: &mut Repairing<'_>) -> Result<()> {
        let (Some(steps), Some(Rules(protocol))) = (&self.groups, &self.rules) else { return Ok(()) };
        let options = &self.diagnosis.request().options;
        let mut segments = repairing.new_segments()?;
        write::rewrite(steps, options, &mut segments)?;
        let result = segments.finish()?;
        if !verify_on(&result)?.is_ok() || !protocol.verify(&result, options)?.is_empty() {
            let path = result.path().to_owned();
            return Err(LogError::Repair { path, problem: RepairProblem::Unverified }.into());
        }
        Ok(repairing.replace_all_segments(segments)?)
    }

    /// Opens the log, which truncates a torn tail and writes the missing footers. With `edits`,
    /// also changes the groups.
    fn open_and_edit(
        &self,
        log: OfflineLog,
        disk: &Arc<dyn Disk>,
        options: &Options,
        edits: Option<Consent>,
    ) -> Result<()> {
        let view = match &self.groups {
            Some(steps) => steps.view(),
            None => &LogView::open_damaged_on(disk)?.with_codecs_of(options),
        };
        if self.rules.is_none() {
            return Ok(log.open_plain(options, view)?.close()?);
        }
        let options = GroupOptions::new().wal(options.clone()).allow_other_records(true);
        let log = GroupLog::open_for::<Error>(
            &options,
            |_, _| Ok(None),
            |below, summarizer, accept| log.open(below, view, summarizer, accept),
        )?;
        if let Some((steps, consent)) = self.groups.as_ref().zip(edits) {
            for draft in steps.drafts().iter().filter(|draft| !draft.outline().is_unchanged()) {
                write::edit(&log, draft, view, consent == Consent::Loss)?;
            }
        }
        log.close()
    }
}
