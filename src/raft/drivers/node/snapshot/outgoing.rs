//! A snapshot that a node sends.

use std::fmt;
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ::raft::eraftpb::Message;

use crate::raft::store::codec::declaration::{self, Declared};
use crate::raft::store::scrub_and_replace::shows_corrupt_snapshot;
use crate::raft::{Error, SnapshotData};

/// A snapshot to be streamed to a member: raft's message, without the data, and the data.
///
/// Send the message first, then stream the data, and report the outcome with
/// [`Node::report_snapshot`](crate::raft::node::Node::report_snapshot). The receiver calls
/// [`Node::receive_snapshot`](crate::raft::node::Node::receive_snapshot). If this value is dropped
/// before it was read to the end, the next tick reports the transfer as failed.
///
/// For small snapshots, [`OutgoingSnapshot::into_message`] puts everything into one message.
#[must_use = "the member waits for it"]
pub struct OutgoingSnapshot {
    message: Message,
    data: SnapshotData,
    /// Whether dropping the data before its end fails the transfer.
    fails_if_dropped: bool,
    /// Gets the index of the snapshot if that turns out to be corrupt.
    corrupt: Arc<AtomicU64>,
}

impl fmt::Debug for OutgoingSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OutgoingSnapshot")
            .field("to", &self.to())
            .field("index", &self.index())
            .field("data", &self.data)
            .finish_non_exhaustive()
    }
}

impl OutgoingSnapshot {
    pub(in crate::raft::drivers::node) fn new(
        message: Message,
        data: SnapshotData,
        corrupt: Arc<AtomicU64>,
    ) -> Self {
        OutgoingSnapshot { message, data, fails_if_dropped: true, corrupt }
    }

    /// The id of the member that the snapshot is sent to.
    #[must_use]
    pub fn to(&self) -> u64 {
        self.message.to
    }

    /// The index of the last entry that the snapshot covers.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.message.get_snapshot().get_metadata().index
    }

    /// The message, without data.
    #[must_use]
    pub fn message(&self) -> &Message {
        &self.message
    }

    /// The length of the data in bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.data.len()
    }

    /// Whether there are no data.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.data.is_empty()
    }

    /// Closes the snapshot without failing its transfer. The node waits for
    /// `Node::report_snapshot`, after which it offers a snapshot again.
    #[doc(hidden)]
    pub fn postpone(mut self) {
        self.fails_if_dropped = false;
    }

    /// Whether the sender has stopped leading, so that the member would discard the snapshot.
    #[doc(hidden)]
    #[must_use]
    pub fn is_obsolete(&self) -> bool {
        self.data.progress().is_obsolete.load(Ordering::Relaxed)
    }

    /// The message with all data in it, for a small snapshot; the receiver gives it to
    /// [`Node::step`](crate::raft::node::Node::step).
    ///
    /// # Errors
    /// Those of reading the data. The snapshot is then reported as failed.
    pub fn into_message(mut self) -> io::Result<Message> {
        let mut data = Vec::new();
        self.read_to_end(&mut data)?;
        let mut message = std::mem::take(&mut self.message);
        // The length of a view may have been unknown so far.
        if data.is_empty() {
            declaration::declare(&mut message, Declared::Empty);
        } else {
            message.context.clear();
        }
        #[allow(clippy::useless_conversion)] // `Bytes` under one codec, `Vec<u8>` under the other
        let data = data.into();
        message.mut_snapshot().data = data;
        Ok(message)
    }
}

impl Read for OutgoingSnapshot {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.data.read(buf).inspect_err(|e| {
            let cause = e.get_ref().and_then(|cause| cause.downcast_ref());
            if matches!(cause, Some(Error::Log(cause)) if shows_corrupt_snapshot(cause)) {
                self.corrupt.store(self.message.get_snapshot().get_metadata().index, Ordering::Relaxed);
            }
        })
    }
}

impl Drop for OutgoingSnapshot {
    fn drop(&mut self) {
        if self.fails_if_dropped && self.data.remaining() > 0 {
            self.data.progress().is_aborted.store(true, Ordering::Relaxed);
        }
    }
}
