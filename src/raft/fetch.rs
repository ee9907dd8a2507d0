//! Reads that raft does not wait for: entries for a member that lags.
//!
//! A leader that sends old entries reads them from the disk. On a slow one that would stop the ticks and heartbeats of all
//! groups of its thread, and start elections. So a [`Node`](super::Node) has them read by a thread of the log:
//!
//! ```text
//!   Storage::entries ── bytes may not be in memory ──> request ──> the reading thread
//!        │  LogTemporarilyUnavailable                                    │ entries, waker
//!        v                                                               v
//!   raft sends nothing to that member            Node::drive ──> on_entries_fetched ──> Storage::entries, from here
//! ```
//!
//! **What is cold.** Whether a page is in memory cannot be asked cheaply, and the answer may be wrong a moment later.
//! Entries are taken for cold if their positions are not in memory: they lie in a segment that has ended and has its
//! footer. The youngest entries, which healthy members get, do not.
//!
//! **What is still read at once.** Committed entries for a state machine, which are young unless it lags; and the positions of
//! old entries, which the reading thread looks up in a mapped footer while it holds the group's lock.
//!
//! **Invariants.** At most [`REQUESTS`] requests wait and as many results are kept, each of one message. A request
//! beyond that is dropped: raft asks again after the member's next heartbeat. A result is used once, and only if its last
//! entry is still in the log with its term; by log matching, so are those before it. The thread starts with the first
//! request. It has no handle on the log, so it has ended before the log is closed.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Waker;
use std::thread::JoinHandle;

use ::raft::GetEntriesContext;
use ::raft::eraftpb::Entry;
use parking_lot::{Condvar, Mutex};

use super::error::Result;
use crate::io::Opener;
use crate::util::trace::event;

/// Requests that wait, and results that are kept.
const REQUESTS: usize = 32;

/// Members that wait for the same entries; more are answered after their next heartbeat.
const CONTEXTS: usize = 8;

/// What to read: the entries of a group from an index on, as many as raft's limit allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) group: u64,
    pub(crate) low: u64,
    pub(crate) high: u64,
    pub(crate) max_size: Option<u64>,
}

impl Wanted {
    fn is_for(&self, other: &Wanted) -> bool {
        (self.group, self.low, self.max_size) == (other.group, other.low, other.max_size)
    }
}

/// The result of asking for entries.
pub(crate) enum Fetch {
    Here(Vec<Entry>),
    /// They are being read, or raft must ask again.
    Later,
    /// There is no thread to read them.
    ReadItYourself,
}

type Read = Box<dyn FnOnce() -> Result<Vec<Entry>> + Send>;

struct Request {
    wanted: Wanted,
    contexts: Vec<GetEntriesContext>,
    read: Read,
}

/// The reading thread, as seen by those who ask. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Fetcher {
    opener: Opener,
    shelf: Arc<Shelf>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

/// What the thread and the others share.
#[derive(Default)]
struct Shelf {
    state: Mutex<State>,
    wake: Condvar,
    /// Groups with answers.
    answered: AtomicUsize,
}

impl std::fmt::Debug for Shelf {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shelf").finish_non_exhaustive()
    }
}

#[derive(Default)]
struct State {
    stop: bool,
    waiting: VecDeque<Request>,
    /// What is being read, and for whom.
    reading: Option<(Wanted, Vec<GetEntriesContext>)>,
    read: VecDeque<(Wanted, Vec<Entry>)>,
    /// Finished requests by group, with the error if there is one.
    answers: HashMap<u64, Vec<(GetEntriesContext, Result<()>)>>,
    wakers: HashMap<u64, Waker>,
}

impl Fetcher {
    pub(crate) fn new(opener: Opener) -> Self {
        Fetcher { opener, shelf: Arc::default(), thread: Mutex::new(None) }
    }

    /// The entries, if they were read for this. `term` is the term of an entry in the log now.
    pub(crate) fn fetch(
        &self,
        wanted: Wanted,
        context: GetEntriesContext,
        term: impl FnOnce(u64) -> Option<u64>,
        read: impl FnOnce() -> Result<Vec<Entry>> + Send + 'static,
    ) -> Fetch {
        let mut state = self.shelf.state.lock();
        if let Some(entries) = state.take_read(&wanted, term) {
            return Fetch::Here(entries);
        }
        if state.stop || !self.is_running() {
            return Fetch::ReadItYourself;
        }
        if let Some(contexts) = state.contexts_of(&wanted) {
            if contexts.len() < CONTEXTS {
                contexts.push(context);
            }
        } else if state.waiting.len() < REQUESTS {
            state.waiting.push_back(Request { wanted, contexts: vec![context], read: Box::new(read) });
            self.shelf.wake.notify_one();
        }
        Fetch::Later
    }

    /// Whether the thread runs; starts it for the first request.
    fn is_running(&self) -> bool {
        let mut thread = self.thread.lock();
        if thread.is_none() {
            let shelf = Arc::clone(&self.shelf);
            let spawned = std::thread::Builder::new().name("seawall-read".into()).spawn(move || shelf.run());
            match spawned {
                Ok(started) => *thread = Some(started),
                Err(e) => {
                    event!(warn, target: "seawall::raft", error = e.to_string(), "no thread for reading entries");
                }
            }
        }
        thread.as_ref().is_some_and(|thread| !thread.is_finished())
    }

    /// The finished requests of this group.
    pub(crate) fn answers(&self, group: u64) -> Vec<(GetEntriesContext, Result<()>)> {
        if self.shelf.answered.load(Ordering::Acquire) == 0 {
            return Vec::new();
        }
        let mut state = self.shelf.state.lock();
        let answers = state.answers.remove(&group).unwrap_or_default();
        self.shelf.answered.store(state.answers.len(), Ordering::Release);
        answers
    }

    /// Wakes this waker each time a request of the group is finished.
    pub(crate) fn set_waker(&self, group: u64, waker: &Waker) {
        let mut state = self.shelf.state.lock();
        state.wakers.insert(group, waker.clone());
        let missed = state.answers.contains_key(&group);
        drop(state);
        if missed {
            waker.wake_by_ref();
        }
    }

    /// Nobody waits for this group any more.
    pub(crate) fn forget(&self, group: u64) {
        let mut state = self.shelf.state.lock();
        state.waiting.retain(|request| request.wanted.group != group);
        state.read.retain(|(wanted, _)| wanted.group != group);
        state.answers.remove(&group);
        // Dropped after the lock: it is the program's.
        let waker = state.wakers.remove(&group);
        self.shelf.answered.store(state.answers.len(), Ordering::Release);
        drop(state);
        drop(waker);
    }

    /// Stops the thread after its current read.
    pub(crate) fn stop(&self) {
        let mut state = self.shelf.state.lock();
        state.stop = true;
        let unread = std::mem::take(&mut state.waiting);
        drop(state);
        drop(unread);
        self.shelf.wake.notify_one();
        let thread = self.thread.lock().take();
        if let Some(thread) = thread
            // A waker may drop the last handle of the log on that thread.
            && thread.thread().id() != std::thread::current().id()
        {
            // A panic of the thread would be a defect here; the thread itself has reported it.
            drop(thread.join());
        }
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        if self.opener.is_here() {
            self.stop();
        } else {
            // The thread belongs to the opener; in this process there is nothing to join or release.
            std::mem::forget(self.thread.get_mut().take());
        }
    }
}

impl State {
    fn take_read(&mut self, wanted: &Wanted, term: impl FnOnce(u64) -> Option<u64>) -> Option<Vec<Entry>> {
        let at = self.read.iter().position(|(read, _)| read.is_for(wanted))?;
        let (_, entries) = self.read.remove(at)?;
        let last = entries.last()?;
        let still_there = last.index < wanted.high && term(last.index) == Some(last.term);
        still_there.then_some(entries)
    }

    /// Who waits for the same.
    fn contexts_of(&mut self, wanted: &Wanted) -> Option<&mut Vec<GetEntriesContext>> {
        if let Some((reading, contexts)) = &mut self.reading
            && reading.is_for(wanted)
        {
            return Some(contexts);
        }
        self.waiting.iter_mut().find(|r| r.wanted.is_for(wanted)).map(|r| &mut r.contexts)
    }

    /// Keeps a result, and answers those who wait for it.
    fn finish(&mut self, result: Result<Vec<Entry>>) -> Option<Waker> {
        let (wanted, contexts) = self.reading.take()?;
        let outcome = result.map(|entries| {
            if self.read.len() == REQUESTS {
                self.read.pop_front();
            }
            self.read.push_back((wanted, entries));
        });
        let answers = self.answers.entry(wanted.group).or_default();
        answers.extend(contexts.into_iter().map(|context| (context, outcome.clone())));
        self.wakers.get(&wanted.group).cloned()
    }
}

impl Shelf {
    fn run(&self) {
        while let Some(read) = self.next() {
            let result = read();
            let mut state = self.state.lock();
            let waker = state.finish(result);
            self.answered.store(state.answers.len(), Ordering::Release);
            drop(state);
            if let Some(waker) = waker {
                waker.wake();
            }
        }
    }

    /// The next request; `None` when the thread should end.
    fn next(&self) -> Option<Read> {
        let mut state = self.state.lock();
        loop {
            if state.stop {
                return None;
            }
            if let Some(Request { wanted, contexts, read }) = state.waiting.pop_front() {
                state.reading = Some((wanted, contexts));
                return Some(read);
            }
            self.wake.wait(&mut state);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::{Duration, Instant};

    use super::*;
    use crate::raft::Error;

    fn entry(index: u64, term: u64) -> Entry {
        let mut e = Entry::default();
        (e.index, e.term) = (index, term);
        e
    }

    fn wanted(group: u64, low: u64) -> Wanted {
        Wanted { group, low, high: 100, max_size: Some(10) }
    }

    fn context() -> GetEntriesContext {
        GetEntriesContext::empty(true)
    }

    fn answers(fetcher: &Fetcher, group: u64) -> usize {
        let begun = Instant::now();
        loop {
            let answers = fetcher.answers(group).len();
            if answers > 0 {
                return answers;
            }
            assert!(begun.elapsed() < Duration::from_secs(30), "no answer");
            std::thread::yield_now();
        }
    }

    fn ask(fetcher: &Fetcher, wanted: Wanted, term_now: u64) -> Fetch {
        let low = wanted.low;
        fetcher.fetch(wanted, context(), move |_| Some(term_now), move || Ok(vec![entry(low, 3)]))
    }

    #[test]
    fn what_was_read_is_handed_out_once_and_only_if_it_is_still_the_log() {
        let fetcher = Fetcher::new(Opener::of(std::path::Path::new("log")));
        assert!(matches!(ask(&fetcher, wanted(1, 5), 3), Fetch::Later));
        assert_eq!(answers(&fetcher, 1), 1);
        assert!(matches!(ask(&fetcher, wanted(1, 5), 3), Fetch::Here(e) if e == [entry(5, 3)]));
        assert!(matches!(ask(&fetcher, wanted(1, 5), 3), Fetch::Later), "it is read again");
        assert_eq!(answers(&fetcher, 1), 1);
        assert!(matches!(ask(&fetcher, wanted(1, 5), 4), Fetch::Later), "another leader replaced it");
        assert_eq!(answers(&fetcher, 1), 1);
        let shorter = Wanted { high: 5, ..wanted(1, 5) };
        assert!(matches!(ask(&fetcher, shorter, 3), Fetch::Later));
        assert_eq!(answers(&fetcher, 1), 1);
        fetcher.stop();
        fetcher.forget(1);
        assert!(matches!(ask(&fetcher, wanted(1, 5), 3), Fetch::ReadItYourself));
    }

    #[test]
    fn requests_are_bounded_and_shared() {
        let fetcher = Fetcher::new(Opener::of(std::path::Path::new("log")));
        let (release, hang) = mpsc::channel::<()>();
        let hangs = move || {
            hang.recv().unwrap();
            Ok(vec![entry(1, 3)])
        };
        assert!(matches!(fetcher.fetch(wanted(1, 1), context(), |_| None, hangs), Fetch::Later));
        while fetcher.shelf.state.lock().reading.is_none() {
            std::thread::yield_now();
        }
        // More members want the same; and more is wanted than fits.
        for _ in 0..20 {
            assert!(matches!(ask(&fetcher, wanted(1, 1), 3), Fetch::Later));
        }
        for low in 0..200 {
            assert!(matches!(ask(&fetcher, wanted(2, low), 3), Fetch::Later));
        }
        assert_eq!(fetcher.shelf.state.lock().waiting.len(), REQUESTS);
        release.send(()).unwrap();
        assert_eq!(answers(&fetcher, 1), CONTEXTS);
        let mut answered = 0;
        while answered < REQUESTS {
            answered += answers(&fetcher, 2);
        }
        assert!(fetcher.shelf.state.lock().read.len() <= REQUESTS);
        fetcher.forget(2);
        assert!(fetcher.shelf.state.lock().read.iter().all(|(wanted, _)| wanted.group == 1));
    }

    #[test]
    fn an_error_is_the_answer_and_a_waker_is_woken() {
        struct Told(AtomicUsize);
        impl std::task::Wake for Told {
            fn wake(self: Arc<Self>) {
                self.0.fetch_add(1, Ordering::Relaxed);
            }
        }
        let told = Arc::new(Told(AtomicUsize::new(0)));
        let fetcher = Fetcher::new(Opener::of(std::path::Path::new("log")));
        fetcher.set_waker(1, &Waker::from(Arc::clone(&told)));
        let fails = || Err(Error::NoSuchGroup { group: 1 });
        assert!(matches!(fetcher.fetch(wanted(1, 1), context(), |_| None, fails), Fetch::Later));
        while told.0.load(Ordering::Relaxed) == 0 {
            std::thread::yield_now();
        }
        let answers = fetcher.answers(1);
        assert!(matches!(answers.as_slice(), [(_, Err(Error::NoSuchGroup { group: 1 }))]));
    }
}
