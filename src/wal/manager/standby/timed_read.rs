//! Reading a segment whose disk may hang.
//!
//! What the system has in memory is read at once. For the rest it asks the disk, and nothing interrupts that. So with a second disk another thread reads
//! the segment first, and is left behind if the disk does not answer: commits may need the manager's next segment. Of each disk at most one is.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{RecvTimeoutError, channel};

use crate::io::{PIECE, Side};
use crate::wal::manager::segment_manager::SegmentManager;
use crate::wal::segment::Segment;

/// While no commit waits, a piece may take so many times as long as the call of a commit.
const WITHOUT_HASTE: u32 = 10;

impl SegmentManager {
    /// Whether the segment can be read now: then it is in the system's memory.
    pub(in crate::wal::manager) fn answers_reads(&self, segment: &Segment) -> bool {
        let Some(pair) = self.pair().filter(|pair| self.options.threads && pair.gives_up()) else {
            return true;
        };
        let [first, second] = &self.readers;
        let is_busy = Arc::clone(if pair.side_of(&segment.path) == Side::Primary { first } else { second });
        if is_busy.swap(true, Ordering::Relaxed) {
            return false;
        }
        let (file, is_read, (done, pieces)) = (Arc::clone(&segment.file), Arc::clone(&is_busy), channel());
        let read = move || {
            let (mut piece, mut at) = (vec![0; PIECE], 0);
            while let Ok(read @ 1..) = file.read_at(&mut piece, at)
                && done.send(()).is_ok()
            {
                at += read as u64;
            }
            is_read.store(false, Ordering::Relaxed);
            drop(done);
        };
        if std::thread::Builder::new().name("seawall-disk".into()).spawn(read).is_err() {
            // If nobody does it later, the next open does.
            is_busy.store(false, Ordering::Relaxed);
            return false;
        }
        let mut looks = 0;
        loop {
            match pieces.recv_timeout(pair.limit()) {
                Ok(()) => looks = 0,
                // To the end, or up to an error that the manager will get, too.
                Err(RecvTimeoutError::Disconnected) => return true,
                Err(RecvTimeoutError::Timeout) => {
                    looks += 1;
                    if looks == WITHOUT_HASTE || self.progress.is_in_a_hurry() {
                        return false;
                    }
                }
            }
        }
    }
}
