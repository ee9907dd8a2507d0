//! Arbitrary messages for member 2, which the tests of both drivers share.

use proptest::prelude::*;
use raft::eraftpb::{ConfState, Entry, Message, MessageType, Snapshot};

pub fn any_message() -> impl Strategy<Value = Message> {
    let small = prop_oneof![8 => 0..12_u64, 1 => Just(u64::MAX), 1 => Just(1 << 62)];
    let numbers = proptest::collection::vec(small, 8);
    let entries = proptest::collection::vec((0..12_u64, 0..6_u64, any::<bool>()), 0..4);
    let snapshot = proptest::option::of((0..14_u64, 0..6_u64, proptest::collection::vec(0..5_u64, 0..4)));
    (0..19_i32, numbers, entries, any::<bool>(), snapshot, any::<bool>()).prop_map(
        |(kind, n, entries, reject, snapshot, in_order)| {
            let kind = [
                MessageType::MsgHup,
                MessageType::MsgBeat,
                MessageType::MsgPropose,
                MessageType::MsgAppend,
                MessageType::MsgAppendResponse,
                MessageType::MsgRequestVote,
                MessageType::MsgRequestVoteResponse,
                MessageType::MsgSnapshot,
                MessageType::MsgHeartbeat,
                MessageType::MsgHeartbeatResponse,
                MessageType::MsgUnreachable,
                MessageType::MsgSnapStatus,
                MessageType::MsgCheckQuorum,
                MessageType::MsgTransferLeader,
                MessageType::MsgTimeoutNow,
                MessageType::MsgReadIndex,
                MessageType::MsgReadIndexResp,
                MessageType::MsgRequestPreVote,
                MessageType::MsgRequestPreVoteResponse,
            ][kind as usize];
            let mut m = Message::default();
            m.set_msg_type(kind);
            m.from = n[0] % 5;
            m.to = if n[1] > 8 { 3 } else { 2 };
            m.term = n[2];
            m.index = n[3];
            m.log_term = n[4];
            m.commit = n[5];
            m.commit_term = n[6];
            m.reject_hint = n[7];
            m.reject = reject;
            let built = entries.iter().enumerate().map(|(i, (index, term, change))| {
                let index = if in_order { m.index.saturating_add(1 + i as u64) } else { *index };
                let mut e = Entry::default();
                e.index = index;
                e.term = if in_order { m.term } else { *term };
                e.data = vec![1].into();
                if *change {
                    e.set_entry_type(raft::eraftpb::EntryType::EntryConfChangeV2);
                }
                e
            });
            let built: Vec<Entry> = built.collect();
            m.set_entries(built.into());
            if let Some((index, term, voters)) = snapshot {
                let mut s = Snapshot::default();
                s.mut_metadata().index = index;
                s.mut_metadata().term = term;
                s.mut_metadata().set_conf_state(ConfState::from((voters, vec![])));
                m.set_snapshot(s);
                if kind == MessageType::MsgSnapshot {
                    m.context = b"seawall: empty state".to_vec().into();
                }
            }
            m
        },
    )
}
