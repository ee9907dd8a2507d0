//! The clients of a replica. They run in its process, and show the oracle what they get.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use seawall_replica::hooks::AdmissionRefusal;
use seawall_replica::{Error, Proposal, Status};
use tokio::time::{sleep, timeout};

use super::journal::Journal;
use super::request::{Command, Request};
use super::{Boot, CommandKind, Handle};
use crate::kernel;
use crate::oracle::{Incarnation, Position};
use crate::random::Random;
use crate::report::{self, Property, fail};

/// Keeps a run short if a group elects without end.
const MAX_ELECTIONS: u32 = 20;

/// The time by which a call may exceed its timeout.
const LATENESS: Duration = Duration::from_secs(1);

/// The longest time, in microseconds, that any state machine has needed for one command.
static SLOWEST_APPLY: AtomicU64 = AtomicU64::new(0);

/// Tells the oracle that applying one command may take this long from now on.
pub fn expect_apply_time(time: Duration) {
    SLOWEST_APPLY.fetch_max(u64::try_from(time.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
}

/// The second until which a command may be refused for lack of space.
static MAY_LACK_SPACE_UNTIL: AtomicU64 = AtomicU64::new(0);

/// The seconds in which the hosts measure their disks again, and their reports expire.
const SPACE_REPORT_SECONDS: u64 = 10;

/// Tells the oracle that a disk may be full from now on.
pub fn expect_full_disks() {
    MAY_LACK_SPACE_UNTIL.store(u64::MAX, Ordering::Relaxed);
}

/// Tells the oracle that no disk is limited any more.
pub fn expect_free_disks() {
    MAY_LACK_SPACE_UNTIL.fetch_min(kernel::now().as_secs() + SPACE_REPORT_SECONDS, Ordering::Relaxed);
}

/// A command that has no outcome yet. Dropping it tells the oracle that its proposal is dropped, so
/// it must outlive the proposal.
struct Call<'a> {
    handle: &'a Handle,
    command: Command,
    forks: u64,
}

impl<'a> Call<'a> {
    fn begin(handle: &'a Handle, kind: CommandKind, padding: u64) -> Call<'a> {
        let mut history = handle.incarnation.history();
        let id = kernel::unaccounted(|| history.submit(handle.proposer, padding));
        let command = Command { incarnation: handle.incarnation.number, id, kind, padding };
        Call { handle, command, forks: history.forks() }
    }

    fn request(&self) -> Request {
        if self.handle.is_stream() { Request::Batch(self.command) } else { Request::Plain(self.command) }
    }

    fn end(&self, outcome: &Result<Position, Error>) {
        let Some(mut history) = self.handle.incarnation.live_history() else { return };
        match outcome {
            _ if history.forks() != self.forks => {}
            Ok(answer) => history.acknowledge(self.command.id, Some(*answer)),
            Err(Error::NoAnswer { .. }) => history.acknowledge(self.command.id, None),
            Err(e) if e.had_no_effect() => {
                history.refuse(self.command.id, self.command.padding, &e.to_string())
            }
            Err(Error::Forgotten { .. }) => report::reached("the outcome of a command is forgotten"),
            Err(_) => {}
        }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.handle.incarnation.history().drop_proposal(self.command.id);
    }
}

/// Checks that a command which is refused at once could not have been served.
pub(super) fn check_refusal(boot: &Boot, group: &Incarnation, refusal: AdmissionRefusal) {
    let Some(mut history) = group.live_history() else { return };
    match refusal {
        AdmissionRefusal::Pending => report::reached("a command is refused as overload"),
        AdmissionRefusal::Space if kernel::now().as_secs() < MAY_LACK_SPACE_UNTIL.load(Ordering::Relaxed) => {
        }
        AdmissionRefusal::Space => {
            fail(Property::JustifiedRefusal, format!("{group} lacks space, but no disk is limited"))
        }
        AdmissionRefusal::Backlog { timeout } => {
            let slowest = Duration::from_micros(SLOWEST_APPLY.load(Ordering::Relaxed));
            let wait =
                slowest.saturating_add(boot.scenario.sync_time).saturating_mul(history.backlog() as u32);
            if wait < timeout / 10 {
                let what =
                    format!("{group} is overloaded at a backlog of {wait:?}, with a timeout of {timeout:?}");
                fail(Property::JustifiedRefusal, what);
            }
        }
    }
}

/// Checks that a call keeps its timeout, unless a fault may have blocked the process.
async fn timely<T>(handle: &Handle, call: impl Future<Output = T>) -> T {
    let mut call = std::pin::pin!(call);
    if let Ok(result) = timeout(handle.timeout + LATENESS, &mut call).await {
        return result;
    }
    if SLOWEST_APPLY.load(Ordering::Relaxed) == 0 {
        let what = format!("a call on {} outlasts its timeout of {:?}", handle.boot.site, handle.timeout);
        fail(Property::CallsReturn, what);
    }
    call.await
}

/// A proposal from `Replica::submit`.
pub struct Submission<'a> {
    // Declared first, so that it is dropped first.
    proposal: Proposal<Journal>,
    call: Call<'a>,
}

impl Submission<'_> {
    pub fn command(&self) -> Command {
        self.call.command
    }

    /// Waits for the answer, through up to `timeouts` timeouts.
    pub async fn answer(mut self, timeouts: u32) -> Result<Position, Error> {
        report::called("Proposal::answer");
        let mut outcome = self.proposal.answer().await.map(|reply| reply.position);
        for _ in 1..timeouts {
            if outcome.as_ref().is_err_and(Error::is_transient) {
                outcome = self.proposal.answer().await.map(|reply| reply.position);
            }
        }
        self.call.end(&outcome);
        outcome
    }
}

pub fn submit(handle: &Handle, kind: CommandKind, padding: u64) -> Result<Submission<'_>, Error> {
    report::called("Replica::submit");
    let call = Call::begin(handle, kind, padding);
    match handle.replica.submit(call.request()) {
        Ok(proposal) => Ok(Submission { proposal, call }),
        Err(e) => {
            call.end(&Err(e.clone()));
            Err(e)
        }
    }
}

/// Counts a client of [`insist`] until it has its outcome, or is cancelled.
struct Insisting<'a>(&'a Handle);

impl Insisting<'_> {
    fn begin(handle: &Handle) -> Insisting<'_> {
        handle.insisting.fetch_add(1, Ordering::Relaxed);
        Insisting(handle)
    }
}

impl Drop for Insisting<'_> {
    fn drop(&mut self) {
        self.0.insisting.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Submits a command, and waits for its outcome through any number of timeouts.
pub async fn insist(handle: &Handle, padding: u64) {
    let Ok(Submission { mut proposal, call }) = submit(handle, CommandKind::Plain, padding) else { return };
    let _insisting = Insisting::begin(handle);
    loop {
        match proposal.answer().await {
            Err(e) if e.is_transient() => sleep(Duration::from_millis(100)).await,
            outcome => break call.end(&outcome.map(|reply| reply.position)),
        }
    }
    drop(proposal);
}

/// Reads and proposes at once, and then whenever the member's leader changes.
pub async fn call_at_elections(handle: &Handle, short_timeout: Duration) {
    let mut view = handle.replica.watch();
    let hasty = handle.within(short_timeout);
    for _ in 0..MAX_ELECTIONS {
        let leader = view.borrow().leader;
        let reading = async {
            for _ in 0..3 {
                drop(read(handle, Duration::ZERO).await);
            }
        };
        let change = async { view.wait_for(|view| view.leader != leader).await.is_ok() };
        let late_read = async {
            sleep(handle.boot.scenario.latency).await;
            read(handle, Duration::ZERO).await
        };
        let calls = async { tokio::join!(reading, late_read, propose(&hasty, CommandKind::Plain, 0)) };
        if !tokio::join!(change, calls).0 {
            return;
        }
    }
}

/// Writes and reads side by side, each call with another timeout, until the replica ends.
pub async fn work(handle: &Handle, padding: u64, pause: Duration, mut random: Random) {
    let calls = async |mut random: Random, is_write: bool| loop {
        sleep(pause.mul_f64(random.between(0..=200) as f64 / 100.0)).await;
        let handle = &handle.within(random.millis(64..=4000));
        let result = match is_write {
            true => propose(handle, CommandKind::Plain, padding).await,
            false => read(handle, Duration::ZERO).await,
        };
        if result.is_err_and(|e| !e.is_transient()) {
            return;
        }
    };
    tokio::join!(calls(random.fork(), true), calls(random.fork(), false));
}

pub async fn propose(handle: &Handle, kind: CommandKind, padding: u64) -> Result<Position, Error> {
    report::called("Replica::propose");
    let call = Call::begin(handle, kind, padding);
    let mut replica = handle.replica.clone();
    if padding % 5 == 1 {
        report::called("Replica::freeing_space");
        replica = replica.freeing_space();
    }
    let outcome = timely(handle, replica.propose(call.request())).await.map(|reply| reply.position);
    call.end(&outcome);
    if let Ok(answer) = outcome
        && let Some(local) = local_state(handle).await
        && local.commands < answer.commands
    {
        fail(
            Property::FreshReads,
            format!("{}: the proposer's state lacks its own command", handle.incarnation),
        );
    }
    outcome
}

/// Proposes a command, and checks that a task which waits for the state to change is woken.
pub async fn propose_and_await(handle: &Handle) -> Result<Position, Error> {
    let proposing = propose(handle, CommandKind::Plain, 0);
    let before = local_state(handle).await.map_or(0, |state| state.commands);
    report::called("Replica::wait_for");
    let replica = handle.replica.clone();
    let has_grown = move |journal: &Journal| (journal.position().commands > before).then_some(());
    let mut waiting = tokio::task::JoinSet::new();
    waiting.spawn(async move { replica.wait_for(has_grown).await });
    let answer = proposing.await?;
    if timeout(LATENESS, waiting.join_next()).await.is_err() {
        fail(Property::CallsReturn, format!("`wait_for` on {} has missed a command", handle.boot.site));
    }
    Ok(answer)
}

/// The state of the member, however stale.
pub async fn local_state(handle: &Handle) -> Option<Position> {
    handle.replica.read_within(Duration::MAX, Journal::position).await.ok()
}

/// Checks that a member which names only itself as diverged serves no read.
pub async fn check_diverged_member(handle: &Handle, status: &Status) {
    let own_verdict = |status: &Status| {
        let mut named = status.members.iter().filter(|member| member.diverged_at.is_some());
        match (named.next(), named.next()) {
            (Some(member), None) if member.id == status.id => member.diverged_at,
            _ => None,
        }
    };
    let Some(index) = own_verdict(status) else { return };
    if local_state(handle).await.is_some()
        && handle.status().await.as_ref().and_then(own_verdict) == Some(index)
    {
        fail(Property::DivergenceContained, format!("a diverged member serves a read: {status}"));
    }
}

/// Reads a state that may be `age` out of date; a linearizable read if that is zero.
pub async fn read(handle: &Handle, age: Duration) -> Result<Position, Error> {
    let start = handle.incarnation.history().begin_read(age);
    let state = if age.is_zero() {
        report::called("Replica::read");
        timely(handle, handle.replica.read(Journal::position)).await?
    } else {
        report::called("Replica::read_within");
        handle.replica.read_within(age, Journal::position).await?
    };
    let member = handle.boot.id;
    if let Some(history) = handle.incarnation.live_history()
        && (age.is_zero() || !history.is_stranded(member))
    {
        history.end_read(member, start, state);
    }
    Ok(state)
}

/// Submits many commands at once, and checks that those admitted fit into the host's limit.
pub async fn flood(handle: &Handle, commands: u64, padding: u64) {
    let admitted: Vec<_> =
        (0..commands).filter_map(|_| submit(handle, CommandKind::Plain, padding).ok()).collect();
    let bytes = (admitted.len() as u64).saturating_sub(1) * padding;
    let limit = handle.boot.scenario.max_pending_bytes;
    if bytes > limit {
        fail(
            Property::BoundedMemory,
            format!("{bytes} bytes of commands are pending, and the limit is {limit}"),
        );
    }
    for submission in admitted {
        drop(submission.answer(1).await);
    }
}
