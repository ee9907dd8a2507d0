//! Refuses to count a member that has lost data, and which therefore does not vote.

use seawall::LostData;
use seawall::raft::lost_quorum::Survey;

use super::args::Args;
use super::choose_replica::{Decision, Outcome};
use crate::failure::Failure;
use crate::repair::log_and_undo_dirs::open;

/// Skips each group whose `--voters` have no majority without such members. A group that was named
/// with `--group` fails the command instead.
pub(super) fn check(args: &Args, surveys: &[Survey], decisions: &mut [Decision<'_>]) -> Result<(), Failure> {
    let mut will_be_marked = Vec::new();
    for dir in &args.dirs {
        let disk = open(dir)?;
        // A host takes new replica ids instead.
        if LostData::is_of_host(&*disk)? {
            return Ok(());
        }
        will_be_marked.push(LostData::is_set(&*disk)?);
    }
    for decision in decisions {
        let group = decision.group;
        let Some(best) = decision.replicas.get(decision.best) else { continue };
        let mut marked = Vec::new();
        for (survey, will_be_marked) in surveys.iter().zip(&will_be_marked) {
            let replica = survey.replica(group).filter(|it| *will_be_marked || it.state.forgotten.is_some());
            // The backup of a host does not show that it is one.
            let replica = replica.filter(|it| it.has_member_id || !args.restored);
            marked.extend(replica.and_then(|it| it.node).filter(|node| args.voters.contains(node)));
        }
        let has_majority = match &decision.outcome {
            Outcome::Compared | Outcome::Skipped(_) => continue,
            Outcome::Left(_) => {
                let others: Vec<u64> =
                    args.voters.iter().copied().filter(|id| !marked.contains(id)).collect();
                best.replica.has_quorum(&others)
            }
            Outcome::Recover { recovery, .. } => {
                // A recovery ends the mark of its own replica.
                marked.retain(|id| *id != recovery.node());
                let voters = &recovery.after().voters;
                2 * voters.iter().filter(|id| !marked.contains(id)).count() > voters.len()
            }
        };
        let Some(node) = best.replica.node.filter(|_| !marked.is_empty() && !has_majority) else { continue };
        let why = format!(
            "group {group}: nodes {marked:?} have lost data, and do not vote before they have caught up. Start its \
             other voters. If those are gone for good, recover it with `--group {group} --voters {node}`"
        );
        if !args.all_groups {
            return Err(Failure::Undone(why));
        }
        decision.outcome = Outcome::Skipped(why);
    }
    Ok(())
}
