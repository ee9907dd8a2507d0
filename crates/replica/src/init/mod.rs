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
//! 6. A call returns false only if the cluster id shows another call, or if the coordinator has
//!    answered each of its requests without founding the group.

mod coordinator;
mod error;
mod first_entries;
mod group_poll;
mod reservation;
mod responder;
mod survey;

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use self::error::Unfinished;
pub(crate) use self::first_entries::FIRST_ENTRIES;
use self::group_poll::{GroupPoll, Holders};
pub(crate) use self::responder::serve;
use self::survey::{Survey, SurveyResult};
use crate::error::Error;
use crate::network::{InitQuestion, Network};
use crate::util::deadline::after;
use crate::util::random::random_id;
use crate::wire::init::{InitAnswer, InitRequest, InitScope, KnownGroup};
use crate::wire::protocol::Protocol;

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
    let undecided = |why: Unfinished| Error::Undecided { group, why: why.to_string() };
    check_arguments(network, founding)?;
    let is_founded = match Survey::of_caller(network, founding).run(deadline).await {
        SurveyResult::Unknown { ready } => {
            ask_voters(network, founding, &ready, deadline).await.map_err(undecided)?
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

/// Asks the first of the ready voters to coordinate. If that one cannot, as on a full disk, and the
/// founding can do without it, the next one is asked. Returns whether the group is this call's.
async fn ask_voters(
    network: &Network,
    founding: &InitCall,
    ready: &BTreeSet<u64>,
    deadline: Instant,
) -> Result<bool, Unfinished> {
    let spare = ready.len().saturating_sub(founding.needed_voters());
    let mut first_failure = None;
    for coordinator in ready.iter().take(1 + spare) {
        match ask_coordinator(network, founding, *coordinator, deadline).await {
            Ok(true) => return Ok(true),
            Err(failure @ Unfinished::Failed(_)) => _ = first_failure.get_or_insert(failure),
            // The coordinator that has failed may have founded the group all the same.
            outcome => return first_failure.map_or(outcome, Err),
        }
    }
    Err(first_failure.unwrap_or(Unfinished::UnknownFounder))
}

async fn ask_coordinator(
    network: &Network,
    founding: &InitCall,
    coordinator: u64,
    deadline: Instant,
) -> Result<bool, Unfinished> {
    let settings = &network.context().settings;
    let request =
        InitRequest::Found { voters: founding.voters.iter().copied().collect(), scope: founding.scope };
    let mut question = InitQuestion::new(network, founding.group, request);
    let mut poll = poll_all_hosts(network, founding.group);
    let any_cluster_id = |holders: &Holders| holders.values().find_map(|known| known.cluster_id);
    let mut why = Unfinished::NoAnswer { coordinator };
    // The requests that may have founded the group.
    let mut unanswered: u64 = 0;
    let mut does_id_show_call = true;
    while Instant::now() < deadline {
        let protocol = network.versions(coordinator).map(|its| its.protocol);
        does_id_show_call &= protocol.is_some_and(|protocol| protocol.includes(Protocol::V6));
        question.send_to(coordinator);
        unanswered += 1;
        let mut resend_at = deadline.min(after(settings.ticks(INIT_RESEND_TICKS)));
        while let Some((_, answer)) = question.next_answer(resend_at).await {
            unanswered = unanswered.saturating_sub(1);
            match answer {
                InitAnswer::Founded => return Ok(true),
                InitAnswer::Failed(why) => return Err(Unfinished::Failed(why)),
                InitAnswer::Exists(KnownGroup { cluster_id: Some(id), .. }) if does_id_show_call => {
                    return Ok(id.is_of_call(question.number()));
                }
                InitAnswer::Exists(_) if unanswered == 0 => return Ok(false),
                InitAnswer::Busy => {
                    why = Unfinished::Busy;
                    // That may be this call's earlier request. Two coordinators must not retry in
                    // step.
                    resend_at = deadline.min(after(settings.ticks(1 + random_id() % 3)));
                }
                _ => {}
            }
        }
        // The coordinator may have founded the group, for any caller, and then stopped.
        let next_round = deadline.min(after(settings.tick));
        poll.wait_for(next_round, |holders| any_cluster_id(holders).is_some()).await;
        match any_cluster_id(poll.holders()) {
            Some(id) if does_id_show_call => return Ok(id.is_of_call(question.number())),
            _ if poll.holders().is_empty() => {}
            _ if unanswered == 0 => return Ok(false),
            _ => why = Unfinished::UnknownFounder,
        }
    }
    Err(why)
}

/// Waits until the voters have the group, so that any one of them may fail afterwards.
async fn await_replicas(network: &Network, founding: &InitCall, deadline: Instant) -> Result<(), Unfinished> {
    let mut poll = GroupPoll::new(network, founding.group, founding.voters.iter().copied());
    if poll.wait_for(deadline, |holders| holders.len() >= founding.needed_voters()).await {
        return Ok(());
    }
    let lacking = founding.voters.iter().copied().filter(|id| !poll.holders().contains_key(id)).collect();
    Err(Unfinished::NotReceived { lacking })
}

/// Waits for the end of another call's founding, which never comes if its voters are lost.
async fn await_first_leader(network: &Network, group: u64, deadline: Instant) -> Result<(), Unfinished> {
    let mut poll = poll_all_hosts(network, group);
    if poll.wait_for(deadline, |holders| holders.values().any(|known| !known.awaits_first_leader)).await {
        return Ok(());
    }
    Err(Unfinished::NoFirstLeader { holders: poll.holders().keys().copied().collect() })
}
