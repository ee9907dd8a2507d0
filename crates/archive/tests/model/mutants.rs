//! Negative controls: without each safeguard of the archive, a search finds the harm that the
//! safeguard prevents. The program `mutations` runs this test once for each mutant.

use std::process::Command;

use crate::operations::{Action, Operations};
use crate::world::{Outcome, Tally, Trouble, World};

const MUTANT: &str = "SEAWALL_MUTATION";
/// `MUTANT:SEED`: runs that mutant's history with the correct code.
const WITHOUT_MUTANT: &str = "SEAWALL_WITHOUT_MUTANT";

/// The histories in which a mutant does harm.
enum Histories {
    World(Trouble),
    Operations(&'static [Action]),
}

impl Histories {
    fn run(&self, seed: u64) -> Outcome {
        match self {
            Histories::World(trouble) => World::run(seed, Some(*trouble), &mut Tally::new()),
            Histories::Operations(actions) => Operations::run(seed, Some(actions), &mut Tally::new()),
        }
    }
}

/// The histories for this mutant, and a part of the oracle's complaint.
fn control(mutant: &str) -> (Histories, &'static str) {
    use Action::*;
    use Histories::{Operations, World};
    match mutant {
        "TrustListing" => (World(Trouble::StoreFault), "the latest restore point has"),
        "SkipIdentity" => (World(Trouble::Unmount), "empty mount point"),
        "SkipPresenceCheck" => (World(Trouble::Lifecycle), "a successful run cannot be restored"),
        "SkipScrub" => (World(Trouble::Corruption), "a successful run cannot be restored"),
        "SkipFence" => (World(Trouble::ClonedDisk), "the latest restore point has"),
        "NewestTimelineWins" => (World(Trouble::TrialRestore), "the trial took over"),
        "SkipRestoredMark" => (World(Trouble::RestoreInPlace), "not marked"),
        "SwallowPanic" => (World(Trouble::StoreFault), "a successful run cannot be restored"),
        "RoundDownPastEnd" => (World(Trouble::Restart), "is restored, outside of"),
        "IgnoreGaps" => (World(Trouble::Restart), " has ["),
        "RoundToBlock" => (World(Trouble::Restart), "below "),
        "StatusIgnoresParts" => (World(Trouble::Lifecycle), "is refused"),
        "TrustClock" => (World(Trouble::WrongClock), " has ["),
        "AgeByClock" => (World(Trouble::WrongClock), "expired after"),
        "ExpireOnlyAfterSuccess" => (World(Trouble::FullStore), "a full store still has"),
        "DistrustRoutineSteps" => (Operations(&[]), "still there after nine days"),
        "UnreadableIsOutage" => (Operations(&[ReadError]), "although the store works"),
        "RetainWholeLog" => (Operations(&[StoreAway, Restart]), "the archiver retains"),
        "HideUnrecordedClaim" => (Operations(&[FailOver, Hours, Restart]), "moved from timeline"),
        _ => panic!("{mutant} is no mutant of the archive"),
    }
}

#[test]
#[ignore = "needs the build of `.ci/run mutations`"]
fn the_selected_mutant_is_detected() {
    if let Ok(case) = std::env::var(WITHOUT_MUTANT) {
        let (mutant, seed) = case.split_once(':').unwrap();
        return control(mutant).0.run(seed.parse().unwrap()).unwrap();
    }
    let mutant = std::env::var(MUTANT).expect("no mutant is selected");
    let (histories, symptom) = control(&mutant);
    let seed = (0..300).find(|seed| histories.run(*seed).is_err_and(|why| why.contains(symptom)));
    let seed = seed.expect("no history detects the mutant");

    // A process reads its mutant once, so the correct code needs a new one.
    let mut correct = Command::new(std::env::current_exe().unwrap());
    correct.args(["--ignored", "the_selected_mutant"]).env_remove(MUTANT);
    let output = correct.env(WITHOUT_MUTANT, format!("{mutant}:{seed}")).output().unwrap();
    assert!(output.status.success(), "seed {seed} also fails without the mutant");
}
