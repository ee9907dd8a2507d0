//! Byte counts: conversions between a file (`u64`), memory (`usize`) and a header field (`u32`).
//!
//! All such conversions go through this module, so that none of them truncates silently.

#[cfg(not(target_pointer_width = "64"))]
compile_error!(
    "seawall needs a 64-bit system: it maps each segment whole, and all segments of a log may take more than 4 GiB of addresses"
);

/// A byte count in memory: lossless on every supported target.
#[inline]
pub(crate) const fn in_memory(bytes: u64) -> usize {
    #[allow(clippy::cast_possible_truncation)] // see above
    let bytes = bytes as usize;
    bytes
}

/// The smaller of `most` and `left`.
#[inline]
pub(crate) fn at_most(most: usize, left: u64) -> usize {
    in_memory(left.min(most as u64))
}

/// A length for a header field. The log's limits keep it below 4 GiB.
#[inline]
pub(crate) fn in_header(len: usize) -> u32 {
    assert!(u32::try_from(len).is_ok(), "{len} bytes do not fit a header field");
    #[allow(clippy::cast_possible_truncation)] // just asserted
    let len = len as u32;
    len
}
