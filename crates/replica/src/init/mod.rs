//! Founds a group from running hosts: [`Host::init`](crate::Host::init).
//!
//! The first of the voters that are ready coordinates, whichever host is called:
//!
//! ```text
//!   inspect   every host says that it knows nothing of the group        changes nothing
//!   reserve   every voter durably fixes the id of its empty replica     harmless if abandoned
//!   write     the coordinator stores the group's first entries          the group exists
//! ```
//!
//! Those entries hold the cluster id, and a registry of the reserved replicas. The rest is ordinary
//! Raft: the empty replicas elect the coordinator, which sends them a snapshot.
//!
//! [`Partitions::init_new`](crate::Partitions::init_new) asks only the voters, and reserves a
//! majority at least. The leader registers the others when they return.
//!
//! Invariants:
//!
//! 1. One atomic write founds the group. A crash before it leaves only reservations, which the next
//!    attempt uses or replaces. After it, the group needs no further call.
//! 2. A reserved replica keeps its id at a restart, so the registry stays true.
//! 3. A reservation for other voters, or by another directory of the coordinator, changes that id.
//!    So a replica counts for at most one founding.
//! 4. A coordinator answers `Busy` from before it inspects until after it has written. Of two that
//!    reach each other, at least one therefore sees the other.
//! 5. A voter gives a reserved replica to another coordinator only if the first is neither busy nor
//!    has the group, or has been retired. So of two foundings that share a voter, one is written.
//! 6. The cluster id shows which call has founded the group, even if no answer reaches that call.

mod coordinator;
mod first_entries;
mod group_poll;
mod reservation;
mod responder;
mod survey;

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

pub(crate) use self::first_entries::FIRST_ENTRIES;
use self::group_poll::{GroupPoll, Holders};
pub(crate) use self::responder::serve;
use self::survey::{Survey, SurveyResult};
use crate::error::Error;
use crate::network::{InitQuestion, Network};
use crate::util::deadline::after;
use crate::util::random::random_id;
use crate::wire::init::{InitAnswer, InitRequest, InitScope, KnownGroup};

/// The ticks after which a request that changes something is sent again.
const INIT_RESEND_TICKS: u64 = 10;

/// The arguments of a call.
pub(crate) struct InitCall {
    pub(crate) group: u64,
    pub(crate) voters: BTreeSet<u64>,
    pub(crate) scope: InitScope,
}

impl InitCall {
    /// The number of voters that must take part.
    fn needed_voters(&self) -> usize {
        match self.scope {
            InitScope::AllHosts => self.voters.len(),
            InitScope::Majority => self.voters.len() / 2 + 1,
        }
    }
}

/// Returns whether this call has founded the group.
pub(crate) async fn init(network: &Network, founding: &InitCall, timeout: Duration) -> Result<bool, Error> {
    let group = founding.group;
    let deadline = after(timeout);
    let undecided = |why| Error::Undecided { group, why };
    check_arguments(network, founding)?;
    let is_founded = match Survey::of_caller(network, founding).run(deadline).await {
        SurveyResult::Unknown { ready } => {
            let no_voter = || Error::invalid(format!("group {group} needs at least one voter"));
            let coordinator = ready.first().ok_or_else(no_voter)?;
            ask_coordinator(network, founding, *coordinator, deadline).await.map_err(undecided)?
        }
        SurveyResult::Exists(KnownGroup { awaits_first_leader: false, .. }) => return Ok(false),
        SurveyResult::Exists(_) => false,
        SurveyResult::Blocked(obstacle) => return Err(obstacle.into_error(group)),
    };
    if is_founded {
        await_replicas(network, founding, deadline).await.map_err(undecided)?;
    } else {
        await_first_leader(network, group, deadline).await.map_err(undecided)?;
    }
    Ok(is_founded)
}

fn check_arguments(network: &Network, InitCall { group, voters, .. }: &InitCall) -> Result<(), Error> {
    if !network.context().settings.requires_init {
        return Err(Error::invalid(
            "only a host with `HostOptions::require_init` can found a group with `init`",
        ));
    }
    if let Some(id) = voters.iter().find(|id| network.address(**id).is_none()) {
        return Err(Error::invalid(format!("group {group} has member {id}, whose address is not known")));
    }
    if voters.is_empty() {
        return Err(Error::invalid(format!("group {group} needs at least one voter")));
    }
    Ok(())
}

fn poll_all_hosts(network: &Network, group: u64) -> GroupPoll<'_> {
    GroupPoll::new(network, group, network.peer_ids().into_iter().chain([network.context().id]))
}

/// Returns whether the group is this call's.
async fn ask_coordinator(
    network: &Network,
    founding: &InitCall,
    coordinator: u64,
    deadline: Instant,
) -> Result<bool, String> {
    let settings = &network.context().settings;
    let request =
        InitRequest::Found { voters: founding.voters.iter().copied().collect(), scope: founding.scope };
    let mut question = InitQuestion::new(network, founding.group, request);
    let mut poll = poll_all_hosts(network, founding.group);
    let any_cluster_id = |holders: &Holders| holders.values().find_map(|known| known.cluster_id);
    let mut why = format!("host {coordinator}, which founds the group, has not answered");
    while Instant::now() < deadline {
        question.send_to(coordinator);
        let resend_at = deadline.min(after(settings.ticks(INIT_RESEND_TICKS)));
        let mut answer = question.next_answer(resend_at).await;
        if let Some((_, InitAnswer::Busy)) = answer {
            why = "another `init` of this group is under way".to_owned();
            // That may be this call's earlier request. Two coordinators must not retry in step.
            let pause = settings.ticks(1 + random_id() % 3);
            answer = question.next_answer(deadline.min(after(pause))).await;
        }
        let cluster_id = match answer {
            Some((_, InitAnswer::Founded)) => return Ok(true),
            Some((_, InitAnswer::Failed(why))) => return Err(why),
            Some((_, InitAnswer::Exists(KnownGroup { cluster_id: Some(id), .. }))) => Some(id),
            // The coordinator may have founded the group, for any caller, and then stopped.
            Some((_, InitAnswer::Exists(_))) | None => {
                let next_round = deadline.min(after(settings.tick));
                poll.wait_for(next_round, |holders| any_cluster_id(holders).is_some()).await;
                if !poll.holders().is_empty() {
                    why =
                        "the group exists, but no host has shown whether this call has founded it".to_owned();
                }
                any_cluster_id(poll.holders())
            }
            Some(_) => None,
        };
        if let Some(cluster_id) = cluster_id {
            return Ok(cluster_id.is_of_call(question.number()));
        }
    }
    Err(why)
}

/// Waits until the voters have the group, so that any one of them may fail afterwards.
async fn await_replicas(network: &Network, founding: &InitCall, deadline: Instant) -> Result<(), String> {
    let mut poll = GroupPoll::new(network, founding.group, founding.voters.iter().copied());
    if poll.wait_for(deadline, |holders| holders.len() >= founding.needed_voters()).await {
        return Ok(());
    }
    let lacking: BTreeSet<_> = founding.voters.iter().filter(|id| !poll.holders().contains_key(id)).collect();
    Err(format!("the group is founded, but the hosts {lacking:?} have not received it yet"))
}

/// Waits for the end of another call's founding, which never comes if its voters are lost.
async fn await_first_leader(network: &Network, group: u64, deadline: Instant) -> Result<(), String> {
    let mut poll = poll_all_hosts(network, group);
    if poll.wait_for(deadline, |holders| holders.values().any(|known| !known.awaits_first_leader)).await {
        return Ok(());
    }
    Err(format!(
        "the group is founded on the hosts {:?}, but has not elected its first leader: start its other voters. \
         If they have lost their directories, `seawall cluster status` says what to do",
        Vec::from_iter(poll.holders().keys())
    ))
}
