//! The steps of the host that founds a group.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow::{self, Break, Continue};

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::first_entries::{self, FirstEntries};
use super::responder::InitResponder;
use super::survey::{Obstacle, Survey, SurveyResult};
use super::{INIT_RESEND_TICKS, InitCall};
use crate::context::telemetry::event;
use crate::mailbox::route::{EventKind, FounderCall};
use crate::network::InitQuestion;
use crate::util::deadline::after;
use crate::wire::cluster_id::ClusterId;
use crate::wire::init::{InitAnswer, InitRequest, InitScope};
use crate::wire::stamp::ReplicaId;

/// The ticks that the other hosts get for each step.
const STEP_TICKS: u64 = 40;

/// `call` is the number of the request.
pub(super) async fn coordinate(host: &InitResponder, founding: &InitCall, call: u64) -> InitAnswer {
    let steps = async {
        let ready = inspect(host, founding).await?;
        let replicas = reserve(host, founding, &ready).await?;
        let voters = founding.voters.iter().copied().collect();
        let cluster_id = ClusterId::for_call(call);
        host.stalls().watch(write(host, founding.group, FirstEntries { cluster_id, voters, replicas })).await
    };
    steps.await.break_value().unwrap_or(InitAnswer::Founded)
}

/// Returns the voters that are ready.
async fn inspect(host: &InitResponder, founding: &InitCall) -> ControlFlow<InitAnswer, BTreeSet<u64>> {
    let context = host.network().context();
    if !founding.voters.contains(&context.id) {
        return Break(InitAnswer::Failed(format!("host {} is none of the voters", context.id)));
    }
    if let exists @ InitAnswer::Exists(_) = host.inspect(founding.group) {
        return Break(exists);
    }
    let deadline = after(context.settings.ticks(STEP_TICKS));
    match Survey::of_coordinator(host.network(), founding).run(deadline).await {
        SurveyResult::Unknown { ready } => Continue(ready),
        SurveyResult::Exists(known) => Break(InitAnswer::Exists(known)),
        SurveyResult::Blocked(obstacle) => Break(obstacle.into_answer(context.id)),
    }
}

fn key_of_voters(founding: &InitCall) -> u64 {
    let mut listed: Vec<u8> = founding.voters.iter().flat_map(|voter| voter.to_le_bytes()).collect();
    if founding.scope == InitScope::Majority {
        listed.extend(b"majority");
    }
    crc32fast::hash(&listed).into()
}

async fn reserve(
    host: &InitResponder,
    founding: &InitCall,
    voters: &BTreeSet<u64>,
) -> ControlFlow<InitAnswer, BTreeMap<u64, ReplicaId>> {
    let context = host.network().context();
    let group = founding.group;
    let own_key = key_of_voters(founding);
    let own = match host.reserve(group, context.id, own_key).await {
        Some(InitAnswer::Reserved(replica)) => replica,
        refusal => return Break(refusal.unwrap_or(InitAnswer::Busy)),
    };
    let mut replicas = BTreeMap::from([(context.id, own)]);
    let key = match founding.scope {
        // The coordinator's id differs for other voters, and in another directory.
        InitScope::AllHosts => own.number(),
        // Every coordinator has this key, so any of them can take over.
        InitScope::Majority => own_key,
    };
    let mut question = InitQuestion::new(host.network(), group, InitRequest::Reserve { key });
    let mut stall = None;
    let deadline = after(context.settings.ticks(STEP_TICKS));
    let mut awaited = voters.clone();
    awaited.remove(&context.id);
    while let Some(&silent) = awaited.first() {
        if Instant::now() >= deadline {
            if replicas.len() >= founding.needed_voters() {
                break;
            }
            let silence = InitAnswer::Failed(Obstacle::of_unanswered(host.network(), silent).to_string());
            return Break(stall.unwrap_or(silence));
        }
        awaited.iter().for_each(|voter| question.send_to(*voter));
        let resend_at = after(context.settings.ticks(INIT_RESEND_TICKS));
        while !awaited.is_empty()
            && let Some((voter, answer)) = question.next_answer(resend_at).await
        {
            if !awaited.contains(&voter) {
                continue;
            }
            // A voter that cannot take part counts as one that is down.
            let is_spare = replicas.len() + awaited.len() > founding.needed_voters();
            match answer {
                InitAnswer::Reserved(replica) => {
                    replicas.insert(voter, replica);
                    awaited.remove(&voter);
                }
                InitAnswer::Failed(_) | InitAnswer::Stalled { .. } if is_spare => _ = awaited.remove(&voter),
                InitAnswer::Stalled { .. } => stall = Some(answer),
                InitAnswer::Exists(_) | InitAnswer::Busy | InitAnswer::Failed(_) => return Break(answer),
                _ => {}
            }
        }
        if replicas.len() >= founding.needed_voters() {
            awaited.retain(|voter| host.network().error(*voter).is_none());
        }
    }
    Continue(replicas)
}

async fn write(host: &InitResponder, group: u64, entries: FirstEntries) -> ControlFlow<InitAnswer> {
    let context = host.network().context();
    let own = context.id;
    let failed = |why: &dyn std::fmt::Display| {
        Break(InitAnswer::Failed(format!("host {own} cannot store the first entries: {why}")))
    };
    // No other replica of the group may start here before the entries are written.
    let lock = host.locks().lock(group).await;
    let (Some(route), Some(&replica)) = (host.network().route(group), entries.replicas.get(&own)) else {
        return failed(&"its replica was deleted");
    };
    let (reply, paused) = oneshot::channel();
    route.send(EventKind::Founder(FounderCall::Pause { replica, reply })).await;
    let outcome = match paused.await {
        Ok(term) => {
            let log = host.log().clone();
            match context.tasks.block(move || first_entries::write(&log, group, own, term, entries)).await {
                Ok(Ok(())) => Continue(()),
                Ok(Err(e)) => failed(&e),
                Err(e) => failed(&e),
            }
        }
        Err(_) => match host.inspect(group) {
            exists @ InitAnswer::Exists(_) => Break(exists),
            _ => failed(&"its replica has stopped, or is no longer empty"),
        },
    };
    route.send(EventKind::Founder(FounderCall::Resume)).await;
    drop(lock);
    if outcome.is_continue() {
        event!(info, "group founded", member = own, group = group);
    }
    outcome
}
