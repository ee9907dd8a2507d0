//! The events that connections and handles send to the driver of a group.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use seawall::raft::raft::eraftpb::Message;
use seawall::raft::{NodeResult, NodeStatus, RepairMessage, SnapshotReceiving};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::time::Instant;

use crate::wire::admin_request::{Request, Responder};
use crate::wire::cluster_id::ClusterId;
use crate::wire::heartbeat::Heartbeat;
use crate::wire::load::Load;

/// The destination of a running group's events: its driver's inbox, and the group's index (`slot`)
/// in that driver's table of groups.
#[derive(Clone)]
pub(crate) struct Route {
    driver: mpsc::Sender<Event>,
    slot: usize,
    /// The group's cluster id, for connections and handles; 0 if it has none yet.
    cluster_id: Arc<AtomicU64>,
}

pub(crate) struct Event {
    pub(crate) slot: usize,
    pub(crate) kind: EventKind,
    /// The event's share of the host's limit on received bytes that wait for the drivers.
    _permit: Option<OwnedSemaphorePermit>,
}

pub(crate) enum EventKind {
    Raft(Box<Message>),
    Repair(RepairMessage),
    /// `epoch` is that of the frame which carried the heartbeat, if the caller is a known member.
    Heartbeat {
        from: u64,
        epoch: Option<u64>,
        heartbeat: Heartbeat,
    },
    /// A follower forwards the data of an entry.
    Command {
        from: u64,
        entry: Vec<u8>,
    },
    /// A forwarded command was not appended. With a `refusal`, no leader will append it.
    Rejected {
        session: u128,
        number: u64,
        refusal: Option<String>,
    },
    Admin {
        request: Request,
        responder: Responder,
    },
    Load {
        from: u64,
        load: Load,
    },
    Digest {
        from: u64,
        index: u64,
        digest: u64,
    },
    /// The data of the snapshot in this message is about to arrive.
    ReceiveSnapshot {
        message: Box<Message>,
        reply: oneshot::Sender<NodeResult<SnapshotReceiving>>,
    },
    SnapshotSent {
        to: u64,
        delivered: bool,
    },
    /// An append for the member `to` was dropped.
    Unreachable {
        to: u64,
    },
    Report {
        reply: oneshot::Sender<Report>,
    },
    /// Hand over leadership and stop this replica.
    Stop,
}

/// The driver's part of a [`Status`](crate::Status).
pub(crate) struct Report {
    pub(crate) node: NodeStatus,
    pub(crate) is_quiescent: bool,
    /// When the leader last changed.
    pub(crate) since: Instant,
    /// The apply lag of the members that have one, this member included.
    pub(crate) lags: Vec<(u64, Duration)>,
    /// The members whose state digest differs, with the index of the comparison.
    pub(crate) diverged: Vec<(u64, u64)>,
}

impl Route {
    pub(crate) fn new(driver: mpsc::Sender<Event>, slot: usize) -> Route {
        Route { driver, slot, cluster_id: Arc::default() }
    }

    pub(crate) fn cluster_id(&self) -> Option<ClusterId> {
        ClusterId::new(self.cluster_id.load(Ordering::Acquire))
    }

    pub(crate) fn set_cluster_id(&self, id: Option<ClusterId>) {
        self.cluster_id.store(ClusterId::number(id), Ordering::Release);
    }

    /// Waits for space in the driver's inbox. The event is dropped if the driver has stopped.
    pub(crate) async fn send(&self, kind: EventKind) {
        self.send_charged(kind, None).await;
    }

    pub(crate) async fn send_charged(&self, kind: EventKind, permit: Option<OwnedSemaphorePermit>) {
        drop(self.driver.send(Event { slot: self.slot, kind, _permit: permit }).await);
    }

    /// Drops the event if the driver's inbox is full.
    pub(crate) fn try_send(&self, kind: EventKind) {
        drop(self.driver.try_send(Event { slot: self.slot, kind, _permit: None }));
    }
}
