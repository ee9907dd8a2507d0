//! The steps of the host on which `init` is called, once its survey has found no finished group.

use std::collections::BTreeSet;

use tokio::time::Instant;

use super::error::Unfinished;
use super::group_poll::{GroupPoll, Holders};
use super::survey::{Obstacle, Survey, SurveyResult};
use super::{INIT_RESEND_TICKS, InitCall};
use crate::network::{InitQuestion, Network};
use crate::util::deadline::after;
use crate::util::random::random_id;
use crate::wire::cluster_id::ClusterId;
use crate::wire::init::{InitAnswer, InitRequest, InitScope};

pub(super) struct InitCaller<'a> {
    network: &'a Network,
    founding: &'a InitCall,
    deadline: Instant,
    /// One question for all coordinators, because its number marks the cluster ids of this call.
    question: InitQuestion<'a>,
    /// The requests that may have founded the group.
    unanswered: u64,
}

/// The call for which a coordinator has written the first entries.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Founder {
    ThisCall,
    OtherCall,
}

/// Whether a founding can be used, as the hosts' latest answers show.
#[derive(Clone, Copy)]
struct Completion<'a> {
    founding: &'a InitCall,
    /// The number that marks the cluster ids of this call.
    call: u64,
    /// As the coordinator has reported it, whose founding a takeover may have superseded.
    reported: Founder,
}

fn founder_of(id: ClusterId, call: u64) -> Founder {
    if id.is_of_call(call) { Founder::ThisCall } else { Founder::OtherCall }
}

fn any_cluster_id(holders: &Holders) -> Option<ClusterId> {
    holders.values().find_map(|known| known.cluster_id)
}

/// The cluster id of the founding that is no longer tentative.
fn final_cluster_id(holders: &Holders) -> Option<ClusterId> {
    holders.values().filter(|known| !known.is_tentative).find_map(|known| known.cluster_id)
}

impl Completion<'_> {
    fn founder(self, holders: &Holders) -> Founder {
        match final_cluster_id(holders) {
            Some(id) => founder_of(id, self.call),
            None => self.reported,
        }
    }

    /// Returns what the call still waits for, so that any one voter may fail after its success.
    fn check(self, holders: &Holders) -> Result<(), Unfinished> {
        if holders.is_empty() {
            return Err(Unfinished::NotReceived { lacking: self.founding.voters.clone() });
        }
        if holders.values().all(|known| known.is_tentative) {
            return Err(Unfinished::NoFirstLeader { holders: holders.keys().copied().collect() });
        }
        // Another call may have named other voters. A final id shows that a majority of those has
        // the group, but a replica that does not run reports no id.
        let final_id = final_cluster_id(holders);
        let may_skip_count = self.founding.scope == InitScope::AllHosts || final_id.is_some();
        if may_skip_count && self.founder(holders) == Founder::OtherCall {
            return Ok(());
        }
        let mut lacking = self.founding.voters.clone();
        for (host, known) in holders {
            let is_superseded = known.cluster_id.zip(final_id).is_some_and(|(held, last)| held != last);
            if !is_superseded {
                lacking.remove(host);
            }
        }
        if self.founding.voters.len() - lacking.len() < self.founding.needed_voters() {
            return Err(Unfinished::NotReceived { lacking });
        }
        Ok(())
    }
}

impl<'a> InitCaller<'a> {
    pub(super) fn new(network: &'a Network, founding: &'a InitCall, deadline: Instant) -> InitCaller<'a> {
        let voters = founding.voters.iter().copied().collect();
        let request = InitRequest::Found { voters, scope: founding.scope };
        let question = InitQuestion::new(network, founding.group, request);
        InitCaller { network, founding, deadline, question, unanswered: 0 }
    }

    /// Returns whether this call has founded the group. No voter is `ready` if a host has a
    /// tentative founding already.
    pub(super) async fn run(mut self, mut ready: BTreeSet<u64>) -> Result<bool, Unfinished> {
        let mut poll = self.poll();
        let mut reported = Founder::OtherCall;
        loop {
            let mut obstacle = None;
            if !ready.is_empty() {
                match self.ask_voters(&ready).await {
                    Ok(founder) => reported = founder,
                    Err(why) if self.may_be_taken_over(&why) => obstacle = Some(why),
                    Err(why) => return Err(why),
                }
            }
            let completion = Completion { founding: self.founding, call: self.question.number(), reported };
            let next_survey = match self.founding.scope {
                InitScope::AllHosts => self.deadline,
                InitScope::Majority => self.after_ticks(INIT_RESEND_TICKS),
            };
            poll.wait_for(next_survey, |holders| completion.check(holders).is_ok()).await;
            let Err(why) = completion.check(poll.holders()) else {
                return Ok(completion.founder(poll.holders()) == Founder::ThisCall);
            };
            let why = obstacle.unwrap_or(why);
            if Instant::now() >= self.deadline {
                return Err(why);
            }
            // If the only hosts with the first entries have broken, the others are ready again.
            ready = match Survey::of_caller(self.network, self.founding).run(self.deadline).await {
                SurveyResult::Unknown { ready } => ready,
                SurveyResult::Exists(_) => BTreeSet::new(),
                // The survey may have had too little time to tell which host is in the way.
                SurveyResult::Blocked(_) => return Err(why),
            };
        }
    }

    fn after_ticks(&self, ticks: u64) -> Instant {
        self.deadline.min(after(self.network.context().settings.ticks(ticks)))
    }

    fn poll(&self) -> GroupPoll<'a> {
        let hosts = match self.founding.scope {
            InitScope::AllHosts => [self.network.peer_ids(), vec![self.network.context().id]].concat(),
            InitScope::Majority => self.founding.voters.iter().copied().collect(),
        };
        GroupPoll::new(self.network, self.founding.group, hosts)
    }

    fn may_be_taken_over(&self, why: &Unfinished) -> bool {
        self.founding.scope == InitScope::Majority
            && matches!(why, Unfinished::NoAnswer { .. } | Unfinished::Blocked(Obstacle::Stalled { .. }))
    }

    /// Asks the first of the ready voters to coordinate. If that one cannot, as on a full disk, and
    /// the founding can do without it, the next one is asked.
    async fn ask_voters(&mut self, ready: &BTreeSet<u64>) -> Result<Founder, Unfinished> {
        let spare = ready.len().saturating_sub(self.founding.needed_voters());
        let mut first_failure = None;
        for coordinator in ready.iter().take(1 + spare) {
            match self.ask_coordinator(*coordinator).await {
                Err(why) if matches!(why, Unfinished::Failed(_)) || self.may_be_taken_over(&why) => {
                    first_failure.get_or_insert(why);
                }
                outcome => return outcome,
            }
        }
        Err(first_failure.unwrap_or(Unfinished::UnknownFounder))
    }

    async fn ask_coordinator(&mut self, coordinator: u64) -> Result<Founder, Unfinished> {
        let mut poll = self.poll();
        let mut why = Unfinished::NoAnswer { coordinator };
        while Instant::now() < self.deadline {
            self.question.send_to(coordinator);
            self.unanswered += 1;
            let mut resend_at = self.after_ticks(INIT_RESEND_TICKS);
            while let Some((host, answer)) = self.question.next_answer(resend_at).await {
                // A coordinator that has failed may have founded the group all the same.
                if !matches!(answer, InitAnswer::Failed(_)) {
                    self.unanswered = self.unanswered.saturating_sub(1);
                }
                why = match answer {
                    InitAnswer::Founded => return Ok(Founder::ThisCall),
                    InitAnswer::Exists(known) => match self.founder_of_existing(known.cluster_id) {
                        Some(founder) => return Ok(founder),
                        None => continue,
                    },
                    _ if host != coordinator => continue,
                    InitAnswer::Failed(why) => return Err(Unfinished::Failed(why)),
                    InitAnswer::Stalled { host } => Unfinished::Blocked(Obstacle::Stalled { host }),
                    // That may be for this call's earlier request.
                    InitAnswer::Busy => Unfinished::Busy { coordinator },
                    _ => continue,
                };
                if self.may_be_taken_over(&why) {
                    return Err(why);
                }
                // Two coordinators must not retry in step.
                resend_at = self.after_ticks(1 + random_id() % 3);
            }
            // The coordinator may have founded the group, for any caller, and then stopped.
            poll.wait_for(self.after_ticks(1), |holders| any_cluster_id(holders).is_some()).await;
            if !poll.holders().is_empty() {
                match self.founder_of_existing(any_cluster_id(poll.holders())) {
                    Some(founder) => return Ok(founder),
                    None => why = Unfinished::UnknownFounder,
                }
            } else if self.founding.scope == InitScope::Majority && self.network.error(coordinator).is_some()
            {
                return Err(Unfinished::NoAnswer { coordinator });
            }
        }
        Err(why)
    }

    /// Returns `None` if nothing shows whose group it is.
    fn founder_of_existing(&self, cluster_id: Option<ClusterId>) -> Option<Founder> {
        match cluster_id {
            Some(id) => Some(founder_of(id, self.question.number())),
            None if self.unanswered == 0 => Some(Founder::OtherCall),
            None => None,
        }
    }
}
