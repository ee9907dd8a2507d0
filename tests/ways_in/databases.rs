//! A database installs a leader's snapshot before the log does. `own_loop` has the calls by which a
//! bare `RawNode` keeps that order.

use std::assert_matches;
use std::sync::Arc;

use raft::eraftpb::{Message, MessageType};
use seawall::io::Disk as _;
use seawall::io::sim::SimDisk;
use seawall::raft::{Error, NodeError, Refusal};
use seawall_test_support::raft::{conf, snapshot};

use crate::harness::{Cluster, GROUP, Pace, TIMEOUT, WayIn, message, options, storage_error, through};
use crate::snapshots::{LAGGING, next_streamed};

const LEADER: u64 = 1;
const VOTERS: [u64; 3] = [LEADER, 2, LAGGING];

/// A group whose leader has compacted the entries that [`LAGGING`] needs, up to the returned index.
fn left_behind(way_in: WayIn) -> (Cluster, u64) {
    let mut cluster = Cluster::with_databases(way_in, &VOTERS);
    cluster.elect(LEADER);
    cluster.commit("in every database");
    cluster.cut_off.insert(LAGGING);
    // A leader keeps the entries since its previous checkpoint.
    for command in ["before the first checkpoint", "before the second checkpoint"] {
        cluster.commit(command);
        cluster.member(LEADER).checkpoint(0).unwrap();
        cluster.run(LEADER, Pace::All);
    }
    cluster.settle();
    cluster.cut_off.clear();
    let leader = cluster.member(LEADER);
    let index = leader.app.applied;
    assert_eq!(leader.storage.recovered().first_index, index + 1);
    (cluster, index)
}

/// The application has the snapshot, which neither its database nor the log has installed.
fn installing(way_in: WayIn) -> (Cluster, u64) {
    let (mut cluster, index) = left_behind(way_in);
    cluster.member(LAGGING).app.defers_installs = true;
    for _ in 0..50 {
        cluster.pass(1);
        if cluster.member(LAGGING).app.deferred.is_some() {
            return (cluster, index);
        }
    }
    panic!("the leader sends no snapshot");
}

fn last_stored(cluster: &mut Cluster) -> u64 {
    cluster.member(LAGGING).storage.recovered().last_index
}

fn assert_catches_up(cluster: &mut Cluster) {
    cluster.member(LAGGING).app.defers_installs = false;
    assert_eq!(cluster.commit("after the snapshot"), LEADER);
    let [leader, lagging] = [LEADER, LAGGING].map(|id| cluster.databases[&id].contents());
    assert_eq!(leader.commands, lagging.commands);
    assert_eq!(
        (leader.position.index, leader.position.term),
        (lagging.position.index, lagging.position.term)
    );
    let mut voters = lagging.position.get_conf_state().voters.clone();
    voters.sort_unstable();
    assert_eq!(voters, VOTERS);
    for (id, disk) in &cluster.disks {
        let files = disk.subdir("snapshots").unwrap().list().unwrap();
        assert!(files.is_empty(), "member {id} has {files:?}");
    }
}

#[test]
fn a_database_installs_a_snapshot_before_the_log() {
    through(WayIn::DRIVERS, |way_in| {
        let (mut cluster, index) = installing(way_in);
        let before = last_stored(&mut cluster);
        assert!(before < index);
        // Meanwhile the member answers heartbeats, and starts no election.
        for _ in 0..2 * TIMEOUT {
            let mut sent = cluster.watch(2);
            sent.retain(|message| message.from == LAGGING);
            let kinds: Vec<_> = sent.iter().map(Message::get_msg_type).collect();
            assert!(kinds.contains(&MessageType::MsgHeartbeatResponse), "{kinds:?}");
            assert!(cluster.member(LAGGING).status().is_follower);
        }
        assert_eq!(last_stored(&mut cluster), before);
        let member = cluster.member(LAGGING);
        assert_eq!(member.storage.recovered().announced.unwrap().0, index);

        if let Some(node) = member.node() {
            // A node's application may have only one place for a snapshot's data, so a node refuses
            // a second snapshot. A `ReadyLoop` accepts it.
            let mut second = message(MessageType::MsgSnapshot, LEADER, LAGGING, node.term());
            second.set_snapshot(snapshot(index + 5, 1, &VOTERS));
            assert_matches!(node.step(second), Err(NodeError::NotNow { .. }));
            // This report does not say that the installation is durable.
            node.report_applied(index).unwrap();
        }
        member.run().unwrap();
        assert_eq!(member.storage.recovered().last_index, before);

        member.app.install_deferred();
        member.report_installed().unwrap();
        member.run().unwrap();
        assert!(member.storage.recovered().first_index > index);
        assert_catches_up(&mut cluster);
    });
}

#[test]
fn a_crash_before_the_database_has_installed_leaves_the_log_as_it_was() {
    through(WayIn::DRIVERS, |way_in| {
        let (mut cluster, index) = installing(way_in);
        cluster.restart(LAGGING);
        assert!(last_stored(&mut cluster) < index);
        assert_catches_up(&mut cluster);
    });
}

#[test]
fn a_start_finishes_an_installation_that_only_the_database_has() {
    through(WayIn::DRIVERS, |way_in| {
        let (mut cluster, index) = installing(way_in);
        let hard = cluster.member(LAGGING).storage.hard_state();
        cluster.member(LAGGING).app.install_deferred();
        cluster.restart(LAGGING);
        let stored = cluster.member(LAGGING).storage.recovered();
        assert_eq!((stored.first_index, stored.applied, stored.announced), (index + 1, index, None));
        assert_eq!((stored.term, stored.vote), (hard.term, hard.vote));
        cluster.restart(LAGGING);
        assert_eq!(cluster.member(LAGGING).storage.recovered(), stored, "one more start changes nothing");
        assert_catches_up(&mut cluster);
    });
}

#[test]
fn an_installation_survives_a_crash_that_loses_its_acknowledgement() {
    through(WayIn::DRIVERS, |way_in| {
        let (mut cluster, index) = installing(way_in);
        let member = cluster.member(LAGGING);
        member.app.install_deferred();
        member.report_installed().unwrap();
        member.run().unwrap();
        cluster.restart(LAGGING);
        assert_eq!(cluster.member(LAGGING).storage.recovered().first_index, index + 1);
        assert_catches_up(&mut cluster);
    });
}

/// The durably applied index is normally stored with the next write, and a snapshot must not exceed
/// it.
#[test]
fn an_idle_group_sends_a_snapshot_of_its_database() {
    through(WayIn::DRIVERS, |way_in| {
        let (mut cluster, _) = left_behind(way_in);
        cluster.without(LAGGING, |cluster| cluster.propose(LEADER, "after the checkpoint"));
        cluster.pass(50);
        assert!(cluster.agree(LEADER, LAGGING));
    });
}

#[test]
fn a_database_does_not_install_a_streamed_snapshot_from_its_message_alone() {
    through(WayIn::DRIVERS, |way_in| {
        let (mut cluster, _) = left_behind(way_in);
        let (sent, _) = next_streamed(&mut cluster);
        let mut undeclared = message(MessageType::MsgSnapshot, LEADER, LAGGING, sent.term);
        undeclared.set_snapshot(sent.get_snapshot().clone());
        let member = cluster.member(LAGGING);
        let before = (member.app.applied, member.storage.recovered().last_index);
        for message in [sent, undeclared] {
            let refusal = member.step(message).unwrap_err();
            assert!(refusal.to_string().contains("no data"), "{refusal}");
            if way_in != WayIn::Node {
                assert_matches!(
                    refusal.downcast_ref(),
                    Some(Refusal::SnapshotWithoutData { group: GROUP, .. })
                );
            }
        }
        member.run().unwrap();
        assert_eq!((member.app.applied, member.storage.recovered().last_index), before);
    });
}

#[test]
fn a_database_that_is_ahead_of_an_emptied_log_is_refused() {
    through(WayIn::DRIVERS, |way_in| {
        let (mut cluster, _) = left_behind(way_in);
        let emptied = SimDisk::new();
        let options =
            options().first_start(true).snapshots_on_demand(Arc::new(cluster.databases[&LEADER].clone()));
        options.open_on(Arc::new(emptied.clone())).unwrap().create_group(GROUP, conf(&VOTERS)).unwrap();
        let refusal = cluster.start_on(LEADER, emptied).unwrap_err();
        assert_matches!(storage_error(&*refusal), Some(Error::AppliedOutOfRange { .. }), "{refusal}");
    });
}
