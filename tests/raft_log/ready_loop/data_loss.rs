//! A member that has lost data never votes once a message shows that, and catches up by itself.

use std::assert_matches;
use std::sync::Arc;

use raft::eraftpb::{ConfChangeType, Message, MessageType};
use raft::{Config, StateRole};
use seawall::io::Disk;
use seawall::io::sim::{Fate, Rng, SimDisk};
use seawall::raft::lost_quorum::{NewMembers, Survey};
use seawall::raft::{Error, RaftOptions, ReadyLoop, Refusal, StartProblem};
use seawall_test_support::raft::conf;

use super::member::{Member, from_leader, logger};
use super::{GROUP, options};

/// The ticks of raft's default election timeout.
const TIMEOUT: usize = 20;

fn on(disk: &SimDisk, id: u64, voters: &[u64]) -> Member {
    Member::on(id, &options(false).open_on(Arc::new(disk.clone())).unwrap(), &conf(voters))
}

fn three_members() -> [Member; 3] {
    [1, 2, 3].map(|id| on(&SimDisk::new(), id, &[1, 2, 3]))
}

fn heartbeat(from: u64, to: u64, term: u64) -> Message {
    let mut heartbeat = from_leader(MessageType::MsgHeartbeat);
    heartbeat.from = from;
    heartbeat.to = to;
    heartbeat.term = term;
    heartbeat.commit = 50;
    heartbeat
}

/// Ticks the members and delivers their messages. Returns the messages.
fn pass(members: &mut [Member], ticks: usize) -> Vec<Message> {
    let mut sent = Vec::new();
    for _ in 0..ticks {
        for member in members.iter_mut() {
            member.raw.tick();
        }
        loop {
            members.iter_mut().for_each(|member| drop(member.try_run()));
            let messages: Vec<Message> =
                members.iter_mut().flat_map(|member| member.outbox.drain(..)).collect();
            if messages.is_empty() {
                break;
            }
            for message in messages {
                sent.push(message.clone());
                if let Some(receiver) = members.iter_mut().find(|member| member.raw.raft.id == message.to) {
                    drop(receiver.step(message));
                }
            }
        }
    }
    sent
}

fn is_vote_of(id: u64, message: &Message) -> bool {
    use MessageType::{MsgRequestVote, MsgRequestVoteResponse};
    message.from == id
        && matches!(message.get_msg_type(), MsgRequestVote | MsgRequestVoteResponse)
        && !message.reject
}

/// Waits for a leader, and checks that all members apply its command.
#[track_caller]
fn assert_commits(members: &mut [Member], case: &str) {
    let leads = |member: &Member| member.raw.raft.state == StateRole::Leader;
    pass(members, 3 * TIMEOUT);
    for _ in 0..50 {
        if !members.iter().any(leads) {
            pass(members, TIMEOUT);
        }
    }
    let leader =
        members.iter_mut().find(|member| leads(member)).unwrap_or_else(|| panic!("no leader: {case}"));
    let command = leader.state.len() as u8;
    leader.propose(b"", &[command]).unwrap();
    pass(members, TIMEOUT);
    assert!(members.iter().all(|member| member.state.last() == Some(&command)), "{case}");
}

/// A transport has delivered the heartbeats of another group to one member.
#[test]
fn misrouted_heartbeats_cost_one_vote_until_the_member_has_caught_up() {
    for (from, term) in [(1, 1), (1, 7), (9, 1), (9, 7)] {
        let case = format!("heartbeats of {from} in term {term}");
        let mut members = three_members();
        members[0].lead();
        pass(&mut members, 1);
        for _ in 0..30 {
            members[1].step(heartbeat(from, 2, term)).unwrap_err();
        }
        assert_commits(&mut members, &case);
        let leader = members.iter().position(|member| member.raw.raft.state == StateRole::Leader).unwrap();
        for _ in 0..50 {
            members[leader].propose(b"", b"x").unwrap();
        }
        assert_commits(&mut members, &case);
        members.swap(0, leader);
        assert_commits(&mut members[1..], &case);
    }
}

fn is_marked(member: &Member) -> bool {
    member.storage().recovered().forgotten.is_some()
}

/// Lets member 1 bring member 2 up to date, which can then replace it together with member 3.
#[track_caller]
fn assert_catches_up(members: &mut [Member; 3]) {
    assert_commits(members, "with all members");
    assert!(!is_marked(&members[1]));
    assert!(members.iter().all(|member| member.state.starts_with(b"x")));
    let leader = members.iter().position(|member| member.raw.raft.state == StateRole::Leader).unwrap();
    members.swap(0, leader);
    assert_commits(&mut members[1..], "without the leader");
}

/// Members 1 and 2 have committed an entry without member 3, and then the directory of 2 is
/// emptied.
fn after_a_wipe(disk: &SimDisk) -> [Member; 3] {
    let mut members = three_members();
    members[0].lead();
    pass(&mut members[..2], 1);
    members[0].commit(b"x");
    pass(&mut members[..2], 1);
    assert_eq!(members[0].state, b"x");
    members[1] = on(disk, 2, &[1, 2, 3]);
    members
}

#[test]
fn a_member_that_was_emptied_catches_up_and_votes_again() {
    let mut members = after_a_wipe(&SimDisk::new());
    let proof = next_heartbeat(&mut members[0]);
    assert_matches!(members[1].step(proof), Err(Refusal::MayHaveLostData { group: GROUP, from: 1 }));
    members[1].run();
    assert!(is_marked(&members[1]));
    assert_matches!(members[1].campaign(), Err(Refusal::MayHaveLostData { .. }));
    assert_catches_up(&mut members);
}

/// Together, members 2 and 3 would elect a leader that lacks the committed entry.
#[test]
fn a_member_that_was_emptied_does_not_vote_if_its_leader_dies_after_one_heartbeat() {
    let mut members = after_a_wipe(&SimDisk::new());
    // This vote is granted, but has not been sent.
    members[2].lead();
    let request = members[2].outbox.iter().find(|message| message.to == 2).unwrap().clone();
    members[1].step(request).unwrap();
    members[1].ready_loop.try_next(&mut members[1].raw).unwrap().into_iter().for_each(drop);
    members[0].raw.ping();
    members[0].run();
    let heartbeat = members[0].outbox.iter().find(|message| message.to == 2).unwrap().clone();
    members[1].step(heartbeat).unwrap_err();

    members[1].campaign().unwrap_err();
    // The application may tick several times before it calls the loop.
    for _ in 0..2 * TIMEOUT {
        members[1].raw.tick();
    }
    let sent = pass(&mut members[1..], 20 * TIMEOUT);
    assert!(!sent.iter().any(|message| is_vote_of(2, message)));
    assert!(sent.iter().filter(|message| is_vote_of(3, message)).count() > 5);
}

/// The member was restored from a copy, and is the only survivor.
#[test]
fn a_recovery_from_a_lost_quorum_ends_the_mark() {
    let disk = SimDisk::new();
    let log = options(false).node_id(2).open_on(Arc::new(disk.clone())).unwrap();
    let mut members = three_members();
    members[1] = Member::on(2, &log, &conf(&[1, 2, 3]));
    members[0].lead();
    pass(&mut members, 1);
    let copy = disk.kill();
    members[0].commit(b"x");
    pass(&mut members, 1);
    members[1] = on(&copy, 2, &[1, 2, 3]);
    let proof = next_heartbeat(&mut members[0]);
    members[1].step(proof).unwrap_err();
    members[1].run();
    assert!(is_marked(&members[1]));
    members[1].campaign().unwrap_err();

    let left = copy.kill();
    let survey = Survey::of(&(Arc::new(left.clone()) as Arc<dyn Disk>), &options(false)).unwrap();
    let recovery = survey.replica(GROUP).unwrap().recovery(&NewMembers::voters([2])).unwrap();
    survey.apply(&[recovery], None).unwrap();
    let mut survivor = on(&left, 2, &[2]);
    // The first call does nothing, because the forced change is not applied yet.
    for _ in 0..2 {
        survivor.campaign().unwrap();
        survivor.run();
    }
    assert_eq!(survivor.raw.raft.state, StateRole::Leader);
}

/// Member 3 does not know that it is deposed, and reaches only member 2, which has forgotten that.
fn with_a_deposed_leader() -> [Member; 3] {
    let mut members = three_members();
    members.swap(1, 2);
    members[1].lead();
    pass(&mut members[..2], 1);
    members.swap(1, 2);
    members[0].lead();
    pass(&mut members[..2], 1);
    members[0].commit(b"x");
    pass(&mut members[..2], 1);
    assert_eq!(members[0].state, b"x");
    members[1] = on(&SimDisk::new(), 2, &[1, 2, 3]);
    members
}

/// Pings the members from this leader, and returns the heartbeat for member 2.
fn next_heartbeat(leader: &mut Member) -> Message {
    leader.raw.ping();
    leader.run();
    leader.outbox.drain(..).rfind(|message| message.to == 2).unwrap()
}

#[test]
fn a_marked_member_does_not_help_a_deposed_leader_to_commit() {
    let mut members = with_a_deposed_leader();
    members[2].propose(b"", b"y").unwrap();
    for _ in 0..TIMEOUT {
        pass(&mut members[..2], 2);
        pass(&mut members[1..], 2);
        assert!(!members[2].state.contains(&b'y'));
    }
}

/// The deposed leader's heartbeat arrives after the proof, or so shortly before it that the answer
/// has not been sent.
#[test]
fn a_marked_member_does_not_confirm_a_read_of_a_deposed_leader() {
    for is_proof_first in [true, false] {
        let mut members = with_a_deposed_leader();
        let proof = next_heartbeat(&mut members[0]);
        members[2].raw.read_index(b"read".to_vec());
        // With a commit index, this heartbeat would be a proof too.
        let request = Message { commit: 0, ..next_heartbeat(&mut members[2]) };
        assert!(!request.context.is_empty());
        let messages = if is_proof_first { [proof, request] } else { [request, proof] };
        for message in messages {
            drop(members[1].step(message));
        }
        members[1].run();
        assert!(members[1].outbox.iter().all(|answer| answer.context.is_empty()));
    }
}

/// The member runs on a copy from before its leader joined.
#[test]
fn a_leader_that_the_member_does_not_know_also_proves_lost_data() {
    for voters in [&[2][..], &[2, 3]] {
        let mut member = on(&SimDisk::new(), 2, voters);
        for _ in 0..=TIMEOUT {
            member.step(heartbeat(1, 2, 1)).unwrap_err();
            assert!(!pass(std::slice::from_mut(&mut member), 1).iter().any(|message| is_vote_of(2, message)));
            assert_eq!(member.raw.raft.state, StateRole::Follower);
        }
        let storage = member.storage();
        drop(member);
        let started = ReadyLoop::start(&Config::new(2), storage, &logger());
        let is_refused = matches!(started, Err(Error::CannotStart { problem: StartProblem::LostData, .. }));
        assert_eq!(is_refused, voters == [2]);
    }
}

#[test]
fn a_marked_member_forgets_a_silent_leader() {
    let mut members = after_a_wipe(&SimDisk::new());
    members[1].step(heartbeat(1, 2, 1)).unwrap_err();
    assert_eq!(members[1].raw.raft.leader_id, 1);
    pass(&mut members[1..2], TIMEOUT);
    assert_eq!((members[1].raw.raft.leader_id, members[1].raw.raft.term), (raft::INVALID_ID, 1));
}

fn restored(original: &Member) -> SimDisk {
    let backup = SimDisk::new();
    original.storage().log().backup_on(Arc::new(backup.clone())).unwrap();
    backup
}

/// Member 2 has helped to replace leader 1, and to commit `b`. Its backup knows neither.
#[test]
fn a_restored_member_helps_a_deposed_leader_neither_to_commit_nor_to_read() {
    let mut members = three_members();
    members[0].lead();
    pass(&mut members, 1);
    let backup = restored(&members[1]);
    members[2].lead();
    pass(&mut members[1..], 1);
    members[2].commit(b"b");
    pass(&mut members[1..], 1);
    assert_eq!(members[2].state, b"b");

    members[1] = on(&backup, 2, &[]);
    members[0].commit(b"c");
    members[0].raw.read_index(b"read".to_vec());
    let sent = pass(&mut members[..2], 5 * TIMEOUT);
    assert!(members[0].state.is_empty() && is_marked(&members[1]));
    let has_context = |id| sent.iter().any(|message| message.from == id && !message.context.is_empty());
    assert!(has_context(1) && !has_context(2));
    pass(&mut members, 10 * TIMEOUT);
    assert!(members.iter().all(|member| member.state == b"b" && !is_marked(member)));
}

#[test]
fn the_mark_of_a_restored_member_ends_in_an_idle_group() {
    for (voters, compacting) in
        [&[1, 2][..], &[1, 2, 3]].into_iter().flat_map(|ids| [0, 1, 2].map(|n| (ids, n)))
    {
        let mut members: Vec<Member> = voters.iter().map(|id| on(&SimDisk::new(), *id, voters)).collect();
        members[0].lead();
        pass(&mut members, TIMEOUT);
        for member in &mut members[..compacting] {
            member.ready_loop.checkpoint(&member.raw, 1, b"state", 0).unwrap();
        }
        members[0].raw.report_unreachable(2);
        members[1] = on(&restored(&members[1]), 2, &[]);
        assert!(is_marked(&members[1]));
        let sent = pass(&mut members, TIMEOUT);
        assert!(!is_marked(&members[1]), "{voters:?}, {compacting}");
        assert!(sent.iter().all(|message| message.get_msg_type() != MessageType::MsgSnapshot));
    }
}

/// By the members in the backup, nobody could have replaced the leader.
#[test]
fn a_backup_from_a_time_with_two_voters_does_not_help_a_deposed_leader() {
    let mut members = [1, 2, 3].map(|id| on(&SimDisk::new(), id, &[1, 2]));
    members.iter_mut().for_each(|member| member.saves_checkpoints = false);
    members[0].lead();
    pass(&mut members, 1);
    let backup = restored(&members[1]);
    members[0].propose_change(ConfChangeType::AddNode, 3);
    pass(&mut members, 4);
    members[2].lead();
    pass(&mut members[1..], 1);
    members[2].commit(b"b");
    pass(&mut members[1..], 1);
    assert_eq!(members[2].state, b"b");

    members[1] = on(&backup, 2, &[]);
    members[1].step(Message { commit: 1, ..heartbeat(1, 2, 1) }).unwrap();
    members[1].raw.tick();
    members[1].run();
    members[0].commit(b"c");
    pass(&mut members[..2], 5 * TIMEOUT);
    assert!(members[0].state.is_empty() && is_marked(&members[1]));
}

#[test]
fn the_mark_of_a_removed_group_ends_in_a_new_one_with_lower_terms() {
    let mut original = on(&SimDisk::new(), 2, &[2, 4, 5]);
    original.step(Message { commit: 0, ..heartbeat(4, 2, 50) }).unwrap();
    original.run();
    let log = options(false).open_on(Arc::new(restored(&original))).unwrap();
    log.remove_group(GROUP).unwrap();
    let mut members = three_members();
    members[1] = Member::on(2, &log, &conf(&[1, 2, 3]));
    assert!(is_marked(&members[1]));
    pass(&mut members, 20 * TIMEOUT);
    assert!(!is_marked(&members[1]));
}

#[test]
fn a_heartbeat_in_a_term_of_a_removed_group_proves_a_loss_only_of_another_member() {
    for (id, proves_loss) in [(2, false), (4, true)] {
        let mut earlier = on(&SimDisk::new(), 2, &[1, 2, 3]);
        earlier.step(Message { commit: 0, ..heartbeat(1, 2, 5) }).unwrap();
        earlier.run();
        let log = earlier.storage().log();
        drop(earlier);
        log.remove_group(GROUP).unwrap();
        assert_eq!(Member::on(id, &log, &conf(&[])).step(heartbeat(1, id, 5)).is_err(), proves_loss);
    }
}

/// The commands differ in one small field. The power fails when the first page of a write is on the
/// disk, and the second still has the bytes of the recycled segment.
#[test]
fn a_torn_write_that_resembles_a_flipped_bit_marks_nothing() {
    let disk = SimDisk::new();
    let open =
        |disk: &SimDisk| RaftOptions::new().create_by_default().open_on(Arc::new(disk.clone())).unwrap();
    let log = open(&disk);
    let mut member = Member::on(1, &log, &conf(&[1]));
    member.lead();
    let mut rng = Rng::new(1);
    let mut command: Vec<u8> = (0..5000).map(|_| rng.draw() as u8).collect();
    let mut crashes = 0;
    for count in 0..2100 {
        if count == 2000 {
            disk.keep_history();
        }
        command[4990] = rng.below(4) as u8;
        let first_call = disk.calls();
        member.commit(&command);
        for during in (first_call..disk.calls()).filter_map(|call| disk.before(call)) {
            if during.unsynced_sectors() == 2 {
                crashes += 1;
                let restarted = open(&during.crash_as(&[Fate::Kept, Fate::Lost]));
                assert_eq!(restarted.group(GROUP).unwrap().recovered().forgotten, None);
            }
        }
        if count % 20 == 19 {
            member.ready_loop.checkpoint(&member.raw, member.ready_loop.applied(), b"state", 0).unwrap();
            member.run();
            log.purge().unwrap();
        }
    }
    assert!(crashes > 20, "{crashes}");
}

/// The new group begins in the term of the removed one, with the same leader.
#[test]
fn a_member_that_joins_moves_its_new_group_above_the_terms_of_the_removed_one() {
    let mut earlier = on(&SimDisk::new(), 2, &[1, 2, 3]);
    earlier.step(Message { commit: 0, ..heartbeat(1, 2, 1) }).unwrap();
    earlier.run();
    let log = earlier.storage().log();
    drop(earlier);
    log.remove_group(GROUP).unwrap();
    let mut members = [on(&SimDisk::new(), 1, &[1]), Member::on(2, &log, &conf(&[]))];
    members[0].lead();
    members[0].commit(b"x");
    members[0].add_learner(2);
    pass(&mut members, 5 * TIMEOUT);
    assert_eq!(members[1].state, b"x");

    members[0].commit(b"y");
    members[0].outbox.retain(|append| !append.entries.is_empty());
    let append = members[0].outbox.remove(0);
    let commit = append.index + 1;
    members[1].step(append).unwrap();
    members[1].step(Message { commit, ..heartbeat(1, 2, 1) }).unwrap();
    members[1].run();
    assert_eq!(members[1].state, b"x");
}
