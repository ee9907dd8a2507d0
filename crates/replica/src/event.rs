//! What a driver is told by others.

use std::fmt;

use seawall::raft::raft::eraftpb::Message;
use seawall::raft::{NodeStatus, SnapshotReceiving};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::admin::{Goal, Reply};

/// Where a group is driven: by whom, and at which place there.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) driver: mpsc::Sender<Event>,
    pub(crate) place: usize,
}

/// Something about the group at a place.
pub(crate) struct Event {
    pub(crate) place: usize,
    pub(crate) what: What,
}

pub(crate) enum What {
    /// A message of raft.
    Message(Box<Message>),
    /// An entry that another member's replica proposes here, because this one leads.
    Command {
        from: u64,
        entry: Vec<u8>,
    },
    /// A command did not get into the log, for ever or for now.
    NotTaken {
        session: u128,
        number: u64,
        never: Option<String>,
    },
    Goal {
        goal: Goal,
        reply: ReplyTo,
    },
    /// A snapshot is about to come in, behind this message.
    Receive {
        message: Box<Message>,
        reply: oneshot::Sender<Result<SnapshotReceiving, String>>,
    },
    /// What became of a snapshot for this member.
    SnapshotSent {
        to: u64,
        delivered: bool,
    },
    /// A message for this member was lost.
    Unreachable {
        to: u64,
    },
    Report {
        reply: oneshot::Sender<Report>,
    },
}

/// Takes the reply to a goal to whoever asked for it.
pub(crate) type ReplyTo = Box<dyn FnOnce(Reply) + Send>;

/// What a driver knows about a group.
pub(crate) struct Report {
    pub(crate) node: NodeStatus,
    /// Since when the leader, or nobody, leads.
    pub(crate) since: Instant,
    /// What the node has refused last, and why.
    pub(crate) refused: Option<String>,
}

impl fmt::Debug for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Event").field("place", &self.place).finish_non_exhaustive()
    }
}
