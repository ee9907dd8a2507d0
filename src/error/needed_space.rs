//! Adds to the error of a full disk how much free space the refused write needs.

use std::io;
use std::sync::Arc;

use super::Error;

/// The payload of such an [`io::Error`], which keeps the kind of its cause.
#[derive(Debug, thiserror::Error)]
#[error("{cause}; the write needs {bytes} bytes of free space")]
struct NeededSpace {
    bytes: u64,
    #[source]
    cause: Arc<io::Error>,
}

impl Error {
    /// If the disk is full, says in the message that the write needs this many bytes. Any other
    /// error stays as it is.
    pub(crate) fn needing_space(self, bytes: u64) -> Error {
        match &self {
            Error::Io { op, path, source } if self.is_full() => {
                let needed = NeededSpace { bytes, cause: Arc::clone(source) };
                Error::io(op, path, io::Error::new(source.kind(), needed))
            }
            _ => self,
        }
    }
}
