//! Carries out an admin call on this host.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use super::message::{AdminCall, CallRequest, GroupDetail};
use super::{maintenance, overview};
use crate::api::drain;
use crate::api::group_handle::GroupHandle;
#[cfg(feature = "test-hooks")]
use crate::api::host::Host;
use crate::api::membership;
use crate::api::running_host::RunningHost;
use crate::context::telemetry::event;
use crate::error::Error;
use crate::init::{InitCall, init, is_deleted_partition};
use crate::network::Source;
use crate::reason::TroubleReason;
use crate::util::deadline::after;
use crate::wire::admin_request::{Operation, Request};
use crate::wire::init::InitScope;
use crate::wire::introduction::MAX_TEXT;

fn json(value: impl Serialize) -> Result<Value, Error> {
    serde_json::to_value(value).map_err(Error::invalid)
}

pub(super) async fn execute(host: Arc<RunningHost>, request: &CallRequest) -> Result<Value, Error> {
    let limit = request.timeout();
    if !matches!(
        request.call(),
        AdminCall::Overview { .. } | AdminCall::Group { .. } | AdminCall::IsDeleted { .. }
    ) {
        event!(info, "admin call", member = host.context().id, call = format!("{:?}", request.call()));
    }
    // A change may take long, and must not keep a host running whose handles are all dropped.
    let replica = |host: Arc<RunningHost>, group| host.running(group).map(|handle| handle.within(limit));
    match *request.call() {
        AdminCall::Overview { first_group } => json(overview::of_host(&host, first_group, limit).await),
        AdminCall::Group { group } => {
            let weak = Arc::downgrade(&host);
            let received = move || weak.upgrade().map_or(0, |host| host.snapshots_received(group));
            let handle = replica(host, group)?;
            let status =
                timeout(limit, handle.status(received)).await.map_err(|_| handle.unavailable())??;
            json(GroupDetail { text: status.to_string(), status: json(&status)? })
        }
        AdminCall::Introduce { member, ref address } => json(introduce(&host, member, address)?),
        AdminCall::Drain => {
            let unfinished =
                |_| Error::invalid("the host is drained, but has not handed all its groups over yet");
            let stored = store_drained(&host, true).await;
            timeout(limit, drain::await_handovers(&host)).await.map_err(unfinished)??;
            json(stored?)
        }
        AdminCall::Resume => json(store_drained(&host, false).await?),
        AdminCall::TransferLeader { group, to } => {
            json(replica(host, group)?.administer(Request::new(Operation::TransferLeader, to)).await?)
        }
        AdminCall::Replace { group, old, new } => {
            membership::check_replacement(old, new)?;
            json(membership::replace(&replica(host, group)?, old, new).await?)
        }
        AdminCall::Add { member: 0, .. } => Err(Error::invalid("ids begin at 1")),
        AdminCall::Add { group, member, votes } => {
            json(membership::add(&replica(host, group)?, member, votes).await?)
        }
        AdminCall::Init { group, ref voters } => {
            let network = Arc::clone(host.network());
            drop(host);
            let founding =
                InitCall { group, voters: voters.iter().copied().collect(), scope: InitScope::AllHosts };
            json(init(&network, &founding, limit).await?)
        }
        AdminCall::Retired { member } => {
            host.network().set_listed(member, false);
            json(())
        }
        AdminCall::RemoveLearner { group, member } => {
            json(remove_learner(&replica(host, group)?, member).await?)
        }
        AdminCall::CatchUp { group } => json(catch_up(host, group, limit).await?),
        AdminCall::Backup { ref name } => json(maintenance::back_up(host, name, limit).await?),
        AdminCall::RotateKey => json(maintenance::rotate_key(host, limit).await?),
        AdminCall::IsDeleted { group } => {
            json(is_deleted_partition(host.context(), &host.log(group)?, group))
        }
        AdminCall::Delete { group } => {
            let unfinished =
                |_| Error::Undecided { group, why: "the deletion is still under way".to_owned() };
            let deleting = host.context().invitations.request_deletion(group);
            drop(host);
            json(timeout(limit, deleting).await.map_err(unfinished)??)
        }
    }
}

fn introduce(host: &RunningHost, member: u64, address: &str) -> Result<(), Error> {
    if member == 0 || !(1..=MAX_TEXT).contains(&address.len()) {
        return Err(Error::invalid(format!("ids begin at 1, and an address has 1 to {MAX_TEXT} bytes")));
    }
    let is_known = host.network().address(member).is_some();
    let source = if is_known { Source::Introduced } else { Source::Fallback };
    host.network().set_address(member, address.to_owned(), source);
    host.network().set_listed(member, true);
    Ok(())
}

async fn remove_learner(handle: &GroupHandle, member: u64) -> Result<(), Error> {
    if handle.current_view().await?.voters.contains(&member) {
        return Err(Error::Refused { group: handle.group(), why: format!("host {member} is a voter") });
    }
    handle.administer(Request::new(Operation::Remove, member)).await
}

/// The error of `Host::drain` names a group and a timeout, neither of which concerns an operator.
async fn store_drained(host: &RunningHost, is_drained: bool) -> Result<(), Error> {
    drain::set_drained(host, is_drained).await.map_err(|e| match e {
        Error::Undecided { why, .. } => {
            Error::invalid(format!("it has taken effect, but a restart of the host will undo it: {why}"))
        }
        e => e,
    })
}

/// The replica may not have been started yet, because `Partitions` joins at its leader's request.
async fn catch_up(host: Arc<RunningHost>, group: u64, limit: Duration) -> Result<(), Error> {
    let deadline = after(limit);
    let tick = host.context().settings.tick;
    let weak = Arc::downgrade(&host);
    drop(host);
    loop {
        let running = weak.upgrade().ok_or(Error::Stopped { group })?.running(group);
        match running {
            Ok(handle) => {
                return match handle.clone().within(deadline - Instant::now()).current_view().await {
                    Err(e @ Error::Unavailable { .. }) => Err(why_still_empty(&handle).await.unwrap_or(e)),
                    current => current.map(drop),
                };
            }
            Err(e @ Error::Failed { .. }) => return Err(e),
            Err(_) if Instant::now() < deadline => sleep(tick).await,
            Err(_) => {
                let why =
                    "the new host has not started a replica. It must run `Partitions`, or call `Host::open`";
                return Err(Error::Unavailable { group, why: why.to_owned() });
            }
        }
    }
}

/// A read that times out blames the leader, although the replica may only lack its snapshot.
async fn why_still_empty(handle: &GroupHandle) -> Option<Error> {
    let status = handle.status(|| 0).await.ok().filter(|status| status.members.is_empty())?;
    let leader = status.leader?;
    let failed = status.trouble_reasons.iter().position(|reason| *reason == TroubleReason::SnapshotTransfer);
    let why = match failed.and_then(|at| status.troubles.get(at)) {
        Some(trouble) => format!("it is still empty, and its host reports: {trouble}"),
        None => format!("it is still waiting for the data of member {leader}, which leads"),
    };
    Some(Error::Unavailable { group: status.group, why })
}

/// Makes a call without a connection, for the simulator.
///
/// # Errors
/// The host's error.
#[cfg(feature = "test-hooks")]
pub async fn call_directly(host: &Host, call: AdminCall, limit: Duration) -> Result<Value, Error> {
    execute(Arc::clone(host.runtime()), &CallRequest::new(call, limit)).await
}
