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
    /// Oldest first.
    bookmarks: Mutex<VecDeque<KeptBookmark>>,
}

struct KeptBookmark {
    bookmark: Bookmark,
    /// A read has started here. Only another consumer at the same offset could still need it.
    is_used: bool,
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
        let mut bookmarks = self.bookmarks.lock();
        let kept = bookmarks.iter_mut().find(|kept| kept.bookmark.offset == offset)?;
        kept.is_used = true;
        Some(kept.bookmark.index)
    }

    pub(super) fn add_bookmark(&self, bookmark: Bookmark) {
        let mut bookmarks = self.bookmarks.lock();
        bookmarks.retain(|kept| kept.bookmark.offset != bookmark.offset);
        if bookmarks.len() == MAX_BOOKMARKS {
            let evicted = bookmarks.iter().position(|kept| kept.is_used).unwrap_or(0);
            bookmarks.remove(evicted);
        }
        bookmarks.push_back(KeptBookmark { bookmark, is_used: false });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_consumer_does_not_evict_the_bookmark_of_a_slow_one() {
        let feed = StreamFeed::new(StreamBounds::default());
        feed.add_bookmark(Bookmark { offset: 1, index: 7 });
        for offset in 100..200 {
            feed.bookmarked_index(offset);
            feed.add_bookmark(Bookmark { offset: offset + 1, index: offset });
        }
        assert_eq!(feed.bookmarked_index(1), Some(7));
        assert_eq!(feed.bookmarks.lock().len(), MAX_BOOKMARKS);
    }
}
