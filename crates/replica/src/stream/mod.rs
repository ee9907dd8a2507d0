//! Replicated streams: groups whose Raft log is their data. (Guarantee W30 in
//! `docs/reference/guarantees.md`.)
//!
//! A batch of messages is one command, and is stored only in its entry. The [`state`] is small: the
//! range of offsets, and the table of [`producers`].
//!
//! ```text
//!   index    7          8        9          10         11
//!   entry  | 0: a b c | Raft's | 3: d e   | 5: (none) | 5: f |
//!            └ the leader's stamp: the first offset   └ a resent copy, without its messages
//! ```
//!
//! Invariants:
//!
//! 1. *Entries describe themselves.* The leader's [`sequencer`] stamps each command with its
//!    offset, the bytes before it and a time, and strips the messages that would not be appended.
//!    So the [`reader`] finds a message by a binary search in the log, without an index.
//! 2. *A stamp is what applying will find.* The sequencer starts when its leader has applied all
//!    earlier entries, and runs the same code ahead of the commit. A later leader keeps or drops a
//!    suffix of the log, which leaves the rest true. Each member checks each stamp when it applies.
//! 3. *Only applied entries are read*, and those are committed.
//! 4. *Only a trim lets entries go.* A trim is a command, and the log is compacted up to the lower
//!    of the trim and the newest snapshot. A corrupt entry is repaired, and never compacted away.
//! 5. *A snapshot holds no message.* Its receiver gets the retained entries from Raft, and its
//!    state is ahead of its log until it has them all (`NodeConfig::retain_entries`).

pub(crate) mod command;
pub(crate) mod feed;
mod producers;
pub(crate) mod reader;
pub(crate) mod sequencer;
pub(crate) mod state;
