//! Reads the manifests of layout 1, the previous archive format, and presents them as the beginning
//! of timeline 1.
//!
//! Layout 1 had no timelines. A restored log first wrote a *fork record*: a manifest whose name
//! gives the number of the manifest that it branched from.
//!
//! ```text
//!  1 ── 2 ── 3 ── 4
//!        \
//!         5 ── 6 ── 7       5 is a fork record: a prefix of 3
//! ```

use seawall::Lsn;

use super::envelope;
use super::identity_and_claims::MAX_NUMBER;
use super::manifest::Contents;
use super::restore_point::{Link, Point, PointId};
use crate::error::Result;
use crate::store::Client;
use crate::time::Seconds;

pub(crate) const PREFIX: &str = "moments/";

/// A layout-2 object that releases which know only layout 1 take for the latest manifest. They then
/// refuse the archive instead of restoring stale data from it. The name also sorts last, so a
/// listing of [`PREFIX`] that lacks it is known to be incomplete.
pub(crate) const GUARD: &str = "moments/ffffffffffffffff-000000000000-9999999999999999999";

/// The name of a layout-1 manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    /// The earliest manifests had no number (0), and are ordered by time.
    number: u64,
    seconds: Seconds,
    end: Lsn,
    /// For a fork record, the number of the manifest that it is a prefix of.
    pub(crate) restored_from: Option<u64>,
}

impl Key {
    pub(crate) fn name(self) -> String {
        let Key { number, seconds, end, restored_from } = self;
        let number = if number == 0 { String::new() } else { format!("-{number}") };
        let from = restored_from.map(|from| format!("-{from}")).unwrap_or_default();
        format!("{PREFIX}{:016x}-{seconds:012}{number}{from}", end.get())
    }

    pub(crate) fn parse(name: &str) -> Option<Key> {
        let mut fields = name.strip_prefix(PREFIX)?.split('-');
        let end = u64::from_str_radix(fields.next()?, 16).ok().filter(|end| *end < MAX_NUMBER)?;
        let mut number = || fields.next().and_then(|field| field.parse::<u64>().ok());
        let seconds = number().map(Seconds::new).filter(|seconds| *seconds <= Seconds::LAST)?;
        let key = Key { end: Lsn::new(end), seconds, number: number().unwrap_or(0), restored_from: number() };
        (key.name() == name).then_some(key)
    }

    pub(crate) fn read(self, client: Client<'_>) -> Result<Contents> {
        let name = self.name();
        client.read(&name, |bytes| envelope::decode(&name, &bytes, 1, Contents::parse))
    }
}

/// Converts the names of manifests to restore points. A name does not show a gap, so each [`Link`]
/// to a predecessor is assumed to be complete until the manifests are read.
pub(crate) fn points(mut keys: Vec<Key>) -> Vec<Point> {
    keys.sort_unstable();
    let mut previous = None::<Key>;
    let convert = |key: Key| {
        let before = previous.replace(key);
        let (base, first_write) = match before {
            _ if key.restored_from.is_some() => (key.end, None),
            Some(fork) if fork.restored_from.is_some() => (fork.end, Some(fork.seconds)),
            Some(before) => (before.end, Some(before.seconds.next())),
            // The time of the first record is not known.
            None => (Lsn::ZERO, Some(Seconds::ONE)),
        };
        Point {
            id: PointId { timeline: 1, epoch: 0, run: key.number },
            base,
            end: key.end,
            link: if before.is_some() { Link::Complete } else { Link::Unproven },
            first_write: first_write.filter(|first| *first <= key.seconds),
            time: key.seconds,
            until_ms: key.seconds.to_millis(),
            lease: Seconds::ZERO,
            file_set: 0,
            legacy: Some(key),
        }
    };
    keys.into_iter().map(convert).collect()
}

/// The position among `earlier` of the manifest that `fork` branched from. `fork` is a fork record:
/// the first manifest that a restored log wrote in layout 1.
pub(crate) fn source_of(fork: Key, earlier: &[Point]) -> Option<usize> {
    let from = fork.restored_from?;
    earlier.iter().rposition(|point| point.id.run == from && (from != 0 || point.end >= fork.end))
}
