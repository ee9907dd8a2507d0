//! A search for dead ends in the repair commands.
//!
//! A *night* builds a log of a random layer, damages one to three of its files, and then does what
//! the CLI says. It must end with a log that opens, verifies and can be written to. A Raft
//! group that has lost data must not start, and an undo must not discard later writes unasked.

mod contents;
mod crashes;
mod damage;
mod member;
mod modes;
mod operator;
mod promises;
mod sectors;
mod simulated;
mod space;
mod world;

use std::collections::{BTreeMap, BTreeSet};

use seawall::io::sim::Rng;
use seawall_test_support::search;
use serde_json::Value;

use self::contents::{Contents, Layer, Log};
use self::damage::{Damage, Harm, damage, damage_peer};
use self::member::{Member, Replicated};
use self::operator::Session;
use self::world::{NODE, World};

/// A group that the application creates after the repair.
const LATER_GROUP: u64 = 1000;

/// How a night has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Ending {
    /// The damage hit bytes that the log does not use.
    NoRepair,
    WithoutLoss,
    WithLoss,
    /// Nothing that remains shows the loss, so the plan could only say that it is possible.
    WithoutEvidence,
    /// The superblock and every segment are gone.
    NothingLeft,
}

/// Only the superblock records a log's first and last segment. If it is lost together with either
/// end of the log, the rest looks like a log that has released its start, or has not written on.
fn has_lost_the_evidence(world: &World, damage: &[Damage]) -> bool {
    let ends = [world.segments.first().unwrap(), world.segments.last().unwrap()];
    let hides_an_end = |it: &Damage| ends.contains(&&it.file) && !matches!(it.harm, Harm::FlipByte(_));
    damage.iter().any(Damage::is_superblock) && damage.iter().any(hides_an_end)
}

fn check_promises(
    world: &World,
    text: &str,
    transcript: &str,
    plan: &Value,
    readable: &BTreeSet<u64>,
    log: &Log,
) -> Result<(), String> {
    let before = &world.truth;
    let after = &log.contents();
    if !text.contains("discard all records") {
        promises::only_named_changes(plan, before, after)?;
    } else if plan["loses_data"] != true || !after.groups.is_empty() || !after.keys.is_empty() {
        return Err("the plan discards all records, but the result or its JSON differs".to_owned());
    }
    promises::commits_are_real(before, after)?;
    if promises::has_lost_acknowledged(before, after) && !text.contains("must not vote") {
        return Err("the member is not told of its loss".to_owned());
    }
    let refused = log.refused_groups();
    promises::no_replica_starts_after_a_loss(before, after, &refused)?;
    // Detaching a lost standby marks the groups too.
    if !refused.is_empty() && !transcript.contains("must not vote") {
        return Err(format!("groups {refused:?} do not start, and the plan has not said so"));
    }
    promises::no_dropped_group_starts_again(before, readable, log)?;
    match &world.usable_of_peer {
        Some(peer) if plan["loses_data"] == true => {
            promises::nothing_lost_that_the_peer_has(plan, before, peer, after)
        }
        _ => Ok(()),
    }
}

fn check_undo(
    world: &World,
    session: &mut Session,
    damaged: &BTreeMap<String, Vec<u8>>,
) -> Result<(), String> {
    let repaired = world.files();
    let undo = session.undo.clone();
    if session.run(&undo).0 != 0 {
        return Err("the undo fails".to_owned());
    }
    // An undo gives a standby's superblock a newer sequence number, and streams new ids.
    let is_restored = |name: &&String| {
        name.ends_with(".seg")
            || name.ends_with(".snap")
            || (name.ends_with("superblock") && !world.setup.has_standby)
    };
    let by_name = |files: &BTreeMap<String, Vec<u8>>| -> Vec<(String, Vec<u8>)> {
        let file = |name: &String| (name.rsplit('/').next().unwrap().to_owned(), files[name].clone());
        let mut found: Vec<_> = files.keys().filter(is_restored).map(file).collect();
        found.sort();
        found
    };
    if by_name(&world.files()) != by_name(damaged) {
        return Err(format!("the undo leaves {:?}, and not {:?}", world.files().keys(), damaged.keys()));
    }
    if world.setup.has_standby {
        return session.repair(world);
    }
    world.put_back(&repaired);
    Ok(())
}

/// The application has written to the repaired log, and the operator pastes the undo command.
fn check_late_undo(world: &World, session: &mut Session, later: &Contents) -> Result<(), String> {
    let written = world.files();
    let mut undo = session.undo.clone();
    let (status, said) = session.run(&undo);
    if status != 2 || world.files() != written {
        return Err("a late undo is not refused".to_owned());
    }
    if !said.contains("--accept-loss") {
        // The application has released a segment that the repair did not copy.
        return Ok(());
    }
    undo.push("--accept-loss".to_owned());
    if session.run(&undo).0 != 0 {
        return Err("the late undo fails".to_owned());
    }
    session.repair(world)?;
    let log = world.open("log", NODE).map_err(|e| format!("the log does not open after the undo: {e}"))?;
    let groups = log.contents().groups.len();
    if world.setup.layer == Layer::Raft && log.refused_groups().len() < groups {
        return Err("a group starts after a late undo".to_owned());
    }
    promises::no_dropped_group_starts_again(later, &later.groups.keys().copied().collect(), &log)
}

fn night(world: &World, damage: &[Damage], session: &mut Session, rng: &mut Rng) -> Result<Ending, String> {
    session.give_up_empty_standby(world)?;
    let damaged = world.files();
    let readable = world.readable_groups();
    session.repair(world)?;
    if session.is_all_lost {
        return if world.segments.len() < damage.len() {
            Ok(Ending::NothingLeft)
        } else {
            Err("segments are left".to_owned())
        };
    }
    let is_undone = session.plan.is_some() && rng.below(3) == 0;
    if is_undone {
        check_undo(world, session, &damaged)?;
    }
    let log = world.open("log", NODE).map_err(|e| format!("the log does not open: {e}"))?;
    let (text, plan) = session.plan.clone().unwrap_or_default();
    let ending = match check_promises(world, &text, &session.transcript, &plan, &readable, &log) {
        Err(_) if has_lost_the_evidence(world, damage) && text.contains("other files are gone too") => {
            Ending::WithoutEvidence
        }
        Err(why) => return Err(why),
        Ok(()) if plan.is_null() => Ending::NoRepair,
        Ok(()) if plan["loses_data"] == true => Ending::WithLoss,
        Ok(()) => Ending::WithoutLoss,
    };
    let mut member = Member { layer: world.setup.layer, log, rng: Rng::new(rng.draw()) };
    (0..10).for_each(|_| member.act());
    if member.layer == Layer::Raft {
        member.follow(Replicated::Create { group: LATER_GROUP, is_on_demand: false });
    }
    member.log.write_filler();
    let later = member.log.contents();
    member.log.close();
    if session.verify(world).0 != 0 {
        return Err("the log is corrupt again".to_owned());
    }
    if session.plan.is_some() && !is_undone && rng.below(2) == 0 {
        check_late_undo(world, session, &later)?;
    }
    Ok(ending)
}

#[test]
fn no_night_has_a_dead_end_or_a_loss_that_was_not_announced() {
    let mut endings: BTreeMap<Ending, u64> = BTreeMap::new();
    let mut layers = Vec::new();
    for seed in search::seeds(
        (0..24).chain([2395, 2584, 5024, 9_101_732, 9_700_970, 9_800_618, 9_801_274, 9_802_319]),
    ) {
        let mut rng = Rng::new(seed);
        let mut world = World::build(&mut rng);
        let damage = damage(&world, &mut rng);
        world.usable_of_peer = damage_peer(&world, &mut rng);
        let mut session = Session::default();
        match night(&world, &damage, &mut session, &mut rng) {
            Ok(ending) => *endings.entry(ending).or_default() += 1,
            Err(why) => panic!("{why}\n{:?}\n{damage:#?}\n{}", world.setup, session.transcript),
        }
        layers.push(world.setup.layer);
    }
    println!("{endings:?}");
    assert!(
        [Ending::WithoutLoss, Ending::WithLoss].iter().all(|ending| endings.contains_key(ending)),
        "{endings:?}"
    );
    assert!(
        [Layer::Records, Layer::Groups, Layer::Streams, Layer::Raft]
            .iter()
            .all(|layer| layers.contains(layer))
    );
}
