//! The object stores that hold an archive.

#[cfg(feature = "object-store")]
mod bucket;
mod cancellable;
mod directory;
mod redact;
mod retrying_client;

use std::io;

#[cfg(feature = "object-store")]
pub use bucket::Bucket;
pub(crate) use cancellable::{Cancellable, Deadline};
pub use directory::Directory;
pub use redact::without_credentials;
pub(crate) use retrying_client::Client;

/// A store of named objects, such as a bucket. Names look like relative paths.
///
/// An archiver writes from one thread at a time. Reads come from several threads at once, up to
/// [`Store::max_concurrent_reads`], and may overlap with writes. A panic in a method is treated as
/// an error of that call.
pub trait Store: Send + Sync {
    /// Stores an object atomically. The object is durable when this returns. An existing object of
    /// this name was written with the same bytes, and is replaced.
    ///
    /// # Errors
    /// Any error; the call is retried later. [`io::ErrorKind::TimedOut`] makes the archiver retry
    /// with smaller objects.
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()>;

    /// Reads an object.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`]. [`io::ErrorKind::InvalidData`], `PermissionDenied` or the OS's
    /// `EIO` if the store cannot serve this object: if that persists while other objects can be
    /// read, the object counts as damaged. Any other error is transient, and fails the operation.
    fn get(&self, name: &str) -> io::Result<Vec<u8>>;

    /// Lists the names that begin with `prefix`, in any order. The archive's prefixes end in `/`.
    ///
    /// # Errors
    /// Any error.
    fn list(&self, prefix: &str) -> io::Result<Vec<String>>;

    /// Removes an object. Removing a missing object is not an error.
    ///
    /// # Errors
    /// Any error.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Stores an object only if the name is free (a conditional put). Archivers use this to fence
    /// each other.
    ///
    /// The default reads and then writes, which leaves a short race between two archivers that
    /// start at the same instant. Override it if the store has an atomic operation.
    ///
    /// # Errors
    /// [`io::ErrorKind::AlreadyExists`]; any other error.
    fn put_if_absent(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        get_then_put(self, name, bytes)
    }

    /// A string that identifies this store across restarts, such as a path or URL.
    ///
    /// A log remembers the locations of its archives, and refuses to start a new archive where it
    /// had one: an empty mount point is not a first start. With the default, `None`, an empty store
    /// found after a restart cannot be told from a second archive, and gets a full copy of the log.
    /// Nor can the log tell two such stores apart when it retains their backlog after a restart.
    fn location(&self) -> Option<String> {
        None
    }

    /// The number of `get` and `list` calls that one operation may have in flight.
    fn max_concurrent_reads(&self) -> usize {
        16
    }
}

/// A conditional put for stores that have no atomic one.
fn get_then_put(store: &(impl Store + ?Sized), name: &str, bytes: &[u8]) -> io::Result<()> {
    match store.get(name) {
        Ok(_) => Err(io::ErrorKind::AlreadyExists.into()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => store.put(name, bytes),
        Err(e) => Err(e),
    }
}
