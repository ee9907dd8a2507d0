//! Whether blocks are compressed on their way to the device: what makes them durable sooner.
//!
//! The log tries out which way is faster. Now and then its large blocks go the other way for a while, and if that took clearly less time for a
//! byte of records, from the beginning of the compression to the end of the sync, it is the way from then on. Nothing has to be known of the
//! device, the processor, or the data:
//!
//! ```text
//!   plain ... plain | packed | plain ............ plain | packed | packed ...
//!                     slower: the pause doubles           faster: it stays
//! ```
//!
//! A trial is long: a device with a limit lets some blocks pass at full speed, and then holds one up for all of them. A device that
//! is always fast is never kept waiting: where two thirds of the time of a plain block is less than compressing takes, nothing is tried.

pub(super) mod worker;

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::buffer::{Buffer, MOST_KEPT};
use crate::format::WITH_COMPRESSION;
use crate::format::block::BLOCK_HEADER;
use crate::format::compressed::{CompressedBlockBuilder, Compressor, halves};
use crate::lsn::Lsn;
use crate::util::sync::Mutex;
use crate::wal::options::Compression;
use crate::wal::parallel::Cores;
use crate::wal::segment::Segment;
use worker::{Assistant, Work};

/// Blocks with fewer bytes take the device as long as one page. They are not compressed, and say nothing.
const LARGE: usize = 32 << 10;

/// How long blocks go the other way when it is tried, in nanoseconds of flushes.
const TRIAL: u64 = 300_000_000;

/// After a change of the way so much does not count: a device with a limit may let blocks pass for what was saved before, or hold them up for others.
const SETTLING: u64 = TRIAL / 2;

/// How long the log keeps to its way after a trial, in the same: at least, and at most.
const PAUSE: (u64, u64) = (4 * TRIAL, 256 * TRIAL);

/// A disk that needs more nanoseconds for a byte hangs.
const LEAST_SPEED: u64 = 100;

/// A processor needs at least this many picoseconds to compress a byte, and saves at most two in three.
const LEAST_PICOS: u64 = 1500;

/// The judge, and the memory for packed blocks. The owner of the flush has them while its block is on its way: a thread that hangs there keeps
/// them, and the next owner begins anew.
#[derive(Default)]
pub(super) struct Packing {
    judge: Mutex<Option<Box<Judge>>>,
    assistant: Arc<Assistant>,
}

#[derive(Debug)]
struct Judge {
    press: Compressor,
    packer: CompressedBlockBuilder,
    /// The way that blocks go.
    packs: bool,
    /// Whether they go the other way just now.
    tries: bool,
    /// Time until that changes.
    left: u64,
    /// Time until blocks count.
    settling: u64,
    /// How long blocks go their way before the other one is tried: while they are not packed, and while they are.
    pauses: [u64; 2],
    /// Packing was given up for the other way, which may have lived on what it had saved.
    was_left: bool,
    /// How fast the way is, and how fast the other one was in the present trial.
    present: Pace,
    tried: Pace,
}

/// How long blocks took lately.
#[derive(Clone, Copy, Debug, Default)]
struct Pace {
    nanos: u64,
    bytes: u64,
}

/// A block on its way.
pub(super) struct Packed<'a> {
    packing: &'a Packing,
    judge: Option<Box<Judge>>,
    begun: Instant,
    /// Size of the block when it is not packed. `None` if the judge need not hear of it.
    judged: Option<u64>,
    packs: bool,
}

impl std::fmt::Debug for Packing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Packing").finish_non_exhaustive()
    }
}

impl Packing {
    /// What was found out does not hold for another disk.
    pub(super) fn forget(&self) {
        *self.judge.lock() = None;
    }

    /// No block will be packed any more, or with one thread.
    pub(super) fn end(&self) {
        self.assistant.end();
    }

    /// Decides whether a finished block is packed; `None` if nothing speaks for it.
    #[inline]
    pub(super) fn begin(&self, segment: &Segment, bytes: &Buffer, when: Compression) -> Option<Packed<'_>> {
        let len = bytes.block().len();
        let is_possible = segment.generation.version >= WITH_COMPRESSION && bytes.end() > BLOCK_HEADER;
        let judged = match when {
            Compression::Never => return None,
            _ if !is_possible => return None,
            Compression::WhenFaster if len < LARGE => return None,
            Compression::WhenFaster => Some(len as u64),
            Compression::Always => None,
        };
        let judge = self.judge.lock().take().unwrap_or_default();
        let packs = judged.is_none() || judge.packs != judge.tries;
        Some(Packed { packing: self, judge: Some(judge), begun: Instant::now(), judged, packs })
    }
}

impl Packed<'_> {
    /// The block as it is written, if it is to be packed and becomes shorter.
    pub(super) fn pack(
        &mut self,
        segment: &Segment,
        lsn: Lsn,
        block: &Arc<Buffer>,
        threads: bool,
    ) -> Option<&[u8]> {
        if !self.packs {
            return None;
        }
        let Judge { press, packer, .. } = &mut **self.judge.as_mut()?;
        let (assistant, align) = (&self.packing.assistant, segment.generation.block_align);
        let (_, records) = block.used().split_at(BLOCK_HEADER);
        let place = |at: usize| (lsn.plus(at as u64), segment.identity);
        let ((start, identity), mut half) = (place(BLOCK_HEADER), None);
        if records.len() < 2 * LARGE || !assistant.is_there(|| Cores::available(threads)) {
            press.compress(records, start, &identity)?;
        } else {
            let (first, _) = halves(records);
            let begin = BLOCK_HEADER + first.len();
            assistant.ask(Work { block: Arc::clone(block), begin, place: place(begin) });
            let pressed = press.compress(first, start, &identity);
            half = Some((assistant.result(), place(begin)));
            pressed?;
        }
        let Some((mut half, place)) = half else {
            return packer.build(block.block(), lsn, &[press], &identity, align);
        };
        let packed = packer.build(block.block(), lsn, &[press, half.of(place)?], &identity, align);
        half.shrink();
        packed
    }

    /// The block is durable.
    pub(super) fn end(mut self, at: Instant) {
        let Some(mut judge) = self.judge.take() else { return };
        if let Some(bytes) = self.judged {
            judge.hear(bytes, at.duration_since(self.begun));
        }
        if judge.press.capacity() + judge.packer.capacity() > MOST_KEPT {
            (judge.press, judge.packer) = (Compressor::default(), CompressedBlockBuilder::default());
        }
        *self.packing.judge.lock() = Some(judge);
    }
}

impl Default for Judge {
    fn default() -> Self {
        let pace = Pace::default();
        Judge {
            press: Compressor::default(),
            packer: CompressedBlockBuilder::default(),
            packs: false,
            tries: false,
            left: TRIAL,
            settling: 0,
            pauses: [PAUSE.0; 2],
            was_left: false,
            present: pace,
            tried: pace,
        }
    }
}

impl Judge {
    /// A block of this size took so long.
    fn hear(&mut self, bytes: u64, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        if nanos > TRIAL.max(bytes.saturating_mul(LEAST_SPEED)) {
            // A disk that hangs says nothing of how fast it is.
            return;
        }
        if self.settling > 0 {
            self.settling = self.settling.saturating_sub(nanos);
            return;
        }
        if self.tries { &mut self.tried } else { &mut self.present }.add(bytes, nanos);
        self.left = self.left.saturating_sub(nanos);
        if self.left > 0 {
            return;
        }
        if self.tries {
            // Two ways that take the same time do not take turns, and of two that differ much the slower one is seldom tried. Fewer bytes count for
            // something, too: a device with a limit holds up others for them.
            let is_better = self.tried.takes_less_than(if self.packs { 90 } else { 95 }, &self.present);
            let is_clear = self.tried.takes_less_than(70, &self.present);
            let [plain, packed] = &mut self.pauses;
            match (self.packs, is_better) {
                (false, false) => (*plain, *packed, self.was_left) = (longer(*plain), PAUSE.0, false),
                (false, true) if self.was_left => *packed = longer(*packed),
                (false, true) => *packed = if is_clear { 8 * PAUSE.0 } else { PAUSE.0 },
                (true, false) => *packed = longer(*packed),
                (true, true) => (*plain, self.was_left) = (PAUSE.0, true),
            }
            if is_better {
                (self.packs, self.present) = (!self.packs, self.tried);
            } else {
                self.settling = SETTLING;
            }
            let [plain, packed] = self.pauses;
            (self.tries, self.left) = (false, if self.packs { packed } else { plain });
        } else if self.packs || self.present.is_slow() {
            (self.tries, self.left, self.settling, self.tried) = (true, TRIAL, SETTLING, Pace::default());
        } else {
            self.left = TRIAL;
        }
    }
}

fn longer(pause: u64) -> u64 {
    (pause * 2).min(PAUSE.1)
}

impl Pace {
    fn add(&mut self, bytes: u64, nanos: u64) {
        if self.nanos > 4 * TRIAL {
            (self.nanos, self.bytes) = (self.nanos / 2, self.bytes / 2);
        }
        self.nanos = self.nanos.saturating_add(nanos);
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// Whether blocks that are not packed take so long that packing them may pay.
    fn is_slow(&self) -> bool {
        u128::from(self.nanos) * 1000 * 2 > u128::from(self.bytes) * u128::from(LEAST_PICOS) * 3
    }

    /// Whether it takes less than this share of the time for the same bytes, in percent.
    fn takes_less_than(&self, share: u128, other: &Pace) -> bool {
        let product = |nanos: u64, bytes: u64| u128::from(nanos) * u128::from(bytes);
        product(self.nanos, other.bytes) * 100 < product(other.nanos, self.bytes) * share
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends blocks of 200 KiB for this many seconds of flushes; returns for how much of that time they were packed.
    fn share_packed(judge: &mut Judge, seconds: u64, mut nanos: impl FnMut(bool) -> u64) -> f64 {
        let (mut all, mut packed) = (0, 0);
        while all < seconds * 1_000_000_000 {
            let packs = judge.packs != judge.tries;
            let took = nanos(packs);
            judge.hear(200 << 10, Duration::from_nanos(took));
            all += took;
            packed += if packs { took } else { 0 };
        }
        packed as f64 / all as f64
    }

    #[test]
    fn the_faster_way_is_found_and_kept() {
        let mut judge = Judge::default();
        let fast = |packs| if packs { 500_000 } else { 200_000 };
        assert_eq!(share_packed(&mut judge, 20, fast), 0.0, "a fast device is never kept waiting");
        let no_gain = |packs| if packs { 990_000 } else { 1_000_000 };
        assert!(share_packed(&mut judge, 100, no_gain) < 0.03);
        // A device with a limit: forty blocks pass, and the next one waits for all. A fifth of the time is still tried the other way at most.
        let mut judge = Judge::default();
        let mut owed = 0;
        let mut limited = |packs: bool| {
            owed += if packs { 700_000 } else { 1_700_000 };
            let own = if packs { 800_000 } else { 600_000 };
            let held_up = if owed > 60_000_000 { std::mem::take(&mut owed) / 2 } else { 0 };
            own + held_up
        };
        assert!(share_packed(&mut judge, 2, &mut limited) > 0.5);
        assert!(share_packed(&mut judge, 100, &mut limited) > 0.9);
        // One that first makes up for what blocks before a trial took of it.
        let mut debt = 0;
        let indebted = |packs: bool| {
            debt = if packs { u64::saturating_sub(debt, 3_000_000) } else { 100_000_000 };
            if !packs {
                1_000_000
            } else if debt > 0 {
                3_000_000
            } else {
                750_000
            }
        };
        assert!(share_packed(&mut Judge::default(), 10, indebted) > 0.8);
        // Where it takes less than half the time, that is not asked again soon.
        let slow = |packs| if packs { 1_000_000 } else { 2_500_000 };
        assert!(share_packed(&mut Judge::default(), 10, slow) > 0.95);
        // The disk was exchanged.
        share_packed(&mut judge, 100, fast);
        assert!(share_packed(&mut judge, 100, fast) < 0.01);
    }
}
