//! Small blocks of memory at addresses that depend only on the seed.
//!
//! `parking_lot` decides from a lock's address when to unlock it fairly. The addresses of the
//! system's allocator change with the size of the program and of its arguments.

#![allow(unsafe_code)]

use std::alloc::Layout;
use std::ops::Range;
use std::ptr;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering::Relaxed};

const ADDRESSES: Range<usize> = 0x20_0000_0000..0x28_0000_0000;

/// A block's size is its class times this. It is aligned to the largest power of two that divides
/// its size, which suits every layout of its class.
const GRANULE: usize = 16;
const CLASSES: usize = 1024;

// Only simulated threads use the arena, and the scheduler runs those one at a time.
static START: AtomicPtr<u8> = AtomicPtr::new(ptr::null_mut());
static USED_BYTES: AtomicUsize = AtomicUsize::new(0);
/// By class, a list of freed blocks. Each begins with the address of the next.
static FREED: [AtomicPtr<u8>; CLASSES] = [const { AtomicPtr::new(ptr::null_mut()) }; CLASSES];

pub(super) fn map() {
    let access = libc::PROT_READ | libc::PROT_WRITE;
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE | libc::MAP_FIXED_NOREPLACE;
    let wanted = ptr::without_provenance_mut(ADDRESSES.start);
    // SAFETY: with these flags the call replaces no mapping.
    let start = unsafe { libc::mmap(wanted, ADDRESSES.len(), access, flags, -1, 0) };
    assert_eq!(start, wanted, "cannot map the arena");
    // SAFETY: the advice changes no contents. If it is refused, a run only has more page faults.
    unsafe { libc::madvise(start, ADDRESSES.len(), libc::MADV_HUGEPAGE) };
    START.store(start.cast(), Relaxed);
}

fn class(layout: Layout) -> usize {
    layout.pad_to_align().size().div_ceil(GRANULE)
}

pub(super) fn contains(block: *mut u8) -> bool {
    ADDRESSES.contains(&block.addr())
}

/// The layout must not be empty.
///
/// Returns `None` for a large block, and when the arena is full or not mapped.
pub(super) fn allocate(layout: Layout) -> Option<*mut u8> {
    let class = class(layout);
    let list = FREED.get(class)?;
    let freed = list.load(Relaxed);
    if !freed.is_null() {
        // SAFETY: `free` has stored a pointer there.
        list.store(unsafe { freed.cast::<*mut u8>().read() }, Relaxed);
        return Some(freed);
    }
    let start = START.load(Relaxed);
    let size = class * GRANULE;
    let offset = USED_BYTES.load(Relaxed).next_multiple_of(1 << size.trailing_zeros());
    let end = offset + size;
    (!start.is_null() && end <= ADDRESSES.len()).then(|| {
        USED_BYTES.store(end, Relaxed);
        start.wrapping_add(offset)
    })
}

/// # Safety
/// `allocate` must have returned the block for this layout, and it must not be used again.
pub(super) unsafe fn free(block: *mut u8, layout: Layout) {
    // SAFETY: every block is large and aligned enough for a pointer.
    unsafe { block.cast::<*mut u8>().write(FREED[class(layout)].swap(block, Relaxed)) };
}
