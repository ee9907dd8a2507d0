//! The messages by which hosts found a group: see [`init`](crate::init).

use super::cluster_id::ClusterId;
use super::cursor::{Cursor, put_text, put_u64};
use super::stamp::ReplicaId;

/// The hosts that must agree to a founding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InitScope {
    /// Every listed host, because any might have the group.
    AllHosts,
    /// The voters that can be reached, if they are a majority. The caller knows that the id is new.
    Majority,
}

/// A group that a host has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KnownGroup {
    /// `None` if the group has none, or its replica does not run.
    pub(crate) cluster_id: Option<ClusterId>,
    /// The replica has committed nothing after the entries that `init` writes, so it has no sign
    /// that a majority has them.
    pub(crate) is_tentative: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum InitRequest {
    /// Asks what the host knows of the group. Changes nothing.
    Inspect,
    /// Asks for the id of the host's empty replica, which the host then keeps.
    Reserve { key: u64 },
    /// Asks one of these voters to coordinate the founding.
    Found { voters: Vec<u64>, scope: InitScope },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum InitAnswer {
    /// The host knows nothing of the group, and runs no replica that could be reserved.
    Absent,
    /// The host knows nothing of the group, and can be one of its founders.
    Empty,
    /// The host coordinates a founding of the group.
    Busy,
    /// The host has the group, or its application has deleted this partition.
    Exists(KnownGroup),
    /// The host has no entries of the group, but has met a group with this id.
    Remembered,
    Reserved(ReplicaId),
    Founded,
    Failed(String),
    /// The storage of this host makes no progress, so a founding need not wait for it. It is sent
    /// as `Failed` with a fixed text.
    Stalled {
        host: u64,
    },
}

const BEFORE_STALLED_HOST: &str = "the disk of host ";
const AFTER_STALLED_HOST: &str = " has stalled";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum InitMessage {
    Request { number: u64, request: InitRequest },
    Answer { number: u64, answer: InitAnswer },
}

impl InitMessage {
    pub(crate) fn encode(&self, to: &mut Vec<u8>) {
        let (InitMessage::Request { number, .. } | InitMessage::Answer { number, .. }) = self;
        to.push(u8::from(matches!(self, InitMessage::Answer { .. })));
        put_u64(to, *number);
        match self {
            InitMessage::Request { request, .. } => request.encode(to),
            InitMessage::Answer { answer, .. } => answer.encode(to),
        }
    }

    pub(crate) fn decode(from: &mut Cursor<'_>) -> Option<InitMessage> {
        let is_answer = from.bool()?;
        let number = from.u64()?;
        Some(match is_answer {
            true => InitMessage::Answer { number, answer: InitAnswer::decode(from)? },
            false => InitMessage::Request { number, request: InitRequest::decode(from)? },
        })
    }
}

impl InitRequest {
    fn encode(&self, to: &mut Vec<u8>) {
        match self {
            InitRequest::Inspect => to.push(1),
            InitRequest::Reserve { key } => {
                to.push(2);
                put_u64(to, *key);
            }
            InitRequest::Found { voters, scope } => {
                to.push(3);
                put_u64(to, voters.len() as u64);
                voters.iter().for_each(|voter| put_u64(to, *voter));
                to.push(u8::from(*scope == InitScope::Majority));
            }
        }
    }

    fn decode(from: &mut Cursor<'_>) -> Option<InitRequest> {
        Some(match from.u8()? {
            1 => InitRequest::Inspect,
            2 => InitRequest::Reserve { key: from.u64()? },
            3 => {
                let voters = from.list(Cursor::u64)?;
                let scope = if from.bool()? { InitScope::Majority } else { InitScope::AllHosts };
                InitRequest::Found { voters, scope }
            }
            _ => return None,
        })
    }
}

impl InitAnswer {
    fn encode(&self, to: &mut Vec<u8>) {
        match self {
            InitAnswer::Absent => to.push(1),
            InitAnswer::Empty => to.push(2),
            InitAnswer::Busy => to.push(3),
            InitAnswer::Exists(known) => {
                to.push(4);
                ClusterId::encode(known.cluster_id, to);
                to.push(u8::from(known.is_tentative));
            }
            InitAnswer::Reserved(replica) => {
                to.push(5);
                put_u64(to, replica.number());
            }
            InitAnswer::Founded => to.push(6),
            InitAnswer::Failed(why) => {
                to.push(7);
                put_text(to, why);
            }
            InitAnswer::Stalled { host } => {
                to.push(7);
                put_text(to, &format!("{BEFORE_STALLED_HOST}{host}{AFTER_STALLED_HOST}"));
            }
            InitAnswer::Remembered => to.push(8),
        }
    }

    fn of_failure(why: String) -> InitAnswer {
        let host =
            why.strip_prefix(BEFORE_STALLED_HOST).and_then(|rest| rest.strip_suffix(AFTER_STALLED_HOST));
        match host.map(str::parse) {
            Some(Ok(host)) => InitAnswer::Stalled { host },
            _ => InitAnswer::Failed(why),
        }
    }

    fn decode(from: &mut Cursor<'_>) -> Option<InitAnswer> {
        Some(match from.u8()? {
            1 => InitAnswer::Absent,
            2 => InitAnswer::Empty,
            3 => InitAnswer::Busy,
            4 => InitAnswer::Exists(KnownGroup {
                cluster_id: ClusterId::decode(from)?,
                is_tentative: from.bool()?,
            }),
            5 => InitAnswer::Reserved(ReplicaId::new(from.u64()?)?),
            6 => InitAnswer::Founded,
            7 => InitAnswer::of_failure(from.text()?),
            8 => InitAnswer::Remembered,
            _ => return None,
        })
    }
}
