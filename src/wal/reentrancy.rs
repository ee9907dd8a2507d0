//! What a log waits for a thread to do. If the program's code runs on that thread (a callback, a waker, an observer), it must not
//! wait for the log in turn: neither would ever go on.
//!
//! ```text
//!  the thread                                   refused there, with Error::InCallback
//!   flushes: Duty::Flush                         what waits for durability or for room, and close
//!   is the segment manager: Duty::Segments       what waits for the next segment, and close
//!   is the committer: Duty::End                  close
//!   tells an observer of hangs: Duty::Report     close
//! ```
//!
//! Dropping the last handle closes the log, and a drop cannot be refused. So that close is put off until the thread has no duty
//! left ([`Opener::close_when_safe`]).
//!
//! **Invariants.** A duty lasts as long as its guard, which stays on its thread. Whoever begins one is inside [`Opener::closing`],
//! or has a handle, so that no close is put off for ever.

use std::cell::RefCell;

use crate::error::{Error, Result};
use crate::io::Opener;
use crate::util::sync::thread_local;

/// What a log waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Duty {
    /// That what is staged becomes durable.
    Flush,
    /// The next segment.
    Segments,
    /// That the thread ends.
    End,
    /// That an observer has been told of a call that hangs, or has returned.
    Report,
}

/// What is known of a thread. A log is meant by where the path of its directory is in memory, which all its handles share.
#[derive(Default)]
struct Mine {
    duties: Vec<(usize, Duty)>,
    /// Closes that are put off.
    closes: Vec<(usize, Box<dyn FnOnce()>)>,
}

thread_local! {
    static MINE: RefCell<Mine> = const { RefCell::new(Mine { duties: Vec::new(), closes: Vec::new() }) };
}

/// `None` on a thread that is ending: it has no duties, and runs nothing of the program but destructors.
fn mine<T>(look: impl FnOnce(&mut Mine) -> T) -> Option<T> {
    MINE.try_with(|mine| look(&mut mine.borrow_mut())).ok()
}

impl Opener {
    fn id(&self) -> usize {
        self.dir().as_os_str().as_encoded_bytes().as_ptr().addr()
    }

    /// From now on, and until the guard is dropped, the log waits for this thread.
    pub(crate) fn on_duty(&self, duty: Duty) -> OnDuty {
        OnDuty { noted: mine(|mine| mine.duties.push((self.id(), duty))).is_some() }
    }

    /// Refuses to wait for something that this thread must do itself.
    pub(crate) fn may_wait_for(&self, duty: Duty) -> Result<()> {
        match mine(|mine| mine.duties.contains(&(self.id(), duty))) {
            Some(true) => Err(self.in_callback()),
            _ => Ok(()),
        }
    }

    /// Refuses to close the log while it waits for this thread; for a layer above that has parts of its own to close first.
    ///
    /// # Errors
    /// [`Error::InCallback`].
    pub fn may_close(&self) -> Result<()> {
        match mine(|mine| mine.duties.iter().any(|(id, _)| *id == self.id())) {
            Some(true) => Err(self.in_callback()),
            _ => Ok(()),
        }
    }

    #[cold]
    fn in_callback(&self) -> Error {
        Error::InCallback { dir: self.dir().to_owned() }
    }

    /// Closes the log: now or, if it waits for this thread, as soon as it does not.
    pub(crate) fn close_when_safe(&self, close: impl FnOnce() + 'static) {
        match self.may_close() {
            Ok(()) => close(),
            Err(_) => drop(mine(|mine| mine.closes.push((self.id(), Box::new(close))))),
        }
    }

    /// Whether this thread is to close the log as soon as it has no duty left.
    pub(crate) fn must_close(&self) -> bool {
        mine(|mine| mine.closes.iter().any(|(id, _)| *id == self.id())).unwrap_or(false)
    }

    /// When this is dropped, and the thread has no duty left, it closes the log if that was put off.
    pub(crate) fn closing(&self) -> Closing<'_> {
        Closing(self)
    }
}

/// See [`Opener::on_duty`].
#[must_use]
pub(crate) struct OnDuty {
    noted: bool,
}

impl Drop for OnDuty {
    fn drop(&mut self) {
        if self.noted {
            mine(|mine| mine.duties.pop());
        }
    }
}

/// See [`Opener::closing`].
#[must_use]
pub(crate) struct Closing<'a>(&'a Opener);

impl Drop for Closing<'_> {
    fn drop(&mut self) {
        let id = self.0.id();
        let close = mine(|mine| {
            let at = mine.closes.iter().position(|(of, _)| *of == id)?;
            let is_free = !mine.duties.iter().any(|(of, _)| *of == id);
            is_free.then(|| mine.closes.remove(at).1)
        });
        if let Some(Some(close)) = close {
            close();
        }
    }
}
