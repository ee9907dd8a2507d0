//! Disk space preallocation, and the handling of copy-on-write file systems.
//!
//! | file system | an overwrite |
//! |---|---|
//! | ext4, XFS, tmpfs and most others | is in place |
//! | XFS, for extents shared with a reflink copy (as made by `cp`) | needs new space, once |
//! | btrfs | needs new space, unless the file was flagged NOCOW while empty; and once after each snapshot |
//! | ZFS, bcachefs | needs new space |
//!
//! Zero-filling a file therefore reserves space for later writes only if this module reports that
//! the file is overwritten in place.

use std::fs::{File, Metadata};
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;

use rustix::fs::FallocateFlags;
use rustix::io::{Errno, retry_on_intr};

use crate::io::Allocated;
#[cfg(target_os = "linux")]
use crate::io::process::Extent;

/// The unit in which `stat` counts the blocks of a file.
const STAT_BLOCK: u64 = 512;

/// How a file system handles overwrites and allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    InPlace,
    /// In place. It shares no extents, and needs free space only for the holes that it allocates.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code))] // only Linux detects it
    Ext4,
    /// In place, except for shared extents. It demands free space for all that a call covers.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code))] // only Linux detects it
    Xfs,
    /// Copy-on-write, except for files flagged with `FS_NOCOW_FL`.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code))] // only Linux detects it
    Btrfs,
    Copies,
}

impl Kind {
    #[cfg(target_os = "linux")]
    fn of(file: &File) -> io::Result<Self> {
        #[allow(clippy::unnecessary_cast)] // the field is narrower on some machines
        let magic = retry_on_intr(|| rustix::fs::fstatfs(file))?.f_type as i64;
        Ok(match magic {
            0xef53 => Kind::Ext4,
            0x5846_5342 => Kind::Xfs,
            0x9123_683e => Kind::Btrfs,
            // ZFS, bcachefs.
            0x2fc1_2fc1 | 0xca45_1a4e => Kind::Copies,
            _ => Kind::InPlace,
        })
    }

    #[cfg(not(target_os = "linux"))]
    fn of(_: &File) -> io::Result<Self> {
        Ok(Kind::InPlace)
    }
}

/// Disables copy-on-write for an empty file where possible, and returns whether the file is
/// overwritten in place. Implements [`File::write_in_place`](crate::io::File::write_in_place).
pub(super) fn write_in_place(file: &File) -> io::Result<bool> {
    match Kind::of(file)? {
        Kind::InPlace | Kind::Ext4 | Kind::Xfs => Ok(true),
        Kind::Btrfs => Ok(is_marked(file)),
        Kind::Copies => Ok(false),
    }
}

/// Sets the NOCOW flag and returns whether it is set. btrfs ignores the request for a non-empty
/// file, so the flag is read back.
#[cfg(target_os = "linux")]
fn is_marked(file: &File) -> bool {
    use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
    let marked = |flags: IFlags| flags.contains(IFlags::NOCOW);
    let flags = ioctl_getflags(file);
    flags.is_ok_and(|flags| {
        marked(flags)
            || ioctl_setflags(file, flags | IFlags::NOCOW)
                .and_then(|()| ioctl_getflags(file))
                .is_ok_and(marked)
    })
}

#[cfg(not(target_os = "linux"))]
fn is_marked(_: &File) -> bool {
    false
}

/// Reserves space for the first `len` bytes if the file system can, and extends the file to at
/// least that size. Implements [`File::allocate`](crate::io::File::allocate).
pub(super) fn allocate(file: &File, len: u64) -> io::Result<Allocated> {
    let metadata = file.metadata()?;
    let before = metadata.len();
    let kind = Kind::of(file)?;
    let made = try_allocate(file, kind, allocated_prefix(&metadata, kind, len)..len);
    if made.is_err() && file.metadata()?.len() > before {
        // Undo a partial allocation.
        file.set_len(before)?;
    }
    made
}

/// How many of a file's first `len` bytes need no allocation, because its count of blocks shows
/// that it has no hole.
fn allocated_prefix(metadata: &Metadata, kind: Kind, len: u64) -> u64 {
    let size = metadata.len();
    let needed = size.next_multiple_of(metadata.blksize().max(1));
    let held = metadata.blocks().saturating_mul(STAT_BLOCK);
    let is_dense = match kind {
        // The count includes the few blocks of the extent tree. A file that keeps its size is
        // allocated again, which takes one call, and fills even a hole that those would hide.
        Kind::Ext4 => held >= needed && len > size,
        // More blocks, such as XFS's speculative ones after the end, could hide a large hole.
        _ => held == needed,
    };
    if is_dense { size.min(len) } else { 0 }
}

/// Allocates the bytes `missing` of a file that has all bytes before them.
fn try_allocate(file: &File, kind: Kind, missing: Range<u64>) -> io::Result<Allocated> {
    let len = missing.end;
    match reserve(file, kind, missing) {
        Ok(Allocated::SizeOnly) => Ok(Allocated::SizeOnly),
        // ZFS reserves nothing; it only checks that enough space is free now.
        Ok(Allocated::Reserved) if kind == Kind::Copies => held(file, len),
        Ok(Allocated::Reserved) => unshare(file, kind, len).map(|()| Allocated::Reserved),
        // The file system or the OS cannot reserve space, so only set the size.
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => {
            if file.metadata()?.len() < len {
                file.set_len(len)?;
            }
            held(file, len)
        }
        Err(e) => Err(full(e)),
    }
}

/// Reserves space for these bytes, and extends the file to their end.
#[cfg(not(target_vendor = "apple"))]
fn reserve(file: &File, kind: Kind, missing: Range<u64>) -> Result<Allocated, Errno> {
    if !missing.is_empty() {
        fallocate(file, kind, FallocateFlags::empty(), missing)?;
    }
    Ok(Allocated::Reserved)
}

#[cfg(not(target_vendor = "apple"))]
fn fallocate(file: &File, kind: Kind, flags: FallocateFlags, range: Range<u64>) -> Result<(), Errno> {
    let call = |at, len| retry_on_intr(|| rustix::fs::fallocate(file, flags, at, len));
    let Range { start, end } = range;
    // btrfs frees an extent only as a whole, and the log spends its reserve by truncating it.
    if kind == Kind::Btrfs {
        return in_pieces(range, (end / BTRFS_EXTENTS).next_multiple_of(PIECE).max(PIECE), call);
    }
    match call(start, end - start) {
        // The call may have failed only because it covers extents that the file has.
        Err(Errno::NOSPC | Errno::DQUOT) if start == 0 && kind != Kind::Ext4 => {}
        done => return done,
    }
    let size = u64::try_from(rustix::fs::fstat(file)?.st_size).unwrap_or_default().min(end);
    // A seccomp filter may forbid the `ioctl` that tells, and only XFS needs it.
    let owned = if kind == Kind::Xfs { owned_prefix(file, size) } else { 0 };
    allocate_rest(owned, size, end, call)
}

/// How many of the file's first `limit` bytes are known to have space that no other file shares.
#[cfg(target_os = "linux")]
fn owned_prefix(file: &File, limit: u64) -> u64 {
    let mut end = 0;
    while end < limit {
        match Extent::first_after(file, end) {
            Some(extent) if extent.is_exclusive() && extent.range().contains(&end) => {
                end = extent.range().end
            }
            _ => break,
        }
    }
    end.min(limit)
}

#[cfg(not(any(target_os = "linux", target_vendor = "apple")))]
fn owned_prefix(_: &File, _: u64) -> u64 {
    0
}

#[cfg(not(target_vendor = "apple"))]
const PIECE: u64 = 64 << 10;

/// The number of extents into which a large file is divided on btrfs.
#[cfg(not(target_vendor = "apple"))]
const BTRFS_EXTENTS: u64 = 256;

/// Passes the offset and the length of each piece of `range` to `call`.
#[cfg(not(target_vendor = "apple"))]
fn in_pieces(
    range: Range<u64>,
    piece: u64,
    call: impl Fn(u64, u64) -> Result<(), Errno>,
) -> Result<(), Errno> {
    let mut starts = (0..(range.end - range.start).div_ceil(piece)).map(|n| range.start + n * piece);
    starts.try_for_each(|at| call(at, piece.min(range.end - at)))
}

/// Allocates the bytes from `owned` to `len` of a file of `size` bytes, on a full disk or quota.
///
/// XFS and ZFS demand free space for the whole range of a call, even for extents that the file
/// already has. So the `owned` bytes get no call, and the other existing ones get small calls.
#[cfg(not(target_vendor = "apple"))]
fn allocate_rest(
    owned: u64,
    size: u64,
    len: u64,
    call: impl Fn(u64, u64) -> Result<(), Errno>,
) -> Result<(), Errno> {
    in_pieces(owned..size, PIECE, &call)?;
    if size < len { call(size, len - size) } else { Ok(()) }
}

/// macOS reserves space only past the end of a file, and does not report holes before it. Space is
/// therefore allocated only for an empty file, which detects a full disk. A caller that relies on
/// the space must write to it.
#[cfg(target_vendor = "apple")]
fn reserve(file: &File, _: Kind, missing: Range<u64>) -> Result<Allocated, Errno> {
    if rustix::fs::fstat(file)?.st_size > 0 {
        return Err(Errno::OPNOTSUPP);
    }
    match retry_on_intr(|| rustix::fs::fallocate(file, FallocateFlags::empty(), 0, missing.end)) {
        Ok(()) => Ok(Allocated::SizeOnly),
        Err(Errno::NOTSUP) => Err(Errno::OPNOTSUPP),
        Err(e) => Err(e),
    }
}

/// Reports `Reserved` if at least `len` bytes are allocated to the file, which is not the case for
/// a sparse file.
fn held(file: &File, len: u64) -> io::Result<Allocated> {
    let held = file.metadata()?.blocks().saturating_mul(STAT_BLOCK);
    Ok(if held >= len { Allocated::Reserved } else { Allocated::SizeOnly })
}

/// Unshares the extents that the file shares with a reflink copy.
#[cfg(target_os = "linux")]
fn unshare(file: &File, kind: Kind, len: u64) -> io::Result<()> {
    // These always reject the call.
    if matches!(kind, Kind::Ext4 | Kind::Btrfs) {
        return Ok(());
    }
    match fallocate(file, kind, FallocateFlags::UNSHARE_RANGE, 0..len) {
        // Most file systems cannot share extents, and reject the call: there is nothing to unshare.
        Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(()),
        Err(e) => Err(full(e)),
    }
}

#[cfg(not(target_os = "linux"))]
fn unshare(_: &File, _: Kind, _: u64) -> io::Result<()> {
    Ok(())
}

fn full(e: Errno) -> io::Error {
    match e {
        // tmpfs returns `ENOMEM` when it reaches its size limit or runs out of memory.
        Errno::NOMEM => io::Error::new(io::ErrorKind::StorageFull, io::Error::from(e)),
        e => e.into(),
    }
}

#[cfg(all(test, not(target_vendor = "apple")))]
mod tests {
    use super::*;

    #[test]
    fn existing_extents_can_be_reallocated_on_a_full_disk_or_quota() {
        for full in [Errno::NOSPC, Errno::DQUOT] {
            let xfs = |_, len| if len > PIECE { Err(full) } else { Ok(()) };
            assert_eq!(allocate_rest(0, 1 << 20, 1 << 20, xfs), Ok(()));
            assert_eq!(allocate_rest(0, 0, 1 << 20, xfs), Err(full));
            let without_a_free_byte = |_, _| Err(full);
            assert_eq!(allocate_rest(1 << 20, 1 << 20, 1 << 20, without_a_free_byte), Ok(()));
            assert_eq!(allocate_rest(1 << 19, 1 << 20, 1 << 20, without_a_free_byte), Err(full));
        }
    }
}
