//! What a leader is asked to see to: members, and who leads.
//!
//! A goal says how it should be, not what to do. So any leader can be asked for it, again and again, until it is so.

/// How it should be; each with a member's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    /// It is a member, at least one that learns.
    Member(u64),
    /// It votes.
    Voter(u64),
    /// It is no member.
    Gone(u64),
    /// It leads.
    Leader(u64),
}

/// What a member says to a goal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// It is so.
    Done,
    /// Not yet, for this reason: ask again.
    Later(String),
    /// It will not be so, for this reason.
    Never(String),
}

impl Goal {
    pub(crate) fn encode(self) -> (u8, u64) {
        match self {
            Goal::Member(id) => (1, id),
            Goal::Voter(id) => (2, id),
            Goal::Gone(id) => (3, id),
            Goal::Leader(id) => (4, id),
        }
    }

    pub(crate) fn decode(kind: u8, id: u64) -> Option<Goal> {
        match kind {
            1 => Some(Goal::Member(id)),
            2 => Some(Goal::Voter(id)),
            3 => Some(Goal::Gone(id)),
            4 => Some(Goal::Leader(id)),
            _ => None,
        }
    }
}

impl Reply {
    pub(crate) fn encode(&self) -> (u8, &str) {
        match self {
            Reply::Done => (0, ""),
            Reply::Later(why) => (1, why),
            Reply::Never(why) => (2, why),
        }
    }

    pub(crate) fn decode(kind: u8, why: String) -> Option<Reply> {
        match kind {
            0 => Some(Reply::Done),
            1 => Some(Reply::Later(why)),
            2 => Some(Reply::Never(why)),
            _ => None,
        }
    }
}
