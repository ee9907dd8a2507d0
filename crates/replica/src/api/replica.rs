//! [`Replica`], the application's handle on one group, and [`Proposal`].

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout_at};

use crate::api::group_handle::GroupHandle;
use crate::api::membership;
use crate::api::running_host::{RunningHost, Started};
use crate::api::status::Status;
use crate::application::data::Data;
use crate::application::state_machine::StateMachine;
use crate::apply::applier::{AnyApplier as _, Applier};
use crate::context::telemetry::ProposalOutcome;
use crate::error::Error;
use crate::mailbox::Mailbox;
use crate::mailbox::route::Route;
use crate::mailbox::session::Outcome;
use crate::mailbox::view::View;
use crate::network::Source;
use crate::reason::FailureReason;
use crate::stream::feed::StreamFeed;
use crate::util::deadline::after;
use crate::util::hooks::{self, AdmissionRefusal, Moment};
use crate::wire::admin_request::{Operation, Request};
use crate::wire::introduction::MAX_TEXT;
use crate::wire::stamp::Addressee;

/// This host's member of a group. Clones are handles on the same replica.
///
/// Every call works on every member, whichever one leads. A call that needs other members fails
/// after a timeout ([`HostOptions::timeout`](crate::HostOptions::timeout), [`Replica::within`]).
/// On a member that has diverged, commands, reads and waits fail with [`Error::Diverged`].
pub struct Replica<M> {
    shared: Arc<Shared<M>>,
    timeout: Duration,
    is_forced: bool,
    frees_space: bool,
}

/// Behind one reference count, because every proposal clones its handle.
struct Shared<M> {
    runtime: Arc<RunningHost>,
    mailbox: Arc<Mailbox>,
    applier: Arc<Applier<M>>,
    route: Route,
}

impl<M> Clone for Replica<M> {
    fn clone(&self) -> Self {
        Replica { shared: Arc::clone(&self.shared), ..*self }
    }
}

impl<M> fmt::Debug for Replica<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let view = self.shared.mailbox.view().borrow().clone();
        f.debug_struct("Replica")
            .field("group", &self.shared.mailbox.group())
            .field("id", &self.shared.runtime.context().id)
            .field("view", &view)
            .finish_non_exhaustive()
    }
}

impl<M: StateMachine> Replica<M> {
    pub(crate) fn new(runtime: Arc<RunningHost>, Started { mailbox, applier, route }: Started<M>) -> Self {
        Replica {
            timeout: runtime.context().settings.timeout,
            shared: Arc::new(Shared { runtime, mailbox, applier, route }),
            is_forced: false,
            frees_space: false,
        }
    }

    /// A handle on the same replica with another timeout for each call.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        Replica { timeout, ..self.clone() }
    }

    /// A handle whose [`promote`](Replica::promote) and [`remove`](Replica::remove) go ahead even
    /// if no majority of the resulting voters is up. The group is then unavailable until such a
    /// majority is up.
    #[must_use]
    pub fn forced(&self) -> Self {
        Replica { is_forced: true, ..self.clone() }
    }

    /// A handle for commands that make the state smaller, such as deletions. They are accepted even
    /// while the disks are [nearly full](crate::HostOptions::min_free_bytes), and the members
    /// then save a snapshot, which frees the space.
    #[must_use]
    pub fn freeing_space(&self) -> Self {
        Replica { frees_space: true, ..self.clone() }
    }

    /// Replicates a command, applies it exactly once on every member, and returns the state
    /// machine's answer. When it returns, this member's state includes the command.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the command had no effect, for example because the group is
    /// overloaded; [`Error::Undecided`] if that is not known. Proposing it again after `Undecided`
    /// may apply it twice; [`Replica::submit`] avoids that.
    pub async fn propose(&self, command: M::Command) -> Result<M::Answer, Error> {
        if seawall::without('s') {
            let (reply, answer) = oneshot::channel();
            self.shared.mailbox.wakeup().push(command.encode().unwrap(), reply);
            answer.await.map_err(|_| self.handle().unavailable())?;
            return Ok(M::Answer::decode(&[]).unwrap());
        }
        let deadline = after(self.timeout);
        let version = M::required_version(&command);
        if self.check_version(version).is_err()
            && version <= self.shared.runtime.context().settings.application_version
        {
            // A group learns its members' versions shortly after it starts, so wait for that. If
            // the wait times out, `submit` below returns the error.
            let mut view = self.watch();
            let is_supported =
                |view: &View| view.lowest_version >= version || self.shared.mailbox.has_ended();
            drop(timeout_at(deadline, view.wait_for(is_supported)).await);
        }
        self.await_answer(self.submit(command), deadline).await
    }

    /// Like [`Replica::propose`], for a command that requires no application version.
    pub(crate) async fn propose_encoded<A: Data>(&self, command: Vec<u8>) -> Result<A, Error> {
        self.await_answer(self.submit_encoded(Ok(command), 0), after(self.timeout)).await
    }

    async fn await_answer<A: Data>(
        &self,
        submitted: Result<Proposal<M>, Error>,
        deadline: Instant,
    ) -> Result<A, Error> {
        let mut proposal = match submitted {
            Err(e) if e.is_transient() => {
                // A caller that retries in a loop must let the tasks run that drain the backlog.
                tokio::task::yield_now().await;
                return Err(e);
            }
            submitted => submitted?,
        };
        match proposal.answer_by(deadline).await {
            Err(Error::Undecided { .. }) if proposal.withdraw() => Err(self.handle().unavailable()),
            answer => answer,
        }
    }

    /// Starts to propose a command whose answer can be awaited repeatedly. The command is retried
    /// for as long as the proposal exists, and is applied at most once.
    ///
    /// ```
    /// # use seawall_replica::{Error, Replica, StateMachine};
    /// # async fn example<M: StateMachine<Command = u64, Answer = u64>>(counter: Replica<M>) -> Result<u64, Error> {
    /// let mut proposal = counter.submit(5)?;
    /// loop {
    ///     match proposal.answer().await {
    ///         Err(e) if e.is_transient() => println!("still trying: {e}"),
    ///         done => return done,
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Refused`] if the command cannot be encoded or is too large; [`Error::Unavailable`]
    /// if the group is overloaded, its disks are nearly full, or a member lacks the [required
    /// version](StateMachine::required_version); or the reason why the replica has ended.
    pub fn submit(&self, command: M::Command) -> Result<Proposal<M>, Error> {
        let version = M::required_version(&command);
        let encoded =
            || command.encode().map_err(|e| self.refused(format!("the command cannot be encoded: {e}")));
        self.submit_encoded(self.check_version(version).and_then(|()| encoded()), version)
    }

    fn submit_encoded(&self, encoded: Result<Vec<u8>, Error>, version: u32) -> Result<Proposal<M>, Error> {
        let context = self.shared.runtime.context();
        let checked = encoded.and_then(|bytes| {
            self.check_length(&bytes)?;
            self.shared.mailbox.check_serving()?;
            Ok(bytes)
        });
        if checked.is_err() {
            context.metrics.count_proposal(ProposalOutcome::of(&checked));
        }
        let bytes = checked?;
        self.check_space()?;
        let (number, outcome) = self.shared.mailbox.submit(bytes, version, self.timeout)?;
        Ok(Proposal {
            replica: self.clone(),
            number,
            submitted: Instant::now(),
            receiver: outcome,
            outcome: None,
        })
    }

    fn refused(&self, why: String) -> Error {
        Error::Refused { group: self.shared.mailbox.group(), why }
    }

    /// See [`Stream::id`](crate::Stream::id).
    pub(crate) async fn history_id(&self) -> Result<u64, Error> {
        let Shared { runtime, mailbox, applier, route } = &*self.shared;
        let deadline = after(self.timeout);
        self.read(|_| ()).await?;
        // The leader of restored replicas serves for a moment before its history has begun.
        while route.stamp().to == Addressee::Restored {
            if Instant::now() >= deadline {
                return Err(self.handle().unavailable());
            }
            sleep(runtime.context().settings.tick / 10).await;
        }
        applier.history_id().await.ok_or_else(|| mailbox.end_reason())
    }

    fn check_length(&self, command: &[u8]) -> Result<(), Error> {
        let length = command.len() as u64;
        let largest = self.shared.runtime.context().settings.largest_command;
        if length > largest {
            return Err(self.refused(format!(
                "the command has {length} bytes, and may have {largest}: see `HostOptions::largest_command`"
            )));
        }
        Ok(())
    }

    fn check_space(&self) -> Result<(), Error> {
        let Shared { mailbox, applier, .. } = &*self.shared;
        let Some(short) = applier.blocking_voters().filter(|_| !self.frees_space) else { return Ok(()) };
        mailbox.context().metrics.count_proposal(ProposalOutcome::NoSpace);
        hooks::reach(mailbox.group(), Moment::Refused(AdmissionRefusal::Space));
        let remedy = match applier.stream_feed() {
            Some(_) => "trim the stream",
            None => "delete data with `Replica::freeing_space`",
        };
        let mut why =
            format!("the disks of members {short:?} are nearly full. Add space, delete a group, or {remedy}");
        // The reports of other hosts do not say how much they lack.
        let context = self.shared.runtime.context();
        if short.contains(&context.id)
            && let Some(bytes) = context.disk_space.missing_bytes()
        {
            why += &format!(". Member {} needs {bytes} more bytes of free space", context.id);
        }
        Err(Error::Unavailable { group: mailbox.group(), why })
    }

    fn check_version(&self, required: u32) -> Result<(), Error> {
        let group = self.shared.mailbox.group();
        let settings = &self.shared.runtime.context().settings;
        if required == 0 || self.shared.mailbox.has_ended() {
            return Ok(());
        }
        let own = settings.application_version;
        let lowest = self.shared.mailbox.view().borrow().lowest_version;
        let why = |what: String| format!("the command requires application version {required}, and {what}");
        if required > own {
            Err(Error::Refused {
                group,
                why: why(format!("this host has {own}: see `HostOptions::application_version`")),
            })
        } else if required > lowest {
            Err(Error::Unavailable {
                group,
                why: why(format!("the lowest among the members is {lowest}: upgrade all of them first")),
            })
        } else {
            Ok(())
        }
    }

    /// Performs a linearizable read: the state includes every command that any member had applied
    /// before this call. `read` runs on the calling task, and commands wait until it returns.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if no leader has confirmed the read, or this member has not caught
    /// up, in time.
    pub async fn read<T>(&self, read: impl FnOnce(&M) -> T) -> Result<T, Error> {
        self.shared.mailbox.check_serving()?;
        match timeout_at(after(self.timeout), self.shared.mailbox.read_barrier()?).await {
            Ok(Ok(Ok(()))) => self.read_local(read).await,
            Ok(Ok(Err(why))) => Err(why),
            Ok(Err(_)) => Err(self.shared.mailbox.end_reason()),
            Err(_) => Err(self.handle().unavailable()),
        }
    }

    /// Reads a state that is at most `age` out of date. If a recent linearizable read proves that
    /// the local state is fresh enough, no other member is contacted; otherwise this is
    /// [`Replica::read`]. With [`Duration::MAX`] it reads the local state, however stale. Time
    /// during which the machine was suspended counts.
    ///
    /// The local state of a follower lags the leader's by about 5 ms after the last command of a
    /// burst, because the leader waits that long for another command to carry the news of the
    /// commit. With many busy groups the leader waits longer, up to one tick.
    ///
    /// # Errors
    /// As [`Replica::read`].
    pub async fn read_within<T>(&self, age: Duration, read: impl FnOnce(&M) -> T) -> Result<T, Error> {
        let is_fresh = self.shared.mailbox.fresh_at()?.is_some_and(|at| at.age() <= age);
        if is_fresh || age == Duration::MAX { self.read_local(read).await } else { self.read(read).await }
    }

    /// Waits until `check` returns a value for this member's state, which may lag behind the
    /// leader's. `check` runs at once, and again after commands have been applied; it may miss the
    /// states in between. Commands wait until it returns.
    ///
    /// The call has no timeout, and can be cancelled at any time.
    ///
    /// ```
    /// # use seawall_replica::{Error, InMemory, Replica};
    /// # async fn example(counter: Replica<InMemory<u64, u64, u64>>) -> Result<u64, Error> {
    /// counter.wait_for(|counter| (counter.state >= 100).then_some(counter.state)).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Diverged`], or the reason why the replica has ended.
    pub async fn wait_for<T>(&self, mut check: impl FnMut(&M) -> Option<T>) -> Result<T, Error> {
        let mailbox = &self.shared.mailbox;
        loop {
            // Created before the check, so that no change after it is missed.
            let changed = mailbox.state_changed().notified();
            if let Some(value) = self.read_local(&mut check).await? {
                return Ok(value);
            }
            changed.await;
        }
    }

    /// Changes the members to exactly these. New members are added as learners, each becomes a
    /// voter once it has caught up, and only then does an old one leave: unreachable ones first,
    /// and this member last. Their hosts must run [`Partitions`](crate::Partitions), or call
    /// [`Host::open`](crate::Host::open).
    ///
    /// The timeout applies to each step. After an error some steps may have been done; repeat the
    /// call, on any member, to do the rest. Concurrent calls with different members may mix.
    ///
    /// The result of a membership call is never stale: the leader replies only after it has
    /// confirmed that it still has a majority, and has applied all earlier changes.
    ///
    /// # Errors
    /// [`Error::Invalid`] without a voter, or if a member is in both lists; [`Error::Refused`] if a
    /// voter would become a learner; otherwise as [`Replica::read`], [`Replica::add_learner`],
    /// [`Replica::promote`] and [`Replica::remove`]. A refusal after the first step is
    /// [`Error::Incomplete`].
    pub async fn set_members(
        &self,
        voters: impl IntoIterator<Item = u64>,
        learners: impl IntoIterator<Item = u64>,
    ) -> Result<(), Error> {
        let voters = voters.into_iter().collect();
        let learners = learners.into_iter().collect();
        membership::set_members(&self.handle(), &voters, &learners).await
    }

    /// Adds a learner, which receives the log but does not vote. Start its host first, with
    /// [`Host::open`](crate::Host::open). Succeeds if `id` is
    /// already a member.
    ///
    /// # Errors
    /// [`Error::Refused`] if neither this host nor the leader knows its address;
    /// [`Error::Undecided`].
    pub async fn add_learner(&self, id: u64) -> Result<(), Error> {
        self.handle().administer(self.handle().learner_request(id)).await
    }

    /// Makes a learner a voter, once it has nearly caught up.
    ///
    /// # Errors
    /// [`Error::Refused`] if it is not a member, or no majority of the resulting voters is up (see
    /// [`Replica::forced`]); [`Error::Undecided`].
    pub async fn promote(&self, id: u64) -> Result<(), Error> {
        self.administer(Request::new(Operation::Promote, id)).await
    }

    /// Removes a member. If it leads, it transfers leadership first.
    ///
    /// # Errors
    /// [`Error::Refused`] if it is the only voter, or no majority of the remaining voters is up
    /// (see [`Replica::forced`]); [`Error::Undecided`].
    pub async fn remove(&self, id: u64) -> Result<(), Error> {
        self.administer(Request::new(Operation::Remove, id)).await
    }

    /// Makes a voter the leader. It stays the leader until it stops, fails or is
    /// [drained](crate::Host::drain), or until the next call of this or [`Replica::prefer_leader`].
    ///
    /// # Errors
    /// [`Error::Refused`] if it is not a voter, or has diverged; [`Error::Undecided`].
    pub async fn transfer_leader(&self, id: u64) -> Result<(), Error> {
        self.administer(Request::new(Operation::TransferLeader, id)).await
    }

    /// Stores the voter that is to lead whenever it is healthy and not drained, or with `None` that
    /// any may. Leadership moves within a few seconds, and again after each restart of that member.
    ///
    /// # Errors
    /// [`Error::Refused`] if it is not a voter; [`Error::Undecided`].
    pub async fn prefer_leader(&self, id: Option<u64>) -> Result<(), Error> {
        self.administer(Request::new(Operation::PreferLeader, id.unwrap_or(0))).await
    }

    /// Stores a member's new address in the group. Every member then uses it, even after a restart
    /// with an outdated address list.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the address is empty or longer than 255 bytes; [`Error::Refused`] if
    /// `id` is not a member; [`Error::Undecided`].
    pub async fn set_address(&self, id: u64, address: impl Into<String>) -> Result<(), Error> {
        let address = address.into();
        if !(1..=MAX_TEXT).contains(&address.len()) {
            return Err(Error::invalid(format!("an address must have 1 to {MAX_TEXT} bytes")));
        }
        if self.shared.mailbox.view().borrow().members().any(|member| member == id) {
            // Use the new address at once, because the member that has moved may be the leader, or
            // needed to elect one.
            self.shared.runtime.network().set_address(id, address.clone(), Source::Replicated);
        }
        self.administer(Request { address: Some(address), ..Request::new(Operation::SetAddress, id) }).await
    }

    /// The leader and the members, now and after every change.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<View> {
        self.shared.mailbox.view().subscribe()
    }

    /// Waits until this replica has ended, and returns why: it was removed, has failed, or was
    /// stopped. Every application should watch this, because a failed replica does not end the
    /// process.
    ///
    /// When it returns, the state machine has been dropped and the host can start the group again;
    /// after a removal, with [`Host::delete_group`](crate::Host::delete_group) and
    /// [`Host::open`](crate::Host::open).
    pub async fn ended(&self) -> Error {
        self.shared.mailbox.finished().await;
        self.shared.applier.close().await;
        self.shared.mailbox.end_reason()
    }

    /// Why this replica has ended with [`Error::Failed`], if it has.
    #[must_use]
    pub fn failure(&self) -> Option<FailureReason> {
        self.shared.mailbox.failure()
    }

    /// Whether this member believes that it leads. Another may have been elected in the meantime.
    /// A replica that has ended does not lead.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        let mailbox = &self.shared.mailbox;
        !mailbox.has_ended() && mailbox.view().borrow().leader == Some(mailbox.context().id)
    }

    /// The replica's status, for operators and monitoring.
    ///
    /// # Errors
    /// The reason why the replica has ended, if it has.
    pub async fn status(&self) -> Result<Status, Error> {
        self.handle().status(|| self.shared.applier.snapshots_received()).await
    }

    async fn read_local<T>(&self, read: impl FnOnce(&M) -> T) -> Result<T, Error> {
        let Shared { mailbox, applier, .. } = &*self.shared;
        mailbox.check_serving()?;
        applier.read(read).await.ok_or_else(|| mailbox.end_reason())
    }

    async fn administer(&self, request: Request) -> Result<(), Error> {
        self.handle().administer(request).await
    }

    pub(super) fn host(&self) -> &RunningHost {
        &self.shared.runtime
    }

    pub(super) fn mailbox(&self) -> &Mailbox {
        &self.shared.mailbox
    }

    pub(super) fn stream_feed(&self) -> Option<Arc<StreamFeed>> {
        self.shared.applier.stream_feed().cloned()
    }

    pub(crate) fn handle(&self) -> GroupHandle {
        let Shared { runtime, mailbox, route, .. } = &*self.shared;
        let handle = GroupHandle::new(runtime.network(), mailbox, route).within(self.timeout);
        if self.is_forced { handle.forced() } else { handle }
    }
}

/// A pending command, from [`Replica::submit`]. If it is dropped without an answer, the command may
/// still be applied, but not after a command that this replica submits later has been applied.
#[must_use = "nobody learns the answer unless it is awaited"]
pub struct Proposal<M: StateMachine> {
    replica: Replica<M>,
    number: u64,
    submitted: Instant,
    receiver: oneshot::Receiver<Outcome>,
    outcome: Option<Outcome>,
}

impl<M: StateMachine> fmt::Debug for Proposal<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proposal")
            .field("replica", &self.replica)
            .field("is_known", &self.outcome.is_some())
            .finish_non_exhaustive()
    }
}

impl<M: StateMachine> Proposal<M> {
    /// Waits for the state machine's answer. After a [transient](Error::is_transient) error, call
    /// it again to wait for another timeout. Any other result is final, and later calls return it
    /// at once.
    ///
    /// # Errors
    /// [`Error::Undecided`] if there is no answer yet, [`Error::Forgotten`] if there never will be;
    /// otherwise as [`Replica::propose`].
    pub async fn answer(&mut self) -> Result<M::Answer, Error> {
        self.answer_by(after(self.replica.timeout)).await
    }

    async fn answer_by<A: Data>(&mut self, deadline: Instant) -> Result<A, Error> {
        let group = self.replica.shared.mailbox.group();
        if seawall::without('t') && self.outcome.is_none() {
            let received = (&mut self.receiver).await;
            self.finish(received.unwrap_or(Err(Error::Stopped { group })));
        }
        if self.outcome.is_none() {
            let undecided = |_| Error::Undecided { group, why: self.replica.handle().diagnose() };
            let received = timeout_at(deadline, &mut self.receiver).await.map_err(undecided)?;
            self.finish(received.unwrap_or(Err(Error::Stopped { group })));
        }
        let Some(outcome) = &self.outcome else { return Err(Error::Stopped { group }) };
        let answer = outcome.as_deref().map_err(Error::clone)?;
        A::decode(answer).map_err(|e| Error::NoAnswer { group, why: format!("it cannot be decoded: {e}") })
    }

    fn finish(&mut self, mut outcome: Outcome) {
        // The command was admitted before the verdict, but its answer comes from the wrong state.
        if outcome.is_ok()
            && let Err(Error::Diverged { group, .. }) = self.replica.shared.mailbox.check_serving()
        {
            outcome = Err(Error::NoAnswer { group, why: "this member's state has diverged".to_owned() });
        }
        let metrics = &self.replica.shared.runtime.context().metrics;
        metrics.count_proposal(ProposalOutcome::of(&outcome));
        if outcome.is_ok() {
            metrics.proposal_seconds.record(self.submitted.elapsed());
        }
        self.outcome = Some(outcome);
    }

    /// Stops retrying the command. Returns true if it certainly has no effect.
    fn withdraw(&mut self) -> bool {
        let group = self.replica.shared.mailbox.group();
        let why = String::new();
        let has_no_effect = self.replica.shared.mailbox.withdraw(self.number);
        let withdrawn =
            if has_no_effect { Error::Unavailable { group, why } } else { Error::Undecided { group, why } };
        let outcome = self.receiver.try_recv().unwrap_or(Err(withdrawn));
        self.finish(outcome);
        has_no_effect
    }
}

impl<M: StateMachine> Drop for Proposal<M> {
    fn drop(&mut self) {
        if self.outcome.is_none() {
            self.withdraw();
        }
    }
}
