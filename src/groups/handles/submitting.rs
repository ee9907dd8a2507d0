//! The future returned by `GroupLog::submit_async`.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use super::shared::Shared;
use crate::groups::store::batch::WriteBatch;
use crate::groups::types::error::Result;
use crate::{Flush, Ticket};

/// The future returned by [`GroupLog::submit_async`](crate::groups::GroupLog::submit_async).
#[derive(Debug)]
#[must_use = "nothing is submitted unless this is awaited"]
pub struct Submitting {
    shared: Shared,
    flush: Flush,
    to_log: crate::Submitting<WriteBatch>,
}

impl Submitting {
    pub(in crate::groups) fn new(shared: Shared, batch: WriteBatch, flush: Flush) -> Self {
        let to_log = shared.store().wal.submitting(batch);
        Submitting { shared, flush, to_log }
    }
}

impl Future for Submitting {
    type Output = Result<Ticket>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Submitting { shared, flush, to_log } = &mut *self;
        to_log.poll_with(cx, |batch, wait| shared.submit(batch, *flush, wait))
    }
}
