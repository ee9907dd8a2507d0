//! Chooses the most advanced replica of a group, and plans its recovery.

use std::collections::BTreeSet;

use seawall::error::quoted;
use seawall::raft::lost_quorum::{NewMembers, RecoverError, Recovery, Replica, Survey};

use super::args::Args;
use crate::failure::Failure;

/// The decision for one group, across all directories that have it.
pub(super) struct Decision<'a> {
    pub(super) group: u64,
    pub(super) replicas: Vec<Found<'a>>,
    /// The position of the most advanced one in `replicas`.
    pub(super) best: usize,
    pub(super) outcome: Outcome,
}

/// A replica of a group, and where it was found.
#[derive(Clone, Copy)]
pub(super) struct Found<'a> {
    /// The position of its directory in `Args::dirs`.
    pub(super) dir: usize,
    pub(super) replica: &'a Replica,
}

/// The action to take for a group.
pub(super) enum Outcome {
    /// `--voters` was not given, so the replicas are only compared.
    Compared,
    /// The group needs no recovery, for the given reason: it has a quorum, or an earlier recovery
    /// already gave it the requested voters.
    Left(String),
    /// The group has no quorum, but `--all-groups` cannot recover it, for the given reason.
    Skipped(String),
    Recover {
        in_dir: usize,
        recovery: Box<Recovery>,
        warnings: Vec<String>,
        /// The losses that a comparison with the other given directories reveals.
        losses: Vec<String>,
    },
}

impl<'a> Decision<'a> {
    pub(super) fn of(group: u64, args: &Args, surveys: &'a [Survey]) -> Result<Decision<'a>, Failure> {
        let replicas: Vec<Found<'_>> = surveys
            .iter()
            .enumerate()
            .filter_map(|(dir, survey)| Some(Found { dir, replica: survey.replica(group)? }))
            .collect();
        let Some(best) = most_advanced(&replicas, |_| true) else {
            let lists: Vec<String> = args
                .dirs
                .iter()
                .map(|dir| format!("\n  seawall groups {}{}", quoted(dir), crate::keys::arguments()))
                .collect();
            let why =
                format!("group {group} is in none of these directories. What is in them:{}", lists.concat());
            return Err(Failure::Undone(why));
        };
        let outcome = outcome(args, &replicas, best)?;
        Ok(Decision { group, replicas, best, outcome })
    }

    pub(super) fn is_skipped(&self) -> bool {
        matches!(self.outcome, Outcome::Skipped(_))
    }

    pub(super) fn loses_data(&self) -> bool {
        matches!(&self.outcome, Outcome::Recover { losses, .. } if !losses.is_empty())
    }

    pub(super) fn removes_members(&self) -> bool {
        let Outcome::Recover { recovery, .. } = &self.outcome else { return false };
        let (before, after) = (&recovery.forced().before, recovery.after());
        let mut members = before.voters.iter().chain(&before.voters_outgoing).chain(&before.learners);
        members.any(|id| !after.voters.contains(id) && !after.learners.contains(id))
    }
}

fn most_advanced(replicas: &[Found<'_>], counts: impl Fn(&Replica) -> bool) -> Option<usize> {
    let candidates = replicas.iter().enumerate().filter(|(_, found)| counts(found.replica));
    candidates.max_by_key(|(_, found)| found.replica.rank()).map(|(at, _)| at)
}

fn outcome(args: &Args, replicas: &[Found<'_>], best: usize) -> Result<Outcome, Failure> {
    if args.voters.is_empty() {
        return Ok(Outcome::Compared);
    }
    let is_voter = |replica: &Replica| replica.node.is_none_or(|node| args.voters.contains(&node));
    let at = most_advanced(replicas, is_voter).unwrap_or(best);
    let Some(Found { dir: in_dir, replica }) = replicas.get(at).copied() else {
        return Ok(Outcome::Compared);
    };
    // Its higher term would win the election, except among restored hosts.
    let stale =
        replicas.iter().find(|other| is_voter(other.replica) && has_stale_recovery(other.replica, replica));
    if let Some(other) = stale.filter(|_| !args.restored) {
        return Err(Failure::Undone(format!(
            "group {}: {} has an earlier recovery, and lacks entries of {}. Undo that recovery with `seawall repair \
             --undo`, or leave its node out of --voters",
            replica.group,
            args.path(other.dir),
            args.path(in_dir)
        )));
    }
    let members = new_members(args, replica);
    match replica.recovery(&members) {
        Ok(recovery) if args.all_groups && removes_own_node(&recovery) => Ok(Outcome::Skipped(format!(
            "a change at the end of the log of node {} removes that node, and the others may have continued without it. \
             Only if they did not, name the group with --group",
            recovery.node()
        ))),
        Ok(recovery) => {
            let warnings = warnings(args, replicas, replica, &recovery);
            let losses = losses(args, replicas, replica, &recovery);
            Ok(Outcome::Recover { in_dir, recovery: Box::new(recovery), warnings, losses })
        }
        // With --all-groups, these errors skip one group and do not stop the others.
        Err(
            e @ (RecoverError::QuorumRemains { .. }
            | RecoverError::NoVoters { .. }
            | RecoverError::CatchingUp { .. }
            | RecoverError::NodeIsNoVoter { .. }),
        ) if args.all_groups => {
            let has_quorum =
                matches!(e, RecoverError::QuorumRemains { .. }) || replica.has_quorum(&args.voters);
            Ok(if has_quorum { Outcome::Left(e.to_string()) } else { Outcome::Skipped(e.to_string()) })
        }
        Err(RecoverError::QuorumRemains { .. }) if is_done(args, replica) => {
            Ok(Outcome::Left("it was recovered with these voters already".to_owned()))
        }
        Err(e) => Err(e.into()),
    }
}

/// Whether an unfinished recovery puts `replica` ahead of `best`, whose entries it lacks.
fn has_stale_recovery(replica: &Replica, best: &Replica) -> bool {
    replica.replicated_progress() < best.replicated_progress() && replica.progress() > best.progress()
}

/// Whether a configuration change at the end of the log removes this replica's own node. If that
/// change was committed, the node has seen nothing that the others did since.
fn removes_own_node(recovery: &Recovery) -> bool {
    let members = &recovery.forced().before;
    // Voters that are only in the outgoing configuration leave when the joint configuration ends.
    let stay = [&members.voters, &members.learners, &members.learners_next];
    !stay.iter().any(|ids| ids.contains(&recovery.node()))
}

/// Whether an earlier recovery already produced the requested members. This happens when the
/// command is repeated after it failed for other groups.
fn is_done(args: &Args, replica: &Replica) -> bool {
    let sorted = |ids: &[u64]| ids.iter().copied().collect::<BTreeSet<u64>>();
    let has_these =
        replica.state.forced_conf.as_ref().is_some_and(|f| sorted(&f.after.voters) == sorted(&args.voters));
    has_these && !args.drop_learners.iter().any(|id| replica.members.learners.contains(id))
}

/// The new members of one group. With --all-groups, the arguments list nodes, and each group takes
/// those that are its members. If the listed nodes still form a quorum of the group, the list is
/// not filtered, so that the recovery is refused: the quorum may depend on a node that is being
/// removed.
fn new_members(args: &Args, replica: &Replica) -> NewMembers {
    let learners = &replica.members.learners;
    let has_quorum = replica.has_quorum(&args.voters);
    let takes_all = !args.all_groups || (has_quorum && !args.restored);
    // A node may vote in one group and learn in another. Only a lost quorum is a reason to promote.
    let stays_learner = |id: &u64| has_quorum && learners.contains(id) && replica.node != Some(*id);
    let is_voter = |id: &u64| takes_all || (replica.can_vote(*id) && !stays_learner(id));
    let voters = args.voters.iter().copied().filter(is_voter);
    let learners = args.drop_learners.iter().copied().filter(|id| !args.all_groups || learners.contains(id));
    let members = NewMembers::voters(voters).drop_learners(learners);
    if args.restored { members.restored() } else { members }
}

fn warnings(args: &Args, replicas: &[Found<'_>], written: &Replica, recovery: &Recovery) -> Vec<String> {
    let mut warnings = Vec::new();
    if removes_own_node(recovery) {
        warnings.push(format!(
            "a change at the end of this log removes node {}: if it was committed, the others continued without this \
             node, and what they did since is lost",
            recovery.node()
        ));
    }
    for other in replicas {
        if has_stale_recovery(other.replica, written) {
            warnings.push(format!(
                "{} has an earlier recovery, and lacks entries of this replica: reset its replica of this group once \
                 the group has a leader",
                args.path(other.dir)
            ));
        }
    }
    let voters = &recovery.after().voters;
    let seen = |id: &u64| replicas.iter().any(|found| found.replica.node == Some(*id));
    let mut unseen: Vec<u64> = voters.iter().copied().filter(|id| !seen(id)).collect();
    unseen.sort_unstable();
    if !unseen.is_empty() {
        warnings.push(format!(
            "the directories of nodes {unseen:?} were not compared: if one of them is more advanced, recover that one instead, and \
             only that one"
        ));
    }
    let mut leaving = written.leaving_voters();
    leaving.retain(|id| !seen(id) && !unseen.contains(id));
    if !leaving.is_empty() {
        warnings.push(format!(
            "a change that may not be committed removes the votes of nodes {leaving:?}: until it is, they count, and may have newer \
             entries. If one of them survived, give its directory, too"
        ));
    }
    if !unseen.is_empty() && may_be_outvoted(args, recovery) {
        warnings.push(OUTVOTED.to_owned());
    }
    warnings
}

const OUTVOTED: &str = "a majority of the new voters can elect a leader without this replica, and lose what only it has: \
                        name it alone in --voters, and add the others as members afterwards";

/// Restored hosts elect only the recovered replica.
fn may_be_outvoted(args: &Args, recovery: &Recovery) -> bool {
    recovery.after().voters.len() > 2 && !args.restored
}

fn losses(args: &Args, replicas: &[Found<'_>], written: &Replica, recovery: &Recovery) -> Vec<String> {
    let mut losses = Vec::new();
    let mut lagging_voters = 0;
    let voters = &recovery.after().voters;
    for Found { dir, replica } in replicas {
        if replica.replicated_progress() > written.replicated_progress() {
            losses.push(format!(
                "{} is more advanced, and its node is not among the new voters: what only it has is lost. Name it in --voters",
                args.path(*dir)
            ));
        } else if replica.replicated_progress() < written.replicated_progress()
            && replica.node.is_some_and(|node| voters.contains(&node))
        {
            lagging_voters += 1;
        }
    }
    if 2 * lagging_voters > voters.len() && may_be_outvoted(args, recovery) {
        losses.push(OUTVOTED.to_owned());
    }
    losses
}
