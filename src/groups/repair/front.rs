//! [`Front`]: what the public plans share. Each shows a part of a [`RepairPlan`], and applies it by
//! planning again under the log's lock.

use std::path::PathBuf;
use std::sync::Arc;

use super::draft::Draft;
use super::outline::{GroupOutline, Wanted};
use super::plan::RepairPlan;
use super::rules::Rules;
use super::write;
use crate::error::{Corruption, Error as LogError, LogUuid, RepairProblem};
use crate::groups::table::shared_group::GroupContents;
use crate::groups::types::error::{Error, Result};
use crate::io::Disk;
use crate::repair::{Consent, Diagnosis, Only, Repaired, Request};
use crate::{Lsn, Options, SegmentId};

/// Everything that must be the same when a plan is applied.
#[derive(Debug, PartialEq, Eq)]
struct Findings {
    uuid: LogUuid,
    oldest: SegmentId,
    end: Lsn,
    /// The file and the offset of each corruption.
    places: Vec<(PathBuf, u64)>,
    entries: Vec<Wanted>,
    snapshots: Vec<Wanted>,
}

impl Findings {
    fn of(plan: &RepairPlan) -> Result<Findings> {
        let steps = plan.groups().ok_or_else(|| Error::internal("a plan for groups has none"))?;
        let view = steps.view();
        Ok(Findings {
            uuid: view.uuid(),
            oldest: view.oldest(),
            end: view.end_lsn(),
            places: plan.corruption().map(|problem| (problem.file.clone(), problem.offset)).collect(),
            entries: steps.groups().flat_map(|group| group.unreadable.iter().copied()).collect(),
            snapshots: steps.drafts().iter().filter_map(wanted_snapshot).collect(),
        })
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

/// A restricted plan, which holds no lock and no file.
#[derive(Debug)]
pub(crate) struct Front {
    disk: Arc<dyn Disk>,
    request: Request,
    rules: fn() -> Rules,
    findings: Findings,
    problems: Vec<Corruption>,
    keeps_segments: bool,
}

impl Front {
    /// Plans to drop the groups that need corrupt data. `visit` is called for each group, in
    /// ascending order.
    pub(crate) fn dropping<E: From<Error>>(
        disk: &Arc<dyn Disk>,
        options: &Options,
        rules: fn() -> Rules,
        mut visit: impl FnMut(&GroupOutline, &GroupContents) -> Result<(), E>,
    ) -> Result<Front, E> {
        let request =
            Request { options: options.clone(), only: Some(Only::DropGroups), ..Request::default() };
        let (front, plan) = Front::of(disk, request, rules)?;
        if let Some(steps) = plan.groups() {
            for draft in steps.drafts() {
                visit(draft.outline(), draft.found(steps.view()).contents)?;
            }
        }
        Ok(front)
    }

    /// Plans to replace corrupt data with the copies in `source`.
    pub(crate) fn copying(
        disk: &Arc<dyn Disk>,
        source: &Arc<dyn Disk>,
        options: &Options,
        rules: fn() -> Rules,
    ) -> Result<Front> {
        let request = Request {
            options: options.clone(),
            sources: vec![Arc::clone(source)],
            only: Some(Only::Copies),
            ..Request::default()
        };
        Ok(Front::of(disk, request, rules)?.0)
    }

    fn of(disk: &Arc<dyn Disk>, request: Request, rules: fn() -> Rules) -> Result<(Front, RepairPlan)> {
        let plan = RepairPlan::of(Diagnosis::of(disk, request.clone())?, Some(rules()))?;
        let front = Front {
            disk: Arc::clone(disk),
            request,
            rules,
            findings: Findings::of(&plan)?,
            problems: plan.corruption().cloned().collect(),
            keeps_segments: false,
        };
        Ok((front, plan))
    }

    pub(crate) fn keep_segments(self) -> Front {
        Front { keeps_segments: true, ..self }
    }

    pub(crate) fn problems(&self) -> &[Corruption] {
        &self.problems
    }

    pub(crate) fn end_lsn(&self) -> Lsn {
        self.findings.end
    }

    pub(crate) fn entries(&self) -> &[Wanted] {
        &self.findings.entries
    }

    pub(crate) fn snapshots(&self) -> &[Wanted] {
        &self.findings.snapshots
    }

    pub(crate) fn apply(&self, undo_dir: Option<&Arc<dyn Disk>>) -> Result<Repaired> {
        let is_copying = self.request.only == Some(Only::Copies);
        let mut wanted = self.entries().iter().chain(self.snapshots());
        if is_copying && wanted.all(|wanted| wanted.problem.is_some()) {
            return Ok(Repaired::nothing());
        }
        let diagnosis = Diagnosis::locked(&self.disk, self.request.clone())?;
        let mut plan = RepairPlan::of(diagnosis, Some((self.rules)()))?;
        if Findings::of(&plan)? != self.findings {
            let path = self.disk.path().to_owned();
            return Err(LogError::Repair { path, problem: RepairProblem::Changed }.into());
        }
        if self.keeps_segments {
            plan.keep_segments();
        }
        plan.apply(if is_copying { Consent::Lossless } else { Consent::Loss }, undo_dir)
    }
}
