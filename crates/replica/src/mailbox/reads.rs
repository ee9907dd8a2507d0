//! Read index requests of one group. All reads that arrive in one iteration of the driver's loop
//! share a request.

use std::time::Duration;

use seawall::raft::{Node, ReadId};

use crate::mailbox::{Mailbox, Reader};
use crate::util::timestamp::Timestamp;

/// The node's timeout for reads and proposals. It is long enough not to matter: the `Replica`
/// handles enforce the real timeout, on tokio's clock.
pub(crate) const NO_TIMEOUT: Duration = Duration::from_hours(1);

/// Ticks until an unanswered read index request is repeated.
const RETRY_TICKS: u64 = 5;

#[derive(Default)]
pub(crate) struct Reads(Vec<Batch>);

struct Batch {
    /// Every read index request made for these readers, and when. A late answer to any of them is
    /// valid, which matters when the round trip to the leader exceeds the retry interval.
    requests: Vec<(ReadId, Timestamp)>,
    readers: Vec<Reader>,
    retry_at: u64,
}

impl Batch {
    fn requested_at(&self, id: ReadId) -> Option<Timestamp> {
        self.requests.iter().find(|(request, _)| *request == id).map(|(_, at)| *at)
    }
}

impl Reads {
    pub(crate) fn request(&mut self, node: &mut Node, mailbox: &Mailbox, readers: Vec<Reader>, now: u64) {
        if readers.is_empty() {
            return;
        }
        // Take the timestamp before the request: the read index is only guaranteed to cover entries
        // that were committed before it was requested.
        let at = Timestamp::now();
        match node.read_index(NO_TIMEOUT) {
            Ok(id) => self.0.push(Batch { requests: vec![(id, at)], readers, retry_at: now + RETRY_TICKS }),
            Err(_) => mailbox.requeue_readers(readers),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Drops reads that have timed out, and makes one new read index request for all batches of
    /// reads whose answer is overdue.
    pub(crate) fn tick(&mut self, node: &mut Node, mailbox: &Mailbox, now: u64) {
        self.0.retain_mut(|batch| {
            batch.readers.retain(|reader| !reader.is_closed());
            !batch.readers.is_empty()
        });
        if self.0.iter().all(|batch| batch.retry_at > now) {
            return;
        }
        let at = Timestamp::now();
        match node.read_index(NO_TIMEOUT) {
            Ok(id) => {
                for batch in self.0.iter_mut().filter(|batch| batch.retry_at <= now) {
                    batch.requests.push((id, at));
                    batch.retry_at = now + RETRY_TICKS;
                }
            }
            Err(_) => {
                self.0
                    .extract_if(.., |batch| batch.retry_at <= now)
                    .for_each(|batch| mailbox.requeue_readers(batch.readers));
            }
        }
    }

    /// Takes the result of a request: a read index, or `None` if the request failed.
    pub(crate) fn complete(&mut self, mailbox: &Mailbox, id: ReadId, index: Option<u64>) {
        for batch in self.0.extract_if(.., |batch| batch.requested_at(id).is_some()) {
            match index.zip(batch.requested_at(id)) {
                Some((index, at)) => mailbox.release_readers_at(index, at, batch.readers),
                None => mailbox.requeue_readers(batch.readers),
            }
        }
    }
}
