//! The new calls behave as they did in the release.

use seawall::raft::raft::eraftpb::{ConfState, Message, MessageType};
use seawall::raft::raft::{Config, RawNode};
use seawall::raft::{RaftOptions, ReadyLoop, Refusal, SafeStorage, Work, slog};

fn start(dir: &std::path::Path) -> (RawNode<SafeStorage>, ReadyLoop) {
    let members = ConfState::from((vec![1], vec![]));
    let storage = RaftOptions::new().open_group(dir, 7, Some(members)).unwrap();
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    ReadyLoop::start(&Config::new(1), storage, &logger).unwrap()
}

/// Does all work, and returns the commands that were applied.
fn applied(raw: &mut RawNode<SafeStorage>, ready_loop: &mut ReadyLoop) -> Vec<u8> {
    let mut commands = Vec::new();
    while let Some(work) = ready_loop.next(raw).unwrap() {
        if let Work::Apply(entries) = work {
            entries.iter().for_each(|entry| commands.extend(&entry.data[..]));
        }
    }
    commands
}

#[test]
fn a_proposal_needs_a_leader() {
    let dir = tempfile::tempdir().unwrap();
    let (mut raw, mut ready_loop) = start(dir.path());
    let refusal = ready_loop.propose(&mut raw, vec![], b"early".to_vec());
    assert!(matches!(refusal, Err(Refusal::ProposalDropped { group: 7 })));

    ready_loop.campaign(&mut raw).unwrap();
    ready_loop.propose(&mut raw, vec![], b"x".to_vec()).unwrap();
    assert_eq!(applied(&mut raw, &mut ready_loop), b"x");
}

#[test]
fn a_refused_message_leaves_the_loop_running() {
    let dir = tempfile::tempdir().unwrap();
    let (mut raw, mut ready_loop) = start(dir.path());
    let mut message = Message::default();
    message.set_msg_type(MessageType::MsgHeartbeat);
    message.from = 2;
    message.to = 3;
    message.term = 5;
    let refusal = ready_loop.step(&mut raw, message);
    assert!(matches!(refusal, Err(Refusal::WrongNode { group: 7, to: 3, id: 1 })));

    ready_loop.campaign(&mut raw).unwrap();
    ready_loop.propose(&mut raw, vec![], b"x".to_vec()).unwrap();
    assert_eq!(applied(&mut raw, &mut ready_loop), b"x");
    assert_eq!(raw.raft.term, 1);
}
