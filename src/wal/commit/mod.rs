//! The commit path: makes batches durable with one write and one sync for everyone who waits.
//!
//! ```text
//!  submit / commit        lock: order + copy          the flush (one owner at a time)
//!  frame, checksum  --->  [staging]            --->   close block, write, fdatasync,  ---> wake those it covered
//!  (own thread)                                       then publish the durable LSN
//! ```
//!
//! **The way of a record**, by the functions to read, in order:
//!
//! 1. [`Batch::push`] (`batch.rs`) frames and checksums it on the caller's thread, without a lock.
//! 2. `Pipeline::commit` (`pipeline.rs`) takes the commit lock, or `submit_waiting` (`submitting.rs`) for a ticket. `stage` waits for room, and
//!    `try_stage` finds the block.
//! 3. `StagedBlock::append` (`staging.rs`) copies the batch there and binds its records to their addresses. The order is fixed, and they can be
//!    read.
//! 4. `Pipeline::wait_staged` (`pipeline.rs`) waits for the block, or leads: `lead` (`flush.rs`) takes the oldest block out of staging with
//!    `flush_next`.
//! 5. `Pipeline::write` (`flush.rs`) writes it, with its segment's header page if it is the first there, and syncs.
//! 6. `Pipeline::arrive` (`flush.rs`) publishes the durable LSN; `hand_over` wakes those who waited for the block, and passes the flush on.
//!
//! **Invariants**
//!
//! 1. The durable LSN rises only after `fdatasync` returned `Ok` for the file that holds everything below it, and the
//!    file's name was durable before its first block was written (the `prepare` of its segment returned).
//! 2. Blocks are flushed in order, one at a time; a segment's first block is written after all of its predecessor is
//!    durable.
//! 3. While `flushing` is set it has exactly one owner: a blocked caller or the committer thread. The owner flushes,
//!    passes ownership on, or clears it. While `flushing` is false and a block with waiters is staged, the committer has been woken for it, or looks
//!    before it sleeps.
//! 4. After a failed write or sync, the log goes on in its other directory (see `failover`). If it has none, `poison` is
//!    set and never cleared: nothing is acknowledged any more, every waiter is woken with the error, and the sync is not
//!    retried. Only a write that found the disk full is made again before that, where the log can give up room.
//! 5. A violation of these poisons the log: through `panic_guard` if an assertion fails in a thread that flushes, through
//!    `Pipeline::broken` if a thread that stages or waits finds it.
//!
//! **Who flushes.** A blocking caller that finds no flush running becomes the leader: it flushes until its own block
//! is durable, wakes the waiters of that block, and hands over to a thread that waits for the next block. For tickets
//! that no thread waits on, the committer thread leads; it also writes the idle marker block. It leads, too, where several callers wait for one block
//! after the other (see `gather`), and in a log with a standby: a thread cannot leave a call that hangs, but the deputy can take the committer's
//! place (see [`Watchdog`](crate::io::Watchdog)).
//!
//! **What may wait.** A batch submitted with [`Flush::Soon`] is given to the system by its caller (see `early`), and synced with the
//! next flush, or when [`Options::sync_every`](crate::Options::sync_every) has passed.
//!
//! **Who waits for room.** A blocking caller sleeps until there is room in staging, or a segment. A caller that must not
//! block is refused ([`TrySubmitError`]), or is a task that stands in the line ([`Submitter`]); neither ever leads.

mod batch;
mod buffer;
mod committer;
mod compression;
mod failover;
mod flush;
mod linger;
mod linger_backoff;
mod manager_thread;
#[cfg(all(test, shuttle))]
mod model;
mod panic_guard;
mod pipeline;
mod staging;
mod submit;
mod submit_async;
mod submitter;
mod subscribers;
mod ticket;
mod try_submit;
mod unsynced;
mod wait_queue;
mod waiter;
mod write_lock;

pub use batch::{Batch, RecordOffset};
pub(crate) use pipeline::{Pipeline, PipelineParts};
pub use submit::{Flush, Placement, SubmitOptions};
pub use submit_async::{Submitting, Wait};
pub use submitter::Submitter;
pub use subscribers::{Subscriber, Subscribers};
pub use ticket::Ticket;
pub use try_submit::TrySubmitError;
