//! The leader's changes to a group's membership and metadata. One is in flight at a time, so each
//! is decided on the current state.

use seawall::raft::raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};
use seawall::raft::{Node, NodeResult};

use super::led_group::LedGroup;
use crate::context::telemetry::event;
use crate::identity::{Action, IdentityEvent};
use crate::mailbox::reads::NO_TIMEOUT;
use crate::network::Source;
use crate::util::hooks::{self, Moment};
use crate::wire::cluster_id::ClusterId;
use crate::wire::envelope::Payload;
use crate::wire::metadata::{Control, StoredAddress};
use crate::wire::registry::RegistryChange;
use crate::wire::starts::Start;

pub(crate) struct Controller {
    /// The last index that may hold a membership or metadata change: that of the last change
    /// proposed here, or at first the end of the log, which may have changes of earlier leaders.
    last_change: u64,
    /// The value of `Network::generation`, which counts changes of addresses and versions, when the
    /// metadata was last found up to date.
    reviewed: Option<u64>,
    last_comparison: Comparison,
    /// The starts of the hosts that had diverged when that comparison was proposed.
    judged_starts: Vec<Start>,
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
            judged_starts: Vec::new(),
        }
    }

    pub(super) fn last_change(&self) -> u64 {
        self.last_change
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
        self.propose_conf_change(node, member, kind, Vec::new())
    }

    /// The change is a configuration change that adds the leader, which is a voter already. Raft
    /// then allows one such change at a time, and no campaign before a committed one is applied.
    fn change_registry(&mut self, node: &mut Node, change: &RegistryChange) -> NodeResult<()> {
        event!(debug, "proposing a registry change", group = node.group(), change = format!("{change:?}"));
        self.propose_conf_change(node, node.id(), ConfChangeType::AddNode, change.encode())
    }

    #[allow(clippy::useless_conversion)] // The field types differ between raft's codecs.
    fn propose_conf_change(
        &mut self,
        node: &mut Node,
        member: u64,
        kind: ConfChangeType,
        context: Vec<u8>,
    ) -> NodeResult<()> {
        let mut single = ConfChangeSingle::default();
        single.node_id = member;
        single.set_change_type(kind);
        let mut change = ConfChangeV2::default();
        change.set_context(context.into());
        change.set_changes(vec![single].into());
        self.last_change = node.propose_conf_change(change, NO_TIMEOUT)?.position().0;
        hooks::reach(node.group(), Moment::ChangeProposed);
        self.reviewed = None;
        Ok(())
    }

    /// Proposes the entries that bring the group's replicated metadata up to date: the cluster id,
    /// the lowest application version, the members' addresses, and the registry.
    pub(super) fn update_metadata(&mut self, group: &mut LedGroup<'_>) {
        if self.is_settled(group) && self.propose_updates(group).is_err() {
            self.reviewed = None;
        }
    }

    fn propose_updates(&mut self, group: &mut LedGroup<'_>) -> NodeResult<()> {
        if group.has_foreign_addresses {
            // The members use the stored addresses again once a new history has begun.
            let mut members = group.metadata.addresses.keys();
            return members.try_for_each(|member| self.propose(group.node, Control::RemoveAddress(*member)));
        }
        if group.metadata.cluster_id.is_none() {
            // The group was stored without one, and an operator has recovered it.
            return self.propose(group.node, Control::SetClusterId(ClusterId::random()));
        }
        let generation = group.network.generation();
        if self.reviewed.replace(generation) != Some(generation) {
            missing_updates(group).into_iter().try_for_each(|control| self.propose(group.node, control))?;
        }
        self.update_registry(group)
    }

    fn update_registry(&mut self, group: &mut LedGroup<'_>) -> NodeResult<()> {
        if !group.identity.may_change_registry() || !group.node.is_leader() {
            return Ok(());
        }
        let peers = group.peer_facts();
        match group.tell_identity(IdentityEvent::MayPropose { peers: &peers }) {
            Some(Action::Propose(change)) => self.change_registry(group.node, &change),
            _ => Ok(()),
        }
    }

    /// Starts a digest comparison if one is due and the log has grown since the last. It starts one
    /// at once if a diverged peer has restarted, because that may have corrected its state.
    pub(crate) fn compare_digests(&mut self, group: &mut LedGroup<'_>) {
        let settings = &group.network.context().settings;
        let Comparison { tick, index } = self.last_comparison;
        let is_due = settings.ticks(group.now - tick) >= settings.digest_interval && group.applied > index;
        let starts = starts_of_outvoted_peers(group);
        let has_restarted = starts.iter().any(|start| !self.judged_starts.contains(start));
        if !is_due && !has_restarted {
            return;
        }
        let compare = Payload::Control(Control::CompareDigests).encode();
        if let Ok(entry) = group.node.propose(compare, NO_TIMEOUT) {
            self.last_comparison = Comparison { tick: group.now, index: entry.position().0 };
            self.judged_starts = starts;
        }
    }
}

fn starts_of_outvoted_peers(group: &LedGroup<'_>) -> Vec<Start> {
    let incarnations = &group.network.context().incarnations;
    let view = group.mailbox.view().borrow();
    let outvoted = view.members().filter(|member| *member != group.node.id() && (group.is_outvoted)(*member));
    outvoted.filter_map(|member| incarnations.remembered(member)).collect()
}

fn missing_updates(group: &LedGroup<'_>) -> Vec<Control> {
    let LedGroup { network, metadata, .. } = group;
    let mut updates = Vec::new();
    let conf = group.node.conf_state();
    let members = [conf.voters, conf.learners, conf.voters_outgoing].concat();
    let versions: Vec<_> = members.iter().filter_map(|id| network.application_version(*id)).collect();
    let are_all_known = versions.len() == members.len();
    let lowest = versions.into_iter().min().unwrap_or(0);
    if lowest < metadata.lowest_version || (lowest > metadata.lowest_version && are_all_known) {
        updates.push(Control::SetLowestVersion(lowest));
    }
    for &member in &members {
        let Some((address, source)) = network.sourced_address(member) else { continue };
        let is_update = match metadata.addresses.get(&member) {
            None => false,
            Some(stored) if stored.address == address => continue,
            Some(_) if source == Source::Set => true,
            // The member has answered at an operator's address, which it need not advertise.
            Some(stored) if source == Source::Introduced && network.error(member).is_none() => {
                stored.is_update
            }
            // The member has moved since the address was stored.
            Some(stored) if network.confirmed_address(member).as_ref() == Some(&address) => stored.is_update,
            Some(_) => continue,
        };
        updates.push(Control::SetAddress(member, StoredAddress { address, is_update }));
    }
    let removed = metadata.addresses.keys().filter(|member| !members.contains(member));
    updates.extend(removed.map(|member| Control::RemoveAddress(*member)));
    updates
}
