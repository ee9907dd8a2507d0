//! The ways in which an application takes a checkpoint, and what each must leave in the log.

use std::io::Write as _;

use raft::{ProgressState, StateRole};
use seawall::raft::{Error, Recovered, Result, SnapshotSink, Work};

use super::LoopDriver;
use super::member::Parts;
use super::requests::Situation;
use crate::cluster::driver::{Driver as _, Handout};
use crate::cluster::events::Kind;
use crate::cluster::plan::{Style, pick};
use crate::raft::checkpoint_batch::CheckpointBatch;

/// A checkpoint that another thread is saving.
#[allow(clippy::large_enum_variant)] // there are only a few
pub enum Unfinished {
    Sink { sink: SnapshotSink, keep: u64 },
    Batch(CheckpointBatch),
}

fn saved_index(stored: &Recovered) -> u64 {
    stored.snapshot.or(stored.durably_applied).map_or(0, |(index, _)| index)
}

impl LoopDriver {
    /// Takes a checkpoint that the loop has not asked for.
    pub fn checkpoint_now(&mut self) -> Handout {
        let index = self.member.parts().app.machine().index;
        let beyond = self.member.ready_loop().applied() + 1;
        let Parts { raw, ready_loop, .. } = self.member.parts();
        if ready_loop.checkpoint(raw, beyond, b"", 0).is_ok()
            || ready_loop.checkpoint_durable(raw, beyond, 0).is_ok()
        {
            self.complain(Kind::BrokenPromise, format!("a checkpoint at {beyond} was accepted"));
        }
        // The loop repeats its request after any failed checkpoint, even this one.
        self.requests.note_refusal();
        self.checkpoint_at(index);
        self.take_handout()
    }

    pub(super) fn checkpoint_at(&mut self, index: u64) {
        self.finish_checkpoint();
        let keep = pick(&mut self.rng, &[0, 0, 5, 30, u64::MAX]);
        // Without compaction the log could not stay within its bound on space.
        let keep = if index > 60 { keep.min(30) } else { keep };
        let way = self.rng.below(3);
        let before = self.storage().recovered();
        // The compaction of an earlier checkpoint may still be waiting for buffer space.
        let pending_first = if self.is_idle() { 0 } else { self.wanted_first };
        self.wanted_first = self.wanted_first.max(index.saturating_sub(keep) + 1);
        let Parts { raw, ready_loop, app } = self.member.parts();
        let data = app.to_bytes();
        let size = if app.is_database() { 0 } else { data.len() as u64 };
        self.requests.note_attempt(index, size);
        let outcome = if app.is_database() {
            app.sync();
            ready_loop.checkpoint_durable(raw, index, keep)
        } else if way == 0 {
            let outcome = self.begin_sink(index, &data, keep);
            return self.note(outcome);
        } else if way == 1 {
            let mut batch = CheckpointBatch::new();
            let outcome = batch.add(ready_loop, index, data, keep);
            self.unfinished = Some(Unfinished::Batch(batch));
            return self.note(outcome);
        } else {
            let outcome = ready_loop.checkpoint(raw, index, data, keep);
            if outcome.is_ok() && saved_index(&self.storage().recovered()) > saved_index(&before) {
                self.requests.note_snapshot(size);
            }
            outcome
        };
        if outcome.is_ok() {
            self.check_checkpoint(&before, index, keep, pending_first);
        }
        self.note(outcome);
    }

    fn begin_sink(&mut self, index: u64, data: &[u8], keep: u64) -> Result<()> {
        if let Some(mut sink) = self.member.parts().ready_loop.snapshot_sink(index)? {
            // `finish` returns the error of a failed write.
            drop(sink.write_all(data));
            self.unfinished = Some(Unfinished::Sink { sink, keep });
        }
        Ok(())
    }

    pub(super) fn finish_checkpoint(&mut self) {
        let Some(unfinished) = self.unfinished.take() else { return };
        if std::mem::take(&mut self.drops_next_checkpoint) {
            return;
        }
        let Parts { raw, ready_loop, .. } = self.member.parts();
        let outcome = match unfinished {
            Unfinished::Batch(batch) => batch.commit().inspect(|()| self.requests.note_saved_batch()),
            Unfinished::Sink { sink, keep } => {
                let index = sink.index();
                match sink.finish() {
                    // A leader's snapshot was installed meanwhile.
                    Err(Error::SnapshotNotNewer { .. } | Error::BelowFirst { .. }) => Ok(()),
                    finished => finished.and_then(|()| ready_loop.checkpoint_durable(raw, index, keep)),
                }
            }
        };
        self.requests.note_attempt(0, self.member.parts().app.stored_snapshot_size());
        self.note(outcome);
    }

    /// The guide's code takes work that the checks of the requests do not see.
    fn sees_all_work(&self) -> bool {
        self.plan.style == Style::ApplyThread && !self.has_failed
    }

    pub(super) fn note_for_requests(&mut self, work: &Work) {
        let is_database = self.member.parts().app.is_database();
        match work {
            Work::Apply(entries) => self.requests.note_entries(entries),
            Work::Restore(snapshot) if is_database && self.plan.streams_snapshots => {
                self.requests.note_attempt(0, snapshot.data.len() as u64);
                self.requests.note_attempt(0, 0);
            }
            Work::Restore(snapshot) => self.requests.note_snapshot(snapshot.data.len() as u64),
            Work::Checkpoint(index) => {
                let raft = &self.member.raw().raft;
                let is_probed =
                    |peer: &raft::Progress| peer.state == ProgressState::Probe && peer.recent_active;
                let is_awaited =
                    raft.state == StateRole::Leader && raft.prs().iter().any(|(_, peer)| is_probed(peer));
                let situation = Situation {
                    saved_index: saved_index(&self.storage().recovered()),
                    is_awaited: is_awaited || (is_database && raft.snap().is_some()),
                };
                if !self.requests.note_request(*index, &situation) && self.sees_all_work() {
                    self.complain(
                        Kind::Waste,
                        format!("the request for a checkpoint at {index} has no reason"),
                    );
                }
            }
            Work::Send(_) | Work::Reads(_) | Work::Leader(_) => {}
        }
    }

    pub(super) fn check_no_request_is_overdue(&mut self) {
        if self.sees_all_work() && self.requests.is_overdue() {
            self.complain(
                Kind::Waste,
                "an interval has passed without a request for a checkpoint".to_owned(),
            );
        }
    }

    pub(super) fn must_repeat_request(&self) -> bool {
        self.sees_all_work() && self.requests.must_be_repeated(saved_index(&self.storage().recovered()))
    }

    /// Checks that a checkpoint was saved, and has compacted exactly what no one needs.
    fn check_checkpoint(&mut self, before: &Recovered, index: u64, keep: u64, pending_first: u64) {
        let after = self.storage().recovered();
        let raft = &self.member.raw().raft;
        let wanted = before.first_index.max(index.saturating_sub(keep) + 1);
        let peers = || raft.prs().iter().map(|(_, peer)| peer).filter(|_| raft.state == StateRole::Leader);
        let needed_next = peers().map(|peer| match peer.state {
            ProgressState::Snapshot => peer.pending_snapshot + 1,
            ProgressState::Replicate => peer.matched + 1,
            ProgressState::Probe => peer.next_idx,
        });
        let previous = saved_index(before);
        let needed = needed_next.filter(|next| *next > previous).min().unwrap_or(u64::MAX);
        let lags = peers().any(|peer| peer.matched < index || peer.state != ProgressState::Replicate);
        // A write may have to wait for buffer space, or for a database's installation.
        let is_due = self.is_idle() && raft.snap().is_none() && after.conf_state_index <= index;
        if after.first_index > wanted.min(needed).max(before.first_index).max(pending_first) {
            self.complain(
                Kind::BrokenPromise,
                format!("a checkpoint at {index} did not keep {keep} entries"),
            );
        } else if is_due && (saved_index(&after) < index || (!lags && after.first_index < wanted)) {
            self.complain(
                Kind::BrokenPromise,
                format!("a checkpoint at {index}, keeping {keep}, left {after:?}"),
            );
        }
    }
}
