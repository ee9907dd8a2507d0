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

use std::sync::Arc;

use seawall::raft::raft::eraftpb::{Message, MessageType};

use super::heartbeat_backoff::{HeartbeatBackoff, RepeatBudget};
use crate::identity::Stamps;
use crate::network::Network;
use crate::util::fork::EntryId;
use crate::util::hooks::{self, Moment};
use crate::wire::frame::{Body, Frame};
use crate::wire::heartbeat::{Heartbeat, HeartbeatKind};
use crate::wire::registration::Registration;
use crate::wire::stamp::{Addressee, FrameSender, ReplicaId, Stamp};

pub(crate) struct Outbox {
    network: Arc<Network>,
    group: u64,
    stamps: Stamps,
    /// One for each peer, or none while the group is quiescent.
    links: Vec<PeerLink>,
    backoff: HeartbeatBackoff,
}

/// The state of the messages to one peer. It is in one place because every command touches all of
/// it, and a host with many groups finds none of it in the CPU cache.
struct PeerLink {
    peer: u64,
    addressee: Addressee,
    /// The peer's replica, if the registry names both it and this one.
    registered: Option<ReplicaId>,
    notice: Option<Notice>,
    /// The index of the follower's last forwarded command, until it is told that this is committed.
    awaited: Option<u64>,
    /// Whether the follower has acknowledged an append since its last heartbeat was due.
    has_acknowledged: bool,
    /// The last append with entries, until the follower answers.
    unanswered: Option<SentAppend>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct SentAppend {
    term: u64,
    previous_index: u64,
}

/// An append without entries, in a fraction of the memory of a [`Message`].
#[derive(Clone, Copy)]
struct Notice {
    from: u64,
    term: u64,
    previous: EntryId,
    commit: u64,
}

impl Notice {
    fn of(append: &Message) -> Notice {
        let previous = EntryId { term: append.log_term, index: append.index };
        let notice = Notice { from: append.from, term: append.term, previous, commit: append.commit };
        debug_assert_eq!(notice.to_message(append.to), *append);
        notice
    }

    fn to_message(self, to: u64) -> Message {
        let mut append = Message::default();
        append.set_msg_type(MessageType::MsgAppend);
        append.from = self.from;
        append.to = to;
        append.term = self.term;
        append.log_term = self.previous.term;
        append.index = self.previous.index;
        append.commit = self.commit;
        append
    }
}

impl Outbox {
    pub(crate) fn new(network: Arc<Network>, group: u64, stamps: Stamps) -> Outbox {
        Outbox { network, group, stamps, links: Vec::new(), backoff: HeartbeatBackoff::default() }
    }

    pub(crate) fn set_peers(&mut self, peers: &[u64]) {
        self.send_notices();
        self.links.retain(|link| peers.contains(&link.peer));
        for &peer in peers {
            if self.link(peer).is_none() {
                self.links.reserve_exact(1);
                self.links.push(PeerLink {
                    peer,
                    addressee: self.stamps.for_member(peer).to,
                    registered: self.stamps.registered_peer(peer),
                    notice: None,
                    awaited: None,
                    has_acknowledged: false,
                    unanswered: None,
                });
            }
        }
    }

    /// Frees the links of a quiescent group, unless one has something to remember.
    pub(crate) fn free_links(&mut self) {
        let is_idle =
            |link: &PeerLink| link.notice.is_none() && link.awaited.is_none() && link.unanswered.is_none();
        if self.links.iter().all(is_idle) {
            self.links = Vec::new();
        }
    }

    /// Undoes [`Outbox::free_links`].
    pub(crate) fn restore_links(&mut self, peers: &[u64]) {
        if self.links.is_empty() {
            self.set_peers(peers);
        }
    }

    fn link(&self, peer: u64) -> Option<&PeerLink> {
        self.links.iter().find(|link| link.peer == peer)
    }

    fn link_mut(&mut self, peer: u64) -> Option<&mut PeerLink> {
        self.links.iter_mut().find(|link| link.peer == peer)
    }

    pub(crate) fn set_stamps(&mut self, stamps: Stamps) {
        // A held notice was made for the replica that was registered then.
        self.send_notices();
        for link in &mut self.links {
            link.addressee = stamps.for_member(link.peer).to;
            link.registered = stamps.registered_peer(link.peer);
        }
        self.stamps = stamps;
    }

    /// Whether a frame is from a peer's registered replica to this one, which is registered too.
    pub(crate) fn is_between_registered(&self, sender: FrameSender) -> bool {
        let registered = self.link(sender.member).and_then(|link| link.registered);
        registered.is_some_and(|replica| sender.stamp == self.stamps.expected_from(replica))
    }

    pub(crate) fn stamp_for(&self, member: u64) -> Stamp {
        match self.link(member) {
            Some(link) => Stamp { to: link.addressee, ..self.stamps.unaddressed() },
            None => self.stamps.for_member(member),
        }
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
        if let Some(link) = self.link_mut(follower) {
            link.awaited = Some(index);
        }
    }

    /// Takes a heartbeat that is due. Returns whether to pass it to [`Outbox::send_message`].
    pub(super) fn admit_heartbeat(&mut self, follower: u64, budget: &mut RepeatBudget) -> bool {
        // A heartbeat that is left out gets no answer.
        self.link(follower).is_some_and(|link| link.has_acknowledged) || self.backoff.admit(follower, budget)
    }

    /// Records that any frame of a peer has arrived.
    pub(crate) fn record_answer(&mut self, peer: u64) {
        self.backoff.record_answer(peer);
    }

    pub(crate) fn leader_changed(&mut self) {
        self.backoff = HeartbeatBackoff::default();
    }

    /// Takes a follower's answer to an append.
    pub(crate) fn record_response(&mut self, response: &Message) {
        if let Some(link) = self.link_mut(response.from) {
            link.unanswered = None;
            link.has_acknowledged |= !response.reject;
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
                let has_heard =
                    self.link_mut(to).is_some_and(|link| std::mem::take(&mut link.has_acknowledged));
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

    fn send_append(&mut self, mut append: Message, may_delay: bool) -> bool {
        let to = append.to;
        if let Some(link) = self.link_mut(to) {
            let is_awaited = link.awaited.is_some();
            link.awaited.take_if(|index| *index <= append.commit);
            link.notice = None;
            if append.entries.is_empty() && may_delay && !is_awaited {
                link.notice = Some(Notice::of(&append));
                return true;
            }
            let sent = SentAppend { term: append.term, previous_index: append.index };
            if !append.entries.is_empty() && link.unanswered.replace(sent) == Some(sent) {
                append.entries.clear();
            }
        }
        self.send(to, Body::Raft(append))
    }

    pub(crate) fn has_notices(&self) -> bool {
        self.links.iter().any(|link| link.notice.is_some())
    }

    pub(crate) fn send_notices(&mut self) {
        for link in &mut self.links {
            if let Some(notice) = link.notice.take() {
                let body = Body::Raft(notice.to_message(link.peer));
                let stamp = Stamp { to: link.addressee, ..self.stamps.unaddressed() };
                // If the notice is dropped, the next heartbeat carries the commit index.
                self.network.queue(link.peer, &Frame { group: self.group, stamp, body });
            }
        }
    }
}
