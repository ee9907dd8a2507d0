//! Counts the heap memory of each simulated process.

#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};

use super::arena;
use super::scheduler::{Pid, current_process, current_thread, is_observing, replace_current_process};

const MAX_PROCESSES: usize = 1 << 14;

static BYTES: [AtomicUsize; MAX_PROCESSES] = [const { AtomicUsize::new(0) }; MAX_PROCESSES];

/// The bytes that a process has allocated and nobody has freed.
pub fn heap_bytes(pid: Pid) -> usize {
    BYTES[pid.0].load(Ordering::Relaxed)
}

/// Runs code whose memory stands for something outside the process, such as its disk.
pub fn unaccounted<T>(call: impl FnOnce() -> T) -> T {
    let caller = replace_current_process(Pid::default());
    let result = call();
    replace_current_process(caller);
    result
}

/// Stores the owner of each allocation in a header before it.
struct CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fn header_size(layout: Layout) -> usize {
    layout.align().max(size_of::<Pid>())
}

fn with_header(layout: Layout) -> Option<Layout> {
    Layout::from_size_align(layout.size() + header_size(layout), header_size(layout)).ok()
}

// SAFETY: the header is a multiple of the alignment, so the caller gets an aligned block of the
// requested size, inside a block of the arena or the system that is freed with its own layout.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let Some(whole) = with_header(layout) else { return std::ptr::null_mut() };
        let is_simulated = current_thread().is_some() && !is_observing();
        let small = if is_simulated { arena::allocate(whole) } else { None };
        // SAFETY: a layout with a header is not empty.
        let block = small.unwrap_or_else(|| unsafe { System.alloc(whole) });
        if block.is_null() {
            return block;
        }
        let owner = if is_simulated { current_process() } else { Pid::default() };
        BYTES[owner.0].fetch_add(layout.size(), Ordering::Relaxed);
        // SAFETY: the block begins with a header that is large and aligned enough for a `Pid`.
        unsafe {
            block.cast::<Pid>().write(owner);
            block.add(header_size(layout))
        }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: `alloc` returned this pointer for this layout, after writing the header.
        unsafe {
            let block = pointer.sub(header_size(layout));
            BYTES[block.cast::<Pid>().read().0].fetch_sub(layout.size(), Ordering::Relaxed);
            let whole = with_header(layout).unwrap_unchecked();
            if !arena::contains(block) {
                System.dealloc(block, whole);
            } else if current_thread().is_some() {
                arena::free(block, whole);
            }
        }
    }
}
