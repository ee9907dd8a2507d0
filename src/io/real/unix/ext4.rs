//! A workaround for ext4, whose `fdatasync` can return success although its journal has aborted.
//!
//! Data written to an extent that is preallocated but unwritten becomes readable only when a
//! journal transaction marks the extent as written. If the journal aborts during a sync, that
//! transaction is lost, but the sync may still succeed. After a remount the data reads as zeros.
//!
//! Each sync is therefore followed by a call that must join a journal transaction, which fails once
//! the journal has aborted. An abort is permanent, so if that call gets a transaction, the journal
//! was alive for the whole sync. An empty write or `fstatfs` is not enough: both see the abort only
//! later, when the file system has become read-only.
//!
//! Overwrites in a zero-filled file do not depend on the journal, and skip the check.

use std::fs;
use std::io;
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};

use super::RealFile;
use crate::io::{Allocated, File};

/// Whether `directory` is on ext4.
#[cfg(target_os = "linux")]
pub(super) fn holds(directory: impl AsFd) -> bool {
    rustix::fs::fstatfs(directory).is_ok_and(|stat| stat.f_type == 0xef53)
}

#[cfg(not(target_os = "linux"))]
pub(super) fn holds(_: impl AsFd) -> bool {
    false
}

/// Fails if the journal has aborted. Removing an attribute that does not exist changes nothing, but
/// ext4 starts a transaction before it looks for the attribute.
#[cfg(target_os = "linux")]
fn check_journal(file: &fs::File) -> io::Result<()> {
    use rustix::io::{Errno, retry_on_intr};
    match retry_on_intr(|| rustix::fs::fremovexattr(file, c"user.seawall.absent")) {
        Err(e @ (Errno::ROFS | Errno::IO)) => Err(e.into()),
        // `ENODATA` is the normal result. Other errors say nothing about the journal.
        _ => Ok(()),
    }
}

#[cfg(not(target_os = "linux"))]
fn check_journal(_: &fs::File) -> io::Result<()> {
    Ok(())
}

/// A writable file on ext4.
#[derive(Debug)]
pub(super) struct Ext4File {
    inner: RealFile,
    /// Every byte of the file has been written and synced since its size last changed.
    is_filled: AtomicBool,
}

impl Ext4File {
    pub(super) fn new(inner: RealFile) -> Self {
        Ext4File { inner, is_filled: AtomicBool::new(false) }
    }

    #[inline(never)]
    fn sync_data_and_check(&self) -> io::Result<()> {
        self.inner.sync_data()?;
        check_journal(&self.inner.file)
    }
}

impl File for Ext4File {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.inner.read_at(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.inner.write_at(buf, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.is_filled.load(Ordering::Relaxed) {
            self.inner.sync_data()
        } else {
            self.sync_data_and_check()
        }
    }

    fn sync_all(&self) -> io::Result<()> {
        self.inner.sync_all()?;
        check_journal(&self.inner.file)
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.is_filled.store(false, Ordering::Relaxed);
        self.inner.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<Allocated> {
        self.is_filled.store(false, Ordering::Relaxed);
        self.inner.allocate(len)
    }

    fn write_in_place(&self) -> io::Result<bool> {
        self.inner.write_in_place()
    }

    fn mark_filled(&self) {
        self.is_filled.store(true, Ordering::Relaxed);
    }

    fn as_std(&self) -> Option<&fs::File> {
        self.inner.as_std()
    }
}
