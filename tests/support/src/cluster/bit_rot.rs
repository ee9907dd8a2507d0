//! Bit rot: flipped bits in sealed segments and in snapshots, which last until their file is freed.
//!
//! The flips are applied on read, so that the simulation's own checks can see the true bytes. In
//! half of the episodes only committed entries of one process rot, and the nodes must repair them.
//! In the others every copy may rot, so only safety is checked until the bytes return at the end.

use raft::eraftpb::{Message, MessageType};
use raft::{GetEntriesContext, Storage as _};
use seawall::io::sim::CrashStyle;
use seawall::raft::{Node, NodeError, RepairMessage};

use super::events::{Checked, Event, Kind, Violation};
use super::faults::End;
use super::nodes::Cluster;
use super::read_faults::places_of_entry;

/// Which processes suffer from bit rot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rot {
    Nowhere,
    Only(u64),
    Everywhere,
}

/// Wraps a repair message for the network, in a type that nodes never send.
pub fn wrap(repair: &RepairMessage) -> Message {
    let mut message = Message::default();
    message.set_msg_type(MessageType::MsgHup);
    (message.from, message.to, message.context) = (repair.sender(), repair.to(), repair.encode().into());
    message
}

impl Cluster {
    /// Corrupts an entry or the snapshot of a group, and sometimes scrubs or restarts afterwards.
    pub(super) fn rot(&mut self, id: u64, group: u64) -> Checked {
        let id = if let Rot::Only(victim) = self.rot { victim } else { id };
        let (is_committed_only, mut rng) = (self.rot != Rot::Everywhere, self.rng.clone());
        if self.faulty.may_fail(id) || self.is_hung(id) || self.processes[&id].read_faults.group().is_some() {
            return Ok(());
        }
        let Some(replica) = self.replica(id, group) else { return Ok(()) };
        let (status, storage) = (replica.node.status(), replica.node.storage().clone());
        // A snapshot that is about to be loaded is left alone.
        let snapshot = storage.recovered().snapshot.filter(|(index, _)| *index <= replica.machine.index);
        let (process, log) = (&self.processes[&id], storage.log());
        let mut places = Vec::new();
        if let Some((index, _)) = snapshot.filter(|_| rng.below(4) == 0) {
            let files =
                process.disk.files().into_iter().filter_map(|name| Some(name.rsplit('/').next()?.to_owned()));
            places.extend(
                files
                    .filter(|name| name.starts_with(&format!("{group:016x}-{index:016x}")))
                    .map(|name| (name, 20 + rng.below(110))),
            );
            self.promises.entry((id, group)).or_default().lost_snapshot();
        } else {
            let last = if is_committed_only { status.commit } else { status.last };
            let index = status.first + rng.below((last + 1).saturating_sub(status.first).max(1));
            let has_footer = |name: &str| {
                let mut readers =
                    log.wal().segments().into_iter().filter_map(|s| log.wal().segment_reader(s.id).ok());
                // A footer that a killed process has left in the page cache may still be lost.
                readers.any(|segment| segment.file_name() == name && segment.summary().is_some())
                    && process.disk.crash(CrashStyle::LoseAll).contents(name) == process.disk.contents(name)
            };
            // In the payload, or in the header before it.
            let back = [0, 0, 40][rng.below(3) as usize];
            let all = if index <= last { places_of_entry(&process.disk, &storage, index) } else { vec![] };
            places.extend(
                all.into_iter().filter(|(name, _)| has_footer(name)).map(|(name, at)| (name, at - back)),
            );
        }
        if places.is_empty() {
            return Ok(());
        }
        process.read_faults.rot.lock().extend(places);
        self.tally.bits_flipped += 1;
        self.note(Event::Ails { node: id, group, what: "bit rot".to_owned() });
        match rng.below(3) {
            0 => self.replace(id, group),
            _ => log.scrub().map(drop).or_else(|e| self.failed(id, &e.into())),
        }
    }

    pub(super) fn hand_in_repair(&mut self, group: u64, message: &Message) -> Checked {
        let Some(replica) = self.replica(message.to, group) else { return Ok(()) };
        let before = replica.node.status().repaired;
        let stepped = replica.node.step_repair(RepairMessage::decode(&message.context).unwrap());
        self.tally.entries_repaired += replica.node.status().repaired - before;
        match stepped {
            Err(e @ NodeError::Storage(seawall::raft::Error::WrongReplacement { .. })) => {
                Err(Violation::new(Kind::LogMatching, format!("node {}: {e}", message.to)))
            }
            stepped => stepped.or_else(|e| self.failed(message.to, &e)),
        }
    }

    /// Restores the flipped bits, unless the nodes must cope with them. Membership changes can
    /// leave the victim with the only copy of an entry, which it must then report as lost, or with
    /// the only copy of a snapshot, which it reads again at its next start.
    pub(super) fn end_rot(&mut self) -> Checked {
        let nodes = || {
            let running = self.processes.values().filter_map(|p| p.running.as_ref());
            running.flat_map(|r| r.replicas.values()).map(|r| &r.node)
        };
        let has_lost_entry = nodes().any(|node| node.status().corrupt.iter().any(|entry| entry.is_lost));
        let stranded = nodes()
            .find(|node| node.status().awaits_snapshot && !nodes().any(|peer| can_supply(peer, node)))
            .map(Node::id);
        if self.rot == Rot::Everywhere || has_lost_entry || stranded.is_some() {
            self.processes.values().for_each(|process| process.read_faults.rot.lock().clear());
        }
        stranded.map_or(Ok(()), |id| {
            self.down(id, End::Kill);
            self.up(id)
        })
    }

    /// Whether a group rightly waits for an entry that a node names as lost. Flipped bits cannot
    /// return to a corrupt segment that was deleted on a full disk. That must have happened to
    /// every member's copy, and the voters that never had the entry must not be a quorum.
    pub(super) fn has_lost_entry_for_good(&self, group: u64) -> bool {
        let node_of = |id: &u64| Some(&self.processes[id].running.as_ref()?.replicas.get(&group)?.node);
        let is_gone = |node: &Node, index: u64, term: u64| {
            let has = |id: &u64| node_of(id).is_some_and(|peer| peer.storage().term(index) == Ok(term));
            let is_destroyed = |peer: &Node| {
                let read = peer.storage().entries(index, index + 1, None, GetEntriesContext::empty(false));
                self.faulty.may_have_been_full(peer.id()) && read.is_err()
            };
            let can_help =
                |peer: &Node| peer.status().first > index || (has(&peer.id()) && !is_destroyed(peer));
            let blocks = |voters: &[u64]| {
                !voters.is_empty() && 2 * voters.iter().filter(|id| has(id)).count() >= voters.len()
            };
            let conf = node.conf_state();
            let members = conf.voters.iter().chain(&conf.learners).chain(&conf.voters_outgoing);
            !members.filter_map(node_of).any(can_help)
                && (blocks(&conf.voters) || blocks(&conf.voters_outgoing))
        };
        self.processes.keys().filter_map(node_of).any(|node| {
            node.status().corrupt.iter().any(|entry| entry.is_lost && is_gone(node, entry.index, entry.term))
        })
    }
}

/// Whether `peer` is another member that has everything which `node` has compacted.
fn can_supply(peer: &Node, node: &Node) -> bool {
    let (conf, compacted) = (node.conf_state(), node.status().first - 1);
    let is_member = [conf.voters, conf.learners, conf.voters_outgoing].concat().contains(&peer.id());
    let has_entry =
        peer.status().first > compacted || peer.storage().term(compacted) == node.storage().term(compacted);
    peer.group() == node.group() && peer.id() != node.id() && is_member && has_entry
}
