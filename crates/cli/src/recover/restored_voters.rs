//! Refuses a `--restored` recovery after which the voters could not elect the recovered replica.
//!
//! On hosts of `seawall-replica`, an original replica votes only for originals, and a restored one
//! only for restored ones.

use seawall_replica::admin::original_groups;

use super::args::Args;
use super::choose_replica::{Decision, Outcome};
use crate::failure::Failure;
use crate::repair::log_and_undo_dirs::open;

pub(super) fn check(args: &Args, decisions: &[Decision<'_>]) -> Result<(), Failure> {
    if !args.restored {
        return Ok(());
    }
    let mut originals_by_dir = Vec::new();
    for dir in &args.dirs {
        originals_by_dir.push(original_groups(&*open(dir)?).map_err(|e| Failure::Undone(e.to_string()))?);
    }
    for Decision { group, replicas, outcome, .. } in decisions {
        let Outcome::Recover { recovery, .. } = outcome else { continue };
        let voters = &recovery.after().voters;
        let is_original = |dir: usize| originals_by_dir.get(dir).is_some_and(|groups| groups.contains(group));
        let nodes =
            replicas.iter().filter(|found| is_original(found.dir)).filter_map(|found| found.replica.node);
        let originals: Vec<u64> = nodes.filter(|node| voters.contains(node)).collect();
        let node = recovery.node();
        // The directories that were not given count as restored, as the flag says.
        let electors =
            if originals.contains(&node) { originals.len() } else { voters.len() - originals.len() };
        if 2 * electors <= voters.len() {
            return Err(Failure::Undone(format!(
                "group {group}: nodes {originals:?} have their original directories, and original and restored \
                 replicas do not vote for each other, so node {node} would not be elected. If a majority of the \
                 voters has its original directories, start them without a recovery. Otherwise recover with \
                 `--voters {node}`, start the other hosts on empty directories, and run `seawall cluster replicate`"
            )));
        }
    }
    Ok(())
}
