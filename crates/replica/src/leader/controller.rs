//! The leader's changes to a group's membership and metadata. One is in flight at a time, so each
//! is decided on the current state.

use std::sync::Arc;

use seawall::raft::raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};
use seawall::raft::{Node, NodeResult};

use crate::health::liveness::Liveness;
use crate::mailbox::Mailbox;
use crate::mailbox::reads::NO_TIMEOUT;
use crate::network::{Network, Source};
use crate::wire::cluster_id::ClusterId;
use crate::wire::envelope::Payload;
use crate::wire::metadata::{Control, Metadata, StoredAddress};
use crate::wire::protocol::Protocol;

/// A group as its leader sees it during one turn of the driver.
pub(crate) struct LedGroup<'a> {
    pub(crate) node: &'a mut Node,
    pub(crate) network: &'a Arc<Network>,
    pub(crate) mailbox: &'a Mailbox,
    pub(crate) metadata: &'a Metadata,
    pub(crate) liveness: &'a Liveness,
    pub(crate) applied: u64,
    pub(crate) now: u64,
}

pub(crate) struct Controller {
    /// The last index that may hold a membership or metadata change: that of the last change
    /// proposed here, or at first the end of the log, which may have changes of earlier leaders.
    last_change: u64,
    /// The value of `Network::generation`, which counts changes of addresses and versions, when the
    /// metadata was last found up to date.
    reviewed: Option<u64>,
    last_comparison: Comparison,
}

/// A comparison of digests that this leader has proposed.
#[derive(Clone, Copy)]
struct Comparison {
    tick: u64,
    index: u64,
}

impl Controller {
    pub(crate) fn new(last_index: u64, now: u64) -> Controller {
        Controller {
            last_change: last_index,
            reviewed: None,
            last_comparison: Comparison { tick: now, index: 0 },
        }
    }

    /// Whether the applied membership and metadata include every change in the log.
    pub(crate) fn is_settled(&self, group: &LedGroup<'_>) -> bool {
        group.applied >= self.last_change
    }

    pub(crate) fn propose(&mut self, node: &mut Node, control: Control) -> NodeResult<()> {
        self.last_change = node.propose(Payload::Control(control).encode(), NO_TIMEOUT)?.position().0;
        self.reviewed = None;
        Ok(())
    }

    pub(crate) fn change_membership(
        &mut self,
        node: &mut Node,
        member: u64,
        kind: ConfChangeType,
    ) -> NodeResult<()> {
        let mut single = ConfChangeSingle::default();
        single.node_id = member;
        single.set_change_type(kind);
        let mut change = ConfChangeV2::default();
        #[allow(clippy::useless_conversion)] // `RepeatedField` under one codec, `Vec` under the other
        change.set_changes(vec![single].into());
        self.last_change = node.propose_conf_change(change, NO_TIMEOUT)?.position().0;
        self.reviewed = None;
        Ok(())
    }

    /// Proposes the entries that bring the group's replicated metadata up to date: the cluster id,
    /// the lowest application version, and the members' addresses.
    pub(crate) fn update_metadata(&mut self, group: &mut LedGroup<'_>) {
        let generation = group.network.generation();
        if self.reviewed == Some(generation) || !self.is_settled(group) {
            return;
        }
        self.reviewed = Some(generation);
        for control in missing_updates(group) {
            if self.propose(group.node, control).is_err() {
                self.reviewed = None;
                return;
            }
        }
    }

    /// Starts a digest comparison if one is due and the log has grown since the last.
    pub(crate) fn compare_digests(&mut self, group: &mut LedGroup<'_>) {
        let settings = &group.network.context().settings;
        let Comparison { tick, index } = self.last_comparison;
        let is_due = settings.ticks(group.now - tick) >= settings.digest_interval && group.applied > index;
        if is_due && group.metadata.all_speak(Protocol::V2) {
            let proposed = group.node.propose(Payload::Control(Control::CompareDigests).encode(), NO_TIMEOUT);
            self.last_comparison = proposed.map_or(self.last_comparison, |entry| Comparison {
                tick: group.now,
                index: entry.position().0,
            });
        }
    }
}

fn missing_updates(group: &LedGroup<'_>) -> Vec<Control> {
    let network = group.network;
    let metadata = group.metadata;
    let mut updates = Vec::new();
    let conf = group.node.conf_state();
    let members = [conf.voters, conf.learners, conf.voters_outgoing].concat();
    let versions: Vec<_> = members.iter().filter_map(|id| network.versions(*id)).collect();
    let are_all_known = versions.len() == members.len();
    if !metadata.all_speak(Protocol::V2) {
        // A member that speaks only protocol 1 would fail on any metadata entry, so propose none
        // until all members are known to speak protocol 2.
        if !are_all_known || versions.iter().any(|versions| !versions.protocol.includes(Protocol::V2)) {
            return updates;
        }
        updates.push(Control::SetClusterId(ClusterId::random()));
    }
    let lowest = versions.iter().map(|versions| versions.application).min().unwrap_or(0);
    if lowest < metadata.lowest_version || (lowest > metadata.lowest_version && are_all_known) {
        updates.push(Control::SetLowestVersion(lowest));
    }
    for &member in &members {
        let Some((address, source)) = network.sourced_address(member) else { continue };
        let is_update = match metadata.addresses.get(&member) {
            None => false,
            Some(stored) if source == Source::Set && stored.address != address => true,
            Some(_) => continue,
        };
        updates.push(Control::SetAddress(member, StoredAddress { address, is_update }));
    }
    let removed = metadata.addresses.keys().filter(|member| !members.contains(member));
    updates.extend(removed.map(|member| Control::RemoveAddress(*member)));
    updates
}
