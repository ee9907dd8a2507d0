//! CPU cache prefetching. Addresses are only hints: they are never dereferenced.

/// The cache line size.
pub(crate) const LINE: usize = 64;

/// How far past the end of a growing array to prefetch, in bytes.
const AHEAD: usize = 1024;

/// Prefetches the cache line at `address`.
#[inline(always)]
pub(crate) fn prefetch(address: usize) {
    let nothing: &[u8] = &[];
    prefetch_index::prefetch_index(nothing, address.wrapping_sub(nothing.as_ptr().addr()));
}

/// Call before appending `count` items to a reused array. Prefetches as much of its spare capacity
/// as these items fill, for later appends.
///
/// A large array has left the CPU cache by the time it is reused. Its stores then queue behind
/// cache misses, and every atomic operation has to wait for that queue to drain.
#[inline(always)]
pub(crate) fn prefetch_spare<T>(array: &Vec<T>, count: usize) {
    if (array.capacity() - array.len()) * size_of::<T>() > AHEAD {
        let from = array.as_ptr_range().end.addr() + AHEAD;
        let len = count.saturating_mul(size_of::<T>());
        (0..len.min(AHEAD).div_ceil(LINE)).for_each(|line| prefetch(from.wrapping_add(line * LINE)));
    }
}
