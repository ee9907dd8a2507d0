//! Counts syncs by replacing the C library's sync functions with wrappers that make the same system
//! calls.

use std::sync::atomic::{AtomicU64, Ordering};

use libc::{SYS_fdatasync, SYS_fsync, SYS_msync, c_int, c_void, size_t, syscall};

static SYNCS: AtomicU64 = AtomicU64::new(0);

/// Syncs of this process so far.
pub fn so_far() -> u64 {
    SYNCS.load(Ordering::Relaxed)
}

#[unsafe(no_mangle)]
extern "C" fn fsync(file: c_int) -> c_int {
    SYNCS.fetch_add(1, Ordering::Relaxed);
    // SAFETY: the call takes no memory.
    unsafe { syscall(SYS_fsync, file) as c_int }
}

#[unsafe(no_mangle)]
extern "C" fn fdatasync(file: c_int) -> c_int {
    SYNCS.fetch_add(1, Ordering::Relaxed);
    // SAFETY: as above.
    unsafe { syscall(SYS_fdatasync, file) as c_int }
}

#[unsafe(no_mangle)]
extern "C" fn msync(at: *mut c_void, len: size_t, flags: c_int) -> c_int {
    SYNCS.fetch_add(1, Ordering::Relaxed);
    // SAFETY: the kernel checks the range, and changes nothing in it.
    unsafe { syscall(SYS_msync, at, len, flags) as c_int }
}
