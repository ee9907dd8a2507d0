//! What a stream's applier publishes for its readers, who then need no lock on the state.

use std::collections::VecDeque;

use parking_lot::Mutex;

use super::command::{BatchStamp, Cut};

/// The number of consumers that can read in sequence without a search.
const MAX_BOOKMARKS: usize = 32;

/// The extent of a stream on this member.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StreamBounds {
    pub(crate) start: Cut,
    pub(crate) end: BatchStamp,
    /// The last entry that may be read.
    pub(crate) applied: u64,
    /// Whether the log has yet to reach `end`, which a snapshot has brought.
    pub(crate) is_behind: bool,
}

/// The place at which a read has ended: no entry below `index` has `offset` or a later one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bookmark {
    pub(super) offset: u64,
    pub(super) index: u64,
}

pub(crate) struct StreamFeed {
    bounds: Mutex<StreamBounds>,
    /// Newest first.
    bookmarks: Mutex<VecDeque<Bookmark>>,
}

impl StreamBounds {
    pub(crate) fn retained_bytes(&self) -> u64 {
        self.end.bytes.saturating_sub(self.start.bytes)
    }
}

impl StreamFeed {
    pub(crate) fn new(bounds: StreamBounds) -> StreamFeed {
        StreamFeed { bounds: Mutex::new(bounds), bookmarks: Mutex::default() }
    }

    pub(crate) fn bounds(&self) -> StreamBounds {
        *self.bounds.lock()
    }

    /// Returns the previous bounds.
    pub(crate) fn publish(&self, bounds: StreamBounds) -> StreamBounds {
        std::mem::replace(&mut *self.bounds.lock(), bounds)
    }

    pub(super) fn bookmarked_index(&self, offset: u64) -> Option<u64> {
        self.bookmarks.lock().iter().find(|bookmark| bookmark.offset == offset).map(|bookmark| bookmark.index)
    }

    pub(super) fn add_bookmark(&self, bookmark: Bookmark) {
        let mut bookmarks = self.bookmarks.lock();
        bookmarks.truncate(MAX_BOOKMARKS - 1);
        bookmarks.push_front(bookmark);
    }
}
