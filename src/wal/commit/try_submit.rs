//! Batches that are given back by a submit that never blocks.

use std::fmt;

use crate::error::Error;

/// Why a batch was not submitted by a call that does not block. It has the batch, as it was.
pub enum TrySubmitError<B, E = Error> {
    /// The call would have had to wait: too much is staged
    /// ([`Options::max_staged_size`](crate::Options::max_staged_size)), the next segment is not ready, or tasks that
    /// await a submit came first. Try again later, or await a submit.
    WouldBlock(B),
    /// The batch was refused; a call that waits would have got the same error.
    Failed {
        /// Why.
        error: E,
        /// The batch.
        batch: B,
    },
}

impl<B, E> TrySubmitError<B, E> {
    /// Whether the call would have had to wait, and nothing is wrong.
    #[must_use]
    pub const fn would_block(&self) -> bool {
        matches!(self, TrySubmitError::WouldBlock(_))
    }

    /// The batch.
    pub fn into_batch(self) -> B {
        match self {
            TrySubmitError::WouldBlock(batch) | TrySubmitError::Failed { batch, .. } => batch,
        }
    }

    /// The outcome of an attempt with this batch; `None` if it would have had to wait.
    pub(crate) fn or_batch<T>(outcome: Result<Option<T>, E>, batch: B) -> Result<T, Self> {
        match outcome {
            Ok(Some(done)) => Ok(done),
            Ok(None) => Err(TrySubmitError::WouldBlock(batch)),
            Err(error) => Err(TrySubmitError::Failed { error, batch }),
        }
    }
}

impl<B, E: fmt::Debug> fmt::Debug for TrySubmitError<B, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TrySubmitError::WouldBlock(_) => f.write_str("WouldBlock"),
            TrySubmitError::Failed { error, .. } => f.debug_tuple("Failed").field(error).finish(),
        }
    }
}

impl<B, E: fmt::Display> fmt::Display for TrySubmitError<B, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TrySubmitError::WouldBlock(_) => f.write_str(
                "the batch cannot be submitted without waiting; try again later, or await a submit",
            ),
            TrySubmitError::Failed { error, .. } => error.fmt(f),
        }
    }
}

impl<B, E: std::error::Error> std::error::Error for TrySubmitError<B, E> {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            TrySubmitError::WouldBlock(_) => None,
            // It is displayed as this error.
            TrySubmitError::Failed { error, .. } => error.source(),
        }
    }
}
