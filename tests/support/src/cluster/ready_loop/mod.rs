//! An application with its own `RawNode` and a `ReadyLoop`, as the simulation's driver.

mod app;
mod checkpoints;
mod many_groups;
mod member;
mod requests;

use std::collections::VecDeque;
use std::io::Write as _;

use raft::eraftpb::{ConfChangeV2, ConfState, EntryType, Message, MessageType};
use raft::{Config, SnapshotStatus, StateRole};
use seawall::io::sim::Rng;
use seawall::raft::{Error, GroupStorage, NodeResult, ReadyLoop, Refusal, Result, Work, slog};

use self::checkpoints::Unfinished;
use self::member::{Member, Parts};
use self::requests::Requests;
use super::driver::{Change, Driver, Handout, Pace, Proposed, ReadKey, Status};
use super::events::{Kind, Violation};
use super::members::sorted;
use super::network::Envelope;
use super::plan::{LoopPlan, Style, pick};

pub use self::app::App;
pub use self::member::GUIDE;

/// The key that the application adds to the loop's writes.
const KEY: &[u8] = b"key";

pub struct LoopDriver {
    member: Member,
    plan: LoopPlan,
    rng: Rng,
    /// The work that the state machine has not done yet.
    backlog: VecDeque<Work>,
    unfinished: Option<Unfinished>,
    /// Whether the application fails before it can answer the next request for a checkpoint.
    drops_next_checkpoint: bool,
    /// The value of [`KEY`] that the log must have once the loop is idle.
    key: Option<Vec<u8>>,
    requests: Requests,
    /// The highest first index that a checkpoint has asked for.
    wanted_first: u64,
    /// The number of restores when this member requested a snapshot, which it has not got yet.
    requested_at: Option<u64>,
    has_waker: bool,
    has_had_stray_heartbeat: bool,
    has_failed: bool,
}

/// The mistake of starting a database as a state machine in memory, or the reverse.
fn refuse_the_other_start(config: &Config, storage: &GroupStorage, app: &App) {
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let started = match app.is_database() {
        true => ReadyLoop::start(config, storage.clone(), &logger),
        false => ReadyLoop::start_durable(config, storage.clone(), &logger, &app.position()),
    };
    assert!(started.is_err(), "the wrong kind of start was accepted");
}

impl LoopDriver {
    pub fn start(id: u64, plan: &LoopPlan, storage: GroupStorage, app: App, seed: u64) -> Result<LoopDriver> {
        let config = Config { id, applied: app.machine().index, ..plan.config.clone() };
        let key = storage.log().get(storage.id(), KEY)?;
        refuse_the_other_start(&config, &storage, &app);
        let snapshot_size = app.stored_snapshot_size();
        let mut member = Member::start(&config, storage.clone(), app)?;
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        assert!(ReadyLoop::start(&config, storage, &logger).is_err(), "a second loop has started");
        member.parts().ready_loop.checkpoint_every(plan.checkpoint_every);
        Ok(LoopDriver {
            member,
            plan: plan.clone(),
            rng: Rng::new(seed),
            backlog: VecDeque::new(),
            unfinished: None,
            drops_next_checkpoint: false,
            key,
            wanted_first: 0,
            requests: Requests::new(plan.checkpoint_every, snapshot_size),
            requested_at: None,
            has_waker: false,
            has_had_stray_heartbeat: false,
            has_failed: false,
        })
    }

    pub fn submit_once(&mut self) {
        self.take_pieces(1, Pace::NeverWait);
    }

    pub fn take_all_without_waiting(&mut self) -> Handout {
        self.take_pieces(u64::MAX, Pace::NeverWait);
        self.take_handout()
    }

    pub fn has_backlog(&self) -> bool {
        !self.backlog.is_empty() || self.unfinished.is_some()
    }

    pub fn is_idle(&self) -> bool {
        self.member.ready_loop().is_idle(self.member.raw())
    }

    pub fn set_checkpoint_interval(&mut self, bytes: u64) {
        self.member.parts().ready_loop.checkpoint_every(bytes);
        self.requests.set_interval(bytes);
    }

    /// Lets the state machine do at most `most` pieces of work. Without `Pace::Wait` it stops
    /// before a checkpoint that waits for the disk.
    pub fn work_off(&mut self, most: u64, pace: Pace) -> Handout {
        self.work_off_backlog(most, pace);
        self.take_handout()
    }

    fn work_off_backlog(&mut self, most: u64, pace: Pace) {
        let may_checkpoint = pace == Pace::Wait || self.member.parts().app.is_database();
        if may_checkpoint && self.rng.below(4) < most {
            self.finish_checkpoint();
        }
        for _ in 0..most {
            match self.backlog.front() {
                Some(Work::Checkpoint(_)) if !may_checkpoint => break,
                Some(_) => {}
                None => break,
            }
            match self.backlog.pop_front().unwrap() {
                Work::Checkpoint(_) if std::mem::take(&mut self.drops_next_checkpoint) => {}
                Work::Checkpoint(index) => self.checkpoint_at(index),
                work => self.member.handle(work).unwrap(),
            }
        }
    }

    pub fn drop_next_checkpoint(&mut self) {
        self.drops_next_checkpoint = true;
    }

    pub fn request_snapshot(&mut self) {
        let Parts { raw, app, .. } = self.member.parts();
        if raw.request_snapshot().is_ok() {
            self.requested_at = Some(app.restores());
        }
    }

    /// Whether the loop still has to repeat a failed checkpoint, or to get a requested snapshot.
    pub fn owes_work(&mut self) -> bool {
        let awaits_snapshot = self.requested_at == Some(self.member.parts().app.restores());
        awaits_snapshot || self.must_repeat_request()
    }

    /// Raft forgets a request for a snapshot when its member campaigns.
    fn note_role(&mut self) {
        if self.member.raw().raft.state != StateRole::Follower {
            self.requested_at = None;
        }
        if self.member.raw().raft.lead_transferee.is_some() {
            self.requests.note_transfer();
        }
    }

    /// The mistake of taking a Ready beside the loop. Returns whether there was one.
    pub fn take_stray_ready(&mut self) -> bool {
        let raw = self.member.parts().raw;
        let has_ready = raw.has_ready();
        if has_ready {
            drop(raw.ready());
        }
        has_ready
    }

    /// Drives the loop after giving raft something for a Ready.
    pub fn drive_with_a_ready(&mut self) -> Handout {
        self.member.parts().raw.raft.read_states.push(raft::ReadState::default());
        self.drive(Pace::Wait)
    }

    /// Whether the loop takes Readys, which it does not after an error or during an installation.
    pub fn is_running(&self) -> bool {
        !self.has_failed && self.member.raw().snap().is_none()
    }

    pub fn write_key(&mut self) {
        let group = self.storage().id();
        let value = self.rng.draw().to_le_bytes();
        let is_deleted = self.rng.below(4) == 0;
        let ready_loop = self.member.parts().ready_loop;
        let added =
            if is_deleted { ready_loop.delete(group, KEY) } else { ready_loop.put(group, KEY, &value) };
        if added.is_ok() {
            self.key = (!is_deleted).then(|| value.to_vec());
        }
        self.note(added);
    }

    fn follows_guide(&self) -> bool {
        // The guide's code discards the answers to reads.
        self.plan.style == Style::Guide && !self.has_failed && self.member.raw().raft.read_states.is_empty()
    }

    fn note(&mut self, outcome: Result<()>) {
        if let Err(error) = outcome {
            self.member.parts().app.handout().errors.push(error.into());
        }
    }

    fn complain(&mut self, kind: Kind, what: String) {
        let what = format!("{what}: {}", self.describe());
        self.member.parts().app.handout().violations.push(Violation::new(kind, what));
    }

    /// An error of the guide's code may be that of a checkpoint, after which the loop continues.
    fn look_for_failure(&mut self) {
        self.take_pieces(1, Pace::NeverWait);
    }

    /// Takes at most `most` pieces of work. Messages and reads are handled at once.
    fn take_pieces(&mut self, most: u64, pace: Pace) {
        for _ in 0..most {
            let Parts { raw, ready_loop, .. } = self.member.parts();
            let work = if pace == Pace::Wait { ready_loop.next(raw) } else { ready_loop.try_next(raw) };
            match work {
                Ok(None) => return self.check_drained(pace),
                Ok(Some(work)) if self.has_failed => {
                    return self.complain(Kind::SentBeforeDurable, format!("{work:?} follows an error"));
                }
                Ok(Some(work)) => self.accept(work),
                Err(error) => {
                    self.has_failed = true;
                    if ready_loop.try_next(raw).is_ok() || ready_loop.is_idle(raw) {
                        self.complain(Kind::BrokenPromise, format!("the loop continues after {error}"));
                    }
                    return self.note(Err(error));
                }
            }
        }
    }

    fn accept(&mut self, work: Work) {
        let app = self.member.parts().app;
        match work {
            Work::Send(messages) => app.send(messages),
            Work::Reads(reads) => {
                let reads = reads.into_iter().map(|read| (ReadKey::Context(read.request_ctx), read.index));
                app.handout().reads.extend(reads);
            }
            mut work => {
                if let Work::Restore(snapshot) = &mut work {
                    app.load(snapshot);
                }
                self.note_changes(&work);
                self.note_for_requests(&work);
                self.backlog.push_back(work);
            }
        }
    }

    fn note_changes(&mut self, work: &Work) {
        let Work::Apply(entries) = work else { return };
        let Parts { ready_loop, app, .. } = self.member.parts();
        let mut commands = entries.iter().filter(|entry| entry.get_entry_type() == EntryType::EntryNormal);
        assert!(commands.all(|command| ready_loop.change_outcome(command).is_none()));
        for entry in entries.iter().filter(|entry| entry.get_entry_type() != EntryType::EntryNormal) {
            app.handout()
                .changes
                .push(Change { index: entry.index, outcome: ready_loop.change_outcome(entry) });
        }
    }

    /// Tells raft of the background reads that have finished since the loop's last call, as its
    /// next call would. Returns whether there were any.
    fn pass_on_finished_reads(&mut self) -> bool {
        let raw = self.member.parts().raw;
        let contexts = raw.store().take_fetched().unwrap();
        let has_finished = !contexts.is_empty();
        for context in contexts {
            raw.on_entries_fetched(context);
        }
        has_finished
    }

    /// Checks what holds once the loop has no more work.
    fn check_drained(&mut self, pace: Pace) {
        if pace == Pace::Wait && !self.is_idle() && !self.pass_on_finished_reads() {
            self.complain(Kind::BrokenPromise, "`next` has no work, but the loop is not idle".to_owned());
        }
        let raw = self.member.raw();
        if !self.is_idle() || raw.snap().is_some() {
            return;
        }
        let storage = raw.store().group();
        let stored = storage.recovered();
        let hard = raw.raft.hard_state();
        let is_stored = sorted(stored.conf_state.clone()) == sorted(self.conf_state())
            && (stored.term, stored.vote, stored.commit) == (hard.term, hard.vote, hard.commit)
            && raw.raft.raft_log.persisted == stored.last_index
            && storage.log().get(storage.id(), KEY).unwrap() == self.key;
        let applied = self.member.ready_loop().applied();
        // A member gets its own removal only when a leader has confirmed it.
        let is_leaving = raw.raft.prs().get(raw.raft.id).is_none() && applied < stored.conf_state_index;
        if !is_stored || (applied != hard.commit && !is_leaving) {
            self.complain(Kind::BrokenPromise, format!("the loop is idle, but the log has {stored:?}"));
        }
        // No checkpoint is possible below the stored change of the members.
        if !is_leaving {
            self.check_no_request_is_overdue();
        }
    }

    fn take_handout(&mut self) -> Handout {
        let Parts { raw, app, .. } = self.member.parts();
        for peer in app.take_unsent() {
            raw.report_snapshot(peer, SnapshotStatus::Failure);
        }
        std::mem::replace(app.handout(), Handout::of(raw.store().group().id()))
    }

    /// The guide's rule for direct calls: the only voter must not start an election with entries
    /// that the loop has not seen.
    fn may_start_election(&self) -> bool {
        let raft = &self.member.raw().raft;
        let is_only_voter = raft.prs().conf().voters().ids().iter().all(|id| id == raft.id);
        let has_unseen = !raft.raft_log.unstable_entries().is_empty() || raft.snap().is_some();
        let would_panic = is_only_voter && has_unseen && raft.state != StateRole::Leader;
        !self.has_failed && !would_panic
    }

    fn proposed(&self, is_accepted: bool) -> Option<Proposed> {
        let index = self.member.raw().raft.raft_log.last_index();
        is_accepted.then_some(Proposed { index, handle: None })
    }

    pub fn end_priority(&mut self) {
        self.member.parts().raw.set_priority(0);
    }

    pub fn forward_proposal(&mut self) {
        if self.member.raw().raft.state != StateRole::Leader && !self.has_failed {
            drop(self.propose(b"forwarded".to_vec()));
        }
    }

    /// Steps a heartbeat that looks like proof of a data loss.
    pub fn step_stray_heartbeat(&mut self, from: u64, term: u64) {
        // Raft panics at it in a direct call, and such calls could not refute it.
        if self.plan.calls_raw_node {
            return;
        }
        let raft = &self.member.raw().raft;
        let commit = raft.raft_log.last_index() + 1000;
        let mut heartbeat = Message { from, to: raft.id, term, commit, ..Message::default() };
        heartbeat.set_msg_type(MessageType::MsgHeartbeat);
        self.has_had_stray_heartbeat = true;
        let outcome = self.member.step(heartbeat);
        self.check_refusal(outcome);
    }

    fn step_message(&mut self, message: Message) -> Result<()> {
        // A snapshot without data stops a loop whose `step` has not admitted it.
        let lacks_data =
            message.get_msg_type() == MessageType::MsgSnapshot && message.get_snapshot().data.is_empty();
        if self.plan.calls_raw_node && !lacks_data {
            drop(self.member.parts().raw.step(message));
            return Ok(());
        }
        match self.member.step(message) {
            Err(Refusal::SnapshotWithoutData { group, index, .. }) => {
                // The refusal's advice.
                self.member.parts().app.stream_snapshots();
                return Err(Error::SnapshotNotReceived { group, index });
            }
            outcome => self.check_refusal(outcome),
        }
        Ok(())
    }

    /// Among correct peers, only timing explains a refusal. The next drive shows why a loop has
    /// stopped.
    fn check_refusal(&mut self, outcome: Result<(), Refusal>) {
        match outcome {
            Ok(())
            | Err(
                Refusal::UnknownPeer { .. }
                | Refusal::NotNow { .. }
                | Refusal::ProposalDropped { .. }
                | Refusal::Stopped(_)
                | Refusal::InvalidMessage { why: "it answers a request that has not been sent", .. },
            ) => {}
            Err(Refusal::MayHaveLostData { .. }) if self.has_had_stray_heartbeat => {}
            Err(refusal) => self.complain(Kind::Unexplained, refusal.to_string()),
        }
    }

    fn step_streamed(&mut self, envelope: Envelope, data: Vec<u8>) -> Result<()> {
        let Parts { raw, ready_loop, .. } = self.member.parts();
        let message = envelope.message;
        match raw.store().group().snapshot_receiver(&message) {
            Err(Error::SnapshotOutOfDate { .. }) => self.step_message(message)?,
            receiver => {
                let mut receiver = receiver?;
                // `finish` returns the error of a failed write.
                drop(receiver.write_all(&data));
                drop(ready_loop.step_snapshot(raw, message, receiver.finish()?));
            }
        }
        Ok(())
    }
}

impl Driver for LoopDriver {
    fn storage(&self) -> &GroupStorage {
        self.member.raw().store().group()
    }

    fn status(&self) -> Status {
        let raft = &self.member.raw().raft;
        let stored = self.storage().recovered();
        let peers = raft.prs().iter().filter(|_| raft.state == StateRole::Leader);
        Status {
            id: raft.id,
            group: self.storage().id(),
            term: raft.term,
            is_leader: raft.state == StateRole::Leader && !self.has_failed,
            commit: stored.commit,
            raft_commit: raft.raft_log.committed,
            first: stored.first_index,
            last: stored.last_index,
            handed_out: self.member.ready_loop().applied(),
            own_match: raft.prs().get(raft.id).map_or(0, |own| own.matched),
            slowest_next: peers.map(|(_, peer)| peer.next_idx).min(),
            is_installing: raft.snap().is_some(),
            has_failed: self.has_failed,
            has_lost_data: stored.forgotten.is_some(),
        }
    }

    fn conf_state(&self) -> ConfState {
        self.member.raw().raft.prs().conf().to_conf_state()
    }

    fn is_writing(&self) -> bool {
        !self.is_idle() && !self.has_failed
    }

    fn describe(&self) -> String {
        let raft = &self.member.raw().raft;
        let peers = raft.prs().iter().filter(|_| raft.state == StateRole::Leader);
        let peers: Vec<_> = peers.map(|(id, peer)| (id, peer.state, peer.matched, peer.next_idx)).collect();
        let snapshot = self.storage().recovered().snapshot;
        format!("{:?} {:?} {:?} {snapshot:?} {peers:?}", self.status(), raft.state, self.conf_state())
    }

    fn set_waker(&mut self, waker: &std::task::Waker) {
        let Parts { raw, ready_loop, .. } = self.member.parts();
        ready_loop.set_waker(raw, waker);
        self.has_waker = true;
    }

    fn drive(&mut self, pace: Pace) -> Handout {
        if !self.follows_guide() {
            let most =
                if pace == Pace::Wait { u64::MAX } else { pick(&mut self.rng, &[1, 2, u64::MAX, u64::MAX]) };
            self.take_pieces(most, pace);
            return self.take_handout();
        }
        self.work_off_backlog(u64::MAX, Pace::Wait);
        let outcome = if pace == Pace::Wait { self.member.run() } else { self.member.run_without_waiting() };
        match outcome {
            Ok(()) => self.check_drained(pace),
            Err(error) => {
                self.note(Err(error));
                self.look_for_failure();
            }
        }
        self.take_handout()
    }

    fn tick(&mut self) -> NodeResult<()> {
        if self.may_start_election() {
            // Raft's own draw does not come from the seed.
            let timeout = self.plan.config.election_tick + self.rng.below(10) as usize;
            let raw = self.member.parts().raw;
            raw.raft.set_randomized_election_timeout(timeout);
            #[cfg(raft_master)]
            if raw.raft.state == StateRole::Leader {
                raw.raft.set_max_apply_unpersisted_log_limit(self.plan.apply_ahead);
            }
            raw.tick();
            self.requests.tick();
            self.note_role();
        }
        Ok(())
    }

    fn step(&mut self, mut envelope: Envelope) -> NodeResult<()> {
        let starts_election = envelope.message.get_msg_type() == MessageType::MsgTimeoutNow;
        if self.has_failed || (self.plan.calls_raw_node && starts_election && !self.may_start_election()) {
            return Ok(());
        }
        match envelope.streamed.take() {
            Some(data) if self.member.parts().app.streams_snapshots() => {
                self.step_streamed(envelope, data)?
            }
            _ => self.step_message(envelope.message)?,
        }
        self.note_role();
        Ok(())
    }

    fn campaign(&mut self) -> NodeResult<()> {
        if !self.plan.calls_raw_node {
            let Parts { raw, ready_loop, .. } = self.member.parts();
            let outcome = ready_loop.campaign(raw);
            self.check_refusal(outcome);
        } else if self.may_start_election() && self.member.raw().raft.promotable() {
            drop(self.member.parts().raw.campaign());
        }
        self.note_role();
        Ok(())
    }

    fn transfer_leader(&mut self, to: u64) -> NodeResult<()> {
        self.member.parts().raw.transfer_leader(to);
        self.note_role();
        Ok(())
    }

    fn report_snapshot(&mut self, to: u64, was_delivered: bool) {
        if self.plan.reports_snapshots || self.plan.streams_snapshots {
            let status = if was_delivered { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
            self.member.parts().raw.report_snapshot(to, status);
        }
    }

    fn report_unreachable(&mut self, to: u64) {
        self.member.parts().raw.report_unreachable(to);
    }

    fn propose(&mut self, data: Vec<u8>) -> NodeResult<Option<Proposed>> {
        let is_accepted = match self.plan.calls_raw_node {
            true => self.member.parts().raw.propose(vec![], data).is_ok(),
            false => self.member.propose(data).is_ok(),
        };
        Ok(self.proposed(is_accepted))
    }

    fn propose_change(&mut self, change: ConfChangeV2) -> NodeResult<Option<Proposed>> {
        let Parts { raw, ready_loop, .. } = self.member.parts();
        // Only the direct call lets a leader remove itself.
        if self.plan.calls_raw_node || self.rng.below(3) == 0 {
            let outcome = raw.propose_conf_change(vec![], change);
            return Ok(self.proposed(outcome.is_ok()));
        }
        let outcome = ready_loop.propose_conf_change(raw, vec![], change);
        let appended = raw.raft.raft_log.unstable_entries().last().map(|entry| entry.get_entry_type());
        if outcome.is_ok() && appended != Some(EntryType::EntryConfChangeV2) {
            self.complain(Kind::WrongOutcome, "raft has dropped a change that the loop accepted".to_owned());
        }
        Ok(self.proposed(outcome.is_ok()))
    }

    fn read_index(&mut self) -> NodeResult<ReadKey> {
        let context = self.rng.draw().to_le_bytes().to_vec();
        self.member.parts().raw.read_index(context.clone());
        Ok(ReadKey::Context(context))
    }

    fn as_loop(&mut self) -> Option<&mut LoopDriver> {
        Some(self)
    }
}
