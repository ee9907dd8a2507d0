//! A replica's state machine, and which commands it has applied: applies what is committed, saves and loads snapshots.
//!
//! A few commands are applied at once, by the driver, if nobody reads the state. A task does the rest: it runs only while there is something to
//! apply, and holds the lock for a few commands at a time, so that readers get between them.
//!
//! ```text
//!   snapshot:   1: u8 | length: u64 | applied commands | what the state machine saves
//!   position:   1: u8 | index: u64 | term: u64 | applied commands   of one that is durable by itself, in its own transaction
//! ```

use std::any::Any;
use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use seawall::raft::raft::eraftpb::{Entry, EntryType};
use seawall::raft::{Apply, IncomingSnapshot, NodeError, SnapshotSink, SnapshotSource, SnapshotWriter};
use tokio::sync::RwLock;

use crate::data::Data as _;
use crate::dedup::{Dedup, Verdict};
use crate::envelope::CommandHeader;
use crate::error::Error;
use crate::mailbox::{Mailbox, Presence};
use crate::session::{Outcome, remembered};
use crate::state_machine::StateMachine;
use crate::tasks::Tasks;

/// Entries that are applied before readers get their turn.
const AT_ONCE: usize = 64;

/// A driver looks after many groups. A state machine that keeps it for longer than this is left to a task, this many times.
const SLOW: Duration = Duration::from_micros(500);
const TO_A_TASK: u32 = 1000;

/// Entries in a transaction of a state machine that is durable by itself.
const TOGETHER: usize = 4096;

/// Bytes of entries after which a snapshot is saved: at least these, and twice as many as the last snapshot had.
const SAVE_AFTER: u64 = 4 << 20;

/// What an entry costs in the log besides its data.
const ENTRY: u64 = 64;

const SNAPSHOT: u8 = 1;
const POSITION: u8 = 1;

/// A state machine, as the driver of its group knows it.
pub(crate) trait Applier: Send + Sync {
    /// Applies this after everything that came before. Returns the index up to which everything is applied, if that was done at once; a task
    /// wakes the group's driver.
    fn apply(self: Arc<Self>, what: Apply, presence: &Arc<Presence>) -> Option<u64>;

    /// A member waits for a newer snapshot.
    fn save_soon(self: Arc<Self>, presence: &Arc<Presence>);
}

pub(crate) struct Machine<M> {
    mailbox: Arc<Mailbox>,
    tasks: Arc<Tasks>,
    is_durable: bool,
    /// Entries after which a snapshot is saved, if that does not depend on their bytes.
    save_every: Option<u64>,
    /// Tasks that wait for it do not block their thread: loading a snapshot may take long.
    /// `None` when the replica has ended.
    state: RwLock<Option<State<M>>>,
    queue: Mutex<Queue>,
    /// How many times more a task applies what there is, because the state machine was slow.
    to_a_task: AtomicU32,
}

pub(crate) struct State<M> {
    machine: M,
    is_durable: bool,
    /// Not while it changes, and never again if that fails: nobody may see a half of it then.
    is_whole: bool,
    dedup: Dedup,
    /// The index and term of the last entry in it.
    pub(crate) applied: (u64, u64),
}

#[derive(Default)]
struct Queue {
    work: VecDeque<Apply>,
    is_running: bool,
    is_saving: bool,
    /// A member waits for a snapshot.
    is_wanted: bool,
    /// Entries since the last snapshot, and their bytes.
    entries: u64,
    bytes: u64,
    /// The length of the last snapshot.
    length: u64,
    /// Snapshots of other members.
    received: u64,
}

enum Work {
    Apply(Apply),
    Save,
}

/// The applied commands in front of what the state machine has saved.
fn read_dedup(from: &mut dyn Read) -> io::Result<Dedup> {
    let invalid = |what: &str| io::Error::new(io::ErrorKind::InvalidData, what.to_owned());
    let mut head = [0; 9];
    from.read_exact(&mut head)?;
    let [SNAPSHOT, length @ ..] = head else {
        return Err(invalid("it was not made by this version of seawall-replica"));
    };
    let mut dedup = Vec::new();
    from.take(u64::from_le_bytes(length)).read_to_end(&mut dedup)?;
    Dedup::decode(&dedup).ok_or_else(|| invalid("it does not begin with the applied commands"))
}

/// Where a state machine is, for its own transaction.
fn position((index, term): (u64, u64), dedup: &Dedup) -> Vec<u8> {
    [&[POSITION][..], &index.to_le_bytes(), &term.to_le_bytes(), &dedup.encode()].concat()
}

fn read_position(bytes: &[u8]) -> Option<((u64, u64), Dedup)> {
    let (&[POSITION], rest) = bytes.split_first_chunk()? else { return None };
    let (index, rest) = rest.split_first_chunk()?;
    let (term, dedup) = rest.split_first_chunk()?;
    Some(((u64::from_le_bytes(*index), u64::from_le_bytes(*term)), Dedup::decode(dedup)?))
}

const ENDED: &str = "the replica has ended";

fn present<M>(state: &mut Option<State<M>>) -> Result<&mut State<M>, String> {
    state.as_mut().ok_or_else(|| ENDED.to_owned())
}

fn not_loaded(why: &str) -> String {
    format!("a snapshot cannot be loaded: {why}")
}

/// Calls the program's code.
fn catch<T>(call: impl FnOnce() -> T) -> Result<T, String> {
    // What it has left behind is not used any more: the replica fails.
    catch_unwind(AssertUnwindSafe(call)).map_err(|panic| message_of(&*panic).to_owned())
}

fn message_of(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without a message")
}

impl<M: StateMachine> Machine<M> {
    pub(crate) fn new(
        mailbox: &Arc<Mailbox>,
        tasks: &Arc<Tasks>,
        save_every: Option<u64>,
        state: State<M>,
    ) -> Self {
        Machine {
            mailbox: Arc::clone(mailbox),
            tasks: Arc::clone(tasks),
            is_durable: state.is_durable,
            save_every,
            state: RwLock::new(Some(state)),
            queue: Mutex::default(),
            to_a_task: AtomicU32::new(0),
        }
    }

    /// `None` when the replica has ended.
    pub(crate) async fn read<T>(&self, read: impl FnOnce(&M) -> T) -> Option<T> {
        self.state.read().await.as_ref().filter(|state| state.is_whole).map(|state| read(&state.machine))
    }

    /// Gives the program's state machine up, and with it what it has open: a transaction that has failed would keep others waiting.
    pub(crate) async fn close(&self) {
        let state = self.state.write().await.take();
        // A panic there changes nothing any more.
        drop(self.tasks.block(move || drop(state)).await);
    }

    /// Snapshots of other members that it has loaded.
    pub(crate) fn snapshots_received(&self) -> u64 {
        self.queue.lock().received
    }

    /// Sees to it that a task runs.
    fn start(self: Arc<Self>, presence: &Arc<Presence>, change: impl FnOnce(&mut Queue)) {
        let mut queue = self.queue.lock();
        change(&mut queue);
        if !std::mem::replace(&mut queue.is_running, true) {
            drop(queue);
            let (tasks, presence) = (Arc::clone(&self.tasks), Arc::clone(presence));
            tasks.spawn(async move {
                self.run().await;
                drop(presence);
            });
        }
    }

    async fn run(self: Arc<Self>) {
        while let Some(work) = self.next() {
            let done = match work {
                Work::Apply(Apply::Entries(entries)) => self.apply_all(entries).await,
                Work::Apply(Apply::Snapshot(snapshot)) => self.install(snapshot).await,
                Work::Save => {
                    Arc::clone(&self).save().await;
                    Ok(())
                }
            };
            if let Err(why) = done {
                self.fail(why);
                return self.close().await;
            }
            self.mailbox.wakeup().send();
        }
    }

    fn fail(&self, why: String) {
        self.mailbox.end(&Error::Failed { group: self.mailbox.group(), why });
    }

    /// Applies these, if they are few and nobody has to wait for it.
    fn apply_now(&self, entries: &[Entry]) -> Option<u64> {
        if self.is_durable || entries.len() > AT_ONCE || self.queue.lock().is_running {
            return None;
        }
        let to_a_task = self.to_a_task.load(Ordering::Relaxed);
        if to_a_task > 0 {
            self.to_a_task.store(to_a_task - 1, Ordering::Relaxed);
            return None;
        }
        let (mut state, begun) = (self.state.try_write().ok()?, Instant::now());
        let state = state.as_mut()?;
        if self.apply_some(state, entries).is_err() {
            return None;
        }
        if begun.elapsed() > SLOW {
            self.to_a_task.store(TO_A_TASK, Ordering::Relaxed);
        }
        Some(state.applied.0)
    }

    fn is_save_due(&self, queue: &Queue) -> bool {
        let is_long = match self.save_every {
            Some(entries) => queue.entries >= entries,
            None => queue.bytes >= SAVE_AFTER.max(2 * queue.length),
        };
        !queue.is_saving && (queue.is_wanted || is_long)
    }

    fn next(&self) -> Option<Work> {
        let mut queue = self.queue.lock();
        if self.is_save_due(&queue) {
            (queue.is_saving, queue.is_wanted) = (true, false);
            (queue.entries, queue.bytes) = (0, 0);
            return Some(Work::Save);
        }
        let mut next = queue.work.pop_front();
        if let Some(Apply::Entries(entries)) = &mut next {
            while entries.len() < TOGETHER
                && let Some(Apply::Entries(more)) = queue.work.front_mut()
            {
                entries.append(more);
                queue.work.pop_front();
            }
        }
        queue.is_running = next.is_some();
        next.map(Work::Apply)
    }

    async fn apply_all(self: &Arc<Self>, entries: Vec<Entry>) -> Result<(), String> {
        if self.is_durable {
            let this = Arc::clone(self);
            return self
                .tasks
                .block(move || this.apply_some(present(&mut this.state.blocking_write())?, &entries))
                .await?;
        }
        for entries in entries.chunks(AT_ONCE) {
            self.apply_some(present(&mut *self.state.write().await)?, entries)?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn apply_some(&self, state: &mut State<M>, entries: &[Entry]) -> Result<(), String> {
        let (own, group) = (self.mailbox.session(), self.mailbox.group());
        let changed = state.transact(|state| state.apply(entries, own, group));
        // Whoever reads next finds out why there is nothing to read.
        let (outcomes, is_forgotten) = changed.inspect_err(|why| self.fail(why.clone()))?;
        let (applied, _) = state.applied;
        let mut queue = self.queue.lock();
        queue.entries += entries.len() as u64;
        queue.bytes += entries.iter().map(|entry| entry.data.len() as u64 + ENTRY).sum::<u64>();
        drop(queue);
        // First the answers: what has none is sent again in the new session.
        self.mailbox.applied(applied, outcomes);
        if is_forgotten {
            self.mailbox.renew_session(applied);
        }
        Ok(())
    }

    /// Replaces everything by a leader's snapshot.
    async fn install(self: &Arc<Self>, snapshot: IncomingSnapshot) -> Result<(), String> {
        let this = Arc::clone(self);
        let installed = self.tasks.block(move || {
            let mut data = snapshot.reader().map_err(|e| e.to_string())?;
            let length = data.len();
            let mut state = this.state.blocking_write();
            let state = present(&mut state)?;
            let loaded = state.load((snapshot.index(), snapshot.term()), &mut data);
            loaded.inspect_err(|why| this.fail(not_loaded(why)))?;
            this.mailbox.skip_to(snapshot.index(), &state.dedup);
            let mut queue = this.queue.lock();
            (queue.entries, queue.bytes, queue.length) = (0, 0, length);
            queue.received += 1;
            Ok::<_, String>(())
        });
        installed.await?.map_err(|why| not_loaded(&why))
    }

    /// Saves a snapshot. If that fails, it is tried again when as much has been applied again, or a member waits for it.
    async fn save(self: Arc<Self>) {
        let applied = self.state.read().await.as_ref().map_or(0, |state| state.applied.0);
        let writer = self.mailbox.ask_to_save(applied).await;
        let this = Arc::clone(&self);
        let written = match writer {
            Ok(writer) => self.tasks.block(move || this.write(writer)).await,
            // Not now: there is one already, or one is coming in.
            Err(_) => return self.queue.lock().is_saving = false,
        };
        let sink = match written {
            Ok(Ok(sink)) => sink,
            Ok(Err(why)) | Err(why) => return self.has_saved(applied, Err(why)),
        };
        // Commands need not wait for the disk.
        let tasks = Arc::clone(&self.tasks);
        tasks.spawn(async move {
            let length = sink.written();
            let done = self.tasks.block(move || sink.finish().map_err(|e| e.to_string())).await;
            self.has_saved(applied, done.and_then(|done| done).map(|()| length));
        });
    }

    fn write(&self, writer: SnapshotWriter) -> Result<SnapshotSink, String> {
        let mut sink = writer.sink().map_err(|e: NodeError| e.to_string())?;
        let state = self.state.blocking_read();
        let state = state.as_ref().filter(|state| state.is_whole).ok_or(ENDED)?;
        let dedup = state.dedup.encode();
        let mut write = || {
            sink.write_all(&[SNAPSHOT])?;
            sink.write_all(&(dedup.len() as u64).to_le_bytes())?;
            sink.write_all(&dedup)?;
            state.machine.save(&mut sink)
        };
        catch(&mut write)?.map_err(|e| e.to_string())?;
        Ok(sink)
    }

    fn has_saved(&self, index: u64, done: Result<u64, String>) {
        let mut queue = self.queue.lock();
        queue.is_saving = false;
        match done {
            Ok(length) => {
                queue.length = length;
                drop(queue);
                self.mailbox.saved(index);
            }
            Err(why) => {
                drop(queue);
                self.mailbox.set_trouble(format!("no snapshot was saved at {index}: {why}"));
            }
        }
    }
}

impl<M: StateMachine> Applier for Machine<M> {
    fn apply(self: Arc<Self>, what: Apply, presence: &Arc<Presence>) -> Option<u64> {
        let applied = match &what {
            Apply::Entries(entries) => self.apply_now(entries),
            Apply::Snapshot(_) => None,
        };
        let is_save_due = self.is_save_due(&self.queue.lock());
        if applied.is_none() {
            self.start(presence, |queue| queue.work.push_back(what));
        } else if is_save_due {
            self.start(presence, |_| {});
        }
        applied
    }

    fn save_soon(self: Arc<Self>, presence: &Arc<Presence>) {
        self.start(presence, |queue| queue.is_wanted = true);
    }
}

impl<M: StateMachine> State<M> {
    /// The state where the process begins: that of the newest snapshot, or a later one that is durable by itself.
    pub(crate) fn begin(mut machine: M, snapshot: Option<SnapshotSource>) -> Result<Self, String> {
        let (stored, is_durable) = match machine.durable() {
            Some(durable) => (durable.position().map_err(|e| e.to_string())?, true),
            None => (None, false),
        };
        let mut state =
            State { machine, is_durable, is_whole: true, dedup: Dedup::default(), applied: (0, 0) };
        if let Some(position) = stored {
            let unknown =
                "the position in the state machine was not stored by this version of seawall-replica";
            (state.applied, state.dedup) = read_position(&position).ok_or(unknown)?;
        }
        if let Some(mut snapshot) = snapshot.filter(|snapshot| snapshot.index() > state.applied.0) {
            let at = (snapshot.index(), snapshot.term());
            state.load(at, &mut snapshot)?;
        }
        Ok(state)
    }

    /// Changes the state, in a transaction if it is durable by itself.
    fn transact<T>(&mut self, change: impl FnOnce(&mut Self) -> Result<T, String>) -> Result<T, String> {
        let failed = |e: io::Error| format!("the state machine's transaction has failed: {e}");
        if !std::mem::take(&mut self.is_whole) {
            return Err("the state machine has failed before".to_owned());
        }
        if let Some(durable) = self.machine.durable() {
            durable.begin().map_err(failed)?;
        }
        let done = change(self)?;
        if let Some(durable) = self.machine.durable() {
            durable.commit(&position(self.applied, &self.dedup)).map_err(failed)?;
        }
        self.is_whole = true;
        Ok(done)
    }

    /// Replaces everything by a snapshot at this index and term.
    fn load(&mut self, at: (u64, u64), from: &mut dyn Read) -> Result<(), String> {
        self.transact(|state| {
            let mut from = io::BufReader::new(from);
            let loading = catch(|| {
                state.dedup = read_dedup(&mut from)?;
                state.machine.load(&mut from)
            });
            state.applied = at;
            loading?.map_err(|e| e.to_string())
        })
    }

    /// Applies entries. Returns the outcomes of the commands of `own`, and whether that session is forgotten.
    fn apply(
        &mut self,
        entries: &[Entry],
        own: u128,
        group: u64,
    ) -> Result<(Vec<(u64, Outcome)>, bool), String> {
        let (mut outcomes, mut is_forgotten) = (Vec::new(), false);
        for entry in entries {
            self.applied = (entry.index, entry.term);
            if entry.get_entry_type() != EntryType::EntryNormal || entry.data.is_empty() {
                continue;
            }
            let Some((header, command)) = CommandHeader::split(&entry.data) else {
                return Err(format!(
                    "the entry at index {} is no command of this version of seawall-replica",
                    entry.index
                ));
            };
            let outcome = match self.dedup.judge(entry.index, &header) {
                Verdict::New => self.take_effect(entry.index, &header, command, group)?,
                Verdict::Repeated(answer) => remembered(answer, group),
                Verdict::Past => continue,
                Verdict::Forgotten => {
                    is_forgotten |= header.session == own;
                    continue;
                }
            };
            if header.session == own {
                outcomes.push((header.number, outcome));
            }
        }
        Ok((outcomes, is_forgotten))
    }

    fn take_effect(
        &mut self,
        index: u64,
        header: &CommandHeader,
        command: &[u8],
        group: u64,
    ) -> Result<Outcome, String> {
        let command = catch(|| M::Command::decode(command))
            .map_err(|why| format!("decoding the command at index {index} panicked: {why}"))?
            .map_err(|e| format!("the command at index {index} cannot be decoded: {e}"))?;
        let answer = catch(|| self.machine.apply(command).encode())
            .map_err(|why| format!("the state machine panicked at the command at index {index}: {why}"))?;
        self.dedup.record(header, answer.as_ref().ok().cloned());
        Ok(answer.map_err(|e| Error::NoAnswer { group, why: format!("it cannot be encoded: {e}") }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::View;
    use crate::wakeups::Wakeup;

    /// Money goes from one account to the other, and a command stops it halfway.
    struct Accounts(u64, u64);

    impl StateMachine for Accounts {
        type Command = u64;
        type Answer = ();

        fn apply(&mut self, amount: u64) {
            self.0 -= amount;
            assert!(amount < 10, "the program has a fault");
            self.1 += amount;
        }

        fn save(&self, _: &mut dyn Write) -> io::Result<()> {
            Ok(())
        }

        fn load(&mut self, _: &mut dyn Read) -> io::Result<()> {
            Ok(())
        }
    }

    fn entry(index: u64, amount: u64) -> Entry {
        let header = CommandHeader { session: 1, opened: 0, number: index, below: 0 };
        let mut entry = Entry::default();
        (entry.index, entry.term) = (index, 1);
        entry.data = header.before(&amount.encode().unwrap()).into();
        entry
    }

    #[tokio::test]
    async fn nobody_reads_a_half_of_what_has_failed() {
        let mailbox = Arc::new(Mailbox::new(7, Wakeup::new(0, &Arc::default()), 0, View::default()));
        let state = State::begin(Accounts(100, 0), None).unwrap();
        let machine = Machine::new(&mailbox, &Arc::new(Tasks::new()), None, state);
        assert_eq!(machine.apply_now(&[entry(1, 5)]), Some(1));
        assert_eq!(machine.read(|accounts| accounts.0 + accounts.1).await, Some(100));
        assert_eq!(machine.apply_now(&[entry(2, 50)]), None);
        // Nor is anything applied to it.
        assert_eq!(machine.apply_now(&[entry(3, 5)]), None);
        assert_eq!(machine.read(|accounts| accounts.0 + accounts.1).await, None);
        assert!(mailbox.ended().is_some());
    }
}
