//! The future for submitting a Raft batch asynchronously.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use super::batch::WriteBatch;
use super::raft_shared::RaftShared;
use crate::raft::error::Result;
use crate::{SubmitOptions, Ticket};

/// The future returned by [`RaftLog::submit_async`](crate::raft::RaftLog::submit_async).
#[derive(Debug)]
#[must_use = "nothing is submitted unless this is awaited"]
pub struct Submitting {
    shared: RaftShared,
    to_log: crate::Submitting<WriteBatch>,
}

impl Submitting {
    pub(in crate::raft) fn new(shared: RaftShared, batch: WriteBatch) -> Self {
        let to_log = shared.wal().submitting(batch);
        Submitting { shared, to_log }
    }
}

impl Future for Submitting {
    type Output = Result<Ticket>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Submitting { shared, to_log } = &mut *self;
        to_log.poll_with(cx, |batch, wait| {
            batch.check(shared)?;
            batch.submit(SubmitOptions::new(), wait)
        })
    }
}
