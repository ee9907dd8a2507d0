//! Through a loop's own calls, no message, call or `Config` makes raft panic.

use std::assert_matches;
use std::sync::Arc;

use proptest::prelude::*;
use raft::ReadOnlyOption::{LeaseBased, Safe};
use raft::eraftpb::{ConfState, Message, MessageType};
use raft::{Config, StateRole};
use seawall::io::sim::SimDisk;
use seawall::raft::{Error, ReadyLoop, Refusal, StartProblem, Work};
use seawall_test_support::raft::{conf, entry, snapshot};
use seawall_test_support::search::cases;

use super::arbitrary_messages::any_message;
use super::member::{Member, after_a_split, append_after, from_leader, logger, settle};
use super::{GROUP, options};

fn heartbeat(commit: u64) -> Message {
    let mut heartbeat = from_leader(MessageType::MsgHeartbeat);
    heartbeat.commit = commit;
    heartbeat
}

#[test]
fn a_heartbeat_may_follow_a_late_snapshot_before_the_next_drive() {
    for is_snapshot_stepped_directly in [false, true] {
        let mut member = after_a_split();
        member.raw.request_snapshot().unwrap();
        let mut late = from_leader(MessageType::MsgSnapshot);
        late.set_snapshot(snapshot(5, 1, &[1, 2]));
        if is_snapshot_stepped_directly {
            member.raw.step(late).unwrap();
        } else {
            member.step(late).unwrap();
            assert!(member.raw.snap().is_none());
        }
        member.step(heartbeat(6)).unwrap();
        member.run();
        assert_eq!(member.ready_loop.applied(), 6);
    }
}

#[test]
fn a_group_may_begin_behind_a_snapshot_of_term_0() {
    let [mut leader, mut follower] = [1, 2].map(|id| {
        let log = options(false).open_on(Arc::new(SimDisk::new())).unwrap();
        let mut batch = log.batch();
        batch.create_group(GROUP, &ConfState::default()).unwrap();
        batch.install_snapshot(GROUP, &snapshot(5, 0, &[1, 2])).unwrap();
        log.commit(batch).unwrap();
        Member::start(&Config::new(id), log.group(GROUP).unwrap())
    });
    // Raft takes 0 for the term of any entry that it lacks.
    let mut beyond = append_after(9, &[entry(10, 1)], 0);
    beyond.log_term = 0;
    assert_matches!(follower.step(beyond), Err(Refusal::InvalidMessage { .. }));
    leader.campaign().unwrap();
    settle(&mut [&mut leader, &mut follower]);
    assert_eq!(follower.ready_loop.applied(), 6);
}

#[test]
fn a_read_may_have_a_context_that_looks_like_a_label() {
    let [mut leader, mut follower] = [1, 2].map(|id| Member::new(id, &conf(&[1, 2])));
    leader.campaign().unwrap();
    settle(&mut [&mut leader, &mut follower]);
    let contexts = [1_u64, 3, 2].map(|number| [*b"\0seawall", number.to_le_bytes()].concat());
    contexts.iter().for_each(|context| leader.raw.read_index(context.clone()));
    leader.run();
    leader.send_to(&mut follower);
    follower.run();
    follower.send_to(&mut leader);
    let work = leader.take_work();
    let [Work::Reads(reads)] = &work[..] else { panic!("{work:?}") };
    assert!(reads.iter().map(|read| &read.request_ctx).eq(&contexts));
}

#[test]
fn a_member_that_is_no_voter_does_not_campaign() {
    for members in [ConfState::default(), ConfState::from((vec![1], vec![2]))] {
        let mut member = Member::new(2, &members);
        assert_matches!(member.campaign(), Err(Refusal::NotNow { .. }));
        member.run();
        assert_eq!(member.raw.raft.term, 0);
    }
}

#[test]
fn the_only_voter_does_not_campaign_with_unwritten_entries() {
    let mut member = Member::new(2, &conf(&[2]));
    member.step(append_after(0, &[entry(1, 1)], 0)).unwrap();
    assert_matches!(member.campaign(), Err(Refusal::NotNow { .. }));
    assert_matches!(member.step(from_leader(MessageType::MsgTimeoutNow)), Err(Refusal::NotNow { .. }));
    member.run();
    member.campaign().unwrap();
    assert_eq!(member.raw.raft.state, StateRole::Leader);
}

#[test]
fn priorities_do_not_disturb_the_first_election() {
    for first in 0..3 {
        let [mut one, mut two, mut three] = [(1, 0), (2, 0), (3, 1)].map(|(id, priority)| {
            let log = options(false).open_on(Arc::new(SimDisk::new())).unwrap();
            let config = Config { priority, pre_vote: true, ..Config::new(id) };
            Member::start(&config, log.create_group(GROUP, conf(&[1, 2, 3])).unwrap())
        });
        let mut members = [&mut one, &mut two, &mut three];
        members[first].campaign().unwrap();
        settle(&mut members);
        assert_eq!(members[first].raw.raft.state, StateRole::Leader);
    }
}

#[test]
fn a_leader_sends_the_proposals_of_one_ready_together() {
    let [mut leader, mut follower] = [1, 2].map(|id| Member::new(id, &conf(&[1, 2])));
    assert_matches!(leader.propose(b"", b"x"), Err(Refusal::ProposalDropped { group: GROUP }));
    leader.campaign().unwrap();
    settle(&mut [&mut leader, &mut follower]);
    (0..10).for_each(|_| leader.propose(b"", b"x").unwrap());
    leader.run();
    assert_eq!(Vec::from_iter(leader.outbox.iter().map(|append| append.entries.len())), [10]);
}

/// This codec keeps a number that its enum lacks, and raft's getters panic at it.
#[test]
#[cfg(not(feature = "raft-protobuf"))]
fn unknown_types_are_refused() {
    let mut member = Member::new(2, &conf(&[1, 2]));
    let mut of_message = heartbeat(0);
    of_message.msg_type = 99;
    let mut of_entry = append_after(0, &[entry(1, 1)], 0);
    of_entry.entries[0].entry_type = 99;
    assert_matches!(member.step(of_message), Err(Refusal::UnknownType { kind: 99, .. }));
    assert_matches!(member.step(of_entry), Err(Refusal::InvalidMessage { .. }));
}

/// The fields of a `Config`, which has no `Debug`. Raft rejects some of the combinations.
#[derive(Clone, Debug)]
struct Fields {
    /// The ticks of a heartbeat and of an election, and the bounds of the election timeout.
    ticks: [usize; 4],
    bytes: [u64; 3],
    in_flight: usize,
    priority: i64,
    flags: [bool; 5],
}

impl Fields {
    fn config(&self) -> Config {
        let [pre_vote, batch_append, skip_bcast_commit, check_quorum, has_lease] = self.flags;
        Config {
            heartbeat_tick: self.ticks[0],
            election_tick: self.ticks[1],
            min_election_tick: self.ticks[2],
            max_election_tick: self.ticks[3],
            max_size_per_msg: self.bytes[0].min(self.bytes[1]),
            max_uncommitted_size: self.bytes[1],
            max_committed_size_per_ready: self.bytes[2],
            max_inflight_msgs: self.in_flight,
            priority: self.priority,
            pre_vote,
            batch_append,
            skip_bcast_commit,
            check_quorum,
            read_only_option: if has_lease && check_quorum { LeaseBased } else { Safe },
            ..Config::new(2)
        }
    }
}

fn any_fields() -> impl Strategy<Value = Fields> {
    const HALF: usize = usize::MAX / 2;
    let ticks = prop_oneof![
        16 => Just([1, 3, 0, 0]),
        1 => Just([1, 2, 2, 3]),
        1 => Just([1, HALF, 0, 0]),
        1 => Just([1, HALF + 1, 0, 0]),
        1 => Just([HALF, usize::MAX - 1, 0, usize::MAX]),
        1 => Just([0, 0, usize::MAX, 1]),
    ];
    let bytes = || prop::sample::select(vec![0, 1, 1000, u64::MAX - 1, u64::MAX]);
    let in_flight = prop::sample::select(vec![1, 2, 256, usize::MAX / 8, usize::MAX]);
    let priority = prop::sample::select(vec![i64::MIN, -1, 0, 0, 1, i64::MAX]);
    (ticks, [bytes(), bytes(), bytes()], in_flight, priority, any::<[bool; 5]>()).prop_map(
        |(ticks, bytes, in_flight, priority, flags)| Fields { ticks, bytes, in_flight, priority, flags },
    )
}

#[derive(Clone, Debug)]
enum Step {
    Message(Box<Message>),
    /// The message has the member's term, which arbitrary numbers seldom meet.
    AtTerm(Box<Message>),
    Campaign,
    /// The member gets the votes of its peers.
    Win,
    Propose,
    RequestSnapshot,
    Read,
    Tick,
    Run,
    RunWithoutWaiting,
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => any_message().prop_map(|message| Step::Message(Box::new(message))),
        16 => any_message().prop_map(|message| Step::AtTerm(Box::new(message))),
        1 => Just(Step::Campaign),
        2 => Just(Step::Win),
        2 => Just(Step::Propose),
        1 => Just(Step::RequestSnapshot),
        1 => Just(Step::Read),
        2 => Just(Step::Tick),
        2 => Just(Step::Run),
        2 => Just(Step::RunWithoutWaiting),
    ]
}

fn win(member: &mut Member) -> seawall::raft::Result<()> {
    drop(member.campaign());
    for kind in [MessageType::MsgRequestPreVoteResponse, MessageType::MsgRequestVoteResponse] {
        member.try_run()?;
        let mut vote = from_leader(kind);
        vote.term = member.raw.raft.term + u64::from(member.raw.raft.state == StateRole::PreCandidate);
        drop(member.step(vote));
    }
    Ok(())
}

fn take(member: &mut Member, step: Step) -> seawall::raft::Result<()> {
    match step {
        Step::Message(message) => drop(member.step(*message)),
        Step::AtTerm(mut message) => {
            message.term = member.raw.raft.term;
            drop(member.step(*message));
        }
        Step::Campaign => drop(member.campaign()),
        Step::Win => win(member)?,
        Step::Propose => drop(member.propose(b"id", b"x")),
        Step::RequestSnapshot => drop(member.raw.request_snapshot()),
        Step::Read => member.raw.read_index(b"read".to_vec()),
        Step::Tick => {
            for _ in 0..4 {
                member.raw.tick();
                member.try_run()?;
            }
        }
        Step::Run => member.try_run()?,
        Step::RunWithoutWaiting => {
            while let Some(work) = member.ready_loop.try_next(&mut member.raw)? {
                member.handle(work);
            }
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: cases(100, 1000), ..ProptestConfig::default() })]

    /// No input stops the loop. It can restart from its log, unless it is an only voter that has
    /// lost data.
    #[test]
    fn arbitrary_input_never_panics(
        fields in any_fields(),
        voters in prop::sample::select(vec![vec![], vec![2], vec![1, 2], vec![1, 2, 3], vec![1, 3]]),
        steps in prop::collection::vec(any_step(), 1..60),
    ) {
        let config = fields.config();
        let log = options(false).open_on(Arc::new(SimDisk::new())).unwrap();
        let storage = log.create_group(GROUP, conf(&voters)).unwrap();
        match ReadyLoop::start(&config, storage.clone(), &logger()) {
            Err(Error::CannotStart { problem: StartProblem::InvalidConfig { .. }, .. }) => return Ok(()),
            started => drop(started.unwrap()),
        }
        let mut member = Member::start(&config, storage.clone());
        let outcome = steps.into_iter().try_for_each(|step| take(&mut member, step));
        outcome.and_then(|()| member.try_run()).unwrap();
        let stored = storage.recovered();
        if stored.forgotten.is_some() && stored.conf_state.voters == [2] {
            return Ok(());
        }
        let before = member.raw.raft.hard_state();
        drop(member);
        prop_assert_eq!(Member::start(&config, storage).raw.raft.hard_state(), before);
    }
}
