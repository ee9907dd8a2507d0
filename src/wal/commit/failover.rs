//! Failover: continues in the log's second directory when the active disk fails or stalls.
//!
//! ```text
//!  segment 7, primary    |====durable====|xx in flight xx|.. staged ..|
//!  segment 9, standby                    |== the same ===|== blocks ==|.......
//!                                        ^ its header seals segment 7 here
//! ```
//!
//! The blocks keep their LSNs and records, and only the checksums that bind them to a file change,
//! so their waiters notice nothing but a delay.
//!
//! A thread cannot get out of a stalled system call. With a standby the committer therefore does
//! all flushes, and a watchdog thread becomes the new committer if one of its calls times out.
//!
//! **Invariants**
//!
//! 1. The old disk may still complete or lose its outstanding writes. They all lie after the sealed
//!    end of its segment, and are ignored.
//! 2. Data that was written without sync and is not durable yet reaches the new segment before that
//!    segment's header does, so a killed process loses none of it.
//! 3. Segment ids increase along the log. A block that was staged for a segment prepared before the
//!    failover is therefore moved as well, when its flush begins.
//! 4. After an I/O error, the last durable block is saved on the standby before the new segment's
//!    header seals the old segment after that block, because the failed file system may have lost
//!    the block.

use std::io::ErrorKind;
use std::sync::Arc;

use super::flush::InFlightBlock;
use super::pipeline::Pipeline;
use super::state::State;
use super::unsynced::WriteGuard;
use crate::error::{Error, Result};
use crate::io::write_all_at;
use crate::util::sync::MutexGuard;
use crate::util::sync::thread::Builder;
use crate::wal::reentrancy::ThreadRole;

/// The watchdog thread's name, as operators see it.
const WATCHDOG: &str = "seawall-watchdog";

impl Pipeline {
    /// Moves the block in flight, and the blocks staged after it in the same segment, to a new
    /// segment on the other disk. `cause` is the error on the active disk.
    ///
    /// # Errors
    /// `cause`, if there is no standby or it fails too.
    #[cold]
    pub(super) fn fail_over<'a>(
        &'a self,
        block: &mut InFlightBlock,
        write_guard: &mut Option<WriteGuard<'a>>,
        mut cause: Option<Error>,
    ) -> Result<()> {
        self.compressor.reset();
        loop {
            let segment = match self.segments.fail_over(block.segment(), block.lsn()) {
                Some(Ok(segment)) => segment,
                Some(Err(e)) => return Err(cause.unwrap_or(e)),
                None => {
                    let outdated = || Error::internal("a segment's id is lower than its predecessor's");
                    return Err(cause.unwrap_or_else(outdated));
                }
            };
            if cause.as_ref().is_some_and(|e| !e.is_full() && e.io_kind() != Some(ErrorKind::TimedOut)) {
                self.segments.save_last_block(block.before());
            }
            // Take the write lock, so that no other thread writes to the old segment from here on.
            let scratch = write_guard.get_or_insert_with(|| self.write_lock.lock());
            block.move_to(&segment)?;
            let mut state = self.state.lock();
            let rewrite = block.move_state(&mut state, scratch);
            let tail = state.staging().tail();
            state.rotation_mut().renew_next(tail, &*self.segments);
            drop(state);
            let Some(lsn) = rewrite else { return Ok(()) };
            match write_all_at(&*segment.file, scratch, segment.offset(lsn)) {
                Ok(()) => return Ok(()),
                Err(e) => cause = cause.or_else(|| Some(Error::io("write", &segment.path, e))),
            }
        }
    }

    /// Starts the watchdog if the next flush can time out and none is running. If it cannot be
    /// started, the I/O layer runs the committer's disk calls on a background thread instead.
    #[inline]
    pub(super) fn ensure_watchdog(self: &Arc<Self>, state: &mut MutexGuard<'_, State>) {
        if state.staging().next_has_timeout() && !self.watchdog.is_running() {
            MutexGuard::unlocked(state, || self.start_watchdog());
        }
    }

    #[cold]
    fn start_watchdog(self: &Arc<Self>) {
        let mut handle = self.watchdog_thread.lock();
        let pipeline = Arc::clone(self);
        let spawned = Builder::new().name(WATCHDOG.into()).spawn(move || {
            let _closing = pipeline.opener.close_scope();
            let _role = pipeline.opener.enter_role(ThreadRole::Committer);
            pipeline.run_watchdog();
        });
        if let Ok(thread) = spawned {
            *handle = Some(thread);
            self.watchdog.mark_running();
        }
    }

    /// Watches the committer's disk calls. If one times out, this thread becomes the committer, and
    /// the old one exits when its call returns.
    fn run_watchdog(self: &Arc<Self>) {
        while self.watchdog.wait_for_overdue_call() {
            let mut state = self.state.lock();
            let mut committer = self.committer.lock();
            if self.watchdog.abandon_overdue_call() {
                *committer = self.watchdog_thread.lock().take();
                let generation = state.leader_mut().replace_committer();
                drop((committer, state));
                return self.run_committer(generation);
            }
        }
    }
}
