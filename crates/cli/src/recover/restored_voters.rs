//! Refuses a `--restored` recovery after which the voters could not elect the recovered replica,
//! and keeps `--all-groups` from recovering a group that needs no recovery.

use std::collections::BTreeMap;

use seawall::raft::lost_quorum::Survey;

use super::args::Args;
use super::choose_replica::{Decision, Outcome};
use super::replica_origins::{Origin, Origins};
use crate::failure::Failure;

pub(super) fn check(args: &Args, surveys: &[Survey], decisions: &mut [Decision<'_>]) -> Result<(), Failure> {
    // A sole voter needs no vote, and is what the refusal advises.
    if !args.restored || args.voters.len() == 1 {
        return Ok(());
    }
    let origins_by_dir = Origins::of_all(&args.dirs)?;
    for Decision { group, replicas, outcome, .. } in decisions {
        let Outcome::Recover { recovery, .. } = outcome else { continue };
        // An empty replica votes for nobody, and a directory that lacks the group starts one.
        let mut origins: BTreeMap<u64, Origin> =
            surveys.iter().filter_map(Survey::node).map(|node| (node, Origin::Unregistered)).collect();
        for found in replicas.iter().filter(|found| found.replica.state.last_index > 0) {
            if let (Some(node), Some(of_dir)) = (found.replica.node, origins_by_dir.get(found.dir)) {
                origins.insert(node, of_dir.of(*group));
            }
        }
        // The directories that were not given count as restored, as the flag says.
        let origin_of = |node: u64| match origins.get(&node) {
            None | Some(Origin::Reserved) => Origin::Restored,
            Some(origin) => *origin,
        };
        let mut originals = args.voters.clone();
        originals.retain(|voter| origin_of(*voter) == Origin::Original);
        // They would elect a leader without the recovered replica, which could then not rejoin.
        if args.all_groups && recovery.replica().has_quorum(&originals) {
            *outcome = Outcome::Left(format!("nodes {originals:?} are a majority, and are not restored"));
            continue;
        }
        let node = recovery.node();
        let electors = if origin_of(node) == Origin::Original { Origin::Original } else { Origin::Restored };
        let mut refusing = recovery.after().voters.clone();
        refusing.retain(|voter| *voter != node && origin_of(*voter) != electors);
        refusing.sort_unstable();
        if 2 * refusing.len() < recovery.after().voters.len() {
            continue;
        }
        let why = format!(
            "group {group}: nodes {refusing:?} would not elect node {node}. Original and restored replicas do not \
             vote for each other, and one that is empty or has lost data votes for neither. If a majority of the \
             voters has its original directories, start them without a recovery. Otherwise, and if no other \
             directory is more advanced, recover with `--group {group} --voters {node}`, start the other hosts \
             without their replicas of this group, and run `seawall cluster replicate`"
        );
        if !args.all_groups {
            return Err(Failure::Undone(why));
        }
        *outcome = Outcome::Skipped(why);
    }
    Ok(())
}
