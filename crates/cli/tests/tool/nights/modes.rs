//! The operator begins with `--cut` or `--oldest`, whether or not that suits the damage.

use seawall::io::sim::Rng;
use seawall_test_support::search;

use super::damage::{Damage, damage};
use super::operator::Session;
use super::world::{NODE, World};
use super::{has_lost_the_evidence, promises};

const MODES: [&str; 2] = ["--cut --accept-loss --owner 1", "--accept-loss --owner 1 --oldest"];

fn command(world: &World, rng: &mut Rng) -> Vec<String> {
    let mode = MODES[rng.below(MODES.len() as u64) as usize];
    let mut args = vec!["repair".to_owned(), world.dir().display().to_string(), "--yes".to_owned()];
    args.extend(mode.split(' ').map(str::to_owned));
    if mode.ends_with("--oldest") {
        let segment = &world.segments[rng.below(world.segments.len() as u64) as usize];
        let (number, _) = segment.file_name().unwrap().to_str().unwrap().split_once('-').unwrap();
        args.push(number.to_owned());
    }
    if world.setup.has_standby {
        args.extend(["--standby".to_owned(), world.path("standby").display().to_string()]);
    }
    if world.setup.is_encrypted {
        args.extend(["--key-file".to_owned(), world.path("keys").display().to_string()]);
    }
    args
}

fn night(world: &World, damage: &[Damage], session: &mut Session, rng: &mut Rng) -> Result<(), String> {
    let readable = world.readable_groups();
    let (status, _) = session.run(&command(world, rng));
    if status == 0 {
        if !matches!(session.verify(world).0, 0 | 3) {
            return Err("status 0, but the log does not verify".to_owned());
        }
        world.open("log", NODE).map_err(|e| format!("status 0, but the log does not open: {e}"))?.close();
    }
    session.give_up_empty_standby(world)?;
    session.repair(world)?;
    if session.is_all_lost {
        return Ok(());
    }
    let log = world.open("log", NODE).map_err(|e| format!("the log does not open: {e}"))?;
    let after = log.contents();
    if !has_lost_the_evidence(world, damage) {
        promises::no_replica_starts_after_a_loss(&world.truth, &after, &log.refused_groups())?;
        promises::no_dropped_group_starts_again(&world.truth, &readable, &log)?;
    }
    let is_told = session.transcript.contains("must not vote");
    if promises::has_lost_acknowledged(&world.truth, &after)
        && !is_told
        && !has_lost_the_evidence(world, damage)
    {
        return Err("the member is not told of its loss".to_owned());
    }
    Ok(())
}

#[test]
fn no_mode_leads_to_a_dead_end_or_a_false_success() {
    for seed in search::seeds(0..10) {
        let mut rng = Rng::new(seed);
        let world = World::build(&mut rng);
        let damage = damage(&world, &mut rng);
        let mut session = Session::default();
        if let Err(why) = night(&world, &damage, &mut session, &mut rng) {
            panic!("{why}\n{:?}\n{damage:#?}\n{}", world.setup, session.transcript);
        }
    }
}
