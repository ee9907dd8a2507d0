//! Batches that are written early: the system has them before the device does. They survive the process, and a power
//! failure after the next sync.

use std::time::{Duration, Instant};

use super::pipeline::{Pipeline, Placed};
use super::staging::State;
use super::write_lock::Writing;
use crate::error::Result;
use crate::io::Urgent;
use crate::util::sync::{MutexGuard, thread};
use crate::wal::reentrancy::Duty;

/// How long a task waits for somebody else's write.
const MOMENT: Duration = Duration::from_micros(200);

/// A caller that blocks looks again at least so often.
const LONGEST_REST: Duration = Duration::from_millis(5);

impl Pipeline {
    /// Takes the pen for the owner of the flush. The commit lock is released if that takes time.
    pub(super) fn take_pen<'a>(&'a self, state: &mut MutexGuard<'_, State>) -> Writing<'a> {
        match self.pen.0.try_lock() {
            Some(pen) => pen,
            None => MutexGuard::unlocked(state, || self.pen.0.lock()),
        }
    }

    /// Gives a batch to the system before its submit returns. Where that is not possible, a caller that blocks waits until the batch is
    /// durable.
    pub(super) fn write_early(&self, batch: &Placed, blocks: bool) -> Result<()> {
        match self.try_write_early(batch, blocks) {
            Ok(true) => Ok(()),
            Err(e) if blocks => Err(e),
            Ok(false) if blocks && self.opener.may_wait_for(Duty::Flush).is_ok() => {
                self.wait_for(batch.seq, batch.at.end)
            }
            // The thread that flushes made this call, or one that does not block. If the log has failed, the ticket tells.
            _ => {
                self.have_it_flushed(&mut self.state.lock());
                Ok(())
            }
        }
    }

    /// The pen and the commit lock, when the system has the block in flight: nothing may be written behind it sooner. `None` for a caller that must
    /// not block, if that takes longer than a moment: most writes take microseconds, and one that hangs may take for ever.
    fn take_turn(&self, batch: &Placed, blocks: bool) -> Option<(Writing<'_>, MutexGuard<'_, State>)> {
        // This thread may have the pen.
        let may_wait = self.opener.may_wait_for(Duty::Flush).is_ok();
        let begun = Instant::now();
        loop {
            let pen = if may_wait && blocks { Some(self.pen.0.lock()) } else { self.pen.0.try_lock() };
            if let Some(pen) = pen {
                let state = self.state.lock();
                // Others may have written it meanwhile, with their own.
                let is_written = self.progress.written() >= batch.at.end;
                if is_written || state.may_grow(&self.progress) || state.poison.is_some() {
                    return Some((pen, state));
                }
            }
            let waited = begun.elapsed();
            let is_over = waited >= MOMENT;
            if !may_wait || (is_over && !blocks) {
                return None;
            }
            if is_over { thread::sleep(waited.min(LONGEST_REST)) } else { thread::yield_now() }
        }
    }

    /// Gives a batch to the system, with all before it. Returns whether that was possible; otherwise the batch must wait until it is
    /// durable.
    fn try_write_early(&self, batch: &Placed, blocks: bool) -> Result<bool> {
        if self.progress.written() >= batch.at.end {
            return Ok(true);
        }
        let Some((mut pen, mut state)) = self.take_turn(batch, blocks) else { return Ok(false) };
        if self.progress.written() >= batch.at.end {
            return Ok(true);
        }
        if let Some(poison) = &state.poison {
            return Err(poison.clone());
        }
        let now = self.options.clock.now();
        let Some(growth) = state.grow(&mut pen, batch.seq, &self.progress, self.options.max_staged, now)
        else {
            return Ok(false);
        };
        drop(state);
        let call = self.monitor.early.begin("write", &growth.segment.path, Instant::now());
        let urgent = Urgent::begin();
        let written = growth.write(&pen);
        drop(urgent);
        drop(call);
        if written.is_ok() {
            self.progress.publish_written(growth.end);
        } else if let Some(block) = self.state.lock().staged_block(batch.seq) {
            // The flush will write it again, and find out what is wrong. Others may have closed the block by now.
            block.early = growth.had;
        }
        Ok(written.is_ok())
    }
}
