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
//! Overwrites in a zero-filled file do not depend on the journal, and skip this *probe*. Where the
//! probe is denied or disabled, the log therefore zero-fills every segment.
//!
//! It does the same with the feature `fast_commit`. There each probe would make the next commit a
//! full one, and a probe that succeeds does not prove that the last commit can be replayed.

use std::fs;
use std::io;
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use rustix::io::Errno;

use super::RealFile;
use crate::io::journal_probe::{Unprobed, is_disabled};
use crate::io::{Allocated, File};

/// How a directory's file system relates to ext4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(target_os = "linux"), allow(dead_code))]
enum FileSystem {
    Ext4,
    /// It passes calls on to another file system, whose type it hides.
    Stacked,
}

/// The probe of the journal under one directory.
#[derive(Debug)]
pub(super) struct JournalProbe {
    file_system: FileSystem,
    /// Known after the first probe.
    has_fast_commit: OnceLock<bool>,
    /// The error after which no more probes are made.
    refusal: OnceLock<Errno>,
}

impl JournalProbe {
    /// `None` unless `directory` may be on ext4. FUSE and network file systems are left out: a
    /// probe would cost a round trip for each commit, and their servers may answer it with any
    /// error.
    #[cfg(target_os = "linux")]
    pub(super) fn of(directory: impl AsFd) -> Option<Arc<JournalProbe>> {
        let file_system = match rustix::fs::fstatfs(directory).ok()?.f_type {
            0xef53 => FileSystem::Ext4,
            // overlayfs, aufs, eCryptfs.
            0x794c_7630 | 0x6175_6673 | 0xf15f => FileSystem::Stacked,
            _ => return None,
        };
        Some(Arc::new(JournalProbe {
            file_system,
            has_fast_commit: OnceLock::new(),
            refusal: OnceLock::new(),
        }))
    }

    #[cfg(not(target_os = "linux"))]
    pub(super) fn of(_: impl AsFd) -> Option<Arc<JournalProbe>> {
        None
    }

    /// Fails if the journal has aborted.
    #[inline(always)]
    fn check(&self, file: &fs::File) -> io::Result<()> {
        if self.unprobed().is_some() || self.refusal.get().is_some() {
            return Ok(());
        }
        match join_transaction(file) {
            Err(e @ (Errno::ROFS | Errno::IO)) => return Err(e.into()),
            Err(e @ (Errno::PERM | Errno::ACCESS | Errno::NOSYS | Errno::OPNOTSUPP)) => {
                self.refusal.get_or_init(|| e);
            }
            // `ENODATA` is the normal result. Other errors say nothing about the journal.
            _ => {
                self.has_fast_commit.get_or_init(|| has_fast_commit(self.file_system, file));
            }
        }
        Ok(())
    }

    #[inline]
    fn unprobed(&self) -> Option<Unprobed> {
        match self.refusal.get() {
            _ if is_disabled() || self.has_fast_commit.get() == Some(&true) => Some(Unprobed::Disabled),
            // ext4 has extended attributes, so the hidden file system is another one.
            Some(&Errno::OPNOTSUPP) if self.file_system == FileSystem::Stacked => None,
            refusal => refusal.map(|e| Unprobed::Denied(e.raw_os_error())),
        }
    }
}

/// Removing an attribute that does not exist changes nothing, but ext4 starts a transaction before
/// it looks for the attribute.
#[cfg(target_os = "linux")]
fn join_transaction(file: &fs::File) -> Result<(), Errno> {
    rustix::io::retry_on_intr(|| rustix::fs::fremovexattr(file, c"user.seawall.absent"))
}

#[cfg(not(target_os = "linux"))]
fn join_transaction(_: &fs::File) -> Result<(), Errno> {
    Ok(())
}

/// Whether a file that was just probed may be on an ext4 with `fast_commit`. Only then does the
/// kernel count the probe as an obstacle to a fast commit. Reading the feature itself takes access
/// to the block device. A stacked file system hides its device, so every ext4 of the machine
/// counts.
#[cfg(target_os = "linux")]
fn has_fast_commit(file_system: FileSystem, file: &fs::File) -> bool {
    let all = std::path::Path::new("/proc/fs/ext4");
    let device_name = || {
        let device = std::os::unix::fs::MetadataExt::dev(&file.metadata().ok()?);
        let major = rustix::fs::major(device);
        let minor = rustix::fs::minor(device);
        let properties = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/uevent")).ok()?;
        properties.lines().find_map(|line| line.strip_prefix("DEVNAME=")).map(str::to_owned)
    };
    let counts_probes = |device: std::path::PathBuf| {
        let counters = fs::read_to_string(device.join("fc_info")).unwrap_or_default();
        let count = counters.lines().find_map(|line| line.strip_prefix("\"Extended attributes changed\":"));
        count.is_some_and(|count| count.trim() != "0")
    };
    match file_system {
        FileSystem::Ext4 => device_name().is_some_and(|name| counts_probes(all.join(name))),
        FileSystem::Stacked => fs::read_dir(all)
            .is_ok_and(|devices| devices.flatten().any(|device| counts_probes(device.path()))),
    }
}

#[cfg(not(target_os = "linux"))]
fn has_fast_commit(_: FileSystem, _: &fs::File) -> bool {
    false
}

/// A writable file that may be on ext4.
#[derive(Debug)]
pub(super) struct Ext4File {
    inner: RealFile,
    probe: Arc<JournalProbe>,
    /// Every byte of the file has been written and synced since its size last changed.
    is_filled: AtomicBool,
}

impl Ext4File {
    pub(super) fn new(inner: RealFile, probe: Arc<JournalProbe>) -> Self {
        Ext4File { inner, probe, is_filled: AtomicBool::new(false) }
    }

    #[inline(never)]
    fn sync_data_and_check(&self) -> io::Result<()> {
        self.inner.sync_data()?;
        self.probe.check(&self.inner.file)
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
        self.probe.check(&self.inner.file)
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
        if self.probe.has_fast_commit.get().is_none() {
            // The caller must know now whether it has to zero-fill the new space.
            self.probe.check(&self.inner.file)?;
        }
        self.inner.allocate(len)
    }

    fn write_in_place(&self) -> io::Result<bool> {
        self.inner.write_in_place()
    }

    fn mark_filled(&self) {
        self.is_filled.store(true, Ordering::Relaxed);
    }

    fn unprobed(&self) -> Option<Unprobed> {
        self.probe.unprobed()
    }

    fn as_std(&self) -> Option<&fs::File> {
        self.inner.as_std()
    }
}
