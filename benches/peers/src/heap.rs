//! Heap usage: the system's allocator with a counter.
//!
//! The counter runs only during [`growth_during`]. Otherwise all threads that allocate would
//! contend for its cache line, which they do in no application.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicBool, AtomicIsize, Ordering};

static IS_COUNTING: AtomicBool = AtomicBool::new(false);
static GROWTH: AtomicIsize = AtomicIsize::new(0);

/// Counts bytes allocated and freed by the system's allocator.
pub struct Counting;

fn count(old_size: usize, new_size: usize) {
    if IS_COUNTING.load(Ordering::Relaxed) {
        GROWTH.fetch_add(new_size.cast_signed() - old_size.cast_signed(), Ordering::Relaxed);
    }
}

// SAFETY: every call is passed to the system's allocator unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(0, layout.size());
        // SAFETY: the caller's guarantee about `layout` is passed on.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(0, layout.size());
        // SAFETY: the caller's guarantee about `layout` is passed on.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        count(layout.size(), new_size);
        // SAFETY: the caller's guarantees about all three arguments are passed on.
        unsafe { System.realloc(at, layout, new_size) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        count(layout.size(), 0);
        // SAFETY: the caller's guarantee about `at` and `layout` is passed on.
        unsafe { System.dealloc(at, layout) }
    }
}

/// Returns the result of `work`, and the bytes by which the heap has grown meanwhile.
pub fn growth_during<T>(work: impl FnOnce() -> T) -> (T, usize) {
    GROWTH.store(0, Ordering::Relaxed);
    IS_COUNTING.store(true, Ordering::Relaxed);
    let result = work();
    IS_COUNTING.store(false, Ordering::Relaxed);
    (result, usize::try_from(GROWTH.load(Ordering::Relaxed)).unwrap_or(0))
}
