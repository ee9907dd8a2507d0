//! [`Front`]: what the public plans share. Each shows a part of a restricted [`RepairPlan`].

use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use super::draft::Draft;
use super::outline::{GroupOutline, Wanted};
use super::plan::RepairPlan;
use super::rules::Rules;
use super::write;
use crate::error::{Corruption, Error as LogError, LogUuid, RepairProblem};
use crate::groups::table::shared_group::GroupContents;
use crate::groups::types::error::{Error, Result};
use crate::groups::types::position::Position;
use crate::io::Disk;
use crate::repair::{Consent, Diagnosis, OfflineLog, Only, Repaired, Request};
use crate::{Lsn, Options, SegmentId};

/// Everything that must be the same when a plan is applied.
#[derive(Debug, PartialEq, Eq)]
struct Findings {
    uuid: LogUuid,
    oldest: SegmentId,
    end: Lsn,
    /// The file and the offset of each corruption.
    places: Vec<(PathBuf, u64)>,
    /// The group and the position of each unreadable entry.
    entries: Vec<(u64, Position)>,
}

impl Findings {
    fn of(plan: &RepairPlan) -> Result<Findings> {
        let steps = plan.groups().ok_or_else(|| Error::internal("a plan for groups has none"))?;
        let view = steps.view();
        let entries =
            steps.groups().flat_map(|group| &group.unreadable).map(|it| (it.group, it.at)).collect();
        let places = plan.corruption().map(|problem| (problem.file.clone(), problem.offset)).collect();
        Ok(Findings { uuid: view.uuid(), oldest: view.oldest(), end: view.end_lsn(), places, entries })
    }
}

fn wanted_snapshot(draft: &Draft) -> Option<Wanted> {
    let outline = draft.outline();
    let replica = outline.replica.as_ref().filter(|replica| replica.snapshot_problem.is_some())?;
    let problem = if replica.new_snapshot.is_none() {
        replica.refusal.or(Some("the other log has no snapshot"))
    } else if outline.has_unconfirmed_snapshot() {
        Some("nothing shows that the other log is of the same cluster")
    } else if !write::is_edited(draft, false) {
        Some("this log does not continue the other log's snapshot")
    } else {
        None
    };
    Some(Wanted { group: outline.group, at: replica.snapshot?, problem })
}

/// A restricted plan, which holds no lock. It has its copies, so the source may change or vanish.
#[derive(Debug)]
pub(crate) struct Front {
    disk: Arc<dyn Disk>,
    rules: fn() -> Rules,
    plan: Box<Mutex<RepairPlan>>,
    findings: Findings,
    problems: Vec<Corruption>,
    entries: Vec<Wanted>,
    snapshots: Vec<Wanted>,
}

impl Front {
    /// Plans to replace corrupt data with the copies in `source`, or else to drop the groups that
    /// need it.
    pub(crate) fn of(
        disk: &Arc<dyn Disk>,
        source: Option<&Arc<dyn Disk>>,
        options: &Options,
        rules: fn() -> Rules,
    ) -> Result<Front> {
        let request = Request {
            options: options.clone(),
            sources: source.into_iter().cloned().collect(),
            only: Some(if source.is_some() { Only::Copies } else { Only::DropGroups }),
            ..Request::default()
        };
        let plan = RepairPlan::of(Diagnosis::of(disk, request)?, Some(rules()))?;
        let drafts = || plan.groups().into_iter().flat_map(|steps| steps.drafts());
        Ok(Front {
            disk: Arc::clone(disk),
            rules,
            findings: Findings::of(&plan)?,
            problems: plan.corruption().cloned().collect(),
            entries: drafts().flat_map(|draft| draft.outline().unreadable.iter().copied()).collect(),
            snapshots: drafts().filter_map(wanted_snapshot).collect(),
            plan: Box::new(Mutex::new(plan)),
        })
    }

    /// Calls `visit` for each group as it was found, in ascending order.
    pub(crate) fn for_each_group<E>(
        &self,
        mut visit: impl FnMut(&GroupOutline, &GroupContents) -> Result<(), E>,
    ) -> Result<(), E> {
        let plan = self.plan.lock();
        let Some(steps) = plan.groups() else { return Ok(()) };
        steps.drafts().iter().try_for_each(|draft| visit(draft.outline(), draft.found(steps.view()).contents))
    }

    pub(crate) fn problems(&self) -> &[Corruption] {
        &self.problems
    }

    pub(crate) fn entries(&self) -> &[Wanted] {
        &self.entries
    }

    pub(crate) fn snapshots(&self) -> &[Wanted] {
        &self.snapshots
    }

    pub(crate) fn apply(&self, undo_dir: Option<&Arc<dyn Disk>>) -> Result<Repaired> {
        let mut plan = self.plan.lock();
        let request = Request { sources: Vec::new(), ..plan.diagnosis().request().clone() };
        let is_copying = request.only == Some(Only::Copies);
        if is_copying && self.entries.iter().chain(&self.snapshots).all(|wanted| wanted.problem.is_some()) {
            return Ok(Repaired::nothing());
        }
        let log = OfflineLog::lock(&self.disk)?;
        let again = RepairPlan::of(Diagnosis::of(&self.disk, request)?, Some((self.rules)()))?;
        if Findings::of(&again)? != self.findings {
            let path = self.disk.path().to_owned();
            return Err(LogError::Repair { path, problem: RepairProblem::Changed }.into());
        }
        drop(again);
        plan.apply_to(log, if is_copying { Consent::Lossless } else { Consent::Loss }, undo_dir)
    }
}
