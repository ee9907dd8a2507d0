//! A running replica, and the task that shows its statuses and its end to the oracle.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use seawall_replica::{Error, FailureReason, Replica, Status};
use tokio::time::sleep;

use super::journal::Journal;
use super::{Boot, INJECTED, SkippedCommand};
use crate::environment::network::Site;
use crate::kernel;
use crate::oracle::{Incarnation, Membership, Proposer};
use crate::report::{self, Property, fail, note};

/// The interval at which a status is read while the oracle has an open question.
const POLL: Duration = Duration::from_millis(500);

/// A status is believed after this many polls in a row have shown the same.
const CONFIRMATIONS: u32 = 3;

/// The fault that explains why a replica has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    TransientPanic,
    Poison(SkippedCommand),
    OldApplication,
    DiskError,
    /// A full disk, or a lack of descriptors or memory.
    Shortage,
    Corruption,
    /// The replica holds entries that an operator has discarded, or cannot show that it does not.
    Stranded,
}

impl Cause {
    pub fn of(boot: &Boot, incarnation: &Incarnation, ending: &Ending) -> Option<Cause> {
        let conditions = boot.conditions.with(|now| now.clone());
        let has_bit_rot = boot.volume.lock().has_bit_rot;
        let is_stranded = incarnation.history().is_stranded(boot.id);
        let is_left_behind =
            incarnation.history().forks() > 0 && ending.error.to_string().contains("without this member");
        // These are the state machine's own words.
        let panicked_with = |words: &str| ending.error.to_string().contains(&format!("{INJECTED}: {words}"));
        let reason = match &ending.error {
            Error::Storage(_) => FailureReason::Storage,
            _ => ending.reason?,
        };
        match reason {
            FailureReason::Command { index } if panicked_with("a poisoned command") => {
                Some(Cause::Poison(SkippedCommand { group: incarnation.group, index }))
            }
            FailureReason::Command { .. } if panicked_with("a transient panic") => {
                Some(Cause::TransientPanic)
            }
            FailureReason::OldApplication { required } if boot.application_version < required => {
                Some(Cause::OldApplication)
            }
            // A restored replica has only its snapshot to show which history it is of.
            FailureReason::OtherHistory if is_stranded || has_bit_rot => Some(Cause::Stranded),
            // A member that is not in a recovered group cannot tell whether that lacks its entries.
            FailureReason::OtherHistory if is_left_behind => Some(Cause::Stranded),
            FailureReason::Storage if conditions.had_disk_error => Some(Cause::DiskError),
            FailureReason::Storage | FailureReason::Shortage if conditions.had_shortage => {
                Some(Cause::Shortage)
            }
            FailureReason::Storage if has_bit_rot => Some(Cause::Corruption),
            _ => None,
        }
    }
}

/// Why a replica has ended, or did not start.
#[derive(Clone, Debug)]
pub struct Ending {
    pub error: Error,
    pub reason: Option<FailureReason>,
}

impl Ending {
    pub(super) fn stopped(group: u64) -> Ending {
        Ending { error: Error::Stopped { group }, reason: None }
    }
}

#[derive(Clone)]
pub struct Handle {
    /// That of the replica's calls.
    pub timeout: Duration,
    /// The number of clients that insist on an outcome, and have none yet.
    pub insisting: Arc<AtomicU64>,
    pub boot: &'static Boot,
    pub incarnation: &'static Incarnation,
    pub replica: Replica<Journal>,
    pub proposer: Proposer,
    /// Removals before this time are not the replica's own, because it started empty.
    empty_at: Duration,
}

#[derive(Default)]
struct Confirmations {
    healthy: u32,
    established: u32,
}

impl Handle {
    pub(super) fn new(
        boot: &'static Boot,
        incarnation: &'static Incarnation,
        replica: Replica<Journal>,
        is_empty: bool,
    ) -> Handle {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let proposer = Proposer(COUNT.fetch_add(1, Ordering::Relaxed));
        // A replica from `Partitions` may already have received its group, and a removal too.
        let is_joining = is_empty && replica.watch().borrow().voters.is_empty();
        let empty_at = if is_joining { kernel::now() } else { Duration::ZERO };
        Handle {
            insisting: Arc::default(),
            timeout: boot.scenario.timeout,
            boot,
            incarnation,
            replica,
            proposer,
            empty_at,
        }
    }

    pub fn within(&self, timeout: Duration) -> Handle {
        Handle { timeout, replica: self.replica.within(timeout), ..self.clone() }
    }

    pub fn is_stream(&self) -> bool {
        self.boot.scenario.is_stream(self.incarnation.group)
    }

    pub async fn status(&self) -> Option<Status> {
        report::called("Replica::status");
        let status = self.replica.status().await.ok()?;
        if !status.members.is_empty() {
            self.incarnation.placement().is_founded = true;
        }
        if !self.incarnation.history().is_stranded(self.boot.id) {
            self.incarnation.membership().observe(&status);
            self.check_status(&status);
        }
        Some(status)
    }

    fn check_status(&self, status: &Status) {
        let incarnation = self.incarnation;
        if incarnation.is_retired() {
            return;
        }
        incarnation.membership().check_leader(status);
        let may_differ = !incarnation.placement().tainted.is_empty() || incarnation.history().forks() > 0;
        if !may_differ && status.members.iter().any(|member| member.diverged_at.is_some()) {
            fail(Property::DivergenceContained, format!("all states are equal, but: {status}"));
        }
    }

    /// Waits until the clients that insist have their outcomes. Returns false if they do not.
    pub async fn await_outcomes(&self, patience: Duration) -> bool {
        // Counted in polls, because a paused process skips time.
        for _ in 0..patience.div_duration_f64(POLL) as u64 {
            if self.insisting.load(Ordering::Relaxed) == 0 {
                return true;
            }
            sleep(POLL).await;
        }
        false
    }

    /// Watches the replica until it ends, and returns why it did. `term_at` reads its log.
    pub(super) async fn watch(&self, term_at: impl Fn(u64) -> Option<u64>) -> Ending {
        report::called("Replica::watch");
        report::called("Replica::ended");
        let watching = async {
            let mut view = self.replica.watch();
            let mut confirmations = Confirmations::default();
            let at_start = self.incarnation.applied_index();
            loop {
                tokio::select! {
                    _ = view.changed() => drop(self.status().await),
                    () = sleep(POLL) => self.poll(&mut confirmations, at_start, &term_at).await,
                }
            }
        };
        let why = tokio::select! {
            why = self.replica.ended() => why,
            never = watching => never,
        };
        report::called("Replica::failure");
        let ending = Ending { error: why, reason: self.replica.failure() };
        self.check_end(&ending);
        ending
    }

    /// `at_start` is the highest index that a member had applied when this replica started.
    async fn poll(
        &self,
        confirmations: &mut Confirmations,
        at_start: u64,
        term_at: impl Fn(u64) -> Option<u64>,
    ) {
        let Boot { id, volume, site, .. } = self.boot;
        let incarnation = self.incarnation;
        let volume_id = volume.lock().id;
        let is_intact = incarnation.membership().is_intact(*id, volume_id);
        let is_established = incarnation.membership().is_established();
        if matches!(site, Site::Clone(_))
            || (is_intact && is_established && incarnation.placement().diverged.is_none())
        {
            return;
        }
        let Some(status) = self.status().await else { return };
        // A leader may die before it has sent the entry that replaces this replica.
        let has_earlier_terms = term_at(status.node.applied) == Some(status.node.term);
        // A late frame makes a replica follow its leader for a while, even if it has been replaced.
        let has_caught_up = status.node.applied >= at_start.min(incarnation.applied_index());
        let is_healthy = Membership::shows_health(&status) && has_earlier_terms && has_caught_up;
        if confirm(&mut confirmations.healthy, is_healthy) {
            if !is_intact {
                report::note(format_args!("{incarnation}: member {id} counts as intact again"));
            }
            incarnation.membership().set_intact(*id, volume_id);
            volume.lock().impersonates.remove(&incarnation.group);
        }
        let are_all_current = status.members.iter().all(|member| {
            let is_up = member.id == *id || member.is_active == Some(true);
            is_up && member.lacks == Some(0) && member.apply_lag.is_none()
        });
        if confirm(&mut confirmations.established, is_healthy && are_all_current && status.is_protected) {
            incarnation.membership().set_established();
        }
    }

    fn check_end(&self, ending: &Ending) {
        let why = &ending.error;
        let what = format!("{}: {why}", self.boot.site);
        match why {
            _ if self.incarnation.is_retired() => {}
            Error::Stopped { .. } => {}
            Error::Removed { .. } => {
                note(&what);
                report::reached("a replica learns of its removal");
                if !self.incarnation.membership().may_be_removed_after(self.boot.id, self.empty_at) {
                    fail(Property::Removal, format!("{what}, but nobody has removed it since it joined"));
                }
            }
            _ => match Cause::of(self.boot, self.incarnation, ending) {
                Some(Cause::Poison(_)) => report::reached("a replica fails: Poison"),
                Some(cause) => report::reached(format_args!("a replica fails: {cause:?}")),
                None => fail(Property::ExplainedFailure, format!("{what} ({:?})", ending.reason)),
            },
        }
    }
}

fn confirm(count: &mut u32, holds: bool) -> bool {
    *count = if holds { *count + 1 } else { 0 };
    *count >= CONFIRMATIONS
}
