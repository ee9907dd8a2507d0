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
//! The founding is *tentative* until the leader has committed an entry of its own, which shows that
//! a majority has the first entries. A call succeeds only after that, whichever call has founded
//! the group.
//!
//! [`Partitions::init_new`](crate::Partitions::init_new) asks only the voters, and reserves a
//! majority at least. The leader registers the others when they return. If the coordinator cannot
//! be reached, or says that its disk has stalled, the next voter *takes over*: it reserves the same
//! empty replicas, and writes first entries of its own. Those replicas vote for it even if the
//! first coordinator still sends them heartbeats.
//!
//! Invariants:
//!
//! 1. One atomic write makes a founding. A crash before it leaves only reservations, which the next
//!    attempt uses or replaces. After it, the coordinator finishes the founding by itself.
//! 2. A reserved replica keeps its id at a restart and at a takeover, so the registry stays true.
//! 3. Any other reservation changes that id. So a replica counts for one founding, or for several
//!    by a majority of the same voters.
//! 4. A coordinator answers `Busy` or `Stalled` from before it inspects until after it has written.
//!    Of two that reach each other, at least one therefore sees the other.
//! 5. A voter changes a reserved id for another coordinator only if the first is neither busy nor
//!    has the group, or has been retired. So of two foundings that share a voter, one is written,
//!    unless one takes over from the other.
//! 6. A call returns false only if the cluster id shows another call, or if the coordinators have
//!    answered each of its requests without founding the group.
//!
//! # Why a takeover is safe
//!
//! The first coordinator may have written its entries, and may return at any moment. Safety does
//! not depend on whether it is really dead, or on any timeout:
//!
//! * A replica stores at most one founding. Only an empty replica writes first entries or takes a
//!   first snapshot, and afterwards it obeys no request with another cluster id.
//! * Both foundings have the same voters, and a leader commits only what a majority has stored. Two
//!   majorities share a voter, so at most one founding stops being tentative. Only that one accepts
//!   commands, and only for that one does a call succeed.
//! * `Partitions` deletes a tentative replica only if a voter has another founding that is no
//!   longer tentative. The deleted replica has no commands, and the founding that has won never
//!   loses a replica in this way. The host joins the group with a new, empty replica.
//!
//! Two foundings cannot split the voters either. A voter takes a first snapshot only from a leader,
//! and ignores that of an earlier term. So the majority that has elected the latest leader can
//! still receive its founding. A deadlock needs a second fault, such as a second takeover among
//! five voters. The calls then fail, and nothing has been acknowledged.

mod caller;
mod coordinator;
mod error;
mod first_entries;
mod group_poll;
mod responder;
mod stall_watch;
mod superseded;
mod survey;

use std::collections::BTreeSet;
use std::time::Duration;

use self::caller::InitCaller;
#[cfg(feature = "admin")]
pub(crate) use self::responder::is_deleted_partition;
pub(crate) use self::responder::serve;
pub(crate) use self::superseded::TentativeReplica;
use self::survey::{Survey, SurveyResult};
use crate::error::Error;
use crate::network::Network;
use crate::util::deadline::after;
use crate::wire::init::{InitScope, KnownGroup};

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
    check_arguments(network, founding)?;
    let ready = match Survey::of_caller(network, founding).run(deadline).await {
        SurveyResult::Unknown { ready } => ready,
        SurveyResult::Exists(KnownGroup { is_tentative: false, .. }) => return Ok(false),
        SurveyResult::Exists(_) => BTreeSet::new(),
        SurveyResult::Blocked(obstacle) => return Err(obstacle.into_error(group)),
    };
    let outcome = InitCaller::new(network, founding, deadline).run(ready).await;
    outcome.map_err(|why| Error::Undecided { group, why: why.to_string() })
}

fn check_arguments(network: &Network, InitCall { group, voters, .. }: &InitCall) -> Result<(), Error> {
    if let Some(id) = voters.iter().find(|id| network.address(**id).is_none()) {
        return Err(Error::invalid(format!("group {group} has member {id}, whose address is not known")));
    }
    if voters.is_empty() {
        return Err(Error::invalid(format!("group {group} needs at least one voter")));
    }
    Ok(())
}
