//! A thread that compresses half of each large block: the device waits half as long for it.
//!
//! ```text
//!   who flushes   | first half ...... | put together, write, sync
//!   the assistant |    second half .. |
//! ```
//!
//! Who flushes never waits for the assistant to begin. On a busy machine it may not have by the time that the first half is done, and then both are made
//! by one thread.

use std::sync::{Arc, OnceLock};

use crate::format::Identity;
use crate::format::compressed::Compressor;
use crate::lsn::Lsn;
use crate::util::sync::thread::{Builder, JoinHandle};
use crate::util::sync::{Condvar, Mutex, MutexGuard};
use crate::wal::commit::buffer::{Buffer, MOST_KEPT};
use crate::wal::parallel::Cores;

const ASSISTANT: &str = "seawall-pack";

/// The records of a block from `begin` on.
pub(in crate::wal::commit) struct Work {
    pub(in crate::wal::commit) block: Arc<Buffer>,
    pub(in crate::wal::commit) begin: usize,
    pub(in crate::wal::commit) place: Place,
}

/// Where records begin, in which generation of which file.
pub(in crate::wal::commit) type Place = (Lsn, Identity);

/// What the thread shares with who flushes. It is locked while the work is done.
#[derive(Default)]
pub(in crate::wal::commit) struct Half {
    work: Option<Work>,
    /// Whose records `press` has.
    done: Option<Place>,
    press: Compressor,
    ends: bool,
}

impl Half {
    /// Does the work, if there is any.
    fn work(&mut self) {
        let Some(work) = self.work.take() else { return };
        let (lsn, identity) = work.place;
        let records = work.block.used().get(work.begin..);
        let pressed = records.and_then(|records| self.press.compress(records, lsn, &identity));
        self.done = pressed.map(|()| work.place);
    }

    /// Gives back memory that only a very large block needed.
    pub(in crate::wal::commit) fn shrink(&mut self) {
        if self.press.capacity() > MOST_KEPT {
            (self.press, self.done) = (Compressor::default(), None);
        }
    }

    /// The compressed records from this place on, unless one of them is damaged.
    pub(in crate::wal::commit) fn of(&self, place: Place) -> Option<&Compressor> {
        (self.done == Some(place)).then_some(&self.press)
    }
}

/// See the module's documentation.
#[derive(Default)]
pub(in crate::wal::commit) struct Assistant {
    half: Mutex<Half>,
    called: Condvar,
    /// Whether there is a thread; it begins when it is needed first.
    is_there: OnceLock<bool>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Assistant {
    /// Whether there is somebody to ask.
    pub(in crate::wal::commit) fn is_there(self: &Arc<Self>, cores: impl FnOnce() -> Cores) -> bool {
        *self.is_there.get_or_init(|| {
            let this = Arc::clone(self);
            let start = || Builder::new().name(ASSISTANT.into()).spawn(move || this.run()).ok();
            let thread = if cores() == Cores::ONE { None } else { start() };
            let is_there = thread.is_some();
            *self.thread.lock() = thread;
            is_there
        })
    }

    /// Has the thread begin as soon as it can.
    pub(in crate::wal::commit) fn ask(&self, work: Work) {
        let mut half = self.half.lock();
        (half.work, half.done) = (Some(work), None);
        drop(half);
        self.called.notify_one();
    }

    /// What was asked for. If the thread has not begun, this one does it.
    pub(in crate::wal::commit) fn result(&self) -> MutexGuard<'_, Half> {
        let mut half = self.half.lock();
        half.work();
        half
    }

    fn run(&self) {
        let mut half = self.half.lock();
        while !half.ends {
            half.work();
            self.called.wait(&mut half);
        }
    }

    /// Ends the thread.
    pub(in crate::wal::commit) fn end(&self) {
        self.half.lock().ends = true;
        self.called.notify_one();
        let thread = self.thread.lock().take();
        // If it panicked, there was nothing more for it to do.
        drop(thread.map(JoinHandle::join));
    }
}

#[cfg(all(test, not(shuttle)))]
mod tests {
    use super::*;
    use crate::error::LogUuid;
    use crate::format::record::{encode_unmasked, remask};

    #[test]
    fn the_half_is_done_with_and_without_a_thread() {
        let identity = Identity::new(LogUuid([3; 16]), 9);
        for cores in [1, 2] {
            let assistant = Arc::new(Assistant::default());
            assert_eq!(assistant.is_there(|| Cores::of(cores)), cores > 1);
            for n in 1..200 {
                let place = (Lsn::new(4096 * n), identity);
                let mut records = Vec::new();
                encode_unmasked(&mut records, None, None, &[&[7; 5000]], 5000);
                remask(&mut records, place.0, |lsn| identity.mask(lsn));
                let mut block = Buffer::default();
                block.begin();
                let begin = block.end();
                block.append(&records);
                assistant.ask(Work { block: Arc::new(block), begin, place });
                let half = assistant.result();
                assert!(half.of(place).is_some());
                assert!(half.of((Lsn::ZERO, identity)).is_none());
            }
            assistant.end();
        }
    }
}
