//! [`Loss`]: the data that a truncating repair discards, as far as it is still readable.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use crate::error::{Corruption, Error, Result};
use crate::format::superblock::Superblock;
use crate::lsn::{Lsn, StreamRange};
use crate::wal::codec::Decoder;
use crate::wal::recovery::{KeptSegment, LooseFile};
use crate::wal::segment::{Segment, SegmentReader, last_block_end};

/// The data that [`Choice::Cut`](super::Choice::Cut) discards.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Loss {
    /// The range from the first corruption to the highest LSN that was written.
    pub lsns: Range<Lsn>,
    /// The number of records in `lsns` that have valid headers. There may have been more.
    pub records: u64,
    /// Total size of their payloads in bytes.
    pub bytes: u64,
    /// The streams (group ids) in the labels of the discarded records, ascending, with the lowest
    /// and the highest sequence number.
    pub streams: Vec<StreamRange>,
    /// The corrupt ranges within `lsns`.
    pub damage: Vec<Corruption>,
    /// Files that are completely unreadable, including the page that identifies their log.
    pub unreadable: Vec<String>,
}

impl Loss {
    /// Counts the records that truncation discards: those in the last retained segment after
    /// `last.end`, and those in the later files, `beyond`.
    pub(super) fn after(last: &KeptSegment, beyond: &[LooseFile], sb: &Superblock) -> Result<Loss> {
        let mut counter = LossCounter {
            from: last.end,
            loss: Loss {
                lsns: last.end..sb.durable.max(last.end),
                records: 0,
                bytes: 0,
                streams: Vec::new(),
                damage: Vec::new(),
                unreadable: Vec::new(),
            },
            streams: BTreeMap::new(),
        };
        counter.add(&last.member.segment)?;
        for file in beyond {
            match &file.segment {
                Some(segment) => counter.add(segment)?,
                None => counter.loss.unreadable.push(file.name.clone()),
            }
        }
        counter.loss.streams = counter.streams.into_values().collect();
        Ok(counter.loss)
    }
}

struct LossCounter {
    from: Lsn,
    loss: Loss,
    streams: BTreeMap<u64, StreamRange>,
}

impl LossCounter {
    fn add(&mut self, segment: &Arc<Segment>) -> Result<()> {
        let segment = SegmentReader::new(Arc::clone(segment), last_block_end(segment)?, Decoder::new());
        segment.enable_read_ahead();
        self.loss.lsns.end = self.loss.lsns.end.max(segment.end_lsn());
        for head in segment.salvage() {
            match head {
                Ok(head) if head.lsn < self.from => {}
                Ok(head) => {
                    self.loss.records += 1;
                    self.loss.bytes += u64::from(head.payload_len);
                    let Some(one) = head.label.and_then(StreamRange::of) else { continue };
                    let range = self.streams.entry(one.stream).or_insert(one);
                    range.first = range.first.min(one.first);
                    range.last = range.last.max(one.last);
                }
                Err(Error::Corruption(c)) => self.loss.damage.push(*c),
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }
}
