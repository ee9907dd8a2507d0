//! The simulator's side of the product's hooks: it checks causes, reports the moments at which
//! operators aim their faults, and picks rare branches.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use seawall::raft::raft::eraftpb::MessageType;
use seawall_replica::hooks::{Hooks, Moment, RareBranch};
use tokio::sync::oneshot;

use super::{Boot, causes, clients};
use crate::environment::network::Site;
use crate::kernel::{self, Pid};
use crate::oracle::Incarnation;
use crate::random::Random;
use crate::report;

/// A kind of moment that an operator can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aim {
    VoteRequest,
    Vote,
    Elected,
    Acknowledgement,
    Commit,
    Announcement,
    ChangeProposed,
    SnapshotBegins,
    SnapshotReceived,
    SnapshotSaved,
}

struct Trap {
    aim: Aim,
    /// Any host if `None`.
    host: Option<u64>,
    sprung: oneshot::Sender<u64>,
}

#[derive(Default)]
struct State {
    boots: BTreeMap<Pid, &'static Boot>,
    traps: Vec<Trap>,
    /// By branch, the number of chances in which it is taken once.
    rare_branches: BTreeMap<RareBranch, u64>,
    random: Option<Random>,
    /// The processes and groups that have begun to receive a snapshot, and not acknowledged it.
    installing: BTreeSet<(Pid, u64)>,
}

static STATE: Mutex<Option<State>> = Mutex::new(None);

fn with_state<T>(call: impl FnOnce(&mut State) -> T) -> T {
    kernel::unaccounted(|| call(STATE.lock().get_or_insert_default()))
}

/// Installs the hooks. A third of the runs take some rare branches.
pub fn install(mut random: Random) {
    use RareBranch::*;
    let all = [FullSendQueue, FullApplyQueue, BusyLeader, DeferredCampaign, NoRetention, SlowStateMachine];
    let count = if random.one_in(3) { random.between(1..=4) } else { 0 };
    let chosen = random.sample(all, count as usize);
    let rare_branches: BTreeMap<_, _> =
        chosen.into_iter().map(|branch| (branch, random.one_of([3, 10, 50]))).collect();
    report::note(format_args!("rare branches, each once in so many chances: {rare_branches:?}"));
    with_state(|state| *state = State { rare_branches, random: Some(random), ..State::default() });
    seawall_replica::hooks::install(&Simulator);
}

pub fn end_rare_branches() {
    with_state(|state| state.rare_branches.clear());
}

pub(super) fn register(pid: Pid, boot: &'static Boot) {
    with_state(|state| state.boots.insert(pid, boot));
}

/// Completes with the id of the host that next reaches such a moment. No time passes in between.
pub fn next_moment(aim: Aim, host: Option<u64>) -> impl Future<Output = Option<u64>> {
    let (sprung, moment) = oneshot::channel();
    with_state(|state| state.traps.push(Trap { aim, host, sprung }));
    async { moment.await.ok() }
}

fn aim_of(moment: Moment<'_>) -> Option<Aim> {
    Some(match moment {
        Moment::Sending(message) if message.reject => return None,
        Moment::Sending(message) => match message.get_msg_type() {
            MessageType::MsgRequestVote => Aim::VoteRequest,
            MessageType::MsgRequestVoteResponse => Aim::Vote,
            MessageType::MsgAppendResponse => Aim::Acknowledgement,
            _ => return None,
        },
        Moment::Elected => Aim::Elected,
        Moment::Committed(_) => Aim::Commit,
        Moment::Announced => Aim::Announcement,
        Moment::ChangeProposed => Aim::ChangeProposed,
        Moment::SnapshotBegins => Aim::SnapshotBegins,
        Moment::SnapshotReceived => Aim::SnapshotReceived,
        Moment::SnapshotSaved => Aim::SnapshotSaved,
        Moment::Refused(_) => return None,
    })
}

fn spring_traps(aim: Aim, host: u64) {
    let is_sprung = |trap: &mut Trap| trap.aim == aim && trap.host.is_none_or(|wanted| wanted == host);
    let sprung: Vec<Trap> = with_state(|state| state.traps.extract_if(.., is_sprung).collect());
    // The operator may have stopped waiting.
    sprung.into_iter().for_each(|trap| _ = trap.sprung.send(host));
}

struct Simulator;

impl Hooks for Simulator {
    fn reach(&self, group: u64, moment: Moment<'_>) {
        let pid = kernel::current_process();
        if let Moment::Refused(refusal) = moment {
            let boot = with_state(|state| state.boots[&pid]);
            let incarnation = Incarnation::numbered(boot.volume.lock().incarnations[&group]);
            return clients::check_refusal(boot, incarnation, refusal);
        }
        let Some(aim) = aim_of(moment) else { return };
        let boot = with_state(|state| state.boots[&pid]);
        let follows_snapshot = with_state(|state| match aim {
            Aim::SnapshotBegins => state.installing.insert((pid, group)),
            Aim::Acknowledgement => state.installing.remove(&(pid, group)),
            _ => false,
        });
        let incarnation = Incarnation::numbered(boot.volume.lock().incarnations[&group]);
        kernel::unaccounted(|| match moment {
            Moment::Sending(message) => causes::check_message(boot, incarnation, message, follows_snapshot),
            Moment::Committed(commit) => causes::check_commit(boot, incarnation, commit),
            _ => {}
        });
        if let Site::Host(host) = boot.site {
            spring_traps(aim, host);
        }
    }

    fn takes(&self, branch: RareBranch) -> bool {
        let is_taken = with_state(|state| {
            let chances = state.rare_branches.get(&branch).copied();
            chances.zip(state.random.as_mut()).is_some_and(|(chances, random)| random.one_in(chances))
        });
        if is_taken {
            report::reached(format_args!("a rare branch is taken: {branch:?}"));
        }
        is_taken
    }
}
