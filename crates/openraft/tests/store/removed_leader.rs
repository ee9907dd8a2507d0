//! A removed leader keeps leading briefly, and must not be asked for another membership change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{Fatal, RaftError};
use openraft::{ChangeMembers, Config, StepDownPolicy};
use seawall::io::sim::SimDisk;
use seawall_openraft::LogOptions;

use crate::restored_leader::write;
use crate::support::network::{Member, Network};
use crate::support::{Machine, Nodes};

#[path = "../../examples/openraft_kv/removed.rs"]
mod removed;

use removed::is_removed_leader;

const GROUP: u64 = 1;
const TIMEOUT: Option<Duration> = Some(Duration::from_secs(30));

async fn start(id: u64, network: &Network) -> Member {
    // The removed leader never steps down, and no other node is elected, however busy the machine
    // is.
    let config = Config {
        removed_leader_step_down: StepDownPolicy::Never,
        heartbeat_interval: 200,
        election_timeout_min: 10_000,
        election_timeout_max: 20_000,
        ..Config::default()
    };
    let log = LogOptions::new().open_on(Arc::new(SimDisk::new())).unwrap();
    let store = log.group::<Nodes>(GROUP).await.unwrap();
    let config = Arc::new(config.validate().unwrap());
    let member = Member::new(id, config, network.of(GROUP), store, Machine::default()).await.unwrap();
    network.join(GROUP, id, &member);
    member
}

/// Returns the removed leader of a group of three, and the other two members.
async fn removed_leader() -> (Member, [Member; 2]) {
    let network = Network::default();
    let leader = start(1, &network).await;
    let others = [start(2, &network).await, start(3, &network).await];
    let members: BTreeMap<u64, _> = [1, 2, 3].map(|id| (id, Default::default())).into();
    leader.initialize(members).await.unwrap();
    leader.wait(TIMEOUT).current_leader(1, "the first leader").await.unwrap();
    // This also commits the initial membership.
    write([&leader], "first").await;
    assert!(!is_removed_leader(&leader) && !is_removed_leader(&others[0]));
    leader.change_membership(ChangeMembers::RemoveVoters(BTreeSet::from([1])), false).await.unwrap();
    (leader, others)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_leader_is_detected() {
    let (leader, others) = removed_leader().await;
    assert!(is_removed_leader(&leader));
    assert!(!others.iter().any(is_removed_leader));
}

/// Shows why the example leaves the next change to the next leader. If this test fails, openraft no
/// longer needs the workaround.
#[cfg(debug_assertions)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_leader_panics_when_it_is_asked_to_change_the_members() {
    let (leader, _others) = removed_leader().await;
    let asked = leader.add_learner(4, Default::default(), false).await;
    assert!(matches!(asked, Err(RaftError::Fatal(Fatal::Panicked))), "{asked:?}");
}
