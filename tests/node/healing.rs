//! Corrupt entries and snapshots are repaired from the other members, and never guessed.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::sync::OnceLock;
use std::time::Duration;

use raft::eraftpb::{ConfState, Entry, EntryType, Message, MessageType};
use seawall::groups::{EntryKind, GroupOptions};
use seawall::io::sim::{CrashStyle, Fault, FaultPlan, SimDisk, Trigger};
use seawall::raft::{Apply, Node, NodeConfig, NodeError, RaftLog, SnapshotPolicy};
use seawall_test_support::bit_rot::*;
use seawall_test_support::node::{Group, Member, encode};

type Commands = BTreeMap<u64, Vec<u8>>;

/// The disk of a member with these entries in a sealed segment.
fn disk(id: u64, terms: &[u64], commit: u64, prepare: impl FnOnce(&RaftLog)) -> SimDisk {
    disk_among(&[1, 2, 3], id, terms, commit, prepare)
}

fn disk_among(
    voters: &[u64],
    id: u64,
    terms: &[u64],
    commit: u64,
    prepare: impl FnOnce(&RaftLog),
) -> SimDisk {
    let disk = SimDisk::new();
    let log = open(&disk, id, options());
    create(&log, voters, terms, commit);
    prepare(&log);
    seal(&log);
    disk
}

fn commands(terms: &[u64]) -> Commands {
    terms.iter().zip(1..).map(|(term, index)| (index, entry(index, *term).data.to_vec())).collect()
}

fn config(id: u64) -> NodeConfig {
    let timeout = 7 + 3 * id as usize;
    NodeConfig::new(id).election_timeout(timeout..timeout + 1).repair_from_peers(true)
}

fn start(disks: &[SimDisk]) -> Group {
    Group::of(disks.iter().cloned().zip(1..).map(|(disk, id)| {
        let mut member = Member::on_log(id, config(id), move || open(&disk, id, options()));
        member.saves_wanted_snapshots = true;
        member
    }))
}

/// Restarts member 1 with a durable state machine that has applied these commands, up to `index`.
fn restart_with_state(group: &mut Group, index: u64, commands: Commands) {
    group.member(1).start(config(1).applied(index, 3)).unwrap();
    group.member(1).commands = commands;
}

fn connected_leader(group: &mut Group) -> Option<u64> {
    (1..=group.members.len() as u64).find(|id| !group.cut.contains(id) && group.node(*id).is_leader())
}

/// Proposes a command at the leader, if there is one, and returns its index.
fn propose(group: &mut Group) -> Option<u64> {
    let leader = connected_leader(group)?;
    let index = group.node(leader).propose(b"new".to_vec(), Duration::from_hours(1)).ok()?.position().0;
    group.run(2);
    Some(index)
}

/// Checks that the group accepts a command, and that all connected members have it after these.
fn check_recovered(group: &mut Group, mut expected: Commands) -> Result<(), String> {
    expected.insert(propose(group).ok_or("there is no leader")?, b"new".to_vec());
    for member in group.members.values_mut().filter(|member| !group.cut.contains(&member.id)) {
        let status = member.node().status();
        if member.commands != expected || !status.corrupt.is_empty() || status.awaits_snapshot {
            return Err(format!("wrong state at {status}"));
        }
    }
    Ok(())
}

fn lost_entries(node: &Node) -> Vec<(u64, u64)> {
    node.status().corrupt.iter().filter(|e| e.is_lost).map(|e| (e.index, e.term)).collect()
}

const TERMS: [u64; 4] = [1, 1, 2, 3];

/// One case of the experiment: bit `4 * member + entry` of `case` corrupts that copy. `sabotage`
/// may change each disk afterwards. Returns whether the group recovered.
fn experiment(intact: &[SimDisk], case: u32, sabotage: impl Fn(u64, &SimDisk)) -> Result<bool, String> {
    let is_corrupt = |id: u64, index: u64| case >> (4 * (id - 1) + index - 1) & 1 == 1;
    let entries = || (1..).zip(TERMS);
    let disks: Vec<SimDisk> = intact.iter().map(|disk| disk.crash(CrashStyle::KeepAll)).collect();
    // All intact disks have the same layout, and searching one takes longer than a case.
    static PLACES: OnceLock<Vec<(String, usize)>> = OnceLock::new();
    let places = PLACES.get_or_init(|| entries().map(|(i, t)| find(&intact[0], &entry(i, t).data)).collect());
    for (disk, id) in disks.iter().zip(1..) {
        for ((file, offset), _) in places.iter().zip(1..).filter(|(_, index)| is_corrupt(id, *index)) {
            flip(disk, file, *offset, 4);
        }
        sabotage(id, disk);
    }
    let lost: Vec<(u64, u64)> =
        entries().filter(|(index, _)| (1..=3).all(|id| is_corrupt(id, *index))).collect();
    let mut group = start(&disks);
    group.run(50);
    let Some((first_lost, _)) = lost.first() else {
        return check_recovered(&mut group, commands(&TERMS)).map(|()| true);
    };
    propose(&mut group);
    for id in 1..=3 {
        if group.members[&id].commands != commands(&TERMS[..*first_lost as usize - 1])
            || lost_entries(group.node(id)) != lost
        {
            return Err(format!("wrong state at {}", group.node(id).status()));
        }
    }
    Ok(false)
}

fn intact_disks() -> Vec<SimDisk> {
    (1..=3).map(|id| disk(id, &TERMS, 4, |_| {})).collect()
}

/// The experiment of Alagappan et al.. `SEAWALL_COMBINATIONS=all` runs every case.
#[test]
fn every_combination_of_corrupt_copies_recovers_or_names_the_lost_entries() {
    let step = if std::env::var_os("SEAWALL_COMBINATIONS").is_some() { 1 } else { 117 };
    let intact = intact_disks();
    let mut recovered = 0;
    for case in (0..4096).step_by(step) {
        recovered += usize::from(
            experiment(&intact, case, |_, _| {}).unwrap_or_else(|why| panic!("{case:012b}: {why}")),
        );
    }
    println!("{recovered} of {} combinations recovered", 4096_usize.div_ceil(step));
    assert!(if step == 1 { recovered == 2401 } else { recovered > 10 });
}

/// Negative controls: the experiment's checks notice a wrong repair that bypasses the node.
#[test]
fn a_replacement_from_another_term_and_a_drop_without_a_quorum_are_found() {
    let rewrite_from_4 = |id, disk: &SimDisk, payload: &[u8]| {
        let log =
            GroupOptions::new().wal(options().owner(id)).open_on(std::sync::Arc::new(disk.clone())).unwrap();
        let mut batch = log.batch();
        batch.append(GROUP, 4).unwrap().push(3, EntryKind::ZERO, &[payload]).unwrap();
        log.commit(batch).unwrap();
    };
    let intact = intact_disks();
    let of_another_term = |id, disk: &SimDisk| {
        if id == 1 {
            rewrite_from_4(id, disk, &entry(4, 2).data);
        }
    };
    assert!(experiment(&intact, 0x008, of_another_term).unwrap_err().contains("wrong state at node 1"));
    // Each member skips its corrupt entry without asking the others.
    let dropped = |id, disk: &SimDisk| rewrite_from_4(id, disk, &[]);
    assert!(experiment(&intact, 0x888, dropped).unwrap_err().contains("wrong state at node 1"));
}

#[test]
fn an_entry_that_may_be_committed_is_never_dropped() {
    // Entry 4 is on a quorum, although no member knows that it is committed.
    let disks = [disk(1, &TERMS, 3, |_| {}), disk(2, &TERMS, 3, |_| {}), disk(3, &TERMS[..3], 3, |_| {})];
    corrupt(&disks[0], &entry(4, 3).data);
    let mut group = start(&disks);
    group.cut = [2].into();
    group.run(120);
    assert_eq!((connected_leader(&mut group), lost_entries(group.node(1))), (None, vec![]));
    assert!(group.node(1).status().to_string().contains("corrupt entries: 4 (term 3)"));
    assert_matches!(group.node(1).campaign(), Err(NodeError::NotNow { why, .. }) if why.contains("corrupt"));
    group.cut.clear();
    group.run(50);
    check_recovered(&mut group, commands(&TERMS)).unwrap();
}

#[test]
fn an_entry_that_a_quorum_lacks_is_overwritten_by_their_leader() {
    let disks =
        [disk(1, &TERMS, 3, |_| {}), disk(2, &TERMS[..3], 3, |_| {}), disk(3, &TERMS[..3], 3, |_| {})];
    corrupt(&disks[0], &entry(4, 3).data);
    let mut group = start(&disks);
    group.run(10);
    assert_eq!(connected_leader(&mut group), Some(1));
    group.run(70);
    check_recovered(&mut group, commands(&TERMS[..3])).unwrap();
}

/// With one group, all live entries are usually in the newest segment.
#[test]
fn any_of_fifty_entries_in_the_newest_segment_heals() {
    let terms = [1; 50];
    for index in 1..=50 {
        let disks = [1, 2, 3].map(|id| {
            let disk = SimDisk::new();
            let log = open(&disk, id, options());
            create(&log, &[1, 2, 3], &terms, 50);
            log.close().unwrap();
            disk
        });
        let victim = 1 + index % 3;
        corrupt(&disks[victim as usize - 1], &entry(index, 1).data);
        let mut group = start(&disks);
        group.run(30);
        check_recovered(&mut group, commands(&terms)).unwrap();
        assert_eq!(group.node(victim).status().repaired, 1);
    }
}

/// Member `n` has the first `lengths[n - 1]` of `TERMS`, and every copy of entry 4 is corrupt.
fn with_corrupt_last_entry(lengths: &[usize]) -> Group {
    let voters: Vec<u64> = (1..=lengths.len() as u64).collect();
    let member = |(id, length): (&u64, &usize)| {
        let disk = disk_among(&voters, *id, &TERMS[..*length], 1, |_| {});
        if *length == 4 {
            corrupt(&disk, &entry(4, 3).data);
        }
        disk
    };
    start(&voters.iter().zip(lengths).map(member).collect::<Vec<_>>())
}

#[test]
fn an_entry_that_half_of_the_voters_lack_is_overwritten() {
    for lengths in [&[4, 3][..], &[3, 4], &[4, 1], &[4, 4, 3, 3], &[2, 4, 3, 4]] {
        let mut group = with_corrupt_last_entry(lengths);
        group.run(200);
        let leader = connected_leader(&mut group).unwrap_or_else(|| panic!("{lengths:?}: no leader"));
        let kept = group.members[&leader].commands.len();
        assert!(kept >= 1, "{lengths:?}: the committed entry is gone");
        check_recovered(&mut group, commands(&TERMS[..kept])).unwrap();
    }
}

/// Member 2 cannot win an election before member 1 has sent it the committed entries.
#[test]
fn a_voter_that_lacks_committed_entries_too_is_caught_up_first() {
    let disks = [disk_among(&[1, 2], 1, &TERMS, 3, |_| {}), disk_among(&[1, 2], 2, &TERMS[..1], 1, |_| {})];
    corrupt(&disks[0], &entry(4, 3).data);
    let mut group = start(&disks);
    group.node(1).storage().find_corrupt_entries().unwrap();
    group.cut = [2].into();
    group.run(30);
    group.cut.clear();
    group.run(200);
    check_recovered(&mut group, commands(&TERMS[..3])).unwrap();
}

/// Entry 4 is a change that neither of two voters knows to be committed. Entry 5 is corrupt, and
/// only member 1 has it.
#[test]
fn an_unapplied_change_counts_for_the_quorums() {
    // `ConfChangeV2`s that add node 3 as a learner, and as a voter.
    for (data, is_provable) in [(b"\x12\x04\x08\x02\x10\x03", true), (b"\x12\x04\x08\x00\x10\x03", false)] {
        let mut change = entry(4, 3);
        change.set_entry_type(EntryType::EntryConfChangeV2);
        change.data = data[..].to_vec().into();
        let entries = [change, entry(5, 3)];
        let disks = [(1, &entries[..]), (2, &entries[..1])].map(|(id, entries)| {
            disk_among(&[1, 2], id, &TERMS[..3], 3, |log| {
                let mut hard = log.group(GROUP).unwrap().hard_state();
                hard.term = 3;
                let mut batch = log.batch();
                batch.append(GROUP, entries).unwrap();
                batch.set_hard_state(GROUP, &hard).unwrap();
                log.commit(batch).unwrap();
            })
        });
        corrupt(&disks[0], &entry(5, 3).data);
        let mut group = start(&disks);
        group.cut = [3].into();
        group.run(200);
        // As a voter, node 3 may have formed a quorum with member 1.
        assert_eq!(group.node(1).status().corrupt.is_empty(), is_provable);
    }
}

#[test]
fn an_entry_that_fewer_than_half_of_the_voters_lack_is_waited_for() {
    let mut three_of_four = with_corrupt_last_entry(&[4, 4, 4, 3]);
    let mut both = with_corrupt_last_entry(&[4, 4]);
    // Member 4 lacks the entry, but is down, so nobody can know.
    let mut unknown = with_corrupt_last_entry(&[4, 4, 3, 3]);
    unknown.cut = [4].into();
    for group in [&mut three_of_four, &mut both, &mut unknown] {
        group.run(200);
        let corrupt = group.node(1).storage().corrupt_entries().unwrap();
        assert_eq!(corrupt, [(4, 3)], "{}", group.node(1).status());
    }
}

#[test]
fn a_leader_fetches_what_a_follower_needs_or_covers_it_with_its_own_snapshot() {
    for has_peer in [true, false] {
        let disks = [disk(1, &TERMS, 4, |_| {}), disk(2, &TERMS, 4, |_| {}), disk(3, &[], 0, |_| {})];
        let mut group = start(&disks);
        group.run(1);
        corrupt(&disks[0], &entry(2, 1).data);
        group.cut.extend((!has_peer).then_some(2));
        group.run(50);
        assert_eq!((connected_leader(&mut group), group.snapshots), (Some(1), usize::from(!has_peer)));
        check_recovered(&mut group, commands(&TERMS)).unwrap();
    }
}

#[test]
fn a_snapshot_replaces_what_the_peers_have_compacted() {
    let compacted = |log: &RaftLog| snapshot(log, 3, &encode(&commands(&TERMS[..3])), 3);
    // The victim is the first to campaign, or the last.
    for (victim, loses_snapshot) in [(1, false), (3, false), (1, true), (3, true)] {
        let replays = |log: &RaftLog| {
            let mut batch = log.batch();
            batch.set_applied(GROUP, 4, 3).unwrap();
            log.commit(batch).unwrap();
        };
        let of = |id| {
            if id != victim || loses_snapshot {
                disk(id, &TERMS, 4, compacted)
            } else {
                disk(id, &TERMS, 4, replays)
            }
        };
        let disks = [1, 2, 3].map(of);
        let needle = if loses_snapshot { encode(&commands(&TERMS[..3])) } else { entry(2, 1).data.to_vec() };
        corrupt(&disks[victim as usize - 1], &needle);
        let mut group = start(&disks);
        assert_eq!(group.node(victim).status().awaits_snapshot, loses_snapshot);
        assert!(group.node(victim).snapshot_writer(3).is_err(), "the state machine is empty");
        group.run(70);
        assert_eq!(group.snapshots, 1);
        check_recovered(&mut group, commands(&TERMS)).unwrap();
        assert!(group.node(victim).storage().log().wal().health().is_healthy());
    }
}

#[test]
fn a_corrupt_snapshot_is_saved_again_from_the_state_machine() {
    let state = encode(&commands(&TERMS));
    let disks = [
        disk(1, &TERMS, 4, |log| snapshot(log, 4, &state, 4)),
        disk(2, &[], 0, |_| {}),
        disk(3, &[], 0, |_| {}),
    ];
    let mut group = start(&disks);
    corrupt(&disks[0], &state);
    group.run(50);
    check_recovered(&mut group, commands(&TERMS)).unwrap();
}

#[test]
fn a_durable_state_machine_that_is_ahead_of_a_corrupt_entry_starts() {
    let disks = intact_disks();
    corrupt(&disks[0], &entry(3, 2).data);
    let mut group = start(&disks);
    let without_the_option = group.member(1).start(NodeConfig::new(1).applied(4, 3));
    assert_matches!(without_the_option, Err(NodeError::Storage(_)));
    restart_with_state(&mut group, 4, commands(&TERMS));
    group.run(30);
    check_recovered(&mut group, commands(&TERMS)).unwrap();
}

#[test]
fn a_crash_at_any_call_of_a_repair_loses_nothing() {
    let disks = intact_disks();
    (1..).zip(TERMS).take(3).for_each(|(index, term)| corrupt(&disks[0], &entry(index, term).data));
    disks[0].keep_history();
    let mut group = start(&disks);
    group.run(12);
    assert_eq!(group.node(1).status().repaired, 3);
    let others = intact_disks();
    for call in disks[0].history() {
        let crashed = disks[0].before(call).unwrap().crash(CrashStyle::Chaos(call));
        let mut group =
            start(&[crashed, others[1].crash(CrashStyle::KeepAll), others[2].crash(CrashStyle::KeepAll)]);
        group.run(40);
        check_recovered(&mut group, commands(&TERMS)).unwrap();
    }
}

/// The data that member 1 of [`without_a_possible_leader`] cannot read.
#[derive(Clone, Copy, Debug)]
enum Loss {
    /// Its snapshot. Member 2 has none, and knows that the entries up to `commit` are committed.
    Snapshot { commit: u64 },
    /// The membership change, which member 2 has compacted.
    Change(SnapshotPolicy),
}

/// The commands of [`without_a_possible_leader`], with the one that only member 1 has.
fn commands_around_the_change() -> Commands {
    let mut expected = commands(&[1, 1, 2, 3, 3]);
    expected.remove(&4);
    expected
}

/// Entry 4 removes member 3. Only member 1 has entry 5, so member 2 cannot win an election, and
/// member 1 cannot campaign before it has applied entry 4.
fn without_a_possible_leader(loss: Loss) -> [SimDisk; 3] {
    let mut removal = entry(4, 3);
    removal.set_entry_type(EntryType::EntryConfChangeV2);
    // A `ConfChangeV2` with `RemoveNode` 3, and a context by which its record is found.
    removal.data = b"\x12\x04\x08\x01\x10\x03\x1a\x18<the removal of member3>"[..].into();
    let member = |id, more: &[Entry], commit, prepare: &dyn Fn(&RaftLog)| {
        let disk = SimDisk::new();
        let log = open(&disk, id, options());
        create(&log, &[1, 2, 3], &TERMS[..3], 0);
        let mut batch = log.batch();
        let mut hard = log.group(GROUP).unwrap().hard_state();
        hard.term = 3;
        hard.commit = commit;
        batch.append(GROUP, &[std::slice::from_ref(&removal), more].concat()).unwrap();
        batch.set_hard_state(GROUP, &hard).unwrap();
        log.commit(batch).unwrap();
        prepare(&log);
        seal(&log);
        disk
    };
    let state = encode(&commands(&TERMS[..3]));
    let victim = member(1, &[entry(5, 3)], 4, &|log| match loss {
        Loss::Snapshot { .. } => snapshot(log, 3, &state, 3),
        Loss::Change(SnapshotPolicy::Kept) => {}
        Loss::Change(_) => {
            let mut batch = log.batch();
            batch.snapshots_on_demand(GROUP, 0, 0).unwrap();
            log.commit(batch).unwrap();
        }
    });
    let peer = match loss {
        Loss::Snapshot { commit } => member(2, &[], commit, &|_| {}),
        Loss::Change(_) => member(2, &[], 4, &|log| {
            let mut batch = log.batch();
            batch.set_conf_state(GROUP, 4, &ConfState::from((vec![1, 2], vec![]))).unwrap();
            log.commit(batch).unwrap();
            snapshot(log, 4, &state, 4);
        }),
    };
    corrupt(&victim, if matches!(loss, Loss::Snapshot { .. }) { &state } else { &removal.data });
    [victim, peer, disk(3, &[], 0, |_| {})]
}

fn check_member_1_leads_with_everything(mut group: Group) {
    group.cut = [3].into();
    group.run(60);
    check_recovered(&mut group, commands_around_the_change()).unwrap();
    for id in [1, 2] {
        let stored = group.node(id).storage().conf_state().voters;
        assert_eq!(BTreeSet::from_iter(stored), [1, 2].into());
    }
    assert!(group.node(1).storage().corrupt_snapshot().is_none());
}

#[test]
fn a_follower_supplies_a_snapshot_when_no_leader_can_be_elected() {
    use {Loss::*, SnapshotPolicy::*};
    for loss in [Snapshot { commit: 4 }, Snapshot { commit: 1 }, Change(Kept), Change(OnDemand)] {
        println!("{loss:?}");
        check_member_1_leads_with_everything(start(&without_a_possible_leader(loss)));
    }
}

#[test]
fn a_state_machine_that_is_ahead_of_the_snapshot_takes_only_its_configuration() {
    for policy in [SnapshotPolicy::Kept, SnapshotPolicy::OnDemand] {
        let mut group = start(&without_a_possible_leader(Loss::Change(policy)));
        restart_with_state(&mut group, 5, commands_around_the_change());
        check_member_1_leads_with_everything(group);
    }
}

#[test]
fn a_crash_at_any_call_while_a_peers_snapshot_is_adopted_loses_nothing() {
    for loss in [Loss::Snapshot { commit: 4 }, Loss::Change(SnapshotPolicy::Kept)] {
        let disks = without_a_possible_leader(loss);
        let others = [1, 2].map(|n| disks[n].crash(CrashStyle::KeepAll));
        disks[0].keep_history();
        let mut group = start(&disks);
        group.cut = [3].into();
        assert!((0..60).any(|_| {
            group.run(1);
            group.snapshots > 0
        }));
        for call in disks[0].history() {
            let [two, three] = others.each_ref().map(|disk| disk.crash(CrashStyle::KeepAll));
            let crashed = disks[0].before(call).unwrap().crash(CrashStyle::Chaos(call));
            check_member_1_leads_with_everything(start(&[crashed, two, three]));
        }
    }
}

#[test]
fn step_refuses_the_message_of_a_peers_stream_even_below_the_commit_index() {
    let mut group = start(&without_a_possible_leader(Loss::Snapshot { commit: 4 }));
    let mut message = Message { from: 3, to: 1, log_term: 9, request_snapshot: 1, ..Message::default() };
    message.set_msg_type(MessageType::MsgSnapshot);
    message.context = b"seawall: streamed".to_vec().into();
    let meta = message.mut_snapshot().mut_metadata();
    meta.index = 3;
    meta.term = TERMS[2];
    meta.set_conf_state(ConfState::from((vec![1, 2, 3], vec![])));
    let refusal = group.node(1).step(message).unwrap_err();
    assert!(refusal.to_string().contains("receive_snapshot"), "{refusal}");
}

#[test]
fn a_peers_snapshot_is_refused_unless_it_is_needed_and_ends_in_the_log() {
    let mut group = start(&without_a_possible_leader(Loss::Snapshot { commit: 4 }));
    let offer = |to, index, term| {
        let mut message = Message { from: 3, to, log_term: 9, request_snapshot: 1, ..Message::default() };
        message.set_msg_type(MessageType::MsgSnapshot);
        let meta = message.mut_snapshot().mut_metadata();
        meta.index = index;
        meta.term = term;
        meta.set_conf_state(ConfState::from((vec![1, 2], vec![])));
        message
    };
    // Below the compaction point, of another term, beyond the log, and for an intact member.
    for message in [offer(1, 2, 1), offer(1, 5, 4), offer(1, 6, 3), offer(2, 4, 3)] {
        let node = group.node(message.to);
        let before = node.storage().recovered();
        assert_matches!(node.receive_snapshot(message.clone()), Err(NodeError::NotNow { .. }));
        assert_matches!(node.step(message), Err(NodeError::NotNow { .. }));
        assert!(node.wait_durable().unwrap().apply.iter().all(|work| matches!(work, Apply::Entries(_))));
        assert_eq!((node.storage().recovered(), node.leader()), (before, None));
    }
}

#[test]
fn a_transient_read_error_does_not_mark_an_outgoing_snapshot_as_corrupt() {
    for (kind, is_corrupt) in [(ErrorKind::OutOfMemory, false), (ErrorKind::Other, true)] {
        let state = encode(&commands(&TERMS));
        let disks = [disk(1, &TERMS, 4, |log| snapshot(log, 4, &state, 4)), disk(2, &[], 0, |_| {})];
        let mut group = start(&disks);
        let mut outgoing = Vec::new();
        let mut messages = Vec::<Message>::new();
        group.node(1).campaign().unwrap();
        for _ in 0..20 {
            for id in [1, 2] {
                messages.extract_if(.., |m| m.to == id).for_each(|m| group.node(id).step(m).unwrap());
                let out = group.node(id).wait_durable().unwrap();
                messages.extend(out.messages);
                outgoing.extend(out.snapshots);
            }
        }
        disks[0].plan(FaultPlan::none().with(Trigger::At(0), Fault::Error(kind)));
        assert_eq!(outgoing.pop().unwrap().into_message().unwrap_err().kind(), kind);
        group.node(1).tick().unwrap();
        assert_eq!(group.node(1).storage().corrupt_snapshot().is_some(), is_corrupt, "{kind}");
    }
}
