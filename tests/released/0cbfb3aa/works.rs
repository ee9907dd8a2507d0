//! The new features behave as they did in the release, and its new options keep their defaults.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use seawall::io::{Disk, RealDisk};
use seawall::raft::lost_quorum::{NewMembers, RecoverError, Survey};
use seawall::raft::raft::eraftpb::{ConfChange, ConfChangeType, ConfState};
use seawall::raft::raft::{Config, RawNode};
use seawall::raft::{
    ChangeOutcome, CheckpointBatch, Error, GroupStorage, KeyScope, RaftLog, RaftOptions, ReadyLoop,
    SafeStorage, Work, slog,
};
use seawall_replica::{Host, HostOptions, StreamState, Tcp};

fn only_voter() -> ConfState {
    ConfState::from((vec![1], vec![]))
}

/// The only voter of a group. Its state is the concatenation of its commands.
struct Member {
    raw: RawNode<SafeStorage>,
    ready_loop: ReadyLoop,
    state: Vec<u8>,
    is_restored: bool,
    outcomes: Vec<ChangeOutcome>,
}

impl Member {
    fn elected(storage: GroupStorage) -> Member {
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let (raw, ready_loop) = ReadyLoop::start(&Config::new(1), storage, &logger).unwrap();
        let mut member =
            Member { raw, ready_loop, state: Vec::new(), is_restored: false, outcomes: Vec::new() };
        member.work();
        member.raw.campaign().unwrap();
        member.work();
        member
    }

    fn work(&mut self) {
        while let Some(work) = self.ready_loop.next(&mut self.raw).unwrap() {
            match work {
                Work::Apply(entries) => {
                    for entry in &entries {
                        match self.ready_loop.change_outcome(entry) {
                            Some(outcome) => self.outcomes.push(outcome),
                            None => self.state.extend(&entry.data[..]),
                        }
                    }
                }
                Work::Restore(snapshot) => {
                    self.state = snapshot.data.to_vec();
                    self.is_restored = true;
                }
                // Without a checkpoint, a restart applies every entry again.
                Work::Checkpoint(_) | Work::Send(_) | Work::Reads(_) | Work::Leader(_) => {}
            }
        }
    }

    fn propose(&mut self, command: &[u8]) {
        self.raw.propose(vec![], command.to_vec()).unwrap();
        self.work();
    }

    fn change(&mut self, kind: ConfChangeType, node: u64) {
        let mut change = ConfChange::default();
        change.set_change_type(kind);
        change.node_id = node;
        self.raw.propose_conf_change(vec![], change).unwrap();
        self.work();
    }
}

#[test]
fn open_group_creates_the_log_and_the_group_only_at_a_first_start() {
    let dir = tempfile::tempdir().unwrap();
    let open = |group, members| RaftOptions::new().open_group(dir.path().join("log"), group, members);
    assert!(matches!(open(7, None), Err(Error::Log(_))));
    Member::elected(open(7, Some(only_voter())).unwrap()).propose(b"x");

    assert!(matches!(open(8, None), Err(Error::NoSuchGroup { group: 8 })));
    assert_eq!(Member::elected(open(7, None).unwrap()).state, b"x");
    assert_eq!(Member::elected(open(7, Some(only_voter())).unwrap()).state, b"x");
}

#[test]
fn a_replay_has_the_same_outcomes_of_configuration_changes() {
    let dir = tempfile::tempdir().unwrap();
    let start = || Member::elected(RaftOptions::new().open_group(&dir, 7, Some(only_voter())).unwrap());
    let with_learners = |learners| ChangeOutcome::Applied(ConfState::from((vec![1], learners)));
    let expected = [with_learners(vec![3]), with_learners(vec![2, 3]), with_learners(vec![2])];

    let mut member = start();
    member.change(ConfChangeType::AddLearnerNode, 3);
    member.change(ConfChangeType::AddLearnerNode, 2);
    member.change(ConfChangeType::RemoveNode, 3);
    member.propose(b"x");
    assert_eq!(member.outcomes, expected);
    drop(member);
    assert_eq!(start().outcomes, expected);
}

#[test]
fn the_keys_of_a_loop_are_durable_with_the_next_entry() {
    let dir = tempfile::tempdir().unwrap();
    let mut member = Member::elected(RaftOptions::new().open_group(&dir, 7, Some(only_voter())).unwrap());
    member.ready_loop.put(7, b"kept", b"value").unwrap();
    member.ready_loop.put(KeyScope::Log, b"deleted", b"value").unwrap();
    member.propose(b"x");
    member.ready_loop.delete(KeyScope::Log, b"deleted").unwrap();
    member.propose(b"y");
    drop(member);

    let log = RaftLog::open(&dir).unwrap();
    assert_eq!(log.get(7, b"kept").unwrap().unwrap(), b"value");
    assert_eq!(log.get(KeyScope::Log, b"deleted").unwrap(), None);
}

#[test]
fn one_batch_saves_the_checkpoints_of_several_groups() {
    let dir = tempfile::tempdir().unwrap();
    let log = RaftLog::open(&dir).unwrap();
    let mut batch = CheckpointBatch::new();
    let members = [7, 8].map(|group| {
        let mut member = Member::elected(log.create_group(group, only_voter()).unwrap());
        member.propose(group.to_string().as_bytes());
        let index = member.ready_loop.applied();
        member.ready_loop.checkpoint_in(&mut batch, index, member.state.clone(), 0).unwrap();
        member
    });
    batch.commit().unwrap();
    drop((members, log));

    let log = RaftLog::open(&dir).unwrap();
    for group in [7, 8] {
        let member = Member::elected(log.group(group).unwrap());
        assert!(member.is_restored);
        assert_eq!(member.state, group.to_string().as_bytes());
    }
}

#[test]
fn a_majority_is_recovered_only_if_it_is_declared_restored() {
    let dir = tempfile::tempdir().unwrap();
    let options = RaftOptions::new().node_id(1);
    let members = ConfState::from((vec![1, 2, 3], vec![]));
    drop(options.clone().open_group(&dir, 7, Some(members)).unwrap());

    let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(dir.path()).unwrap());
    let survey = Survey::of(&disk, &options).unwrap();
    let replica = survey.replica(7).unwrap();
    let majority = NewMembers::voters([1, 2]);
    assert!(matches!(replica.recovery(&majority), Err(RecoverError::QuorumRemains { .. })));
    let recovery = replica.recovery(&majority.restored()).unwrap();
    survey.apply(&[recovery], None).unwrap();

    let mut voters = options.open_group(&dir, 7, None).unwrap().recovered().conf_state.voters;
    voters.sort_unstable();
    assert_eq!(voters, [1, 2]);
}

async fn start_host(dir: &Path, options: HostOptions) -> Host {
    let tcp = Tcp::listen("127.0.0.1:0").await.unwrap();
    let address = tcp.local_addr().unwrap().to_string();
    let options = options.tick(Duration::from_millis(20)).timeout(Duration::from_secs(120));
    options.transport(tcp).start_in(dir, RaftOptions::new().node_id(1), [(1, address)]).await.unwrap()
}

#[tokio::test]
async fn require_init_is_off_by_default() {
    let dir = tempfile::tempdir().unwrap();
    let host = start_host(dir.path(), HostOptions::new()).await;
    assert!(matches!(host.init(1, [1]).await, Err(seawall_replica::Error::Invalid { .. })));
    let stream = host.create(1, [1], StreamState::new()).await.unwrap().stream();
    assert_eq!(stream.append(&["one"]).await.unwrap(), 0..1);
    host.shutdown().await;
}

#[tokio::test]
async fn with_require_init_a_group_is_founded_once_and_keeps_its_stream_id() {
    let dir = tempfile::tempdir().unwrap();
    let host = start_host(dir.path(), HostOptions::new().require_init(true)).await;
    let replica = host.open(1, StreamState::new()).await.unwrap();
    assert!(replica.status().await.unwrap().awaits_init);
    assert!(host.init(1, [1]).await.unwrap());
    assert_eq!(replica.stream().append(&["one"]).await.unwrap(), 0..1);
    let id = replica.stream().id().await.unwrap();
    assert_ne!(id, 0);
    host.shutdown().await;
    drop(replica);

    let host = start_host(dir.path(), HostOptions::new().require_init(true)).await;
    let replica = host.open(1, StreamState::new()).await.unwrap();
    assert!(!host.init(1, [1]).await.unwrap());
    assert_eq!(replica.stream().offsets().await.unwrap(), 0..1);
    assert_eq!(replica.stream().id().await.unwrap(), id);
    let status = replica.status().await.unwrap();
    assert!(!status.awaits_init && !status.awaits_recovery);
    host.shutdown().await;
}
