//! A handle on this host's member of a group.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout_at};

use crate::admin::{Goal, Reply};
use crate::applier::Machine;
use crate::data::Data as _;
use crate::error::Error;
use crate::event::{Event, Route, What};
use crate::mailbox::Mailbox;
use crate::runtime::Running;
use crate::session::Outcome;
use crate::state_machine::StateMachine;
use crate::status::{MemberStatus, Status};
use crate::view::View;

/// This host's member of a group. A clone is another handle on the same.
///
/// All calls work at every member, whoever leads, and give up after the time limit ([`HostOptions::timeout`](crate::HostOptions::timeout),
/// [`Replica::within`]).
pub struct Replica<M> {
    running: Arc<Running>,
    mailbox: Arc<Mailbox>,
    machine: Arc<Machine<M>>,
    route: Route,
    timeout: Duration,
}

impl<M> Clone for Replica<M> {
    fn clone(&self) -> Self {
        Replica {
            running: Arc::clone(&self.running),
            mailbox: Arc::clone(&self.mailbox),
            machine: Arc::clone(&self.machine),
            route: self.route.clone(),
            timeout: self.timeout,
        }
    }
}

impl<M> fmt::Debug for Replica<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let view = self.mailbox.view().borrow().clone();
        f.debug_struct("Replica")
            .field("group", &self.mailbox.group())
            .field("id", &self.running.id)
            .field("view", &view)
            .finish_non_exhaustive()
    }
}

impl<M: StateMachine> Replica<M> {
    pub(crate) fn new(
        running: &Arc<Running>,
        mailbox: Arc<Mailbox>,
        machine: Arc<Machine<M>>,
        route: Route,
    ) -> Self {
        Replica { running: Arc::clone(running), mailbox, machine, route, timeout: running.settings.timeout }
    }

    /// The same replica with another time limit for each call.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        Replica { timeout, ..self.clone() }
    }

    /// Has a command applied by all members, once, and returns the state machine's answer. After that, the command is in this
    /// member's state machine, too.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if it had no effect, [`Error::Undecided`] if that is not known. In the second case the same command, proposed
    /// again, would be another one: if that matters, use [`Replica::submit`].
    pub async fn propose(&self, command: M::Command) -> Result<M::Answer, Error> {
        let mut proposal = match self.submit(command) {
            Err(e) if e.is_transient() => {
                // Whoever tries again at once first lets those run who make room.
                tokio::task::yield_now().await;
                return Err(e);
            }
            submitted => submitted?,
        };
        match proposal.answer().await {
            Err(Error::Undecided { .. }) if self.mailbox.withdraw(proposal.number) => Err(self.unavailable()),
            answer => answer,
        }
    }

    /// Begins to propose a command, whose answer can be awaited more than once: as long as this proposal exists, the command is on its way,
    /// and it is applied once.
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
    /// The command cannot be encoded or is too large, too many have no outcome yet, or the replica has ended.
    pub fn submit(&self, command: M::Command) -> Result<Proposal<M>, Error> {
        let refused = |why| Error::Refused { group: self.mailbox.group(), why };
        let command = command.encode().map_err(|e| refused(format!("the command cannot be encoded: {e}")))?;
        let largest = self.running.settings.largest_command;
        if command.len() as u64 > largest {
            return Err(refused(format!(
                "the command has {} bytes, and may have {largest}: see `HostOptions::largest_command`",
                command.len()
            )));
        }
        let (number, outcome) = self.mailbox.submit(command.into())?;
        Ok(Proposal { replica: self.clone(), number, outcome, known: None })
    }

    /// Reads the state machine with everything that was applied anywhere before this call (linearizable): the leader is asked how far
    /// that is. `read` runs on this thread, and commands wait for it.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if no leader has answered.
    pub async fn read<T>(&self, read: impl FnOnce(&M) -> T) -> Result<T, Error> {
        let may_read = self.mailbox.ask_to_read()?;
        match timeout_at(self.deadline(), may_read).await {
            Ok(Ok(Ok(()))) => self.look(read).await,
            Ok(Ok(Err(why))) => Err(why),
            Ok(Err(_)) => Err(self.mailbox.ended().unwrap_or(Error::Stopped { group: self.mailbox.group() })),
            Err(_) => Err(self.unavailable()),
        }
    }

    /// Reads the state machine with everything that was applied anywhere up to `age` ago. If this member knows that it has that, it asks
    /// nobody; otherwise it does as [`Replica::read`]. With [`Duration::MAX`], it reads what is here, however old.
    ///
    /// # Errors
    /// As [`Replica::read`].
    pub async fn read_within<T>(&self, age: Duration, read: impl FnOnce(&M) -> T) -> Result<T, Error> {
        let fresh = self.mailbox.fresh()?.is_some_and(|fresh| fresh.elapsed() <= age);
        if fresh || age == Duration::MAX { self.look(read).await } else { self.read(read).await }
    }

    /// Adds a member that gets everything and does not vote. Start its host first, with [`Host::join`](crate::Host::join). Nothing happens
    /// if it is a member already.
    ///
    /// # Errors
    /// [`Error::Refused`] if the leader does not know its address; [`Error::Undecided`].
    pub async fn add_learner(&self, id: u64) -> Result<(), Error> {
        self.reach(Goal::Member(id)).await
    }

    /// Lets a learner vote, as soon as it has nearly everything.
    ///
    /// # Errors
    /// [`Error::Refused`] if it is not in the group; [`Error::Undecided`].
    pub async fn promote(&self, id: u64) -> Result<(), Error> {
        self.reach(Goal::Voter(id)).await
    }

    /// Removes a member. A leader hands over first. Its id must not be used again, unless its directory is complete.
    ///
    /// # Errors
    /// [`Error::Refused`] if it is the only one that can lead; [`Error::Undecided`].
    pub async fn remove(&self, id: u64) -> Result<(), Error> {
        self.reach(Goal::Gone(id)).await
    }

    /// Has this member lead, for example before another one is stopped.
    ///
    /// # Errors
    /// [`Error::Refused`] if it does not vote; [`Error::Undecided`].
    pub async fn transfer_leader(&self, id: u64) -> Result<(), Error> {
        self.reach(Goal::Leader(id)).await
    }

    /// Who leads, and who is a member, now and whenever it changes.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<View> {
        self.mailbox.view().subscribe()
    }

    /// Waits until this replica has ended, and returns why: its member was removed, it has failed, or the host is shut down. Then nothing of it
    /// runs any more, and its state machine is dropped. So the host can begin the group again: after a removal with [`Host::join`](crate::Host::join), to be
    /// added again.
    pub async fn ended(&self) -> Error {
        let mut view = self.watch();
        // The sender is here, so it is not gone.
        drop(view.wait_for(|_| self.mailbox.is_left()).await);
        self.machine.close().await;
        self.mailbox.ended().unwrap_or(Error::Stopped { group: self.mailbox.group() })
    }

    /// Whether this member leads, as far as it knows.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.mailbox.view().borrow().leader == Some(self.running.id)
    }

    /// What a person asks first.
    ///
    /// # Errors
    /// Why the replica has ended, if it has.
    pub async fn status(&self) -> Result<Status, Error> {
        let group = self.mailbox.group();
        let stopped = || self.mailbox.ended().unwrap_or(Error::Stopped { group });
        let (reply, report) = oneshot::channel();
        self.tell(What::Report { reply }).await?;
        let report = report.await.map_err(|_| stopped())?;
        let (node, network) = (report.node, &self.running.network);
        let view = self.mailbox.view().borrow().clone();
        let voters = view.voters.iter().map(|id| (*id, true));
        let members = voters.chain(view.learners.iter().map(|id| (*id, false))).map(|(id, votes)| {
            let peer = node.peers.iter().find(|peer| peer.id == id);
            MemberStatus {
                id,
                address: network.address(id),
                votes,
                lacks: peer.map(|peer| node.last.saturating_sub(peer.matched)),
                state: peer.map(|peer| peer.state).filter(|_| id != node.id),
                is_active: peer.map(|peer| peer.recent_active),
                trouble: network.trouble(id),
            }
        });
        let troubles = [self.mailbox.trouble(), report.refused, network.refused(), self.running.trouble()];
        let mut status = Status {
            group,
            id: node.id,
            leader: node.leader,
            since: report.since.elapsed(),
            why_no_leader: None,
            uncommitted: node.last.saturating_sub(node.commit),
            unapplied: node.commit.saturating_sub(node.applied),
            snapshots_received: self.machine.snapshots_received(),
            members: members.collect(),
            troubles: troubles.into_iter().flatten().collect(),
            node,
        };
        status.explain();
        Ok(status)
    }

    async fn look<T>(&self, read: impl FnOnce(&M) -> T) -> Result<T, Error> {
        let ended = || self.mailbox.ended().unwrap_or(Error::Stopped { group: self.mailbox.group() });
        self.machine.read(read).await.ok_or_else(ended)
    }

    fn deadline(&self) -> Instant {
        let now = Instant::now();
        now.checked_add(self.timeout).unwrap_or_else(|| now + Duration::from_secs(86_400 * 365))
    }

    async fn tell(&self, what: What) -> Result<(), Error> {
        let event = Event { place: self.route.place, what };
        self.route.driver.send(event).await.map_err(|_| Error::Stopped { group: self.mailbox.group() })
    }

    /// Asks whoever leads for this, until it is so.
    async fn reach(&self, goal: Goal) -> Result<(), Error> {
        let (group, deadline) = (self.mailbox.group(), self.deadline());
        let mut why = "no leader is known".to_owned();
        loop {
            if let Some(ended) = self.mailbox.ended() {
                return Err(ended);
            }
            let leader = self.mailbox.view().borrow().leader;
            let answer = match leader {
                None => None,
                Some(leader) if leader == self.running.id => {
                    let (reply, answer) = oneshot::channel();
                    let reply = Box::new(move |said| drop(reply.send(said)));
                    self.tell(What::Goal { goal, reply }).await?;
                    Some(answer)
                }
                Some(leader) => Some(self.running.network.ask(leader, group, goal)),
            };
            if let Some(answer) = answer {
                let soon = deadline.min(Instant::now() + 10 * self.running.settings.tick);
                match timeout_at(soon, answer).await {
                    Ok(Ok(Reply::Done)) => return Ok(()),
                    Ok(Ok(Reply::Never(why))) => return Err(Error::Refused { group, why }),
                    Ok(Ok(Reply::Later(reason))) => why = reason,
                    Ok(Err(_)) | Err(_) => why = "the leader has not answered".to_owned(),
                }
            }
            if Instant::now() >= deadline {
                return Err(Error::Undecided { group, why });
            }
            sleep(self.running.settings.tick).await;
        }
    }

    /// Why nothing happens.
    fn obstacle(&self) -> String {
        let view = self.mailbox.view().borrow().clone();
        let trouble = |id: &u64| {
            self.running.network.trouble(*id).map(|why| format!("member {id} cannot be reached ({why})"))
        };
        match view.leader {
            Some(leader) => {
                trouble(&leader).unwrap_or_else(|| format!("member {leader}, which leads, is slow"))
            }
            None => {
                let troubles: Vec<_> = view.voters.iter().filter_map(trouble).collect();
                let more = if troubles.is_empty() { "" } else { ": " };
                format!("no leader is known{more}{}", troubles.join(", "))
            }
        }
    }

    fn unavailable(&self) -> Error {
        Error::Unavailable { group: self.mailbox.group(), why: self.obstacle() }
    }
}

/// A command on its way, made by [`Replica::submit`]. Dropped before there is an answer, it may still take effect, until this replica has
/// proposed something else.
#[must_use = "nobody learns the answer unless it is awaited"]
pub struct Proposal<M: StateMachine> {
    replica: Replica<M>,
    number: u64,
    outcome: oneshot::Receiver<Outcome>,
    known: Option<Outcome>,
}

impl<M: StateMachine> fmt::Debug for Proposal<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proposal")
            .field("replica", &self.replica)
            .field("is_known", &self.known.is_some())
            .finish_non_exhaustive()
    }
}

impl<M: StateMachine> Proposal<M> {
    /// The state machine's answer. After an error that [is transient](Error::is_transient) it can be awaited again, for as long again. Anything
    /// else is final, and is returned again at once.
    ///
    /// # Errors
    /// [`Error::Undecided`] if there is none yet, [`Error::Forgotten`] if there will be none; otherwise as [`Replica::propose`].
    pub async fn answer(&mut self) -> Result<M::Answer, Error> {
        let group = self.replica.mailbox.group();
        if self.known.is_none() {
            match timeout_at(self.replica.deadline(), &mut self.outcome).await {
                Ok(outcome) => self.known = Some(outcome.unwrap_or(Err(Error::Stopped { group }))),
                Err(_) => return Err(Error::Undecided { group, why: self.replica.obstacle() }),
            }
        }
        let Some(outcome) = &self.known else { return Err(Error::Stopped { group }) };
        let answer = outcome.as_deref().map_err(Error::clone)?;
        let unreadable = |e| Error::NoAnswer { group, why: format!("it cannot be decoded: {e}") };
        M::Answer::decode(answer).map_err(unreadable)
    }
}

impl<M: StateMachine> Drop for Proposal<M> {
    fn drop(&mut self) {
        if self.known.is_none() {
            self.replica.mailbox.withdraw(self.number);
        }
    }
}
