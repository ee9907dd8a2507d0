//! Answers the requests of `init` on this host.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use seawall::raft::RaftLog;
use tokio::sync::oneshot;

use super::coordinator::coordinate;
use super::first_entries::is_tentative;
use super::stall_watch::StallWatch;
use super::survey::{Survey, SurveyResult};
use super::{INIT_RESEND_TICKS, InitCall};
use crate::context::Context;
use crate::identity::{ReservationKey, Standing};
use crate::mailbox::route::{EventKind, FounderCall};
use crate::network::{IncomingInit, Network, subscribe_to_inits};
use crate::util::deadline::after;
use crate::util::group_locks::GroupLocks;
use crate::wire::init::{InitAnswer, InitRequest, KnownGroup};

/// The parts of a host that a founding needs. It does not keep the host running.
pub(super) struct InitResponder {
    network: Arc<Network>,
    log: RaftLog,
    locks: Arc<GroupLocks>,
    /// The groups whose founding this host coordinates.
    coordinated: Mutex<HashSet<u64>>,
    /// By group, the reservation that is being made.
    reserving: Mutex<HashMap<u64, ReservationKey>>,
    stalls: StallWatch,
}

/// Answers requests for as long as the host runs.
pub(crate) fn serve(network: &Arc<Network>, log: RaftLog, locks: Arc<GroupLocks>) {
    let mut requests = subscribe_to_inits(network);
    let responder = Arc::new(InitResponder {
        network: Arc::clone(network),
        log,
        locks,
        coordinated: Mutex::default(),
        reserving: Mutex::default(),
        stalls: StallWatch::new(),
    });
    network.context().tasks.spawn(async move {
        while let Some(incoming) = requests.recv().await {
            responder.network.context().tasks.spawn(Arc::clone(&responder).answer(incoming));
        }
    });
}

/// A partition's id is never used again, unless its replica was abandoned unused.
pub(crate) fn is_deleted_partition(context: &Context, log: &RaftLog, group: u64) -> bool {
    let record = context.incarnations.record(group);
    context.invitations.covers(group) && log.group(group).is_none() && record.is_some_and(|it| !it.is_removed)
}

impl InitResponder {
    pub(super) fn network(&self) -> &Arc<Network> {
        &self.network
    }

    pub(super) fn log(&self) -> &RaftLog {
        &self.log
    }

    pub(super) fn locks(&self) -> &Arc<GroupLocks> {
        &self.locks
    }

    pub(super) fn stalls(&self) -> &StallWatch {
        &self.stalls
    }

    fn stall_limit(&self) -> Duration {
        self.network.context().settings.ticks(2 * INIT_RESEND_TICKS)
    }

    /// A first leader also needs its disk for reads and for its snapshot, which are no writes.
    fn has_hanging_call(&self) -> bool {
        self.log.wal().health().longest_call.is_some_and(|call| call.lasts >= self.stall_limit())
    }

    /// The log shows a stall after the first entries are written, when no step is pending any more.
    fn has_stalled(&self) -> bool {
        let limit = self.stall_limit();
        let oldest_write = self.log.wal().health().oldest_write;
        self.stalls.is_stuck(limit) || oldest_write.is_some_and(|age| age >= limit)
    }

    async fn answer(self: Arc<Self>, incoming: IncomingInit) {
        let group = incoming.group;
        let is_busy = || self.coordinated.lock().contains(&group);
        let stalled = InitAnswer::Stalled { host: self.network.context().id };
        let answer = match &incoming.request {
            InitRequest::Inspect => {
                // In this order, because a coordinator writes before it stops being busy.
                let answer = if is_busy() { InitAnswer::Busy } else { self.inspect(group) };
                let is_stuck = match answer {
                    InitAnswer::Busy => self.has_stalled(),
                    InitAnswer::Exists(KnownGroup { is_tentative: true, .. }) => {
                        self.has_stalled() || self.has_hanging_call()
                    }
                    _ => false,
                };
                if is_stuck { stalled } else { answer }
            }
            InitRequest::Reserve { key } if self.has_stalled() && !is_busy() => {
                // A founding that can spare this voter continues at once. Any other waits for the
                // second answer, because the disk may only be slow.
                incoming.answer(&self.network, stalled);
                match self.reserve(group, incoming.sender, *key).await {
                    Some(reserved @ InitAnswer::Reserved(_)) => reserved,
                    _ => return,
                }
            }
            InitRequest::Reserve { .. } if self.has_stalled() => stalled,
            // A disk this slow cannot win an election in time, unless its host is the only voter.
            InitRequest::Found { voters, .. } if voters.len() > 1 && self.has_stalled() => stalled,
            InitRequest::Reserve { .. } if is_busy() => InitAnswer::Busy,
            InitRequest::Reserve { key } => match self.reserve(group, incoming.sender, *key).await {
                Some(answer) => answer,
                None => return,
            },
            InitRequest::Found { .. } if !self.coordinated.lock().insert(group) => InitAnswer::Busy,
            InitRequest::Found { voters, scope } => {
                let founding = InitCall { group, voters: voters.iter().copied().collect(), scope: *scope };
                let answer = coordinate(&self, &founding, incoming.number).await;
                self.coordinated.lock().remove(&group);
                answer
            }
        };
        incoming.answer(&self.network, answer);
    }

    pub(super) fn inspect(&self, group: u64) -> InitAnswer {
        let context = self.network.context();
        let is_partition = context.invitations.covers(group);
        let record = context.incarnations.record(group);
        let Some(storage) = self.log.group(group) else {
            return match record {
                _ if !is_partition => InitAnswer::Absent,
                _ if is_deleted_partition(context, &self.log, group) => {
                    InitAnswer::Exists(KnownGroup::default())
                }
                Some(record) if record.has_met_group() => InitAnswer::Remembered,
                _ => InitAnswer::Empty,
            };
        };
        let state = storage.recovered();
        let has_data = state.last_index > 0 || !state.conf_state.voters.is_empty();
        if has_data {
            // A group that was stored without a registry has other first entries.
            let has_registry = record.is_some_and(|record| record.standing != Standing::New);
            InitAnswer::Exists(KnownGroup {
                cluster_id: self.network.route(group).and_then(|route| route.stamp().cluster_id),
                is_tentative: has_registry && is_tentative(&state),
            })
        } else if record.is_some_and(|record| record.has_met_group()) || context.inventory.is_rebuilt(group) {
            InitAnswer::Remembered
        } else if self.network.route(group).is_some() || is_partition {
            InitAnswer::Empty
        } else {
            InitAnswer::Absent
        }
    }

    /// Returns `None` while an earlier copy of this request is being served.
    pub(super) async fn reserve(&self, group: u64, coordinator: u64, founding: u64) -> Option<InitAnswer> {
        let key = ReservationKey::new(coordinator, founding);
        // One at a time, or the holder could renew its reservation after it has released it.
        match self.reserving.lock().entry(group) {
            Entry::Occupied(other) if *other.get() == key => return None,
            Entry::Occupied(_) => return Some(InitAnswer::Busy),
            Entry::Vacant(free) => _ = free.insert(key),
        }
        let answer = match self.objection_of_holder(group, coordinator, key).await {
            Some(objection) => objection,
            None => self.reserve_replica(group, key).await,
        };
        self.reserving.lock().remove(&group);
        Some(answer)
    }

    /// Asks the other coordinator for which the replica is reserved, if there is one. The two may
    /// not list each other, and each may have a majority without this voter.
    async fn objection_of_holder(
        &self,
        group: u64,
        coordinator: u64,
        wanted: ReservationKey,
    ) -> Option<InitAnswer> {
        let context = self.network.context();
        let Standing::Founding { key } = context.incarnations.record(group)?.standing else { return None };
        let held = ReservationKey::from_stored(key);
        // A takeover leaves the holder its replica, and so needs no consent.
        if held.shares_replica_with(wanted) {
            return None;
        }
        let mut others = self.network.peer_ids().into_iter().filter(|host| *host != coordinator);
        let holder = others.find(|host| held.is_held_by(*host))?;
        // Shorter than the coordinator's step, so that its error names the holder.
        let deadline = after(context.settings.ticks(2 * INIT_RESEND_TICKS));
        match Survey::of_holder(&self.network, group, holder).run(deadline).await {
            SurveyResult::Unknown { .. } => None,
            SurveyResult::Exists(known) => Some(InitAnswer::Exists(known)),
            SurveyResult::Blocked(obstacle) => Some(obstacle.into_answer(context.id)),
        }
    }

    async fn reserve_replica(&self, group: u64, key: ReservationKey) -> InitAnswer {
        let context = self.network.context();
        let failed = |why: &dyn std::fmt::Display| {
            InitAnswer::Failed(format!("host {} cannot take part: {why}", context.id))
        };
        match self.inspect(group) {
            exists @ InitAnswer::Exists(_) => return exists,
            InitAnswer::Remembered => return failed(&"it has met a group with this id"),
            _ => {}
        }
        if let Err(e) = self.stalls.watch(context.invitations.request_empty_replica(group)).await {
            return failed(&e);
        }
        let (reply, reserved) = oneshot::channel();
        if let Some(route) = self.network.route(group) {
            route.send(EventKind::Founder(FounderCall::Reserve { key, reply })).await;
        } else {
            drop(reply);
        }
        match reserved.await {
            Ok(replica) => match self.stalls.watch(context.sync_identity()).await {
                Ok(()) => InitAnswer::Reserved(replica),
                Err(e) => failed(&e),
            },
            Err(_) => match self.inspect(group) {
                exists @ InitAnswer::Exists(_) => exists,
                _ => failed(&"its replica does not run"),
            },
        }
    }
}
