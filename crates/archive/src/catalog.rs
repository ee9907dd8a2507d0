//! The catalog: a validated listing of an archive's restore points.
//!
//! Some servers answer with an empty or truncated listing while they start or stop. Each prefix
//! therefore has a *sentinel*: an object whose name sorts last. A listing that lacks its sentinel,
//! although the sentinel can be read, is incomplete and is never used.

use std::collections::BTreeMap;
use std::io;

use crate::error::{Error, Result, tolerate_damage};
use crate::layout::identity_and_claims::{CATALOG, Claim, IDENTITY, Identity, Promotion};
use crate::layout::legacy;
use crate::layout::manifest::{Lineage, Manifest};
use crate::layout::parts::incomplete;
use crate::layout::restore_point::{POINTS, Point};
use crate::layout::retention::Retention;
use crate::layout::sighting::Sighting;
use crate::layout::snapshot_list::StoredLists;
use crate::store::Client;
use crate::time::Seconds;

/// The number of attempts to get a complete and current listing of the archive's objects.
const ATTEMPTS: usize = 3;

/// The most corrupt manifests at the end of a timeline that are skipped in the search for a
/// readable one, which gives the timeline's [`Lineage`].
const MAX_SKIPPED: usize = 64;

/// Which manifests [`Catalog::visit`] reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    Every,
    /// Consecutive restore points with the same [`Point::file_set`] share the manifest of the last.
    OnePerFileSet,
}

pub(crate) struct Catalog<'a> {
    client: Client<'a>,
    /// `None` for an empty archive, and if the identity object is missing or corrupt.
    identity: Option<Identity>,
    /// Sorted by id.
    points: Vec<Point>,
    /// Manifests that a later heartbeat has replaced. A heartbeat rewrites the manifest of an idle
    /// log's restore point with a later time.
    superseded: Vec<Point>,
    /// The newest readable manifest of each timeline.
    heads: BTreeMap<u32, Manifest>,
    sightings: Vec<Sighting>,
    claims: Vec<u64>,
    promotion: Option<Promotion>,
    /// Sorted.
    retentions: Vec<Retention>,
    has_sentinels: bool,
}

/// The complete listing of a prefix.
struct Listing {
    names: Vec<String>,
    has_sentinel: bool,
}

/// Lists a prefix. `sentinel` is the object that sorts last in the prefix, and so shows that a
/// listing is complete.
fn list_checked(client: Client<'_>, prefix: &str, sentinel: &str) -> Result<Listing> {
    for _ in 0..ATTEMPTS {
        let names = client.list(prefix)?;
        let has_sentinel = names.iter().any(|name| name == sentinel);
        if has_sentinel || client.get(sentinel)?.is_none() {
            return Ok(Listing { names, has_sentinel });
        }
    }
    let why = format!("the listing is incomplete: it lacks {sentinel}, which exists");
    Err(Error::store("list", prefix)(io::Error::other(why)))
}

/// Whether a name that cannot be parsed looks like a manifest, rather than like a stray file that a
/// file manager or a copy tool has left.
fn looks_like_a_manifest(name: &str) -> bool {
    let rest = name.strip_prefix(POINTS).or_else(|| name.strip_prefix(legacy::PREFIX));
    rest.is_some_and(|rest| {
        rest.contains('-') && rest.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
    })
}

/// Fails if the manifest's snapshot list could not be read.
fn with_snapshots(manifest: Manifest) -> Result<Manifest> {
    match manifest.contents.unread_list() {
        Some(list) => Err(incomplete(&list.key)),
        None => Ok(manifest),
    }
}

impl<'a> Catalog<'a> {
    pub(crate) fn load(client: Client<'a>) -> Result<Catalog<'a>> {
        let mut catalog = Catalog::list(client)?;
        // A running archiver may replace the newest manifest between the listing and the read.
        for _ in 1..ATTEMPTS {
            if catalog.read_heads()? {
                return Ok(catalog);
            }
            catalog = Catalog::list(client)?;
        }
        catalog.read_heads()?;
        Ok(catalog)
    }

    fn list(client: Client<'a>) -> Result<Catalog<'a>> {
        let identity = tolerate_damage(Identity::read(client))?.ok();
        let Listing { names, has_sentinel: has_identity } = list_checked(client, CATALOG, IDENTITY)?;
        let Listing { names: old_names, has_sentinel: has_guard } =
            list_checked(client, legacy::PREFIX, legacy::GUARD)?;
        let mut listed = Vec::new();
        let mut claims = Vec::new();
        let mut promotion = None;
        let mut retentions = Vec::new();
        let mut sightings = Vec::new();
        for name in names.iter().chain(&old_names).filter(|name| !legacy::is_known(name)) {
            if let Some(point) = Point::parse(name) {
                listed.push(point);
            } else if looks_like_a_manifest(name) {
                return Err(Error::NewerLayout { name: name.clone() });
            } else {
                claims.extend(Claim::epoch_of(name));
                retentions.extend(Retention::parse(name));
                sightings.extend(Sighting::parse(name));
                promotion = promotion.max(Promotion::parse(name));
            }
        }
        listed.sort_unstable_by_key(|point| (point.id, point.until_ms, point.has_stopped()));
        let mut points = legacy::points(&old_names);
        let mut superseded = Vec::new();
        for (newest, older) in listed.chunk_by(|a, b| a.id == b.id).filter_map(<[Point]>::split_last) {
            points.push(*newest);
            superseded.extend_from_slice(older);
        }
        claims.sort_unstable();
        retentions.sort_unstable();
        Ok(Catalog {
            client,
            identity,
            points,
            superseded,
            heads: BTreeMap::new(),
            sightings,
            claims,
            promotion,
            retentions,
            has_sentinels: has_identity && has_guard,
        })
    }

    /// Reads the newest readable manifest of each timeline into `heads`. Returns `false` if a
    /// listed manifest has disappeared.
    fn read_heads(&mut self) -> Result<bool> {
        let mut heads = BTreeMap::new();
        let mut all_exist = true;
        for timeline in self.timelines() {
            for point in
                self.timeline(timeline).iter().rev().filter(|p| !p.is_fork_record()).take(MAX_SKIPPED)
            {
                match tolerate_damage(self.stored_manifest(point))? {
                    Ok(manifest) => {
                        heads.insert(timeline, manifest);
                        break;
                    }
                    Err(e) => all_exist &= !e.is_missing(),
                }
            }
        }
        let lists = StoredLists::read(self.client, heads.values().map(|head| &head.contents))?;
        for head in heads.values_mut() {
            // A damaged list must not hide a timeline's lineage. `manifest` reports the damage.
            lists.complete(&mut head.contents);
        }
        self.heads = heads;
        Ok(all_exist)
    }

    pub(crate) fn client(&self) -> Client<'a> {
        self.client
    }

    /// The identity object, if it is intact.
    pub(crate) fn stored_identity(&self) -> Option<&Identity> {
        self.identity.as_ref()
    }

    /// The archive's identity, recovered from a manifest if necessary. Its `archive` is 0 if
    /// the archive [predates claims](Catalog::predates_claims).
    pub(crate) fn identity(&self) -> Option<Identity> {
        self.identity.clone().or_else(|| {
            let head = self.heads.values().max_by_key(|head| head.archive)?;
            Some(Identity { archive: head.archive, log: head.contents.superblock.uuid.to_string() })
        })
    }

    /// Whether the listings of both manifest prefixes are known to be complete, because each
    /// included its last object, the sentinel. Nothing may be deleted otherwise.
    pub(crate) fn has_sentinels(&self) -> bool {
        self.has_sentinels
    }

    pub(crate) fn points(&self) -> &[Point] {
        &self.points
    }

    pub(crate) fn superseded(&self) -> &[Point] {
        &self.superseded
    }

    /// The epochs of the listed [`Claim`]s, ascending.
    pub(crate) fn claims(&self) -> &[u64] {
        &self.claims
    }

    pub(crate) fn promotion(&self) -> Option<Promotion> {
        self.promotion
    }

    /// All records of retention, including those that later ones have replaced.
    pub(crate) fn retentions(&self) -> &[Retention] {
        &self.retentions
    }

    /// For how long the timeline's writer has promised to keep its restore points.
    pub(crate) fn promised_age(&self, timeline: u32) -> Option<Seconds> {
        self.retentions
            .iter()
            .rfind(|retention| retention.timeline == timeline)
            .map(|retention| retention.age)
    }

    /// The highest timeline that a promotion, a retention or a sighting names. These objects can
    /// outlive the timeline, and would apply to a new one with its number.
    pub(crate) fn highest_named_timeline(&self) -> u32 {
        let promoted = self.promotion.map(|promotion| promotion.newest);
        let retained = self.retentions.iter().map(|retention| retention.timeline);
        let sighted = self.sightings.iter().map(|sighting| sighting.last.max(sighting.witness));
        retained.chain(sighted).chain(promoted).max().unwrap_or(0)
    }

    /// The timelines that have restore points, ascending.
    pub(crate) fn timelines(&self) -> Vec<u32> {
        let timelines = self.points.chunk_by(|a, b| a.id.timeline == b.id.timeline);
        timelines.filter_map(|points| Some(points.first()?.id.timeline)).collect()
    }

    pub(crate) fn timeline(&self, timeline: u32) -> &[Point] {
        let from = self.points.partition_point(|point| point.id.timeline < timeline);
        let to = self.points.partition_point(|point| point.id.timeline <= timeline);
        self.points.get(from..to).unwrap_or_default()
    }

    /// The latest restore point of a timeline.
    pub(crate) fn latest(&self, timeline: u32) -> Option<&Point> {
        let points = self.timeline(timeline);
        points.iter().rfind(|point| !point.is_fork_record()).or(points.last())
    }

    /// The newest readable manifest of a timeline. It has no snapshots if their list is damaged.
    pub(crate) fn head(&self, timeline: u32) -> Option<&Manifest> {
        self.heads.get(&timeline)
    }

    pub(crate) fn lineage(&self, timeline: u32) -> Lineage {
        self.head(timeline).map(|head| head.lineage).unwrap_or_default()
    }

    pub(crate) fn sightings(&self) -> &[Sighting] {
        &self.sightings
    }

    /// The index of `point` in this catalog's sorted list of restore points.
    pub(crate) fn position(&self, point: &Point) -> usize {
        self.points.partition_point(|other| (other.id, other.translation) < (point.id, point.translation))
    }

    /// The restore point from which the log continued to this one, on the same timeline.
    pub(crate) fn previous(&self, point: &Point) -> Option<&Point> {
        if point.is_fork_record() {
            return self.source_of(point);
        }
        let previous = self.points.get(self.position(point).checked_sub(1)?);
        previous.filter(|previous| previous.id.timeline == point.id.timeline)
    }

    pub(crate) fn manifest(&self, point: &Point) -> Result<Manifest> {
        let mut manifest = self.stored_manifest(point)?;
        StoredLists::read(self.client, [&manifest.contents])?.complete(&mut manifest.contents);
        with_snapshots(manifest)
    }

    /// Like [`Catalog::manifest`], but may lack the snapshots that are in a list.
    pub(crate) fn stored_manifest(&self, point: &Point) -> Result<Manifest> {
        if let Some(head) = self
            .heads
            .get(&point.id.timeline)
            .filter(|head| Point { link: point.link, ..head.point } == *point)
        {
            return Ok(head.clone());
        }
        let read = || self.client.read(&point.name(), |bytes| Manifest::decode(point, &bytes));
        self.translated_manifest(point).unwrap_or_else(read)
    }

    /// Reads the manifests of `points` in parallel, and passes each to `visit` with the restore
    /// points that it stands for.
    pub(crate) fn visit(
        &self,
        points: &[Point],
        reading: Reading,
        mut visit: impl FnMut(&[Point], Result<Manifest>),
    ) -> Result<()> {
        self.visit_despite_damaged_lists(points, reading, |points, manifest| {
            visit(points, manifest.and_then(with_snapshots));
        })
    }

    /// Like [`Catalog::visit`], but a manifest whose snapshot list is damaged has no snapshots. It
    /// still stands for all of its file set, which includes the list and its length.
    pub(crate) fn visit_despite_damaged_lists(
        &self,
        points: &[Point],
        reading: Reading,
        mut visit: impl FnMut(&[Point], Result<Manifest>),
    ) -> Result<()> {
        let is_same = |a: &Point, b: &Point| {
            let only_grows = a.id.timeline == b.id.timeline && a.end <= b.end;
            reading == Reading::OnePerFileSet && a.is_exact() && a.file_set == b.file_set && only_grows
        };
        let mut pending: Vec<&[Point]> = points.chunk_by(is_same).collect();
        // Manifests can be large, so only a bounded number is in memory at a time.
        while !pending.is_empty() {
            let batch = pending.split_off(pending.len().saturating_sub(64));
            let lasts: Vec<&Point> = batch.iter().filter_map(|stretch| stretch.last()).collect();
            let manifests = self.client.map(&lasts, |point| tolerate_damage(self.stored_manifest(point)))?;
            let lists = StoredLists::read(self.client, manifests.iter().flatten().map(|m| &m.contents))?;
            for (stretch, mut manifest) in batch.into_iter().zip(manifests) {
                if let Ok(manifest) = &mut manifest {
                    lists.complete(&mut manifest.contents);
                }
                let (rest, last) = stretch.split_at(if manifest.is_ok() { 0 } else { stretch.len() - 1 });
                visit(last, manifest);
                pending.extend(Some(rest).filter(|rest| !rest.is_empty()));
            }
        }
        Ok(())
    }
}
