//! The data model of the map: for each segment, a strip of cells that classify its bytes.

use std::collections::BTreeMap;

/// The classification of a byte, in order of precedence within a cell, so that corruption is never
/// hidden.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Damaged,
    Torn,
    Live,
    Relocated,
    Dead,
}

impl Kind {
    pub(super) const ALL: [Kind; 5] = [Kind::Live, Kind::Relocated, Kind::Dead, Kind::Torn, Kind::Damaged];

    pub(super) fn name(self) -> &'static str {
        match self {
            Kind::Live => "live",
            Kind::Relocated => "live, relocated",
            Kind::Dead => "dead, or padding",
            Kind::Torn => "torn tail",
            Kind::Damaged => "corrupt",
        }
    }
}

pub(super) const CELLS: usize = 200;

/// The note shown when liveness is unknown.
pub(super) const UNKNOWN: [&str; 2] =
    ["Which records are dead is unknown here:", "everything intact is drawn as live."];

/// The contents of a cell, in bytes.
#[derive(Clone, Debug, Default)]
pub(super) struct Cell {
    pub(super) kinds: BTreeMap<Kind, u64>,
    pub(super) streams: BTreeMap<u64, u64>,
}

pub(super) struct Strip {
    pub(super) id: u64,
    pub(super) first: u64,
    pub(super) end: u64,
    pub(super) cells: Vec<Cell>,
    /// The number of bytes of each kind, over all cells.
    pub(super) total: BTreeMap<Kind, u64>,
    /// Number of corrupt ranges.
    pub(super) damage: usize,
}

/// The map of a whole log.
pub(crate) struct Picture {
    pub(super) strips: Vec<Strip>,
    /// Whether the liveness of records is known.
    pub(super) knows_dead: bool,
    /// Whether an open would fail.
    pub(super) refused: bool,
    pub(super) title: String,
}

impl Cell {
    pub(super) fn kind(&self) -> Option<Kind> {
        let torn_or_damaged = self.kinds.keys().next().filter(|k| **k <= Kind::Torn);
        let most = self.kinds.iter().max_by_key(|(_, bytes)| **bytes).map(|(k, _)| k);
        torn_or_damaged.or(most).copied()
    }

    pub(super) fn stream(&self) -> Option<u64> {
        self.streams.iter().max_by_key(|(_, bytes)| **bytes).map(|(stream, _)| *stream)
    }

    pub(super) fn add(&mut self, other: &Cell) {
        for (kind, bytes) in &other.kinds {
            *self.kinds.entry(*kind).or_default() += bytes;
        }
    }
}

impl Strip {
    /// The bytes that one cell stands for.
    pub(super) fn width(&self) -> u64 {
        (self.end - self.first).div_ceil(CELLS as u64).max(1)
    }

    /// Adds the bytes from LSN `lo` to LSN `hi` to their cells, counted under `kind` and `stream`.
    pub(super) fn paint(&mut self, lo: u64, hi: u64, kind: Kind, stream: Option<u64>) {
        let lo = lo.max(self.first);
        let hi = hi.min(self.end);
        *self.total.entry(kind).or_default() += hi.saturating_sub(lo);
        let width = self.width();
        let mut at = lo;
        while at < hi {
            let n = (at - self.first) / width;
            let until = (self.first + (n + 1) * width).min(hi);
            if let Some(cell) = usize::try_from(n).ok().and_then(|n| self.cells.get_mut(n)) {
                *cell.kinds.entry(kind).or_default() += until - at;
                if let Some(stream) = stream {
                    *cell.streams.entry(stream).or_default() += until - at;
                }
            }
            at = until;
        }
    }

    /// Everything not covered by a record is dead: headers and padding.
    pub(super) fn fill_rest(&mut self) {
        let width = self.width();
        for (n, cell) in self.cells.iter_mut().enumerate() {
            let start = self.first + n as u64 * width;
            let room = (start + width).min(self.end).saturating_sub(start);
            let rest = room.saturating_sub(cell.kinds.values().sum());
            if rest > 0 {
                *cell.kinds.entry(Kind::Dead).or_default() += rest;
                *self.total.entry(Kind::Dead).or_default() += rest;
            }
        }
    }

    pub(super) fn bytes(&self, kind: Kind) -> u64 {
        self.total.get(&kind).copied().unwrap_or_default()
    }

    /// A short summary of the segment's condition.
    pub(super) fn summary(&self, knows_dead: bool) -> String {
        match (self.damage, self.bytes(Kind::Torn)) {
            (0, 0) if knows_dead => {
                let live = self.bytes(Kind::Live) + self.bytes(Kind::Relocated);
                format!("{} % live", live * 100 / (self.end - self.first).max(1))
            }
            (0, 0) => String::new(),
            (0, torn) => format!("{torn} bytes torn"),
            (1, _) => "corrupt".to_owned(),
            (places, _) => format!("corrupt in {places} places"),
        }
    }
}

impl Picture {
    /// Whether any data that is known to have been durable is corrupt.
    pub(crate) fn is_damaged(&self) -> bool {
        self.refused || self.strips.iter().any(|strip| strip.damage > 0)
    }

    /// The streams with the most bytes, most first.
    pub(super) fn largest_streams(&self) -> Vec<u64> {
        let mut bytes: BTreeMap<u64, u64> = BTreeMap::new();
        for (stream, n) in self.strips.iter().flat_map(|s| &s.cells).flat_map(|c| &c.streams) {
            *bytes.entry(*stream).or_default() += n;
        }
        let mut most: Vec<_> = bytes.into_iter().collect();
        most.sort_unstable_by_key(|(stream, n)| (std::cmp::Reverse(*n), *stream));
        most.into_iter().map(|(stream, _)| stream).collect()
    }
}
