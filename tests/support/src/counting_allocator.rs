//! A counting allocator that tracks current and peak heap usage.
//!
//! This is more precise than the resident size of the process, because allocators keep freed
//! memory.
#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// A binary opts in with `#[global_allocator] static ALLOCATOR: Counting = Counting;`.
pub struct Counting;

static NOW: AtomicUsize = AtomicUsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);
static TOTAL: AtomicU64 = AtomicU64::new(0);
static IN_BUFFERS: AtomicUsize = AtomicUsize::new(0);

/// A block of at least this size counts as a buffer.
const BUFFER_BYTES: usize = 16 << 10;

// SAFETY: every call is forwarded to the system allocator. The counters do not allocate.
unsafe impl GlobalAlloc for Counting {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        TOTAL.fetch_add(layout.size() as u64, Ordering::Relaxed);
        PEAK.fetch_max(NOW.fetch_add(layout.size(), Ordering::Relaxed) + layout.size(), Ordering::Relaxed);
        if layout.size() >= BUFFER_BYTES {
            IN_BUFFERS.fetch_add(layout.size(), Ordering::Relaxed);
        }
        // SAFETY: guaranteed by the caller.
        unsafe { System.alloc(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, ptr: *mut u8, layout: Layout) {
        if layout.size() >= BUFFER_BYTES {
            IN_BUFFERS.fetch_sub(layout.size(), Ordering::Relaxed);
        }
        NOW.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: guaranteed by the caller.
        unsafe { System.dealloc(ptr, layout) }
    }
}

/// Number of bytes allocated.
pub fn allocated() -> usize {
    assert!(PEAK.load(Ordering::Relaxed) > 0, "`Counting` is not this binary's global allocator");
    NOW.load(Ordering::Relaxed)
}

/// Like [`allocated`], without the large buffers, whose sizes depend on the recent load.
pub fn allocated_without_buffers() -> usize {
    allocated().saturating_sub(IN_BUFFERS.load(Ordering::Relaxed))
}

/// Number of bytes ever allocated, freed ones included.
pub fn allocated_in_total() -> u64 {
    assert!(PEAK.load(Ordering::Relaxed) > 0, "`Counting` is not this binary's global allocator");
    TOTAL.load(Ordering::Relaxed)
}

/// The peak growth of the allocated bytes during the call.
pub fn peak_of(what: impl FnOnce()) -> usize {
    let before = allocated();
    PEAK.store(before, Ordering::Relaxed);
    what();
    PEAK.load(Ordering::Relaxed) - before
}
