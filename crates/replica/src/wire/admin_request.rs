//! Membership and leadership requests, which any member may send to the leader.
//!
//! A request names the desired state, not a step towards it. It is therefore idempotent, and the
//! caller repeats it, across leader changes, until a leader confirms that state.

use crate::wire::cursor::{Cursor, put_text, put_u64};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    AddLearner = 1,
    Promote = 2,
    Remove = 3,
    TransferLeader = 4,
    /// Stores the member's address in the group's replicated metadata.
    SetAddress = 5,
    /// Appends an empty entry. A member that has lost its data learns from the next append how far
    /// it must catch up, and an idle leader sends none.
    AppendEmpty = 6,
    /// Stores the member as the group's preferred leader; none for member 0.
    PreferLeader = 7,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) operation: Operation,
    pub(crate) member: u64,
    /// Skips the check that a majority of the resulting voters is up.
    pub(crate) is_forced: bool,
    /// The member's address as the caller knows it.
    pub(crate) address: Option<String>,
    /// A removal is refused if it would leave fewer voters.
    pub(crate) min_voters: u64,
    /// A promotion is refused unless this member still votes.
    pub(crate) predecessor: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// The group is in the requested state.
    Done,
    /// The group is not in the requested state yet, for this reason. The caller should ask again.
    Retry(String),
    /// The leader refuses, for this reason.
    Refused(String),
}

/// Delivers the reply to an admin request to its caller, on this host or another.
pub(crate) type Responder = Box<dyn FnOnce(Reply) + Send>;

impl Request {
    pub(crate) fn new(operation: Operation, member: u64) -> Request {
        Request { operation, member, is_forced: false, address: None, min_voters: 0, predecessor: None }
    }

    pub(crate) fn encode(&self, to: &mut Vec<u8>) {
        to.push(self.operation as u8);
        put_u64(to, self.member);
        to.push(u8::from(self.is_forced));
        put_text(to, self.address.as_deref().unwrap_or_default());
        if self.operation == Operation::Remove {
            put_u64(to, self.min_voters);
        }
        if let Some(predecessor) = self.predecessor {
            put_u64(to, predecessor);
        }
    }

    pub(crate) fn decode(from: &mut Cursor<'_>) -> Option<Request> {
        let operation = match from.u8()? {
            1 => Operation::AddLearner,
            2 => Operation::Promote,
            3 => Operation::Remove,
            4 => Operation::TransferLeader,
            5 => Operation::SetAddress,
            6 => Operation::AppendEmpty,
            7 => Operation::PreferLeader,
            _ => return None,
        };
        let mut request = Request::new(operation, from.u64()?);
        request.is_forced = from.bool()?;
        request.address = Some(from.text()?).filter(|address| !address.is_empty());
        if operation == Operation::Remove {
            request.min_voters = from.u64()?;
        }
        if operation == Operation::Promote {
            request.predecessor = from.u64();
        }
        Some(request)
    }
}

impl Reply {
    pub(crate) fn encode(&self, to: &mut Vec<u8>) {
        let (kind, why) = match self {
            Reply::Done => (0, ""),
            Reply::Retry(why) => (1, why.as_str()),
            Reply::Refused(why) => (2, why.as_str()),
        };
        to.push(kind);
        to.extend_from_slice(why.as_bytes());
    }

    pub(crate) fn decode(from: &mut Cursor<'_>) -> Option<Reply> {
        let kind = from.u8()?;
        let why = String::from_utf8_lossy(from.rest()).into_owned();
        match kind {
            0 => Some(Reply::Done),
            1 => Some(Reply::Retry(why)),
            2 => Some(Reply::Refused(why)),
            _ => None,
        }
    }
}
