//! Asks the hosts whether any of them knows a group.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use super::InitCall;
use crate::error::Error;
use crate::network::{InitQuestion, Network};
use crate::util::deadline::after;
use crate::wire::init::{InitAnswer, InitRequest, InitScope, KnownGroup};

#[derive(Clone, Copy, PartialEq, Eq)]
enum HostRole {
    /// Must answer, and be able to take part.
    Voter,
    /// Must answer, because it may have the group.
    Witness,
}

pub(super) enum SurveyResult {
    /// No host knows the group. These voters are ready, and are all unless the scope is a majority.
    Unknown {
        ready: BTreeSet<u64>,
    },
    Exists(KnownGroup),
    Blocked(Obstacle),
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error(
        "host {host} does not answer{}. It may have the group, so start it, or retire it and remove it from the \
         address lists",
        in_parentheses(.why.as_deref())
    )]
    Down { host: u64, why: Option<String> },
    #[error(
        "host {host} seems to run, but does not answer{}. It may have the group. A host answers only the hosts \
         that it lists: if host {host} does not list host {asker}, add host {asker} to its addresses, or call \
         `Host::set_address` there",
        in_parentheses(.why.as_deref())
    )]
    Silent { host: u64, asker: u64, why: Option<String> },
    #[error("host {host} has not started the group: its program must call `Host::open`, or run `Partitions`")]
    NotStarted { host: u64 },
    #[error("host {host} is founding the group in another `init`")]
    Busy { host: u64 },
    #[error("the disk of host {host} has stalled. Repeat the call when it responds, or replace that host")]
    Stalled { host: u64 },
    #[error(
        "host {host} has met a group with this id, of which no host has any data. If you need that group, \
         bring back its directories. If not, delete it on host {host} and open it again, or give a partition \
         another id"
    )]
    Remembers { host: u64 },
}

fn in_parentheses(why: Option<&str>) -> String {
    why.map(|why| format!(" ({why})")).unwrap_or_default()
}

impl Obstacle {
    /// The answer of the host that has met this obstacle.
    pub(super) fn into_answer(self, own: u64) -> InitAnswer {
        match self {
            Obstacle::Busy { .. } => InitAnswer::Busy,
            Obstacle::Stalled { host } => InitAnswer::Stalled { host },
            obstacle => InitAnswer::Failed(format!("for host {own}, {obstacle}")),
        }
    }

    /// Why a host has not answered.
    pub(super) fn of_unanswered(network: &Network, host: u64) -> Obstacle {
        let why = network.error(host);
        if network.is_listening(host) {
            Obstacle::Silent { host, asker: network.context().id, why }
        } else {
            Obstacle::Down { host, why }
        }
    }

    pub(super) fn into_error(self, group: u64) -> Error {
        match self {
            Obstacle::Remembers { .. } => Error::Refused { group, why: self.to_string() },
            _ => Error::Unavailable { group, why: self.to_string() },
        }
    }
}

pub(super) struct Survey<'a> {
    network: &'a Network,
    group: u64,
    /// The number of ready voters from which hosts that are unreachable or stalled are left out.
    quorum: Option<usize>,
    /// The voters that have agreed.
    ready: BTreeSet<u64>,
    /// The hosts that have yet to agree.
    awaited: BTreeMap<u64, HostRole>,
    /// Their latest answers.
    answers: BTreeMap<u64, InitAnswer>,
    /// A host that has only met the group. Another may still answer that it has the group.
    remembering: Option<u64>,
    /// Two coordinators that waited for each other would never finish.
    yields_to_others: bool,
}

impl<'a> Survey<'a> {
    /// Finds, before anything has changed, what would keep the coordinator from founding.
    pub(super) fn of_caller(network: &'a Network, founding: &InitCall) -> Survey<'a> {
        let mut survey = Survey::of_scope(network, founding);
        survey.awaited.entry(network.context().id).or_insert(HostRole::Witness);
        survey
    }

    /// The coordinator has inspected itself.
    pub(super) fn of_coordinator(network: &'a Network, founding: &InitCall) -> Survey<'a> {
        let own = network.context().id;
        let mut survey = Survey::of_scope(network, founding);
        survey.awaited.remove(&own);
        survey.ready.insert(own);
        Survey { yields_to_others: true, ..survey }
    }

    /// Finds whether the host that has reserved a replica has used that reservation, or still may.
    pub(super) fn of_holder(network: &'a Network, group: u64, holder: u64) -> Survey<'a> {
        let survey = Survey::new(network, group, [(holder, HostRole::Witness)].into());
        Survey { yields_to_others: true, ..survey }
    }

    fn of_scope(network: &'a Network, founding: &InitCall) -> Survey<'a> {
        let mut awaited = BTreeMap::new();
        if founding.scope == InitScope::AllHosts {
            awaited.extend(network.peer_ids().into_iter().map(|host| (host, HostRole::Witness)));
        }
        awaited.extend(founding.voters.iter().map(|host| (*host, HostRole::Voter)));
        let quorum = match founding.scope {
            InitScope::AllHosts => None,
            InitScope::Majority => Some(founding.needed_voters()),
        };
        Survey { quorum, ..Survey::new(network, founding.group, awaited) }
    }

    fn new(network: &'a Network, group: u64, awaited: BTreeMap<u64, HostRole>) -> Survey<'a> {
        Survey {
            network,
            group,
            quorum: None,
            ready: BTreeSet::new(),
            awaited,
            answers: BTreeMap::new(),
            remembering: None,
            yields_to_others: false,
        }
    }

    pub(super) async fn run(mut self, deadline: Instant) -> SurveyResult {
        let settings = &self.network.context().settings;
        // A host may have started since the last attempt to connect.
        self.awaited.keys().for_each(|host| self.network.retry_now(*host));
        let mut question = InitQuestion::new(self.network, self.group, InitRequest::Inspect);
        loop {
            self.awaited.keys().for_each(|host| question.send_to(*host));
            let next_round = deadline.min(after(settings.tick));
            while !self.awaited.is_empty()
                && let Some((host, answer)) = question.next_answer(next_round).await
            {
                if let Some(verdict) = self.record(host, answer) {
                    return verdict;
                }
            }
            self.awaited.retain(|host, role| *role == HostRole::Voter || !has_left(self.network, *host));
            self.excuse_broken_minority();
            let Some(&first) = self.awaited.keys().next() else {
                return match self.remembering {
                    Some(host) => SurveyResult::Blocked(Obstacle::Remembers { host }),
                    None => SurveyResult::Unknown { ready: self.ready },
                };
            };
            if Instant::now() >= deadline {
                return SurveyResult::Blocked(self.obstacle(first));
            }
        }
    }

    /// Safety rests on the majority alone. The others are awaited unless they are broken, so
    /// that a healthy cluster begins with all its replicas, and its callers choose one coordinator.
    fn excuse_broken_minority(&mut self) {
        if self.quorum.is_some_and(|quorum| self.ready.len() >= quorum) {
            let is_stalled = |host: &u64| matches!(self.answers.get(host), Some(InitAnswer::Stalled { .. }));
            self.awaited.retain(|host, _| self.network.error(*host).is_none() && !is_stalled(host));
        }
    }

    /// Returns the verdict if this answer decides it.
    fn record(&mut self, host: u64, answer: InitAnswer) -> Option<SurveyResult> {
        let role = *self.awaited.get(&host)?;
        match answer {
            InitAnswer::Exists(known) => return Some(SurveyResult::Exists(known)),
            InitAnswer::Busy if self.yields_to_others => {
                return Some(SurveyResult::Blocked(Obstacle::Busy { host }));
            }
            InitAnswer::Remembered => {
                self.remembering = Some(host);
                self.awaited.remove(&host);
            }
            InitAnswer::Empty if role == HostRole::Voter => {
                self.ready.insert(host);
                self.awaited.remove(&host);
            }
            InitAnswer::Empty | InitAnswer::Absent if role == HostRole::Witness => {
                _ = self.awaited.remove(&host)
            }
            _ => _ = self.answers.insert(host, answer),
        }
        None
    }

    fn obstacle(&self, host: u64) -> Obstacle {
        match self.answers.get(&host) {
            // Its last answer is outdated.
            Some(InitAnswer::Busy) if self.network.error(host).is_some() => {
                Obstacle::of_unanswered(self.network, host)
            }
            Some(InitAnswer::Busy) => Obstacle::Busy { host },
            Some(InitAnswer::Stalled { .. }) => Obstacle::Stalled { host },
            Some(_) => Obstacle::NotStarted { host },
            None => Obstacle::of_unanswered(self.network, host),
        }
    }
}

fn has_left(network: &Network, host: u64) -> bool {
    network.is_former(host) && network.error(host).is_some() && !network.is_listening(host)
}
