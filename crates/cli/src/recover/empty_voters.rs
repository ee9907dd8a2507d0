//! Refuses to count a host whose replica is empty or missing, and which therefore does not vote.
//!
//! Only a leader can register such a replica of `seawall-replica`. Under other programs it votes.
//! The replica of a founding that another voter has taken over counts as empty too.

use seawall::raft::lost_quorum::{Replica, Survey};

use super::args::Args;
use super::choose_replica::{Decision, Outcome};
use super::replica_origins::{Origin, Origins};
use crate::failure::Failure;

/// The number of entries with which `init` founds a group.
const FIRST_ENTRIES: u64 = 2;

/// Skips each group whose `--voters` have no majority without such hosts. A group that was named
/// with `--group` fails the command instead.
pub(super) fn check(args: &Args, surveys: &[Survey], decisions: &mut [Decision<'_>]) -> Result<(), Failure> {
    // `restored_voters` has the rules for backups.
    if args.restored || args.voters.len() < 2 || surveys.len() < 2 {
        return Ok(());
    }
    let origins = Origins::of_all(&args.dirs)?;
    for decision in decisions {
        let group = decision.group;
        let Some(best) = decision.replicas.get(decision.best) else { continue };
        let Some(of_best) = origins.get(best.dir) else { continue };
        if of_best.of(group) != Origin::Original {
            continue;
        }
        let empty = empty_voters(args, surveys, &origins, best.replica, of_best);
        let mut others = args.voters.clone();
        others.retain(|id| !empty.contains(id));
        let has_majority = match &decision.outcome {
            Outcome::Compared | Outcome::Skipped(_) => continue,
            Outcome::Left(_) => best.replica.has_quorum(&others),
            Outcome::Recover { recovery, .. } => {
                let voters = &recovery.after().voters;
                2 * voters.iter().filter(|id| others.contains(id)).count() > voters.len()
            }
        };
        if empty.is_empty() || has_majority {
            continue;
        }
        let members = others.iter().filter(|id| best.replica.can_vote(**id)).map(u64::to_string);
        let why = format!(
            "group {group}: nodes {empty:?} have no entries of it, and do not vote before a leader has registered \
             them. Start its other voters. If those are gone for good, recover it with `--group {group} --voters \
             {}`, and then run `seawall cluster replicate`",
            members.collect::<Vec<_>>().join(",")
        );
        if !args.all_groups {
            return Err(Failure::Undone(why));
        }
        decision.outcome = Outcome::Skipped(why);
    }
    Ok(())
}

/// The members among `--voters` whose directories show that they would not vote for `best`.
fn empty_voters(
    args: &Args,
    surveys: &[Survey],
    origins: &[Origins],
    best: &Replica,
    of_best: &Origins,
) -> Vec<u64> {
    let mut empty = Vec::new();
    for (survey, of_dir) in surveys.iter().zip(origins) {
        let Some(node) = survey.node() else { continue };
        // A coordinator may have died before or after it wrote its first entries.
        let is_of_other_founding =
            of_dir.is_reserved_by(node, best.group) || of_dir.has_other_founding_than(of_best, best.group);
        let votes = match survey.replica(best.group) {
            Some(replica) if is_of_other_founding && replica.state.commit <= FIRST_ENTRIES => false,
            Some(replica) => replica.state.last_index > 0 || of_dir.of(best.group) == Origin::Reserved,
            None => false,
        };
        if !votes && args.voters.contains(&node) && best.can_vote(node) {
            empty.push(node);
        }
    }
    empty
}
