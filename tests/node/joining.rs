//! How a leader asks for the snapshot that a new member needs. The rules for that member are in
//! `tests/ways_in/joining.rs`.

use std::assert_matches;

use raft::eraftpb::{ConfChangeType, ConfChangeV2};
use seawall_test_support::node::{Group, Member, SOON, change};

/// Three members with some entries, and node 4, which joins as a learner.
fn three_and_a_newcomer() -> Group {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    for n in 0..10_u8 {
        let _open = group.propose(1, &[n]);
    }
    group.settle();
    group.members.insert(4, Member::new(4, &[], &[]));
    changed(&mut group, change(4, ConfChangeType::AddLearnerNode));
    group
}

fn changed(group: &mut Group, change: ConfChangeV2) {
    let open = group.node(1).propose_conf_change(change, SOON).unwrap();
    group.settle();
    assert_matches!(open.outcome(), Some(Ok(_)));
}

fn tick(group: &mut Group) {
    for _ in 0..10 {
        group.tick();
    }
}

fn save(group: &mut Group) {
    let applied = group.node(1).status().applied;
    let data = group.member(1).snapshot_data();
    group.node(1).save_snapshot(applied, data).unwrap();
}

#[test]
fn leader_reports_wanted_snapshot() {
    let mut group = three_and_a_newcomer();
    let wanted = |group: &mut Group| {
        tick(group);
        group.node(1).tick().unwrap();
        group.node(1).drive().unwrap().wanted_snapshot
    };
    // The request repeats until a snapshot is saved, even in an idle group.
    let change = group.node(1).conf_state_index();
    assert_eq!([wanted(&mut group), wanted(&mut group)], [Some(change); 2]);
    assert_eq!(group.node(1).drive().unwrap().wanted_snapshot, None);
    save(&mut group);
    assert_eq!(wanted(&mut group), None);
    assert_eq!(group.commands(4), group.commands(1));
}
