//! Keeps the gauges of one group up to date.

use std::time::Duration;

use seawall::raft::{Node, NodeStatus};

use crate::context::telemetry::{GroupMetrics, GroupSample};
use crate::identity::Standing;
use crate::mailbox::Mailbox;
use crate::mailbox::corruption::Corruption;

/// Ticks between updates of the gauges that need the node's whole status.
const SAMPLE_TICKS: u64 = 10;

pub(super) struct Gauges {
    metrics: GroupMetrics,
    /// The tick at which they are updated next.
    sample_at: u64,
}

impl Gauges {
    pub(super) fn new(metrics: GroupMetrics) -> Gauges {
        Gauges { metrics, sample_at: 0 }
    }

    pub(super) fn set_recovering(&mut self, is_recovering: bool) {
        self.metrics.recovering.set(is_recovering);
    }

    pub(super) fn set_diverged(&mut self, is_diverged: bool) {
        self.metrics.diverged.set(is_diverged);
    }

    pub(super) fn tick(&mut self, node: &Node, mailbox: &Mailbox, apply_lag: Duration, now: u64) {
        self.metrics.leaderless.set(node.leader().is_none() && !has_left(mailbox));
        if now >= self.sample_at {
            self.sample_at = now + SAMPLE_TICKS;
            let status = node.status();
            mailbox.set_corruption(Corruption::of(&status));
            self.metrics.publish(|| sample(&status, apply_lag));
        }
    }
}

/// Whether the host has deleted its replica, and the empty one that it has opened since has not
/// been contacted. A removed member's application does that at each start, and no leader ever
/// comes. If the group really has none, its members report that.
fn has_left(mailbox: &Mailbox) -> bool {
    let context = mailbox.context();
    let Some(record) = context.incarnations.record(mailbox.group()) else { return false };
    let has_predecessor = record.standing == Standing::New && record.cluster_id.is_some();
    has_predecessor && !context.inventory.is_rebuilt(mailbox.group())
}

fn sample(status: &NodeStatus, apply_lag: Duration) -> GroupSample {
    let lags = status.peers.iter().map(|peer| status.last.saturating_sub(peer.matched));
    GroupSample {
        leader: status.leader.unwrap_or(0),
        term: status.term,
        unapplied: status.commit.saturating_sub(status.applied),
        apply_lag_seconds: apply_lag.as_secs_f64(),
        follower_lag: lags.max().unwrap_or(0),
    }
}
