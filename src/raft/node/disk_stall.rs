//! A leader on a log that is stuck gives up its leadership (W15).
//!
//! A disk that hangs returns no error, and a leader's heartbeats need no disk. So it would go on leading, accept
//! proposals, and confirm none of them, while others could. A node therefore counts the ticks during which a write of its
//! log, of this group or another, has not ended and nothing else became durable either:
//!
//! ```text
//!                    NodeConfig::stuck_tick ticks without progress
//!   leads ────────────────────────────────────────────────────────> hands over to the most advanced active voter
//!     ^                                                                 │ none is active, or after an election timeout it
//!     │                                                                 v has not taken over
//!     └── campaigns, takes over: only once something is durable ──── steps down
//! ```
//!
//! * A transfer needs no disk here: raft sends the missing entries and `MsgTimeoutNow` before they are durable at the
//!   leader (Raft thesis, 10.2.1). What was acknowledged is on a quorum without it, so nothing is lost; what
//!   was only proposed may be.
//! * The only voter of a group stays its leader, also between two configurations: nobody else could lead.
//! * Reads stay right: an index of [`Node::read_index`] is confirmed by a quorum each time, and never by a lease.
//! * This needs ticks. A [`Node::drive`] that has something to write may itself wait for a stuck log, for space or for the next
//!   segment. Then there are neither ticks nor heartbeats, and the others elect a leader after an election timeout.

use ::raft::StateRole;

use super::error::NodeResult;
use super::{Node, trace};
use crate::Lsn;

/// How long the log has been without progress.
#[derive(Debug, Default)]
pub(super) struct Stuck {
    /// Everything below was durable at the last tick.
    durable: Lsn,
    ticks: usize,
    /// Leadership was offered to another member.
    handed_over: bool,
}

impl Node {
    /// Whether something waits for the log, and nothing has become durable since the last tick.
    fn is_without_progress(&self) -> bool {
        let wal = self.wal();
        wal.durable_lsn() == self.stuck.durable && wal.has_unfinished_write()
    }

    /// Whether the log has been stuck for longer than a leader may be, so that this node must not lead.
    ///
    /// A write that is not this node's counts if a call of the log has lasted for `Options::slow_sync`: it may also be one
    /// that waits for the next flush and for no disk, or the log's own marker block, which nobody waits for.
    pub(super) fn is_stuck(&self) -> bool {
        let limit = self.config.ticks_until_stuck();
        limit > 0
            && self.stuck.ticks >= limit
            && self.is_without_progress()
            && (self.persists.len() > 0 || self.wal().is_busy())
    }

    /// One tick of the clock; gives up leadership if the log is stuck.
    pub(super) fn tick_writes(&mut self) -> NodeResult<()> {
        self.stuck.ticks = if self.is_without_progress() { self.stuck.ticks.saturating_add(1) } else { 0 };
        self.stuck.durable = self.wal().durable_lsn();
        if !self.is_stuck() {
            self.stuck.handed_over = false;
        } else if self.raft.state == StateRole::Leader && !self.is_only_voter() {
            self.give_up_leadership()?;
        }
        Ok(())
    }

    fn give_up_leadership(&mut self) -> NodeResult<()> {
        if self.raft.lead_transferee.is_some() {
            return Ok(());
        }
        match self.most_advanced_voter().filter(|_| !self.stuck.handed_over) {
            Some(to) => {
                self.stuck.handed_over = true;
                trace::event!(
                    warn,
                    group = self.group,
                    node = self.config.id,
                    to = to,
                    "the log is stuck: leadership is handed over"
                );
                self.with_raft(|raft| raft.transfer_leader(to))
            }
            None => {
                trace::event!(
                    warn,
                    group = self.group,
                    node = self.config.id,
                    "the log is stuck: leadership is given up"
                );
                self.step_down()
            }
        }
    }

    /// Of the other voters that were heard from, the one with the most entries.
    fn most_advanced_voter(&self) -> Option<u64> {
        let members = self.raft.prs();
        let voters = members.conf().voters();
        members
            .iter()
            .filter(|(id, peer)| **id != self.config.id && peer.recent_active && voters.contains(**id))
            .max_by_key(|(_, peer)| peer.matched)
            .map(|(id, _)| *id)
    }
}
