//! Sends one member's frames and heartbeats, and delays the leader's commit notices.
//!
//! A *commit notice* is an append without entries, which tells a follower the new commit index.
//! The next append carries that index too, so under load a notice would only double the number of
//! messages. It is therefore held for a few milliseconds, and dropped if another append follows. To
//! Raft that is a late or a lost message. A follower that waits for the outcome of a forwarded
//! command gets its notices at once.
//!
//! A follower that has acknowledged an append since the last heartbeat has heard from its leader,
//! so the next heartbeat is left out.
//!
//! Raft repeats an unanswered probe at every heartbeat. On a slow link the copies would queue up
//! for minutes, so only the first has its entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use seawall::raft::raft::eraftpb::{Message, MessageType};

use crate::identity::Stamps;
use crate::network::Network;
use crate::util::hooks::{self, Moment};
use crate::wire::frame::{Body, Frame};
use crate::wire::heartbeat::{Heartbeat, HeartbeatKind};
use crate::wire::registration::Registration;
use crate::wire::stamp::{FrameSender, Stamp};

pub(crate) struct Outbox {
    network: Arc<Network>,
    group: u64,
    stamps: Stamps,
    /// At most one for each follower.
    notices: Vec<Message>,
    /// By follower, the index of its last forwarded command, until it is told that this is
    /// committed.
    awaited: BTreeMap<u64, u64>,
    /// The followers that have acknowledged an append since their last heartbeat was due.
    acknowledged: Vec<u64>,
    /// At most one for each follower: its last append with entries, until it answers.
    unanswered: Vec<SentAppend>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct SentAppend {
    to: u64,
    term: u64,
    previous_index: u64,
}

impl Outbox {
    pub(crate) fn new(network: Arc<Network>, group: u64, stamps: Stamps) -> Outbox {
        Outbox {
            network,
            group,
            stamps,
            notices: Vec::new(),
            awaited: BTreeMap::new(),
            acknowledged: Vec::new(),
            unanswered: Vec::new(),
        }
    }

    pub(crate) fn set_stamps(&mut self, stamps: Stamps) {
        // A held notice was made for the replica that was registered then.
        self.send_notices();
        self.stamps = stamps;
    }

    pub(crate) fn stamp_for(&self, member: u64) -> Stamp {
        self.stamps.for_member(member)
    }

    /// Answers the replica that has sent a frame, even if it is not registered.
    pub(crate) fn answer(&self, asker: FrameSender, message: Registration) {
        if matches!(message, Registration::Announce(_)) {
            hooks::reach(self.group, Moment::Announced);
        }
        let stamp = self.stamps.for_answer(asker);
        self.network
            .queue(asker.member, &Frame { group: self.group, stamp, body: Body::Registration(message) });
    }

    /// Sends a frame at the end of the driver's turn. Returns false if the frame was dropped.
    pub(crate) fn send(&self, to: u64, body: Body) -> bool {
        self.network.queue(to, &Frame { group: self.group, stamp: self.stamp_for(to), body })
    }

    /// Adds a heartbeat to the frame that the driver sends at the end of its turn.
    pub(crate) fn send_heartbeat(&self, to: u64, kind: HeartbeatKind, term: u64, commit: u64) {
        self.network.queue_heartbeat(
            to,
            Heartbeat { group: self.group, stamp: self.stamp_for(to), kind, term, commit },
        );
    }

    /// Records that a follower has forwarded the command at `index`, or an earlier one.
    pub(crate) fn set_awaited(&mut self, follower: u64, index: u64) {
        self.awaited.insert(follower, index);
    }

    /// Whether a follower has acknowledged an append since its last heartbeat was due.
    pub(crate) fn has_acknowledged(&self, follower: u64) -> bool {
        self.acknowledged.contains(&follower)
    }

    /// Takes a follower's answer to an append.
    pub(crate) fn record_response(&mut self, response: &Message) {
        let follower = response.from;
        self.unanswered.retain(|sent| sent.to != follower);
        if !response.reject && !self.has_acknowledged(follower) {
            self.acknowledged.push(follower);
        }
    }

    /// Sends a Raft message. A commit notice is held if `may_delay`, and a leader's heartbeat is
    /// sent as `kind_of_request`. Returns false if an append was dropped, which Raft should be
    /// told.
    pub(crate) fn send_message(
        &mut self,
        message: Message,
        may_delay: bool,
        kind_of_request: impl FnOnce() -> HeartbeatKind,
    ) -> bool {
        hooks::reach(self.group, Moment::Sending(&message));
        let to = message.to;
        let term = message.term;
        let commit = message.commit;
        match HeartbeatKind::of(&message) {
            Some(HeartbeatKind::Request) => {
                let kind = kind_of_request();
                let has_heard = self.acknowledged.extract_if(.., |follower| *follower == to).count() > 0;
                if !(has_heard && kind == HeartbeatKind::Request) {
                    self.send_heartbeat(to, kind, term, commit);
                }
            }
            Some(kind) => self.send_heartbeat(to, kind, term, commit),
            None if message.get_msg_type() == MessageType::MsgAppend => {
                return self.send_append(message, may_delay);
            }
            None => _ = self.send(to, Body::Raft(message)),
        }
        true
    }

    fn strip_if_repeated(&mut self, append: &mut Message) {
        let sent = SentAppend { to: append.to, term: append.term, previous_index: append.index };
        match self.unanswered.iter_mut().find(|earlier| earlier.to == sent.to) {
            Some(earlier) if *earlier == sent => append.entries.clear(),
            Some(earlier) => *earlier = sent,
            None => self.unanswered.push(sent),
        }
    }

    fn send_append(&mut self, mut append: Message, may_delay: bool) -> bool {
        let to = append.to;
        let awaited = self.awaited.get(&append.to).copied();
        self.notices.retain(|notice| notice.to != to);
        if awaited.is_some_and(|index| index <= append.commit) {
            self.awaited.remove(&to);
        }
        if may_delay && append.entries.is_empty() && awaited.is_none() {
            self.notices.push(append);
            return true;
        }
        if !append.entries.is_empty() {
            self.strip_if_repeated(&mut append);
        }
        self.send(to, Body::Raft(append))
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.notices.shrink_to_fit();
        self.unanswered.shrink_to_fit();
        if self.awaited.is_empty() {
            // An empty map keeps its last node.
            self.awaited = BTreeMap::new();
        }
    }

    pub(crate) fn has_notices(&self) -> bool {
        !self.notices.is_empty()
    }

    pub(crate) fn send_notices(&mut self) {
        for notice in std::mem::take(&mut self.notices) {
            // If the notice is dropped, the next heartbeat carries the commit index.
            self.send(notice.to, Body::Raft(notice));
        }
    }
}
