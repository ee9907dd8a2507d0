//! Drives the nodes of many groups: their clock, their messages, and one batch with one sync for what all of them want written.
//!
//! ```text
//!   loop:  a wakeup, an event or a tick ──> look after the groups that have something to do ──> drive_all ──> pass on what they want
//! ```
//!
//! It owns the nodes, and never waits for anything but the next thing to do.

use std::sync::Arc;
use std::time::Duration;

use seawall::raft::raft::eraftpb::{EntryType, Message, MessageType};
use seawall::raft::{Apply, Driven, Node, NodeError, NodeResult, Output, ReadId, drive_all};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::applier::Applier;
use crate::envelope::CommandHeader;
use crate::error::Error;
use crate::event::{Event, Report, Route, What};
use crate::mailbox::{Alive, Mailbox, Presence, Reader, Requests};
use crate::membership::{heir, see_to};
use crate::network::{Frame, Network, send_snapshot};
use crate::settings::Settings;
use crate::view::View;
use crate::wakeups::Wakeups;

/// Events that are handled before the nodes are driven.
const EVENTS: usize = 512;

/// Ticks after which the leader is asked again for an index to read at.
const ASK_AGAIN: u64 = 5;

/// Ticks for which a host that stops waits for others to take over.
const HAND_OVER: u64 = 30;

/// Bytes of entries after which a node may have more to hand out.
const MUCH: usize = 64 << 10;

/// For what has a deadline of its own here, in the runtime's time.
const LONG: Duration = Duration::from_secs(3600);

/// A group on this host.
pub(crate) struct Member {
    node: Node,
    mailbox: Arc<Mailbox>,
    machine: Arc<dyn Applier>,
    /// The last index that was reported to the node.
    reported: u64,
    /// The leader, and the term of its last message.
    reign: (Option<u64>, u64),
    /// The highest term of a leader's message.
    term: u64,
    since: Instant,
    asked: Vec<Asked>,
    /// Members change when this index is applied; 0 if nothing is coming.
    members_at: u64,
    refused: Option<String>,
    _alive: Alive,
    /// The last field: what is above is gone before.
    presence: Arc<Presence>,
}

/// A request for an index to read at.
struct Asked {
    /// The leader was asked again while there was no answer, and any one will do: each, and when it was made.
    requests: Vec<(ReadId, Instant)>,
    readers: Vec<Reader>,
    /// The tick at which it is asked again.
    due: u64,
}

impl Asked {
    fn has(&self, id: ReadId) -> bool {
        self.requests.iter().any(|(request, _)| *request == id)
    }
}

pub(crate) enum Control {
    Add(Box<Member>),
    /// Hand everything over, and end. The nodes are gone when there is an answer.
    Stop(oneshot::Sender<()>),
}

pub(crate) struct Driver {
    pub(crate) id: u64,
    pub(crate) settings: Settings,
    pub(crate) wakeups: Arc<Wakeups>,
    pub(crate) network: Arc<Network>,
    /// For what is to be told here later.
    pub(crate) own: mpsc::Sender<Event>,
    pub(crate) inbox: mpsc::Receiver<Event>,
    pub(crate) control: mpsc::UnboundedReceiver<Control>,
    pub(crate) places: Vec<Option<Box<Member>>>,
    /// Ticks so far.
    pub(crate) now: u64,
}

impl Member {
    /// A member of a group whose state machine has applied everything up to an index.
    pub(crate) fn new(node: Node, mailbox: &Arc<Mailbox>, machine: Arc<dyn Applier>, applied: u64) -> Self {
        Member {
            node,
            mailbox: Arc::clone(mailbox),
            machine,
            reported: applied,
            reign: (None, 0),
            term: 0,
            since: Instant::now(),
            asked: Vec::new(),
            members_at: 0,
            refused: None,
            _alive: Alive(Arc::clone(mailbox)),
            presence: Arc::new(Presence::new(mailbox)),
        }
    }

    /// Notes what the node refuses. To raft, it is like a lost message; a node that has failed says so when it is driven.
    fn note<T>(&mut self, done: NodeResult<T>) -> Option<T> {
        done.map_err(|e| self.refused = Some(e.to_string())).ok()
    }

    /// Notices who leads.
    fn look(&mut self) {
        let reign = (self.node.leader(), self.term);
        if reign == self.reign {
            return;
        }
        let (before, _) = std::mem::replace(&mut self.reign, reign);
        if reign.0.is_some() {
            self.mailbox.led_anew();
        }
        if reign.0 != before {
            self.since = Instant::now();
            self.mailbox.view().send_modify(|view| view.leader = reign.0);
        }
    }

    fn step(&mut self, message: Message) {
        let of_leader = matches!(
            message.get_msg_type(),
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot
        );
        let term = message.term;
        let done = self.node.step(message);
        if self.note(done).is_some() && of_leader {
            self.term = self.term.max(term);
        }
    }

    /// The state machine has applied everything up to here.
    fn report(&mut self, applied: u64) {
        if applied <= self.reported {
            return;
        }
        self.reported = applied;
        let done = self.node.report_applied(applied);
        self.note(done);
        if self.members_at != 0 && self.members_at <= applied {
            self.members_at = 0;
            let members = self.node.conf_state();
            self.mailbox.view().send_modify(|view| view.set_members(&members));
        }
    }

    fn hand_out(&mut self, apply: Apply) {
        let mut is_much = true;
        match &apply {
            Apply::Entries(entries) => {
                is_much = entries.iter().map(|e| e.data.len()).sum::<usize>() > MUCH;
                let change = entries.iter().rev().find(|e| e.get_entry_type() != EntryType::EntryNormal);
                self.members_at = change.map_or(self.members_at, |change| change.index);
                is_much |= change.is_some();
            }
            Apply::Snapshot(snapshot) => self.members_at = snapshot.index(),
        }
        if let Some(applied) = Arc::clone(&self.machine).apply(apply, &self.presence) {
            self.report(applied);
            // The node may have held something back until then.
            if is_much {
                self.mailbox.wakeup().send();
            }
        }
    }

    /// Asks for an index to read at. Without a leader the readers go back to where they were.
    fn ask(&mut self, readers: Vec<Reader>, now: u64) {
        // What is committed from here on need not be in the answer.
        let at = Instant::now();
        match self.node.read_index(LONG) {
            Ok(id) => {
                self.asked.push(Asked { requests: vec![(id, at)], readers, due: now + ASK_AGAIN });
            }
            Err(_) => self.mailbox.give_back(readers),
        }
    }

    /// Asks again where no answer has come in time. One that comes later is as good: the leader may be far away.
    fn ask_again(&mut self, now: u64) {
        self.asked.retain_mut(|asked| {
            asked.readers.retain(|reader| !reader.is_closed());
            !asked.readers.is_empty()
        });
        if self.asked.iter().all(|asked| asked.due > now) {
            return;
        }
        // One question for all of them.
        let (at, request) = (Instant::now(), self.node.read_index(LONG));
        let mut due: Vec<_> = self.asked.extract_if(.., |asked| asked.due <= now).collect();
        match request {
            Ok(id) => {
                for asked in &mut due {
                    asked.requests.push((id, at));
                    asked.due = now + ASK_AGAIN;
                }
                self.asked.append(&mut due);
            }
            Err(_) => due.into_iter().for_each(|asked| self.mailbox.give_back(asked.readers)),
        }
    }
}

impl Driver {
    pub(crate) async fn run(mut self) {
        let mut clock = interval(self.settings.tick);
        // Time during which this process slept does not mean that others were silent.
        clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut events, mut stopping) =
            (Vec::with_capacity(EVENTS), None::<(u64, Vec<oneshot::Sender<()>>)>);
        loop {
            let mut control = None;
            tokio::select! {
                () = self.wakeups.wait() => {}
                _ = self.inbox.recv_many(&mut events, EVENTS) => {}
                first = self.control.recv() => match first {
                    Some(first) => control = Some(first),
                    None => return,
                },
                _ = clock.tick() => self.tick(),
            }
            // Clients whose answers have just come propose again: with their turn first, one sync serves all of them.
            tokio::task::yield_now().await;
            // Whoever speaks of a group has added it before: so what is to be added comes before the events.
            while let Some(next) = control.take().or_else(|| self.control.try_recv().ok()) {
                match next {
                    Control::Add(member) => self.add(member),
                    Control::Stop(done) => {
                        let (_, waiting) = stopping.get_or_insert_with(|| {
                            self.hand_everything_over();
                            (self.now + HAND_OVER, Vec::new())
                        });
                        waiting.push(done);
                    }
                }
            }
            events.drain(..).for_each(|event| self.handle(event));
            self.turn();
            if stopping.as_ref().is_some_and(|(until, _)| *until <= self.now || self.may_stop()) {
                break;
            }
        }
        for member in self.places.drain(..).flatten() {
            member.mailbox.end(&Error::Stopped { group: member.mailbox.group() });
        }
        // Whoever asked may be gone.
        for done in stopping.into_iter().flat_map(|(_, waiting)| waiting) {
            let _is_heard = done.send(());
        }
    }

    fn add(&mut self, member: Box<Member>) {
        let place = member.mailbox.wakeup().place();
        if self.places.len() <= place {
            self.places.resize_with(place + 1, || None);
        }
        // It may have sent before, when there was nobody to look after.
        member.mailbox.wakeup().clear();
        member.mailbox.wakeup().send();
        if let Some(free) = self.places.get_mut(place) {
            *free = Some(member);
        }
    }

    fn tick(&mut self) {
        self.now += 1;
        let now = self.now;
        for member in self.places.iter_mut().flatten() {
            let done = member.node.tick();
            member.note(done);
            member.mailbox.tick(now);
            member.ask_again(now);
            member.mailbox.wakeup().send();
        }
    }

    fn handle(&mut self, Event { place, what }: Event) {
        let Some(member) = self.places.get_mut(place).and_then(Option::as_mut) else { return };
        let group = member.mailbox.group();
        member.mailbox.wakeup().send();
        match what {
            What::Message(message) => member.step(*message),
            What::Command { from, entry } => {
                // What the state machines could not read must not get into the log.
                let Some((CommandHeader { session, number, .. }, _)) = CommandHeader::split(&entry) else {
                    return;
                };
                if let Err(e) = member.node.propose(entry, LONG) {
                    let never = is_final(&e).then(|| e.to_string());
                    self.network.send(from, Frame::NotTaken { group, session, number, never });
                }
            }
            What::NotTaken { session, number, never: None } => {
                member.mailbox.was_not_sent(session, number, Some(self.now + 1));
            }
            What::NotTaken { session, number, never: Some(why) } => {
                member.mailbox.refuse(session, number, Error::Refused { group, why });
            }
            What::Goal { goal, reply } => {
                let id = goal.encode().1;
                reply(see_to(&mut member.node, goal, self.network.address(id).is_some()));
            }
            What::Receive { message, reply } => {
                let receiving = member.node.receive_snapshot(*message);
                // The connection may be gone.
                drop(reply.send(receiving.map_err(|e| e.to_string())));
            }
            What::SnapshotSent { to, delivered } => {
                let done = member.node.report_snapshot(to, delivered);
                member.note(done);
            }
            What::Unreachable { to } => {
                let done = member.node.report_unreachable(to);
                member.note(done);
            }
            What::Report { reply } => {
                let (node, refused) = (member.node.status(), member.refused.clone());
                drop(reply.send(Report { node, since: member.since, refused }));
            }
        }
    }

    /// Looks after the groups that have something to do.
    fn turn(&mut self) {
        let sent = self.wakeups.take_sent();
        let places = &mut self.places;
        let mut members: Vec<_> =
            sent.into_iter().filter_map(|place| places.get_mut(place).and_then(Option::take)).collect();
        for member in &mut members {
            member.mailbox.wakeup().clear();
            member.look();
            self.attend(member);
        }
        let Driven { outputs, failed, .. } = drive_all(members.iter_mut().map(|member| &mut member.node));
        let mut outputs = outputs.into_iter().peekable();
        for mut member in members {
            // They come in the order of the nodes.
            if let Some(out) = outputs.next_if(|out| out.group == member.mailbox.group()) {
                self.pass_on(&mut member, out);
            }
            member.look();
            if let Some((group, e)) = failed.iter().find(|(group, _)| *group == member.mailbox.group()) {
                member.mailbox.end(&Error::Failed { group: *group, why: e.to_string() });
            }
            let place = member.mailbox.wakeup().place();
            if let Some(free) = self.places.get_mut(place).filter(|_| !member.mailbox.has_ended()) {
                *free = Some(member);
            }
        }
    }

    /// Does what handles and state machine have left in the mailbox.
    fn attend(&self, member: &mut Member) {
        let (leader, group) = (member.node.leader(), member.mailbox.group());
        let Requests { applied, save, saved, readers, session, commands } =
            member.mailbox.take_requests(self.now, leader, self.id);
        member.report(applied);
        if let Some((index, reply)) = save {
            // Without a writer, the state machine knows that there is nothing to save now.
            if let Ok(writer) = member.node.snapshot_writer(index) {
                drop(reply.send(writer));
            }
        }
        let keep = self.settings.keep();
        if let Some(index) = saved.filter(|index| *index > keep) {
            let done = member.node.compact(index - keep);
            member.note(done);
        }
        if !readers.is_empty() {
            member.ask(readers, self.now);
        }
        let Some(leader) = leader else { return };
        for (number, entry) in commands {
            if leader != self.id {
                if !self.network.send(leader, Frame::Command { group, entry }) {
                    member.mailbox.was_not_sent(session, number, None);
                }
                continue;
            }
            match member.node.propose(entry, LONG) {
                Ok(_) => {}
                Err(e) if is_final(&e) => {
                    member.mailbox.refuse(session, number, Error::Refused { group, why: e.to_string() });
                }
                Err(_) => member.mailbox.was_not_sent(session, number, None),
            }
        }
    }

    fn pass_on(&self, member: &mut Member, out: Output) {
        let group = out.group;
        for message in out.messages {
            let (to, kind) = (message.to, message.get_msg_type());
            let sent = self.network.send(to, Frame::Message { group, message: Box::new(message) });
            if !sent && kind == MessageType::MsgAppend {
                let done = member.node.report_unreachable(to);
                member.note(done);
            }
        }
        for snapshot in out.snapshots {
            let route = Route { driver: self.own.clone(), place: member.mailbox.wakeup().place() };
            send_snapshot(&self.network, route, group, snapshot);
        }
        out.apply.into_iter().for_each(|apply| member.hand_out(apply));
        for (id, index) in out.reads {
            for Asked { requests, readers, .. } in member.asked.extract_if(.., |asked| asked.has(id)) {
                if let Some((_, at)) = requests.into_iter().find(|(request, _)| *request == id) {
                    member.mailbox.may_read_at(index, at, readers);
                }
            }
        }
        for (id, _) in out.failed_reads {
            for asked in member.asked.extract_if(.., |asked| asked.has(id)) {
                member.mailbox.give_back(asked.readers);
            }
        }
        if out.wanted_snapshot.is_some() {
            Arc::clone(&member.machine).save_soon(&member.presence);
        }
        if out.removed {
            member.mailbox.end(&Error::Removed { group });
        }
    }

    fn hand_everything_over(&mut self) {
        for member in self.places.iter_mut().flatten() {
            member.mailbox.close();
            if let Some(heir) = heir(&member.node).filter(|_| member.node.is_leader()) {
                let done = member.node.transfer_leader(heir);
                member.note(done);
            }
            member.mailbox.wakeup().send();
        }
    }

    /// Whether nobody here waits for anything, and others lead where they can.
    fn may_stop(&self) -> bool {
        let is_free = |m: &Member| m.mailbox.is_idle() && !(m.node.is_leader() && heir(&m.node).is_some());
        self.places.iter().flatten().all(|member| is_free(member))
    }
}

/// The view of a group before anything has happened.
pub(crate) fn first_view(node: &Node) -> View {
    let mut view = View::default();
    view.set_members(&node.conf_state());
    view
}

/// Whether a command would be refused by every leader, again and again.
fn is_final(e: &NodeError) -> bool {
    matches!(e, NodeError::EntryTooLarge { .. })
}
