//! One group's part of a merged heartbeat frame, and its encoding.

use seawall::raft::raft::eraftpb::{Message, MessageType};

use crate::wire::cursor::{Cursor, put_u64};
use crate::wire::stamp::Stamp;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Heartbeat {
    pub(crate) group: u64,
    pub(crate) stamp: Stamp,
    pub(crate) kind: HeartbeatKind,
    pub(crate) term: u64,
    pub(crate) commit: u64,
}

/// The last three kinds are those of the protocol in [`quiescence`](crate::member::quiescence).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeartbeatKind {
    /// Raft's `MsgHeartbeat`.
    Request = 0,
    /// Raft's `MsgHeartbeatResponse`.
    Response = 1,
    /// A `MsgHeartbeat` of an idle leader, which asks the follower to quiesce.
    Quiesce = 2,
    /// The follower has quiesced at this term and commit index.
    Quiesced = 3,
    /// Revokes the sender's `Quiesce` or `Quiesced`.
    Wake = 4,
}

impl HeartbeatKind {
    pub(crate) fn is_from_leader(self) -> bool {
        matches!(self, HeartbeatKind::Request | HeartbeatKind::Quiesce)
    }

    /// The kind that can replace a Raft message, if any. A heartbeat that confirms a read has a
    /// context, and is sent as it is.
    pub(crate) fn of(message: &Message) -> Option<HeartbeatKind> {
        match message.get_msg_type() {
            _ if !message.context.is_empty() => None,
            MessageType::MsgHeartbeat => Some(HeartbeatKind::Request),
            MessageType::MsgHeartbeatResponse => Some(HeartbeatKind::Response),
            _ => None,
        }
    }
}

impl Heartbeat {
    /// The Raft message that this heartbeat replaces, if any.
    pub(crate) fn to_message(self, from: u64, to: u64) -> Option<Message> {
        let mut message = Message::default();
        message.set_msg_type(match self.kind {
            HeartbeatKind::Request | HeartbeatKind::Quiesce => MessageType::MsgHeartbeat,
            HeartbeatKind::Response => MessageType::MsgHeartbeatResponse,
            HeartbeatKind::Quiesced | HeartbeatKind::Wake => return None,
        });
        message.from = from;
        message.to = to;
        message.term = self.term;
        message.commit = self.commit;
        Some(message)
    }

    pub(crate) fn encode(&self, to: &mut Vec<u8>) {
        to.push(self.kind as u8);
        put_u64(to, self.group);
        self.stamp.encode(to);
        put_u64(to, self.term);
        put_u64(to, self.commit);
    }

    pub(crate) fn decode(from: &mut Cursor<'_>) -> Option<Heartbeat> {
        let kind = match from.u8()? {
            0 => HeartbeatKind::Request,
            1 => HeartbeatKind::Response,
            2 => HeartbeatKind::Quiesce,
            3 => HeartbeatKind::Quiesced,
            4 => HeartbeatKind::Wake,
            _ => return None,
        };
        Some(Heartbeat {
            kind,
            group: from.u64()?,
            stamp: Stamp::decode(from)?,
            term: from.u64()?,
            commit: from.u64()?,
        })
    }
}
