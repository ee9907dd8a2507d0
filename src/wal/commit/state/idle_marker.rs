//! Tracks whether the log needs a marker block.
//!
//! Each block's header records the durable LSN, which is evidence that the blocks before it were
//! synced. The newest data block has no such evidence, so recovery could not tell corruption in it
//! from a torn tail. When the log falls idle or closes, an empty marker block supplies the
//! evidence.

use std::time::{Duration, Instant};

use crate::format::block::BlockKind;

/// Tracks whether the log needs a marker block: an empty block that proves the newest data block
/// durable.
#[derive(Debug)]
pub(crate) struct IdleMarker {
    /// The newest durable block holds data, and no later block shows that it was synced.
    needed: bool,
    /// When a block last became durable.
    last_durable: Instant,
}

impl IdleMarker {
    pub(super) fn new() -> Self {
        IdleMarker { needed: false, last_durable: Instant::now() }
    }

    pub(crate) fn is_needed(&self) -> bool {
        self.needed
    }

    /// The time since a block last became durable.
    pub(crate) fn idle_time(&self) -> Duration {
        self.last_durable.elapsed()
    }

    /// A block of this kind became durable at `at`.
    pub(super) fn block_durable(&mut self, kind: BlockKind, at: Instant) {
        self.last_durable = at;
        self.needed = kind == BlockKind::Data;
    }

    /// The marker block has been staged, or there is no space for one.
    pub(super) fn clear(&mut self) {
        self.needed = false;
    }
}
