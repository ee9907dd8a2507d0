//! A disk wrapper that reports directory operations to a callback.

use std::io;
use std::sync::Arc;

use seawall::io::{Access, Disk};

use crate::intercepted_disk::{InterceptedDisk, Interceptor, Op};

/// The kind of call that is about to be made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// A call that changes a directory entry or a file, or opens a file for writing.
    Change,
    /// A directory is opened, or created if it is missing.
    Subdir,
    /// The lock is taken.
    Lock,
}

/// Invokes the callback before each such call, including those in subdirectories.
pub type WatchedDisk = InterceptedDisk<Watcher>;

impl WatchedDisk {
    pub fn watch(inner: Arc<dyn Disk>, told: impl Fn(Call) + Send + Sync + 'static) -> Arc<dyn Disk> {
        InterceptedDisk::wrap(inner, Watcher { told: Arc::new(told) })
    }
}

#[derive(Clone)]
pub struct Watcher {
    told: Arc<dyn Fn(Call) + Send + Sync>,
}

impl Interceptor for Watcher {
    fn around<T>(&self, op: Op<'_>, _: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        match op {
            Op::Create
            | Op::Open(Access::ReadWrite)
            | Op::Rename { .. }
            | Op::Remove
            | Op::SyncDirectory
            | Op::SyncPath => (self.told)(Call::Change),
            Op::Subdir => (self.told)(Call::Subdir),
            Op::Lock => (self.told)(Call::Lock),
            _ => {}
        }
        call()
    }
}
