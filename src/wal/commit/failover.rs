//! Goes on in the log's other directory when the disk of this one fails or hangs.
//!
//! ```text
//!  segment 7, first disk    |====durable====|xx in flight xx|.. staged ..|
//!  segment 9, standby                       |== the same ===|== blocks ==|.......
//!                                           ^ its header ends segment 7 here
//! ```
//!
//! The blocks keep their addresses and records; only what binds them to the file changes. So nobody who waits for them notices.
//!
//! **Invariants**
//!
//! 1. The first disk may still finish what it was told, or lose it: all of that lies behind the end of its segment and counts for nothing.
//! 2. What was written early, and is not durable yet, is in the new segment before its header is: a killed process loses none of it.
//! 3. Segments have rising numbers. So a block that was staged for a segment prepared earlier than the new one moves, too, when its turn comes.

use std::sync::Arc;

use super::flush::Departure;
use super::pipeline::Pipeline;
use super::staging::{Next, State};
use super::write_lock::Writing;
use crate::error::{Error, Result};
use crate::format::block::BlockHeader;
use crate::io::write_all_at;
use crate::lsn::Lsn;
use crate::wal::segment::{Segment, SpacePool, Tip, move_block};

impl Pipeline {
    /// Moves the block in flight, and what is staged behind it, to a segment in the other directory. `why` is what happened here.
    ///
    /// # Errors
    /// `why`, if there is no other directory or it fails too.
    #[cold]
    pub(super) fn fail_over<'a>(
        &'a self,
        d: &mut Departure,
        pen: &mut Option<Writing<'a>>,
        mut why: Option<Error>,
    ) -> Result<()> {
        self.packing.forget();
        loop {
            let segment = match self.segments.fail_over(&d.segment, d.lsn) {
                Some(Ok(segment)) => segment,
                Some(Err(e)) => return Err(why.unwrap_or(e)),
                None => {
                    return Err(why.unwrap_or_else(|| Error::internal("a segment has too low a number")));
                }
            };
            // Nobody may write for the old segment any more.
            let pen = pen.get_or_insert_with(|| self.pen.0.lock());
            d.move_to(&segment)?;
            let mut state = self.state.lock();
            let written = state.move_to(d, &segment, pen);
            self.renew_next(&mut state);
            drop(state);
            let Some(lsn) = written else { return Ok(()) };
            match write_all_at(&*segment.file, pen, segment.offset(lsn)) {
                Ok(()) => return Ok(()),
                Err(e) => why = why.or_else(|| Some(Error::io("write", &segment.path, e))),
            }
        }
    }

    /// The next segment was prepared too early: another one is made in its place.
    fn renew_next(&self, state: &mut State) {
        let first = state.current.as_ref().map_or(state.tail, |segment| segment.limit());
        match std::mem::replace(&mut state.next, Next::Wanted) {
            Next::Ready(next) => {
                self.segments.discard_later(vec![next]);
                self.segments.request(first, SpacePool::Ordinary);
            }
            Next::Wanted | Next::Doubtful => state.next = Next::Doubtful,
            next @ (Next::Later | Next::Failed(_)) => state.next = next,
        }
    }
}

impl Departure {
    /// Whether its segment was prepared before the one that it would follow.
    pub(super) fn comes_too_late(&self) -> bool {
        self.starts_segment() && self.before.segment > Some(self.segment.id())
    }

    fn move_to(&mut self, segment: &Arc<Segment>) -> Result<()> {
        let (old, new) = (&self.segment.identity, &segment.identity);
        // A copy: the block in flight has them, too, and may be read.
        let bytes = Arc::make_mut(&mut self.bytes);
        let header = bytes.block().first_chunk().map(|header| BlockHeader::decode(header, old, self.lsn));
        let Some(Ok(header)) = header else {
            return Err(Error::internal("a block in flight has no header"));
        };
        let digest = move_block(bytes.block_mut(), header, old, new, self.before.digest);
        self.after = Tip { segment: Some(segment.id()), digest, ..self.after };
        self.segment = Arc::clone(segment);
        (self.early, self.is_moved) = (None, true);
        Ok(())
    }
}

impl State {
    /// Moves all blocks of the segment in flight. If one of those that are staged was written early, `bytes` gets it as it must be written again, and
    /// its address is returned.
    fn move_to(&mut self, d: &Departure, segment: &Arc<Segment>, bytes: &mut Vec<u8>) -> Option<Lsn> {
        let flight = self.flight.as_mut()?;
        let old = std::mem::replace(&mut flight.segment, Arc::clone(segment));
        flight.bytes = Arc::clone(&d.bytes);
        if let Some(current) = self.current.as_mut().filter(|current| current.id() == old.id()) {
            *current = Arc::clone(segment);
        }
        let mut early = None;
        let staged = self.queue.iter_mut().chain(&mut self.open).filter(|b| b.segment.id() == old.id());
        for block in staged {
            block.move_to(segment);
            if block.early.is_some() && early.is_none() {
                block.regrow(bytes, d.before.end, d.after.digest);
                early = Some(block.lsn);
            }
        }
        early
    }
}
