//! What a leader does to reach a goal.

use seawall::raft::raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};
use seawall::raft::{Node, PeerState};

use crate::admin::{Goal, Reply};

/// A learner that lacks no more entries may vote.
const CLOSE: u64 = 1000;

/// A change is asked about again and again, so nobody waits for it here.
const WITHIN: std::time::Duration = std::time::Duration::from_secs(60);

/// Does the next step towards the goal, and says whether it is reached.
pub(crate) fn see_to(node: &mut Node, goal: Goal, has_address: bool) -> Reply {
    let own = node.id();
    if !node.is_leader() {
        return Reply::Later(format!("member {own} does not lead"));
    }
    let members = node.conf_state();
    let (votes, learns) = (|id| members.voters.contains(&id), |id| members.learners.contains(&id));
    if !members.voters_outgoing.is_empty() {
        return Reply::Later("the group is between two sets of members".to_owned());
    }
    match goal {
        Goal::Member(id) if votes(id) || learns(id) => Reply::Done,
        Goal::Member(id) if !has_address => Reply::Never(format!(
            "member {own}, which leads, has no address of member {id}: give it one first"
        )),
        Goal::Member(id) => change(node, id, ConfChangeType::AddLearnerNode),
        Goal::Voter(id) if votes(id) => Reply::Done,
        Goal::Voter(id) if !learns(id) => {
            Reply::Never(format!("member {id} is not in the group: add it as a learner first"))
        }
        Goal::Voter(id) => match lacks(node, id) {
            0..=CLOSE => change(node, id, ConfChangeType::AddNode),
            entries => Reply::Later(format!("member {id} still lacks {entries} entries")),
        },
        Goal::Gone(id) if !votes(id) && !learns(id) => Reply::Done,
        Goal::Gone(id) if id == own => match heir(node) {
            Some(heir) => hand_over(node, heir),
            None => Reply::Never(format!("member {own} leads, and nobody else could")),
        },
        Goal::Gone(id) => change(node, id, ConfChangeType::RemoveNode),
        Goal::Leader(id) if id == own => Reply::Done,
        Goal::Leader(id) if !votes(id) => Reply::Never(format!("member {id} does not vote")),
        Goal::Leader(id) => hand_over(node, id),
    }
}

fn change(node: &mut Node, id: u64, kind: ConfChangeType) -> Reply {
    let mut single = ConfChangeSingle::default();
    single.node_id = id;
    single.set_change_type(kind);
    let mut change = ConfChangeV2::default();
    change.set_changes(vec![single].into());
    match node.propose_conf_change(change, WITHIN) {
        Ok(_) => Reply::Later("the change is not committed yet".to_owned()),
        Err(e) => Reply::Later(e.to_string()),
    }
}

fn hand_over(node: &mut Node, to: u64) -> Reply {
    match node.transfer_leader(to) {
        Ok(()) => Reply::Later(format!("member {to} is to lead, and does not yet")),
        Err(e) => Reply::Later(e.to_string()),
    }
}

/// Entries that a member does not have yet.
fn lacks(node: &Node, id: u64) -> u64 {
    let status = node.status();
    let has = status.peers.iter().find(|peer| peer.id == id).map_or(0, |peer| peer.matched);
    // Until it has been sent something it lacks everything.
    if has == 0 { u64::MAX } else { status.last - has.min(status.last) }
}

/// The voter that can lead soonest, if any can.
pub(crate) fn heir(node: &Node) -> Option<u64> {
    let (own, voters) = (node.id(), node.conf_state().voters);
    let peers = node.status().peers;
    let can = peers.iter().filter(|peer| peer.id != own && voters.contains(&peer.id) && peer.recent_active);
    can.filter(|peer| peer.state != PeerState::Snapshot).max_by_key(|peer| peer.matched).map(|peer| peer.id)
}
