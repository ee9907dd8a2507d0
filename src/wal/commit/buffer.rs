//! A reusable buffer for the bytes of one block, padded with zeros.
//!
//! ```text
//!   header | records | zeros .............. |
//!                    ^ end          ^ padded length
//! ```
//!
//! **Invariant: every byte from `end` on is zero.** Padding a block is therefore free, and reusing
//! the buffer clears only the bytes that the last block used: about 100 for a small record, rather
//! than the 4096 that its block occupies in the log.

use crate::format::block::BLOCK_HEADER;
use crate::util::zeros;

/// A buffer that has used at most this many bytes is zeroed for reuse. A longer one is truncated
/// instead, so that only the next block's padding has to be zeroed.
const MAX_ZEROED: usize = 4096;

/// Buffers larger than this are freed rather than reused, so that one huge block does not pin
/// memory.
pub(super) const MAX_RETAINED: usize = 32 << 20;

/// A reusable buffer for one block. Every byte from `end` on is zero, so padding is free.
#[derive(Clone, Default)]
pub(crate) struct Buffer {
    bytes: Vec<u8>,
    end: usize,
    padded: usize,
}

impl std::fmt::Debug for Buffer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Buffer").field("end", &self.end).finish_non_exhaustive()
    }
}

impl Buffer {
    /// A buffer that holds a padded block of `len` bytes without growing. `None` if there is not
    /// enough memory.
    pub(super) fn try_with_capacity(len: usize) -> Option<Self> {
        let mut buffer = Buffer::default();
        buffer.bytes.try_reserve_exact(len).ok()?;
        Some(buffer)
    }

    /// Empties the buffer except for the space for a header.
    pub(super) fn begin(&mut self) {
        if self.end <= MAX_ZEROED {
            self.bytes.split_at_mut(self.end).0.fill(0);
        } else {
            self.bytes.clear();
        }
        if self.bytes.len() < BLOCK_HEADER {
            self.bytes.resize(BLOCK_HEADER, 0);
        }
        self.end = BLOCK_HEADER;
        self.padded = 0;
    }

    /// The length without padding.
    pub(super) fn end(&self) -> usize {
        self.end
    }

    /// Appends `more` and returns the appended range.
    #[inline]
    pub(super) fn append(&mut self, more: &[u8]) -> &mut [u8] {
        let at = self.end;
        self.end += more.len();
        if self.end > self.bytes.len() {
            self.bytes.truncate(at);
            self.bytes.extend_from_slice(more);
            return self.bytes.split_at_mut(at).1;
        }
        let appended = self.bytes.split_at_mut(at).1.split_at_mut(more.len()).0;
        appended.copy_from_slice(more);
        appended
    }

    /// The records, without the header.
    pub(super) fn body(&mut self) -> &mut [u8] {
        self.bytes.split_at_mut(self.end).0.split_at_mut(BLOCK_HEADER).1
    }

    /// Writes the header, and pads the block to `len` bytes.
    #[inline]
    pub(super) fn finish(&mut self, header: &[u8; BLOCK_HEADER], len: usize) {
        assert!(len >= self.end, "{} bytes do not fit into {len}", self.end);
        self.bytes.split_at_mut(BLOCK_HEADER).0.copy_from_slice(header);
        if self.bytes.len() < len {
            zeros::resize(&mut self.bytes, len);
        }
        self.padded = len;
    }

    /// The block without padding. The header is valid only after [`Buffer::finish`].
    pub(super) fn used(&self) -> &[u8] {
        self.bytes.split_at(self.end).0
    }

    /// The finished block as written to disk.
    pub(super) fn block(&self) -> &[u8] {
        self.bytes.split_at(self.padded).0
    }

    /// The finished block, mutably.
    pub(super) fn block_mut(&mut self) -> &mut [u8] {
        self.bytes.split_at_mut(self.padded).0
    }

    pub(super) fn capacity(&self) -> usize {
        self.bytes.capacity()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        /// A block consists of its header, the appended bytes and zeros, whatever the buffer held
        /// before.
        #[test]
        fn a_reused_buffer_leaks_no_earlier_bytes(
            blocks in proptest::collection::vec(
                (proptest::collection::vec(proptest::collection::vec(1u8.., 0..3000), 0..5), 0usize..5000), 1..12),
        ) {
            let mut buffer = Buffer::default();
            for (batches, padding) in blocks {
                buffer.begin();
                let mut expected = vec![0xee; BLOCK_HEADER];
                for batch in &batches {
                    prop_assert_eq!(&*buffer.append(batch), batch);
                    expected.extend_from_slice(batch);
                    prop_assert_eq!(&buffer.used()[BLOCK_HEADER..], &expected[BLOCK_HEADER..]);
                }
                expected.resize(expected.len() + padding, 0);
                buffer.finish(&[0xee; BLOCK_HEADER], expected.len());
                prop_assert_eq!(buffer.block(), expected);
            }
        }
    }
}
