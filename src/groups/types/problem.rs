//! `Problem`: the errors that verification reports, of this layer or of a protocol above it.

use std::fmt;

use super::error::Error;
use crate::error::{CorruptionReason, Error as LogError};

/// An error that a read pass over the groups can report.
pub(crate) trait Problem: fmt::Display + From<LogError> {
    /// The underlying WAL error, if this is one.
    fn below(&self) -> Option<&LogError>;

    fn is_tombstone(&self) -> bool {
        matches!(self.below(), Some(LogError::Corruption(c)) if c.reason == CorruptionReason::Tombstone)
    }
}

impl Problem for Error {
    fn below(&self) -> Option<&LogError> {
        match self {
            Error::Log(e) => Some(e),
            _ => None,
        }
    }
}
