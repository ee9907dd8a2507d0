//! [`Planned`]: the library's plan, with what the CLI knows about the log's layer.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use seawall::error::{Corruption, CorruptionReason, RepairProblem};
use seawall::groups::repair::{Consent, GroupOutline, GroupProblem, GroupSteps, RepairPlan, Rules};
use seawall::io::Disk;
use seawall::repair::{Diagnosis, NewSuperblock, Only, Plan, Repaired, Request, Salvage, SpaceNeeded};
use seawall::{LogView, Lsn, SegmentId};

use super::args::Args;
use super::log_and_undo_dirs::{open, unfinished_losses};
use super::next_step::NextStep;
use super::remaining_groups::RemainingGroups;
use crate::failure::Failure;
use crate::open_log_view;
use crate::space_usage::{self, Kind};

pub(super) struct Planned {
    plan: RepairPlan,
    kind: Kind,
    superblock: Option<NewSuperblock>,
    /// The log begins here afterwards, if the plan discards its first segments.
    later_start: Option<Lsn>,
    /// The log's end after the repair.
    end_lsn: Lsn,
    /// For `--cut`, which does not look at the groups itself.
    remaining: Option<RemainingGroups>,
    next_step: NextStep,
    /// The undo directories of the repairs that were interrupted while a replica lost data.
    unfinished_losses: Vec<PathBuf>,
    opened_before: bool,
    has_standby: bool,
    /// `None` if there is no step to apply.
    space: Option<SpaceNeeded>,
}

fn rules(kind: Kind, log: &LogView) -> Result<Option<Rules>, Failure> {
    Ok(match kind {
        Kind::Records => None,
        Kind::Groups if space_usage::are_replicas(kind, log) => Some(Rules::of_opaque_replicas()),
        Kind::Groups => Some(Rules::of_plain_groups()),
        #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
        Kind::Raft => Some(seawall::raft::repair::rules()),
        #[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
        Kind::Raft => return Err(Failure::Undone("this build has no Raft layer".to_owned())),
    })
}

/// The log's layer. If the log has no record left that shows it, the first source does.
fn kind(dir: &Path, log: &LogView, diagnosis: &Diagnosis) -> Result<Kind, Failure> {
    let kind = space_usage::kind(dir, log);
    let has_records = || log.segments().iter().any(|segment| segment.salvage().any(|head| head.is_ok()));
    Ok(match diagnosis.request().sources.first() {
        Some(source) if kind == Kind::Records && !has_records() => {
            space_usage::kind(source.path(), &open_log_view::decoding(LogView::open_damaged_on(source)?))
        }
        _ => kind,
    })
}

fn with_codec_advice(e: seawall::groups::Error) -> Failure {
    let lacks_codec = matches!(e, seawall::groups::Error::Log(seawall::Error::UnknownCodec { .. }));
    match Failure::from(e) {
        Failure::Undone(why) if lacks_codec => Failure::Undone(format!(
            "{why}. To copy or drop single groups, call `CopyPlan` or `DropPlan` from a program that has the codec. \
             A truncation with --cut needs no codec"
        )),
        failure => failure,
    }
}

/// Whether an open would accept the log, given whether it would refuse one of its groups.
fn opens(diagnosis: &Diagnosis, kind: Kind, is_refused: bool) -> bool {
    // Only a log with groups opens with a corrupt payload in a segment without a footer.
    let is_accepted = |damage: &Corruption| {
        kind != Kind::Records
            && matches!(damage.reason, CorruptionReason::Payload | CorruptionReason::Padding)
    };
    !is_refused && diagnosis.view_as_found().is_ok_and(|log| log.damage().is_none_or(is_accepted))
}

impl Planned {
    pub(super) fn of(args: &Args, disk: &Arc<dyn Disk>) -> Result<Planned, Failure> {
        let request = Request {
            options: open_log_view::options(),
            sources: args.from.iter().map(|dir| open(dir)).collect::<Result<_, _>>()?,
            only: args.cut.then_some(Only::Cut),
            owner: args.owner,
            oldest: args.oldest.map(SegmentId::new),
        };
        let diagnosis =
            if args.yes { Diagnosis::locked(disk, request) } else { Diagnosis::of(disk, request) };
        let diagnosis = diagnosis.map_err(|e| match (e, args.oldest) {
            (seawall::Error::Repair { path, problem: RepairProblem::UnknownBefore }, Some(oldest))
                if path == disk.path() =>
            {
                Failure::Undone(format!(
                    "{} has no usable segment {oldest} to begin with: give --oldest the first part of a segment's file \
                     name, or leave it out",
                    args.dir.display()
                ))
            }
            (e, _) => e.into(),
        })?;
        let has_standby = args.standby.is_some() || seawall::standby_of(disk).is_some();
        let planned = Planned::from_diagnosis(&args.dir, args.undo_dir.as_deref(), diagnosis)?;
        let consent = if args.yes { args.consent() } else { Consent::Loss };
        let mut space = None;
        if planned.plan.has_steps(consent) {
            space = Some(planned.plan.space_needed(consent)?);
        }
        Ok(Planned { has_standby, space, ..planned })
    }

    fn from_diagnosis(dir: &Path, undo_dir: Option<&Path>, diagnosis: Diagnosis) -> Result<Planned, Failure> {
        let log = diagnosis.view()?;
        // Without the keys, no plan could show what it costs, or that a cheaper repair exists.
        log.check_keys()?;
        let kind = kind(dir, &log, &diagnosis)?;
        let is_cut = diagnosis.request().only == Some(Only::Cut);
        for source in &diagnosis.request().sources {
            if kind == Kind::Records && LogView::open_damaged_on(source)?.uuid() != log.uuid() {
                return Err(Failure::Undone(format!(
                    "{} holds no groups, so only its own backup can supply its records, and {} is another log",
                    dir.display(),
                    source.path().display()
                )));
            }
        }
        let plan = RepairPlan::of(diagnosis, rules(kind, &log)?).map_err(with_codec_advice)?;
        let cut = plan.salvage().and_then(Salvage::cut);
        let after = match cut {
            Some(cut) => open_log_view::decoding(cut.remaining()),
            None => plan.diagnosis().view()?,
        };
        let is_refused =
            plan.group_problems().iter().any(|problem| matches!(problem, GroupProblem::Refused(_)));
        let unfinished_losses = unfinished_losses(dir, undo_dir);
        Ok(Planned {
            kind,
            has_standby: false,
            space: None,
            superblock: plan.diagnosis().new_superblock()?,
            later_start: plan.discarded_start()?.map(|discarded| discarded.end),
            end_lsn: after.end_lsn(),
            remaining: if is_cut { RemainingGroups::of(dir, &after, plan.has_loss()) } else { None },
            next_step: NextStep::of(dir, &plan, &unfinished_losses),
            unfinished_losses,
            opened_before: match cut.filter(|_| is_cut) {
                Some(cut) => cut.opens_as_it_is() && !plan.diagnosis().is_superblock_lost(),
                None if plan.diagnosis().problems().is_empty() => !is_refused,
                None => opens(plan.diagnosis(), kind, is_refused),
            },
            plan,
        })
    }

    pub(super) fn apply(
        &mut self,
        consent: Consent,
        undo_dir: Option<&Arc<dyn Disk>>,
    ) -> Result<Repaired, Failure> {
        self.plan.apply(consent, undo_dir).map_err(with_codec_advice)
    }

    pub(super) fn plan(&self) -> &RepairPlan {
        &self.plan
    }

    pub(super) fn kind(&self) -> Kind {
        self.kind
    }

    pub(super) fn superblock(&self) -> Option<&NewSuperblock> {
        self.superblock.as_ref()
    }

    pub(super) fn later_start(&self) -> Option<Lsn> {
        self.later_start
    }

    pub(super) fn end_lsn(&self) -> Lsn {
        self.end_lsn
    }

    pub(super) fn remaining(&self) -> Option<&RemainingGroups> {
        self.remaining.as_ref()
    }

    pub(super) fn next_step(&self) -> NextStep {
        self.next_step
    }

    pub(super) fn unfinished_losses(&self) -> &[PathBuf] {
        &self.unfinished_losses
    }

    /// Whether the log opens without the repair.
    pub(super) fn opened_before(&self) -> bool {
        self.opened_before
    }

    pub(super) fn has_standby(&self) -> bool {
        self.has_standby
    }

    /// The free space that the steps need.
    pub(super) fn space(&self) -> Option<SpaceNeeded> {
        self.space
    }

    /// The truncation, if the plan has one.
    pub(super) fn cut(&self) -> Option<&Plan> {
        self.plan.salvage().and_then(Salvage::cut)
    }

    /// All groups, if the plan decides about them.
    pub(super) fn groups(&self) -> impl Iterator<Item = &GroupOutline> {
        self.plan.groups().into_iter().flat_map(GroupSteps::groups)
    }

    /// The corruption in segments, in the superblock and in snapshots, and the tombstones.
    pub(super) fn corruption(&self) -> Vec<&Corruption> {
        self.plan.corruption().collect()
    }

    /// The reasons why an open would refuse the groups.
    pub(super) fn refusals(&self) -> impl Iterator<Item = &str> {
        self.plan.group_problems().iter().filter_map(|problem| match problem {
            GroupProblem::Refused(why) => Some(why.as_str()),
            GroupProblem::Corrupt(_) => None,
        })
    }

    pub(super) fn is_intact(&self) -> bool {
        self.plan.diagnosis().problems().is_empty()
            && self.plan.group_problems().is_empty()
            && !self.plan.has_loss()
    }
}

/// The impact of corruption on the groups.
pub(crate) struct Cost {
    /// The groups that need corrupt data.
    pub(crate) groups: Vec<u64>,
}

/// Determines which groups need corrupt data. `None` unless footers show that, and the log opens.
pub(crate) fn cost(dir: &Path) -> Option<Cost> {
    let request =
        Request { options: open_log_view::options(), only: Some(Only::DropGroups), ..Request::default() };
    let diagnosis = Diagnosis::of(&open(dir).ok()?, request).ok()?;
    let log = diagnosis.view().ok()?;
    log.check_keys().ok()?;
    let rules = rules(space_usage::kind(dir, &log), &log).ok()??;
    let plan = RepairPlan::of(diagnosis, Some(rules)).ok()?;
    let dropped = plan.groups()?.groups().filter(|group| group.kept.is_none());
    Some(Cost { groups: dropped.map(|group| group.group).collect() })
}
