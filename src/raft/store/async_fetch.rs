//! Asynchronous fetching of old entries for lagging members.
//!
//! A leader that sends old entries must read them from disk. A slow read would delay the ticks and
//! heartbeats of every group on its thread, and trigger elections. A [`Node`](crate::raft::Node)
//! therefore delegates such reads to a background thread:
//!
//! ```text
//!   Storage::entries ── bytes may not be in memory ──> request ──> the fetch thread
//!        │  LogTemporarilyUnavailable                                    │ entries, waker
//!        v                                                               v
//!   raft sends nothing to that member            Node::drive ──> on_entries_fetched ──> Storage::entries, from here
//! ```
//!
//! **Cold entries.** There is no cheap and reliable way to ask whether a page is resident. Entries
//! count as cold if their offsets are no longer in the in-memory index, that is, if their segment
//! is sealed and has its footer. The newest entries, which up-to-date members receive, are not
//! cold.
//!
//! **Reads that remain synchronous.** Committed entries for the state machine, which are recent
//! unless it lags. A caller may also wait for the group's lock, which the fetch thread holds while
//! it looks up offsets in a mapped footer.
//!
//! **Invariants.** At most [`REQUESTS`] requests are queued and at most as many results are cached,
//! each one message in size. Excess requests are dropped; raft asks again after the member's next
//! heartbeat response. A result is used once, and only if its last entry is still in the log with
//! the same term; by log matching, so are the earlier ones. The thread starts with the first
//! request. It holds no handle on the log, and exits before the log is closed.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Waker;

use ::raft::GetEntriesContext;
use ::raft::eraftpb::Entry;
use parking_lot::{Condvar, Mutex};

use crate::groups::raft_interface::{Stop, Worker};
use crate::io::Opener;
use crate::raft::error::Result;
use crate::util::trace::event;

/// Maximum number of queued requests, and of cached results.
const REQUESTS: usize = 32;

/// Maximum number of members waiting for one request. For any further member, raft asks again after
/// that member's next heartbeat response.
const CONTEXTS: usize = 8;

/// A range of one group's entries to read, with raft's size limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchRange {
    pub(crate) group: u64,
    pub(crate) low: u64,
    pub(crate) high: u64,
    pub(crate) max_size: Option<u64>,
}

impl FetchRange {
    fn is_for(&self, other: &FetchRange) -> bool {
        (self.group, self.low, self.max_size) == (other.group, other.low, other.max_size)
    }
}

/// The result of asking for entries.
pub(crate) enum Fetch {
    Ready(Vec<Entry>),
    /// The read is in progress, or raft must ask again.
    Pending,
    /// There is no fetch thread, so the caller must read synchronously.
    ReadSynchronously,
}

type Read = Box<dyn FnOnce() -> Result<Vec<Entry>> + Send>;

struct Request {
    wanted: FetchRange,
    contexts: Vec<GetEntriesContext>,
    read: Read,
}

/// The handle on the fetch thread. Dropping it stops the thread.
#[derive(Debug)]
pub(crate) struct Fetcher {
    worker: Worker<FetchQueue>,
}

/// State shared between the fetch thread and its callers.
#[derive(Default)]
struct FetchQueue {
    state: Mutex<State>,
    wake: Condvar,
    /// The number of groups with completed requests, readable without the lock.
    answered: AtomicUsize,
}

impl std::fmt::Debug for FetchQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FetchQueue").finish_non_exhaustive()
    }
}

#[derive(Default)]
struct State {
    stop: bool,
    waiting: VecDeque<Request>,
    /// The request in progress, and the contexts waiting for it.
    reading: Option<(FetchRange, Vec<GetEntriesContext>)>,
    read: VecDeque<(FetchRange, Vec<Entry>)>,
    /// Finished requests by group, with the error if there is one.
    answers: HashMap<u64, Vec<(GetEntriesContext, Result<()>)>>,
    wakers: HashMap<u64, Waker>,
}

impl Fetcher {
    pub(crate) fn new(opener: Opener) -> Self {
        Fetcher { worker: Worker::new(opener, FetchQueue::default()) }
    }

    fn queue(&self) -> &FetchQueue {
        self.worker.shared()
    }

    /// Returns the cached entries for `wanted`, or else queues `read` for the fetch thread. `term`
    /// looks up an entry's current term.
    pub(crate) fn fetch(
        &self,
        wanted: FetchRange,
        context: GetEntriesContext,
        term: impl FnOnce(u64) -> Option<u64>,
        read: impl FnOnce() -> Result<Vec<Entry>> + Send + 'static,
    ) -> Fetch {
        let mut state = self.queue().state.lock();
        if let Some(entries) = state.take_read(&wanted, term) {
            return Fetch::Ready(entries);
        }
        if state.stop || !self.is_running() {
            return Fetch::ReadSynchronously;
        }
        if let Some(contexts) = state.contexts_of(&wanted) {
            if contexts.len() < CONTEXTS {
                contexts.push(context);
            }
        } else if state.waiting.len() < REQUESTS {
            state.waiting.push_back(Request { wanted, contexts: vec![context], read: Box::new(read) });
            self.queue().wake.notify_one();
        }
        Fetch::Pending
    }

    /// Whether the fetch thread is running. Starts it on the first call.
    fn is_running(&self) -> bool {
        self.worker.start("seawall-read", |queue| queue.run()).unwrap_or_else(|e| {
            event!(warn, target: "seawall::raft", error = e.to_string(), "no thread for reading entries");
            false
        })
    }

    /// Whether any group has a finished request.
    #[inline]
    pub(crate) fn has_answers(&self) -> bool {
        self.queue().answered.load(Ordering::Acquire) > 0
    }

    /// Whether this group has a finished request.
    pub(crate) fn has_answers_for(&self, group: u64) -> bool {
        self.has_answers() && self.queue().state.lock().answers.contains_key(&group)
    }

    /// The finished requests of this group.
    pub(crate) fn answers(&self, group: u64) -> Vec<(GetEntriesContext, Result<()>)> {
        if !self.has_answers() {
            return Vec::new();
        }
        let mut state = self.queue().state.lock();
        let answers = state.answers.remove(&group).unwrap_or_default();
        self.queue().answered.store(state.answers.len(), Ordering::Release);
        answers
    }

    /// Wakes this waker each time a request of the group is finished.
    pub(crate) fn set_waker(&self, group: u64, waker: &Waker) {
        let mut state = self.queue().state.lock();
        state.wakers.insert(group, waker.clone());
        let missed = state.answers.contains_key(&group);
        drop(state);
        if missed {
            waker.wake_by_ref();
        }
    }

    /// Drops the group's requests, results and waker.
    pub(crate) fn forget(&self, group: u64) {
        let mut state = self.queue().state.lock();
        state.waiting.retain(|request| request.wanted.group != group);
        state.read.retain(|(wanted, _)| wanted.group != group);
        state.answers.remove(&group);
        // Dropping a waker runs user code, so do it outside the lock.
        let waker = state.wakers.remove(&group);
        self.queue().answered.store(state.answers.len(), Ordering::Release);
        drop(state);
        drop(waker);
    }

    /// Stops the fetch thread after its current read.
    pub(crate) fn stop(&self) {
        self.worker.stop();
    }
}

impl Stop for FetchQueue {
    const WRITES: bool = false;

    fn request_stop(&self) {
        let mut state = self.state.lock();
        state.stop = true;
        let unread = std::mem::take(&mut state.waiting);
        drop(state);
        drop(unread);
        self.wake.notify_one();
    }
}

impl State {
    fn take_read(
        &mut self,
        wanted: &FetchRange,
        term: impl FnOnce(u64) -> Option<u64>,
    ) -> Option<Vec<Entry>> {
        let at = self.read.iter().position(|(read, _)| read.is_for(wanted))?;
        let (_, entries) = self.read.remove(at)?;
        let last = entries.last()?;
        let still_there = last.index < wanted.high && term(last.index) == Some(last.term);
        still_there.then_some(entries)
    }

    /// The waiters of a queued or running request for the same range.
    fn contexts_of(&mut self, wanted: &FetchRange) -> Option<&mut Vec<GetEntriesContext>> {
        if let Some((reading, contexts)) = &mut self.reading
            && reading.is_for(wanted)
        {
            return Some(contexts);
        }
        self.waiting.iter_mut().find(|r| r.wanted.is_for(wanted)).map(|r| &mut r.contexts)
    }

    /// Caches a result and queues the answers for its waiters.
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

impl FetchQueue {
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

    use std::sync::Arc;

    use super::*;
    use crate::raft::Error;

    fn entry(index: u64, term: u64) -> Entry {
        let mut e = Entry::default();
        e.index = index;
        e.term = term;
        e
    }

    fn wanted(group: u64, low: u64) -> FetchRange {
        FetchRange { group, low, high: 100, max_size: Some(10) }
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

    fn ask(fetcher: &Fetcher, wanted: FetchRange, term_now: u64) -> Fetch {
        let low = wanted.low;
        fetcher.fetch(wanted, context(), move |_| Some(term_now), move || Ok(vec![entry(low, 3)]))
    }

    #[test]
    fn a_result_is_used_once_and_only_if_it_still_matches_the_log() {
        let fetcher = Fetcher::new(Opener::of(std::path::Path::new("log")));
        assert!(matches!(ask(&fetcher, wanted(1, 5), 3), Fetch::Pending));
        assert_eq!(answers(&fetcher, 1), 1);
        assert!(matches!(ask(&fetcher, wanted(1, 5), 3), Fetch::Ready(e) if e == [entry(5, 3)]));
        assert!(matches!(ask(&fetcher, wanted(1, 5), 3), Fetch::Pending), "it is read again");
        assert_eq!(answers(&fetcher, 1), 1);
        assert!(matches!(ask(&fetcher, wanted(1, 5), 4), Fetch::Pending), "another leader replaced it");
        assert_eq!(answers(&fetcher, 1), 1);
        let shorter = FetchRange { high: 5, ..wanted(1, 5) };
        assert!(matches!(ask(&fetcher, shorter, 3), Fetch::Pending));
        assert_eq!(answers(&fetcher, 1), 1);
        fetcher.stop();
        fetcher.forget(1);
        assert!(matches!(ask(&fetcher, wanted(1, 5), 3), Fetch::ReadSynchronously));
    }

    #[test]
    fn requests_are_bounded_and_shared() {
        let fetcher = Fetcher::new(Opener::of(std::path::Path::new("log")));
        let (release, hang) = mpsc::channel::<()>();
        let hangs = move || {
            hang.recv().unwrap();
            Ok(vec![entry(1, 3)])
        };
        assert!(matches!(fetcher.fetch(wanted(1, 1), context(), |_| None, hangs), Fetch::Pending));
        while fetcher.queue().state.lock().reading.is_none() {
            std::thread::yield_now();
        }
        // Exceed both limits: waiters per request, and queued requests.
        for _ in 0..20 {
            assert!(matches!(ask(&fetcher, wanted(1, 1), 3), Fetch::Pending));
        }
        for low in 0..200 {
            assert!(matches!(ask(&fetcher, wanted(2, low), 3), Fetch::Pending));
        }
        assert_eq!(fetcher.queue().state.lock().waiting.len(), REQUESTS);
        release.send(()).unwrap();
        assert_eq!(answers(&fetcher, 1), CONTEXTS);
        let mut answered = 0;
        while answered < REQUESTS {
            answered += answers(&fetcher, 2);
        }
        assert!(fetcher.queue().state.lock().read.len() <= REQUESTS);
        fetcher.forget(2);
        assert!(fetcher.queue().state.lock().read.iter().all(|(wanted, _)| wanted.group == 1));
    }

    #[test]
    fn a_read_error_is_reported_and_wakes_the_waker() {
        struct WakeCount(AtomicUsize);
        impl std::task::Wake for WakeCount {
            fn wake(self: Arc<Self>) {
                self.0.fetch_add(1, Ordering::Relaxed);
            }
        }
        let told = Arc::new(WakeCount(AtomicUsize::new(0)));
        let fetcher = Fetcher::new(Opener::of(std::path::Path::new("log")));
        fetcher.set_waker(1, &Waker::from(Arc::clone(&told)));
        let fails = || Err(Error::NoSuchGroup { group: 1 });
        assert!(matches!(fetcher.fetch(wanted(1, 1), context(), |_| None, fails), Fetch::Pending));
        while told.0.load(Ordering::Relaxed) == 0 {
            std::thread::yield_now();
        }
        let answers = fetcher.answers(1);
        assert!(matches!(answers.as_slice(), [(_, Err(Error::NoSuchGroup { group: 1 }))]));
    }
}
