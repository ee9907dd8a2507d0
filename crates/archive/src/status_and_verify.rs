//! `status` and `verify`: what can be restored from an archive.
//!
//! Both use the same map from seconds to restore points as a restore does. `status` checks that the
//! parts (the objects with file data) exist; `verify` also reads them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::SystemTime;

use seawall::format::encrypted::CODEC;
use seawall::format::superblock::Superblock;
use seawall::{LogUuid, Lsn};

use crate::catalog::{Catalog, Reading};
use crate::current_timeline::Succession;
use crate::download::{DEFAULT_MEMORY, batch_len};
use crate::error::{Error, Result, tolerate_damage};
use crate::gap::Gap;
use crate::layout::archived_file_names::FileRef;
use crate::layout::parts::{Part, Parts, incomplete};
use crate::layout::restore_point::{Link, Point};
use crate::restorable_times::{self, Extent, Span};
use crate::store::{Client, Store};
use crate::time::Seconds;

/// The progress of a restore or a verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// The number of bytes read so far.
    pub done: u64,
    /// The number of bytes to read.
    pub total: u64,
}

/// The result of [`status`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The identity of the log.
    pub log: LogUuid,
    /// The node or service that owns the log, if it has an owner.
    pub owner: Option<u64>,
    /// The first restore point that can be restored: the log's end, and the time.
    pub first: (Lsn, SystemTime),
    /// The last restore point that can be restored.
    pub last: (Lsn, SystemTime),
    /// The last time at which the log was seen to still end at [`Status::last`]. Every successful
    /// run of the archiver advances it, even if the log is idle, so this is the time to monitor.
    pub until: SystemTime,
    /// The seconds that [`Moment::At`](crate::Moment::At) can restore, in ascending order.
    pub ranges: Vec<RangeInclusive<SystemTime>>,
    /// The gaps on the timelines that are or were in production, oldest first.
    pub gaps: Vec<Gap>,
    /// All timelines, oldest first.
    pub timelines: Vec<Timeline>,
    /// The number of restore points.
    pub moments: usize,
    /// The number of restore points that lack an object. If the latest one does,
    /// [`Moment::Latest`](crate::Moment::Latest) fails, and [`Status::last`] is an earlier one.
    pub damaged: usize,
    /// The stored size of all parts, which are the objects that hold file data.
    pub bytes: u64,
    /// The number of objects that hold file data.
    pub objects: usize,
    /// The number of Raft snapshots in the last restore point.
    pub snapshots: usize,
    /// The size of the files of the last restore point, after decompression.
    pub last_bytes: u64,
}

/// The history that one copy of the log has archived.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Timeline {
    /// Timelines are numbered from 1, in the order in which they began.
    pub number: u32,
    /// How the timeline relates to the one in production.
    pub role: Role,
    /// The timeline that this one branched from, and the LSN at which it did.
    pub parent: Option<(u32, Lsn)>,
    /// The end of its latest restore point, and the last time at which the log was seen to end
    /// there.
    pub end: (Lsn, SystemTime),
    /// The seconds that [`Plan::on_timeline`](crate::Plan::on_timeline) can restore.
    pub ranges: Vec<RangeInclusive<SystemTime>>,
}

/// How a [`Timeline`] relates to the one in production.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Role {
    /// The timeline is in production.
    Current,
    /// The timeline was in production until a later timeline took over.
    Former,
    /// The timeline began while the current one was running, as in a trial restore.
    Side,
    /// The timeline is one of several that may each be in production: see [`Error::Contested`].
    Contested,
}

/// The result of [`verify`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Report {
    /// The number of restore points.
    pub moments: usize,
    /// The restore points that cannot be restored: the log's end, and the time.
    pub lost: Vec<(Lsn, SystemTime)>,
    /// The last restore point that can be restored, not counting side branches such as trial
    /// restores.
    pub last: Option<(Lsn, SystemTime)>,
    /// The seconds that [`Moment::At`](crate::Moment::At) can restore, in ascending order.
    pub ranges: Vec<RangeInclusive<SystemTime>>,
    /// The gaps on the timelines that are or were in production, oldest first. They are no damage,
    /// so they affect only [`Status::is_ok`].
    pub gaps: Vec<Gap>,
    /// All timelines, oldest first.
    pub timelines: Vec<Timeline>,
    /// The number of bytes that were checked, after decompression.
    pub bytes: u64,
    /// An [`Error::Damaged`] for each missing or corrupt object.
    pub problems: Vec<Error>,
    /// Whether a restore point is that of an encrypted log. [`keys`](crate::keys) lists the keys
    /// that it needs; `verify` does not check them.
    pub is_encrypted: bool,
}

impl Status {
    /// The timeline of the log that is in production. `None` if two logs both appear to be, until
    /// [`promote`](crate::promote) chooses one.
    #[must_use]
    pub fn current(&self) -> Option<&Timeline> {
        self.timelines.iter().find(|timeline| timeline.role == Role::Current)
    }

    /// Whether no object is missing, there is no [`Gap`], and it is clear which timeline is in
    /// production.
    #[must_use]
    pub fn is_ok(&self) -> bool {
        self.damaged == 0 && self.gaps.is_empty() && self.current().is_some()
    }
}

impl Report {
    /// Whether every restore point can be restored. There may still be gaps between them: see
    /// [`Report::gaps`].
    #[must_use]
    pub fn is_ok(&self) -> bool {
        self.problems.is_empty()
    }
}

/// Reports what can be restored, from listings and manifests. It finds missing parts, but only
/// [`verify`] finds corrupt ones.
///
/// # Errors
/// [`Error::NoMoment`] if the archive is empty; [`Error::Damaged`] if no restore point can be
/// restored; [`Error::Store`]; [`Error::NewerLayout`].
pub fn status(store: &dyn Store) -> Result<Status> {
    let (survey, parts) = Survey::settled(Client::new(store), |catalog, parts| {
        let covered = parts.iter().map(|(key, _)| (key.to_owned(), parts.covered(key))).collect();
        Survey::of(catalog, &covered, Reading::OnePerFileSet, BTreeMap::new())
    })?;
    let restorable = survey.restorable();
    let (Some(first), Some(last)) = (restorable.first(), restorable.last()) else {
        return Err(survey.problems.values().next().cloned().unwrap_or(Error::NoMoment));
    };
    let contents = survey.catalog.manifest(last)?.contents;
    let parts = || parts.iter().flat_map(|(_, parts)| parts);
    Ok(Status {
        log: contents.superblock.uuid,
        owner: contents.superblock.owner,
        first: first.summary(),
        last: last.summary(),
        until: last.until().to_time(),
        ranges: survey.mainline_ranges(),
        gaps: survey.gaps()?,
        timelines: survey.timelines(),
        moments: survey.health.len(),
        damaged: survey
            .health
            .iter()
            .filter(|health| !health.has_own_files || !health.has_link_files)
            .count(),
        bytes: parts().fold(0, |sum, part| sum.saturating_add(part.stored)),
        objects: parts().count(),
        snapshots: contents.side_files.len(),
        last_bytes: contents.current().fold(0, |sum, file| sum.saturating_add(file.len)),
    })
}

/// Reads every object that a restore point needs, and checks it against its checksum. `progress` is
/// called as data arrives.
///
/// # Errors
/// [`Error::NoMoment`] if the archive is empty; [`Error::Store`], which says nothing about the
/// archive's integrity; [`Error::NewerLayout`].
pub fn verify(store: &dyn Store, mut progress: impl FnMut(Progress)) -> Result<Report> {
    let mut intact = BTreeMap::new();
    let mut is_encrypted = false;
    let (survey, _) = Survey::settled(Client::new(store), |catalog, parts| {
        let needed = needed_lengths(&catalog, |superblock| is_encrypted |= superblock.codec == Some(CODEC))?;
        let mut usable = parts.clone();
        let mut damaged = Vec::new();
        let mut read = Progress { done: 0, total: 0 };
        // Each round finds the parts that stand in for the damaged ones of the round before.
        loop {
            let queue = unread_parts(&usable, &needed, &intact);
            if queue.is_empty() {
                break;
            }
            read.total = queue.iter().fold(read.total, |sum, (_, part)| sum.saturating_add(part.len()));
            let mut rest = queue.as_slice();
            while !rest.is_empty() {
                let (batch, later) = rest.split_at(batch_len(rest, DEFAULT_MEMORY).min(64));
                rest = later;
                let client = catalog.client();
                let results =
                    client.map(batch, |(key, part)| tolerate_damage(part.read(client, key).map(drop)))?;
                for ((key, part), result) in batch.iter().copied().zip(results) {
                    read.done = read.done.saturating_add(part.len());
                    match result {
                        Ok(()) => drop(intact.insert(part.name(key), part.len())),
                        Err(e) => {
                            usable.remove(key, part);
                            damaged.push((key, part, e));
                        }
                    }
                }
                progress(read);
            }
        }
        let covered: BTreeMap<String, u64> =
            needed.keys().map(|key| (key.clone(), usable.covered(key))).collect();
        // A damaged part that has been replaced is no problem. It stays if it cannot be deleted.
        damaged.retain(|(key, part, _)| {
            covered.get(*key).copied() < needed.get(*key).map(|len| part.to.min(*len))
        });
        let problems =
            damaged.into_iter().map(|(key, part, e)| (format!("{key}/{}", part.from), e)).collect();
        Survey::of(catalog, &covered, Reading::Every, problems)
    })?;
    let points = survey.catalog.points().iter().zip(&survey.health);
    Ok(Report {
        moments: survey.health.len(),
        lost: points.filter(|(_, health)| !health.has_own_files).map(|(point, _)| point.summary()).collect(),
        last: survey.restorable().last().map(|point| point.summary()),
        ranges: survey.mainline_ranges(),
        gaps: survey.gaps()?,
        timelines: survey.timelines(),
        bytes: intact.values().sum(),
        problems: survey.problems.into_values().collect(),
        is_encrypted,
    })
}

/// The length of each file that some restore would read. `inspect` sees the superblocks.
fn needed_lengths(
    catalog: &Catalog<'_>,
    mut inspect: impl FnMut(&Superblock),
) -> Result<BTreeMap<String, u64>> {
    let mut needed: BTreeMap<String, u64> = BTreeMap::new();
    catalog.visit(catalog.points(), Reading::OnePerFileSet, |_, manifest| {
        let Ok(manifest) = manifest else { return };
        inspect(&manifest.contents.superblock);
        for file in manifest.contents.all() {
            let len = needed.entry(file.key.clone()).or_default();
            *len = file.stored_len().max(*len);
        }
    })?;
    Ok(needed)
}

/// The parts that a restore would read, except those that are known to be `intact`.
fn unread_parts<'a>(
    parts: &Parts,
    needed: &'a BTreeMap<String, u64>,
    intact: &BTreeMap<String, u64>,
) -> Vec<(&'a str, Part)> {
    let mut unread = Vec::new();
    for (key, len) in needed {
        let chain = parts
            .chain(key)
            .into_iter()
            .filter(|part| part.from < *len && !intact.contains_key(&part.name(key)));
        unread.extend(chain.map(|part| (key.as_str(), part)));
    }
    unread
}

/// The condition of one restore point.
#[derive(Clone, Copy, Debug)]
struct Health {
    has_own_files: bool,
    has_link_files: bool,
    link: Link,
}

/// The condition of all restore points.
struct Survey<'a> {
    catalog: Catalog<'a>,
    succession: Succession,
    /// The condition of each restore point, in the catalog's order.
    health: Vec<Health>,
    /// The errors for missing or corrupt objects, keyed by object.
    problems: BTreeMap<String, Error>,
}

impl<'a> Survey<'a> {
    /// Runs `survey` on fresh listings until it finds no problems, or the same ones twice in a row,
    /// but at most four times. A running archiver merges and expires objects, which looks like
    /// corruption to a reader that listed them earlier.
    fn settled(
        client: Client<'a>,
        mut survey: impl FnMut(Catalog<'a>, &Parts) -> Result<Survey<'a>>,
    ) -> Result<(Survey<'a>, Parts)> {
        let mut earlier = Vec::new();
        let mut attempts = 0;
        loop {
            let catalog = Catalog::load(client)?;
            if catalog.points().is_empty() {
                return Err(Error::NoMoment);
            }
            let parts = Parts::list_all(client)?;
            let found = survey(catalog, &parts)?;
            attempts += 1;
            if found.problems.is_empty() || found.problems.keys().eq(&earlier) || attempts == 4 {
                return Ok((found, parts));
            }
            earlier = found.problems.into_keys().collect();
        }
    }

    /// Determines the condition of each restore point in `catalog`. `covered` has the usable length
    /// of each file; `problems` has the corrupt parts.
    fn of(
        catalog: Catalog<'a>,
        covered: &BTreeMap<String, u64>,
        reading: Reading,
        mut problems: BTreeMap<String, Error>,
    ) -> Result<Survey<'a>> {
        let lost = Health { has_own_files: false, has_link_files: false, link: Link::Gap };
        let mut health = vec![lost; catalog.points().len()];
        catalog.visit(catalog.points(), reading, |points, manifest| {
            let manifest = match manifest {
                Ok(manifest) => manifest,
                // Many restore points share a snapshot list, whose damage is one problem.
                Err(e) if e.is_incomplete() => return drop(problems.insert(e.to_string(), e)),
                Err(e) => return problems.extend(points.first().map(|point| (point.name(), e))),
            };
            let mut shortfall = |file: &FileRef| {
                let lacking = file.stored_len().saturating_sub(covered.get(&file.key).copied().unwrap_or(0));
                let prefix = format!("{}/", file.key);
                if lacking == 0 {
                    return 0;
                }
                if !problems.range(prefix.clone()..).next().is_some_and(|(name, _)| name.starts_with(&prefix))
                {
                    problems.insert(prefix, incomplete(&file.key));
                }
                lacking
            };
            let contents = &manifest.contents;
            let last = contents.segments.last();
            let others = contents.current().filter(|file| Some(*file) != last).map(&mut shortfall).max();
            let has_link_files = contents.earlier().map(&mut shortfall).max().unwrap_or(0) == 0;
            let lacking = last.map_or(0, shortfall);
            for point in points {
                // `manifest` is that of the last of `points`. The earlier ones need a shorter
                // prefix of the last segment.
                let spare = manifest.point.end.distance_from(point.end);
                let has_own_files = others.unwrap_or(0) == 0 && lacking <= spare.unwrap_or(0);
                let link = if point.is_exact() { point.link } else { manifest.point.link };
                if let Some(health) = health.get_mut(catalog.position(point)) {
                    *health = Health { has_own_files, has_link_files, link };
                }
            }
        })?;
        Ok(Survey { succession: Succession::of(&catalog), catalog, health, problems })
    }

    fn has(&self, point: &Point, test: impl FnOnce(&Health) -> bool) -> bool {
        self.health.get(self.catalog.position(point)).is_some_and(test)
    }

    /// The restore points that can be restored, on the timelines that are or were in production, in
    /// order.
    fn restorable(&self) -> Vec<&Point> {
        let mut points = restorable_times::points_of(&self.catalog, self.succession.mainline());
        points.retain(|point| self.has(point, |health| health.has_own_files));
        points
    }

    fn gaps(&self) -> Result<Vec<Gap>> {
        // An unreadable manifest is reported as damage, and says nothing about its link.
        let follows_gap = |point: &&Point| {
            point.link == Link::Gap
                || self.has(point, |health| health.has_own_files && health.link == Link::Gap)
        };
        let points = restorable_times::points_of(&self.catalog, self.succession.mainline());
        let mut gaps = Vec::new();
        for point in points.into_iter().filter(follows_gap) {
            if let Some(previous) = self.catalog.previous(point) {
                gaps.push(Gap::between(previous, point));
            } else if point.id.timeline > 1
                && let Ok(first) = tolerate_damage(self.catalog.stored_manifest(point))?
            {
                gaps.extend(Gap::before_timeline(&self.catalog, &first)?);
            }
        }
        Ok(gaps)
    }

    fn ranges(&self, spans: &[Span<'_>]) -> Vec<RangeInclusive<SystemTime>> {
        let is_restorable = |span: &&Span<'_>| {
            let successor = self.catalog.completion_of(span.point).filter(|next| {
                span.extent == Extent::Whole && self.has(next, |health| health.link == Link::Complete)
            });
            let needs_link = span.extent == Extent::CutAtSecond || successor.is_some();
            self.has(successor.unwrap_or(span.point), |health| {
                health.has_own_files
                    && (!needs_link || (health.has_link_files && health.link == Link::Complete))
            })
        };
        let mut ranges: Vec<(Seconds, Seconds)> = Vec::new();
        for span in spans.iter().filter(is_restorable) {
            match ranges.last_mut() {
                Some((_, to)) if to.next() == span.from => *to = span.to,
                _ => ranges.push((span.from, span.to)),
            }
        }
        ranges.into_iter().map(|(from, to)| from.to_time()..=to.to_time()).collect()
    }

    fn mainline_ranges(&self) -> Vec<RangeInclusive<SystemTime>> {
        self.ranges(&restorable_times::of_mainline(&self.catalog, &self.succession))
    }

    fn timelines(&self) -> Vec<Timeline> {
        let mainline = self.succession.mainline();
        let rivals = self.succession.rivals();
        let describe = |number: u32| {
            let role = match mainline.last() == Some(&number) {
                true if rivals.is_empty() => Role::Current,
                true => Role::Contested,
                false if rivals.contains(&number) => Role::Contested,
                false if mainline.contains(&number) => Role::Former,
                false => Role::Side,
            };
            let latest = self.catalog.latest(number)?;
            Some(Timeline {
                number,
                role,
                parent: self
                    .catalog
                    .lineage(number)
                    .parent
                    .map(|parent| (parent.point.timeline, parent.fork)),
                end: (latest.end, latest.until().to_time()),
                ranges: self.ranges(&restorable_times::of_timeline(&self.catalog, number)),
            })
        };
        self.catalog.timelines().into_iter().filter_map(describe).collect()
    }
}
