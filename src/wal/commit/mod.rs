//! The commit path: group commit. One write and one fdatasync make all waiting batches durable.
//!
//! ```text
//!  submit / commit     commit lock:          flush (one leader at a time):
//!  frame, checksum --> assign LSN, copy ---> close block, write, fdatasync, --> wake the
//!  (caller's thread)   [staging]             then publish the durable LSN       block's waiters
//! ```
//!
//! **The path of a record**, with the functions to read, in order:
//!
//! 1. [`Batch::push`] (`batch.rs`) frames and checksums the record on the caller's thread, without
//!    a lock.
//! 2. `Pipeline::commit` (`pipeline.rs`) takes the commit lock; for a ticket, `submit_waiting`
//!    (`submit.rs`) does. `stage` applies backpressure, and `try_stage` picks the block.
//! 3. `StagedBlock::append` (`state/block.rs`) copies the batch into the block and binds each
//!    record's checksum to its LSN. The order is now fixed, and the records are readable.
//! 4. `Pipeline::wait_staged` (`pipeline.rs`) waits for the block or becomes the flush leader.
//!    `lead` (`flush.rs`) takes the oldest block out of staging with `flush_next`.
//! 5. `Pipeline::write` (`flush.rs`) writes the block and syncs it. The first block of a segment is
//!    written together with the segment's header page. A block that exceeds the staging area is
//!    written and synced in pieces.
//! 6. `Pipeline::complete_flush` (`flush.rs`) publishes the durable LSN. `hand_over` wakes the
//!    block's waiters and passes leadership on.
//!
//! **Invariants**
//!
//! 1. The durable LSN advances only after `fdatasync` has returned `Ok` for every file that holds
//!    data below it. A file's directory entry is synced before its first block is written (the
//!    segment's `prepare` has returned).
//! 2. Blocks are flushed in order, one at a time. A segment's first block is written only after the
//!    whole previous segment is durable.
//! 3. There is at most one flush leader: a blocked caller or the committer thread. The leader
//!    flushes, hands leadership over, or releases it. While there is no leader and a block with
//!    waiters is staged, the committer either has been woken or will check before it sleeps.
//! 4. After a failed write or sync, the log fails over (see `failover`). Without a standby it is
//!    poisoned for good: nothing more is acknowledged, every waiter is woken with the error, and
//!    the sync is not retried. The one exception is a write that fails with `ENOSPC`, which is
//!    first retried if the log can free some space.
//! 5. A violation of these invariants poisons the log: through `Pipeline::panic_guard` if an
//!    assertion fails in the leader, and through `Pipeline::poison_internal` if a thread that
//!    stages or waits detects it.
//!
//! **Leadership.** A blocking caller that finds no flush in progress becomes the leader. It flushes
//! until its own block is durable, wakes that block's waiters, and hands over to a thread that
//! waits for the next block. The committer thread leads for tickets that no thread waits on, and
//! writes a marker block (an empty block that proves the previous one durable) when the log is
//! idle. It also leads under concurrent writers (see `linger`), and in a log with a standby: a
//! thread cannot get out of a stalled system call, but the watchdog thread can replace a stalled
//! committer.
//!
//! **Delayed sync.** A batch submitted with [`Flush::Soon`] is written to the page cache by its
//! caller (see `unsynced`). It is synced by the next flush, or once
//! [`Options::sync_every`](crate::Options::sync_every) has passed.
//!
//! **Backpressure.** A blocking caller sleeps until there is buffer space and a segment. A caller
//! that must not block is either refused ([`TrySubmitError`]) or, if it is a task, joins the wait
//! queue ([`Submitter`]). Such a caller never becomes the flush leader.
//!
//! **Locks.** The commit lock protects `state`. The write lock (see `unsynced`) is taken before it.
//! User callbacks (wakers, observers, completion callbacks, codecs) never run under the commit
//! lock.

mod async_backpressure;
mod batch;
mod buffer;
mod committer;
mod compression;
mod failover;
mod flush;
mod linger;
mod manager_thread;
#[cfg(all(test, shuttle))]
mod model;
mod pipeline;
mod poison;
mod state;
mod submit;
mod ticket;
mod unsynced;
mod waiter;

pub use async_backpressure::Submitter;
pub use batch::{Batch, Placement, RecordOffset};
pub(crate) use pipeline::{Pipeline, PipelineParts};
pub use state::RecentBatches;
pub(crate) use state::{SleepingThread, Subscriber, Subscribers};
pub use submit::{Flush, SubmitOptions, Submitting, TrySubmitError, Wait};
pub use ticket::Ticket;
