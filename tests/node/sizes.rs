//! Whatever a node accepts is written, however large it is in the log.

use std::sync::Arc;

use raft::eraftpb::{Message, MessageType};
use seawall::Options;
use seawall::io::sim::SimDisk;
use seawall::raft::{Node, NodeConfig, NodeError, RaftOptions};
use seawall_test_support::codec::Padding;
use seawall_test_support::node::GROUP;
use seawall_test_support::raft::{conf, entry};

fn node(id: u64, voters: &[u64], wal: Options) -> Node {
    let options =
        RaftOptions::new().first_start(true).node_id(id).wal(wal.segment_size(64 << 10).threads(false));
    let log = options.open_on(Arc::new(SimDisk::new())).unwrap();
    Node::new(NodeConfig::new(id), log.create_group(GROUP, conf(voters)).unwrap()).unwrap()
}

fn apply_up_to(node: &mut Node, index: u64) {
    for _ in 0..10 {
        for apply in node.wait_durable().unwrap().apply {
            node.report_applied(apply.last().0).unwrap();
        }
    }
    assert_eq!(node.status().applied, index);
}

#[test]
fn more_empty_proposals_than_a_batch_holds_are_written() {
    let mut node = node(1, &[1], Options::new());
    node.campaign().unwrap();
    for _ in 0..5000 {
        node.propose_untracked(Vec::new()).unwrap();
    }
    apply_up_to(&mut node, 5001);
}

#[test]
fn a_follower_stores_an_append_that_its_codec_enlarges_beyond_a_batch() {
    let mut node = node(2, &[1, 2], Options::new().codec(Arc::new(Padding)));
    let mut append = Message::default();
    append.set_msg_type(MessageType::MsgAppend);
    append.from = 1;
    append.to = 2;
    append.term = 1;
    append.commit = 1000;
    append.entries = (1..=1000).map(|index| entry(index, 1)).collect();
    node.step(append).unwrap();
    apply_up_to(&mut node, 1000);
}

/// Doubles each payload.
#[derive(Debug)]
struct Twice;

impl seawall::Codec for Twice {
    fn id(&self) -> std::num::NonZeroU16 {
        std::num::NonZeroU16::new(400).unwrap()
    }

    fn encode(&self, payload: &[&[u8]], out: &mut Vec<u8>) -> bool {
        out.extend(payload.concat().repeat(2));
        true
    }

    fn decode(&self, stored: &[u8], _: usize, out: &mut Vec<u8>) -> Result<(), seawall::DecodeError> {
        out.extend_from_slice(&stored[..stored.len() / 2]);
        Ok(())
    }
}

#[test]
fn a_proposal_that_the_codec_enlarges_beyond_a_segment_is_refused() {
    let mut node = node(1, &[1], Options::new().codec(Arc::new(Twice)));
    node.campaign().unwrap();
    apply_up_to(&mut node, 1);
    assert!(matches!(node.propose_untracked(vec![7; 40_000]), Err(NodeError::EntryTooLarge { .. })));
    node.propose_untracked(vec![7; 20_000]).unwrap();
    apply_up_to(&mut node, 2);
}
