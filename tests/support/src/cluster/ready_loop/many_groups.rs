//! The ways in which an application drives all its groups together.

use raft::RawNode;
use seawall::raft::{Error, GroupFailure, GroupHandler, ReadyLoop, Result, SafeStorage, Work};

use super::LoopDriver;
use super::member::{Member, Parts};
use crate::cluster::driver::{Driver as _, Handout, Pace};
use crate::cluster::plan::{Style, flip};

/// Leaves the state machine's work, and its checkpoints, in the backlog.
struct WithApplyThread;

impl GroupHandler for WithApplyThread {
    type Member = LoopDriver;
    type Error = Error;

    fn parts(driver: &mut LoopDriver) -> (&mut ReadyLoop, &mut RawNode<SafeStorage>) {
        let Parts { raw, ready_loop, .. } = driver.member.parts();
        (ready_loop, raw)
    }

    fn handle(&mut self, driver: &mut LoopDriver, work: Work) -> Result<()> {
        assert!(!driver.has_failed, "{work:?} follows an error");
        driver.accept(work);
        Ok(())
    }

    fn snapshot(&mut self, _: &mut LoopDriver) -> Option<Vec<u8>> {
        None
    }
}

impl LoopDriver {
    pub fn drive_all(mut drivers: Vec<&mut LoopDriver>, pace: Pace) -> Vec<Handout> {
        let follows_guide = |driver: &&mut LoopDriver| driver.follows_guide() && driver.backlog.is_empty();
        if pace == Pace::Wait
            && drivers.iter().all(follows_guide)
            && let Some(failures) = Member::run_all(drivers.iter_mut().map(|driver| &mut driver.member))
        {
            let handouts = finish_run(drivers, &failures, pace).into_iter();
            return handouts.map(|handout| Handout { was_run_together: true, ..handout }).collect();
        }
        // `run_all` waits exactly for the loops without a waker.
        if let Some(first) = drivers.first_mut()
            && first.plan.style == Style::ApplyThread
            && first.has_waker == (pace == Pace::NeverWait)
            && flip(&mut first.rng)
        {
            let failures =
                ReadyLoop::run_all(&mut WithApplyThread, drivers.iter_mut().map(|driver| &mut **driver), 0);
            return finish_run(drivers, &failures, pace);
        }
        drivers.iter_mut().for_each(|driver| driver.submit_once());
        // The work may stay in the loop until after further input.
        drivers.retain_mut(|driver| pace == Pace::Wait || driver.rng.below(4) > 0);
        drivers.into_iter().map(|driver| driver.drive(pace)).collect()
    }

    fn note_failures(&mut self, failures: &[GroupFailure<Error>], pace: Pace) {
        let id = self.storage().id();
        for failure in failures {
            match failure {
                GroupFailure::Stopped { group, error } if *group == id => {
                    self.has_failed = true;
                    return self.note(Err(error.clone()));
                }
                GroupFailure::Checkpoint { group, error } | GroupFailure::Handler { group, error }
                    if *group == id =>
                {
                    return self.note(Err(error.clone()));
                }
                _ => {}
            }
        }
        // Another group's write may have poisoned the log after this group's last round.
        if self.storage().log().wal().poisoned().is_none() {
            self.check_drained(pace);
        }
    }
}

/// Checks that each group has either failed, or has done all its work.
fn finish_run(drivers: Vec<&mut LoopDriver>, failures: &[GroupFailure<Error>], pace: Pace) -> Vec<Handout> {
    let finish = |driver: &mut LoopDriver| {
        driver.note_failures(failures, pace);
        driver.take_handout()
    };
    drivers.into_iter().map(finish).collect()
}
