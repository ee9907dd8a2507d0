//! The locks, condition variables, atomics and threads of the commit path and the segment manager.
//!
//! Normal builds use those of `parking_lot` and the standard library. With `--cfg shuttle` they
//! belong to a scheduler that runs one thread at a time and picks the next thread at every
//! operation, so that the model checker can explore rare interleavings. Code under the model
//! checker must not block or wake threads by any other means.

#[cfg(not(shuttle))]
pub(crate) use parking_lot::{Condvar, Mutex, MutexGuard, RwLock};
#[cfg(not(shuttle))]
pub(crate) use std::{sync::atomic, sync::mpsc, thread, thread_local};

#[cfg(all(target_os = "linux", not(shuttle)))]
use rustix::thread::futex;

#[cfg(shuttle)]
pub(crate) use modelled::{Condvar, Mutex, MutexGuard, RwLock};
#[cfg(shuttle)]
pub(crate) use shuttle::{sync::atomic, sync::mpsc, thread_local};

#[cfg(shuttle)]
pub(crate) mod thread {
    pub(crate) use shuttle::thread::*;

    /// Yields to other threads. Shuttle's own `sleep` may keep scheduling the same thread forever.
    pub(crate) fn sleep(_: std::time::Duration) {
        yield_now();
    }
}

use std::time::Instant;

use atomic::{AtomicU32, Ordering};

/// Whether `deadline` has passed. The model checker has no clock, so under it a deadline may pass
/// at any step.
pub(crate) fn has_passed(deadline: Instant) -> bool {
    #[cfg(shuttle)]
    return deadline <= Instant::now() || shuttle::rand::Rng::gen_bool(&mut shuttle::rand::thread_rng(), 0.5);
    #[cfg(not(shuttle))]
    return deadline <= Instant::now();
}

/// A 32-bit value that threads can wait on until it changes.
///
/// Writes that precede a [`Futex::store`] are visible to a thread that loads the stored value.
#[derive(Debug, Default)]
pub(crate) struct Futex {
    value: AtomicU32,
    #[cfg(any(shuttle, not(target_os = "linux")))]
    queue: queue::Queue,
}

impl Futex {
    pub(crate) fn load(&self) -> u32 {
        self.value.load(Ordering::Acquire)
    }

    /// Stores `value` without waking any thread.
    pub(crate) fn store(&self, value: u32) {
        self.value.store(value, Ordering::Release);
    }

    /// Stores `new` if the value is `old`; returns whether it was.
    pub(crate) fn replace(&self, old: u32, new: u32) -> bool {
        self.value.compare_exchange(old, new, Ordering::AcqRel, Ordering::Relaxed).is_ok()
    }
}

/// On Linux, `futex(2)` wakes any number of threads with one system call.
#[cfg(all(target_os = "linux", not(shuttle)))]
impl Futex {
    /// Sleeps while the value is `value`. May return early.
    pub(crate) fn wait_while(&self, value: u32) {
        // The result does not matter: the caller checks the value again after any return.
        let _woken = futex::wait(&self.value, futex::Flags::PRIVATE, value, None);
    }

    pub(crate) fn wake_one(&self) {
        let _woken = futex::wake(&self.value, futex::Flags::PRIVATE, 1);
    }

    pub(crate) fn wake_all(&self) {
        let _woken = futex::wake(&self.value, futex::Flags::PRIVATE, i32::MAX.cast_unsigned());
    }
}

/// Other operating systems and the model checker use a wait queue in user space.
#[cfg(any(shuttle, not(target_os = "linux")))]
mod queue {
    use super::{Condvar, Futex, Mutex};

    #[derive(Debug, Default)]
    pub(crate) struct Queue {
        lock: Mutex<()>,
        changed: Condvar,
    }

    impl Futex {
        /// Sleeps while the value is `value`. May return early.
        pub(crate) fn wait_while(&self, value: u32) {
            let mut lock = self.queue.lock.lock();
            if self.load() == value {
                self.queue.changed.wait(&mut lock);
            }
        }

        pub(crate) fn wake_one(&self) {
            // Taking the lock prevents a lost wake-up: afterwards, every waiter is either in the
            // queue or has yet to read the value.
            drop(self.queue.lock.lock());
            self.queue.changed.notify_one();
        }

        pub(crate) fn wake_all(&self) {
            drop(self.queue.lock.lock());
            self.queue.changed.notify_all();
        }
    }
}

/// Shuttle's primitives with the interface of `parking_lot`.
#[cfg(shuttle)]
mod modelled {
    use std::ops::{Deref, DerefMut};
    use std::sync::PoisonError;
    use std::time::Duration;

    use shuttle::rand::Rng as _;
    use shuttle::sync;

    #[derive(Debug, Default)]
    pub(crate) struct Mutex<T>(sync::Mutex<T>);

    /// A guard whose `held` is `None` only while the lock is briefly released.
    #[derive(Debug)]
    pub(crate) struct MutexGuard<'a, T> {
        mutex: &'a Mutex<T>,
        held: Option<sync::MutexGuard<'a, T>>,
    }

    impl<T> Mutex<T> {
        pub(crate) fn new(value: T) -> Self {
            Mutex(sync::Mutex::new(value))
        }

        pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
            MutexGuard { mutex: self, held: Some(self.0.lock().unwrap_or_else(PoisonError::into_inner)) }
        }

        pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
            Some(MutexGuard { mutex: self, held: Some(self.0.try_lock().ok()?) })
        }
    }

    impl<T> MutexGuard<'_, T> {
        pub(crate) fn unlocked<R>(this: &mut Self, f: impl FnOnce() -> R) -> R {
            this.held = None;
            let result = f();
            this.held = this.mutex.lock().held;
            result
        }
    }

    #[allow(clippy::expect_used)] // only in the model
    impl<T> Deref for MutexGuard<'_, T> {
        type Target = T;

        fn deref(&self) -> &T {
            self.held.as_ref().expect("the lock is held")
        }
    }

    #[allow(clippy::expect_used)]
    impl<T> DerefMut for MutexGuard<'_, T> {
        fn deref_mut(&mut self) -> &mut T {
            self.held.as_mut().expect("the lock is held")
        }
    }

    #[derive(Debug, Default)]
    pub(crate) struct RwLock<T>(sync::RwLock<T>);

    impl<T> RwLock<T> {
        pub(crate) fn new(value: T) -> Self {
            RwLock(sync::RwLock::new(value))
        }

        pub(crate) fn read(&self) -> sync::RwLockReadGuard<'_, T> {
            self.0.read().unwrap_or_else(PoisonError::into_inner)
        }

        pub(crate) fn write(&self) -> sync::RwLockWriteGuard<'_, T> {
            self.0.write().unwrap_or_else(PoisonError::into_inner)
        }
    }

    #[derive(Debug, Default)]
    pub(crate) struct Condvar(sync::Condvar);

    pub(crate) struct WaitTimeoutResult(bool);

    impl WaitTimeoutResult {
        pub(crate) fn timed_out(&self) -> bool {
            self.0
        }
    }

    impl Condvar {
        pub(crate) fn new() -> Self {
            Condvar(sync::Condvar::new())
        }

        pub(crate) fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
            if let Some(held) = guard.held.take() {
                guard.held = Some(self.0.wait(held).unwrap_or_else(PoisonError::into_inner));
            }
        }

        /// The model checker has no clock: the wait either times out at once or lasts until a
        /// notification.
        pub(crate) fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, _: Duration) -> WaitTimeoutResult {
            let times_out = shuttle::rand::thread_rng().gen_bool(0.5);
            if times_out {
                MutexGuard::unlocked(guard, shuttle::thread::yield_now);
            } else {
                self.wait(guard);
            }
            WaitTimeoutResult(times_out)
        }

        pub(crate) fn notify_one(&self) {
            self.0.notify_one();
        }

        pub(crate) fn notify_all(&self) {
            self.0.notify_all();
        }
    }
}
