//! Reads the manifests of layout 1, the previous archive format, and presents them as epoch 0 of
//! timeline 1. The rest of the crate sees only the properties that this file gives a [`Point`].
//!
//! Layout 1 had no timelines. A restored log first wrote a *fork record*: a manifest whose name
//! gives the number of the manifest that it branched from.
//!
//! ```text
//!  1 ── 2 ── 3 ── 4
//!        \
//!         5 ── 6 ── 7       5 is a fork record: a prefix of 3
//! ```

use std::collections::BTreeSet;

use seawall::Lsn;

use super::archived_file_names::FileRef;
use super::envelope;
use super::identity_and_claims::MAX_NUMBER;
use super::manifest::{Contents, Lineage, Manifest};
use super::parts::Parts;
use super::restore_point::{Link, Point, PointId};
use crate::catalog::Catalog;
use crate::error::{Result, tolerate_damage};
use crate::store::Client;
use crate::time::Seconds;

pub(crate) const PREFIX: &str = "moments/";

/// A layout-2 object that releases which know only layout 1 take for the latest manifest. They then
/// refuse the archive instead of restoring stale data from it. The name also sorts last, so a
/// listing of [`PREFIX`] that lacks it is known to be incomplete.
pub(crate) const GUARD: &str = "moments/ffffffffffffffff-000000000000-9999999999999999999";

/// Archivers of layout 1 read the clock before the log's state, so a restore point can contain
/// blocks that are this much newer than its time.
const OVERSHOOT: Seconds = Seconds::MINUTE;

/// The stored form of a restore point that was translated from layout 1. The default is that of
/// any other restore point.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Translation(Option<Key>);

/// The name of a layout-1 manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    /// The earliest manifests had no number (0), and are ordered by time.
    number: u64,
    seconds: Seconds,
    end: Lsn,
    /// For a fork record, the number of the manifest that it is a prefix of.
    restored_from: Option<u64>,
}

impl Key {
    fn name(self) -> String {
        let Key { number, seconds, end, restored_from } = self;
        let number = if number == 0 { String::new() } else { format!("-{number}") };
        let from = restored_from.map(|from| format!("-{from}")).unwrap_or_default();
        format!("{PREFIX}{:016x}-{seconds:012}{number}{from}", end.get())
    }

    fn parse(name: &str) -> Option<Key> {
        let mut fields = name.strip_prefix(PREFIX)?.split('-');
        let end = u64::from_str_radix(fields.next()?, 16).ok().filter(|end| *end < MAX_NUMBER)?;
        let mut number = || fields.next().and_then(|field| field.parse::<u64>().ok());
        let seconds = number().map(Seconds::new).filter(|seconds| *seconds <= Seconds::LAST)?;
        let key = Key { end: Lsn::new(end), seconds, number: number().unwrap_or(0), restored_from: number() };
        (key.name() == name).then_some(key)
    }

    fn read(self, client: Client<'_>) -> Result<Contents> {
        let name = self.name();
        client.read(&name, |bytes| envelope::decode(&name, &bytes, 1, Contents::parse))
    }
}

/// Converts the names of manifests to restore points. A name does not show a gap, so each [`Link`]
/// to a predecessor is assumed to be complete until the manifests are read.
pub(crate) fn points(names: &[String]) -> Vec<Point> {
    let mut keys: Vec<Key> = names.iter().filter_map(|name| Key::parse(name)).collect();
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
            translation: Translation(Some(key)),
        }
    };
    keys.into_iter().map(convert).collect()
}

/// Whether [`points`] understands this name, or it is the [`GUARD`].
pub(crate) fn is_known(name: &str) -> bool {
    name == GUARD || Key::parse(name).is_some()
}

impl Translation {
    pub(super) fn name(self) -> Option<String> {
        self.0.map(Key::name)
    }
}

impl Point {
    /// Whether the restore point's name gives its [`Link`], its file set, the time of its first
    /// write and the time for which the log was idle before. Otherwise these are estimates.
    pub(crate) fn is_exact(&self) -> bool {
        self.translation.0.is_none()
    }

    /// Whether this restore point only records where a log was restored to. The log may never have
    /// run from there, so it is not a candidate for any time or for the latest restore point.
    pub(crate) fn is_fork_record(&self) -> bool {
        self.translation.0.is_some_and(|key| key.restored_from.is_some())
    }
}

impl Catalog<'_> {
    /// Creates the sentinel that is not the identity object, unless it exists.
    pub(crate) fn create_guard(&self) -> Result<()> {
        if !self.has_sentinels() && self.client().get(GUARD)?.is_none() {
            self.client().put(GUARD, &envelope::encode(""))?;
        }
        Ok(())
    }

    /// Whether no restore point was written under a claim. No log has a record of such an
    /// archive, and it has neither an identity nor sentinels.
    pub(crate) fn predates_claims(&self) -> bool {
        self.points().iter().all(|point| point.id.epoch == 0)
    }

    /// Whether the oldest restore point was written without a claim.
    pub(crate) fn begins_unclaimed(&self) -> bool {
        self.points().first().is_some_and(|point| point.id.epoch == 0)
    }

    /// Whether `manifest` is from this archive, before it had an identity.
    pub(crate) fn predates_identity(&self, manifest: &Manifest) -> bool {
        manifest.archive == 0 && self.begins_unclaimed()
    }

    /// The restore point that a fork record is a prefix of.
    pub(crate) fn source_of(&self, fork: &Point) -> Option<&Point> {
        let from = fork.translation.0?.restored_from?;
        let earlier = self.points().get(..self.position(fork))?;
        earlier.iter().rfind(|point| point.id.run == from && (from != 0 || point.end >= fork.end))
    }

    /// Whether the state of `point` is restored from [its source](Catalog::source_of). A fork
    /// record was written after the restored log had run, and may lack what that log released
    /// meanwhile.
    pub(crate) fn defers_to_source(&self, point: &Point) -> Result<bool> {
        let Some(source) = self.source_of(point).filter(|source| source.end >= point.end) else {
            return Ok(false);
        };
        let manifest = tolerate_damage(self.manifest(source))?;
        let has_state =
            |source: Point| source.end == point.end || (source.base < point.end && source.link != Link::Gap);
        Ok(manifest.is_ok_and(|manifest| has_state(manifest.point)))
    }

    /// The restore point that may have more records of the second in which `point` was saved. That
    /// second is restored from it if its [`Link`] is complete.
    pub(crate) fn completion_of(&self, point: &Point) -> Option<&Point> {
        let next = self.points().get(self.position(point) + 1)?;
        (!next.is_exact() && !next.is_fork_record() && next.time > point.time).then_some(next)
    }

    /// The latest time at which a block below `point.base` may have been written, if such a block
    /// can be newer than the previous restore point's time.
    pub(crate) fn ceiling_below(&self, point: &Point) -> Option<Seconds> {
        let previous =
            self.previous(point).filter(|previous| !point.is_exact() && !previous.is_fork_record());
        previous.map(|previous| previous.time + OVERSHOOT)
    }

    /// Reads the manifest of a restore point that is not [exact](Point::is_exact).
    pub(crate) fn translated_manifest(&self, point: &Point) -> Option<Result<Manifest>> {
        point.translation.0.map(|key| self.translate(point, key))
    }

    /// Layout 1 does not record the [`Link`], so it is derived from the previous manifest.
    fn translate(&self, point: &Point, key: Key) -> Result<Manifest> {
        let client = self.client();
        let mut contents = key.read(client)?;
        let previous = self.previous(point).and_then(|previous| previous.translation.0);
        let previous = previous.map(|key| tolerate_damage(key.read(client))).transpose()?;
        let first_pages = |segment: &FileRef| Parts::read_first(client, segment);
        let linked = contents.link_to(previous.and_then(Result::ok).as_ref(), first_pages);
        let link = if tolerate_damage(linked)?.unwrap_or(false) { point.link } else { Link::Gap };
        if point.is_fork_record() {
            // Its `beside` lines have the snapshots of the archiver's first run after the restore.
            // Those of the restored state are among the earlier ones, and win if a name was reused.
            let files = std::mem::take(&mut contents.replaced).into_iter().chain(contents.side_files);
            let mut names = BTreeSet::new();
            contents.side_files = files.filter(|file| names.insert(file.name().to_owned())).collect();
        }
        let has_snapshots = !contents.side_files.is_empty() || !contents.replaced.is_empty();
        Ok(Manifest {
            point: Point { link, ..*point },
            archive: 0,
            is_raft: has_snapshots.then_some(true),
            lineage: Lineage::default(),
            tail: None,
            contents,
        })
    }
}
