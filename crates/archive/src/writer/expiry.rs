//! Removes old restore points, and the objects that only they needed.
//!
//! Manifests are removed before parts, so a listed restore point never lacks its data. An archiver
//! expires other timelines only while its own is current beyond doubt.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use seawall::Wal;

use super::ages::Stopwatch;
use super::uploader::Uploader;
use crate::catalog::Catalog;
use crate::current_timeline::Succession;
use crate::error::{Error, Result, tolerate_damage};
use crate::layout::archived_file_names::{SEGMENTS, file_name};
use crate::layout::identity_and_claims::Claim;
use crate::layout::parts::Parts;
use crate::layout::restore_point::{Point, PointId};
use crate::local_archiver_state::{Outage, Record, State};
use crate::restorable_times::points_of;
use crate::store::Client;
use crate::time::Seconds;

/// Automatic expiry stops after this long, so that it does not delay archiving. The archiver's next
/// run resumes it.
const TIME_SLICE: Duration = Duration::from_secs(30);

/// The parameters of one pass of expiry over the archive.
#[derive(Clone, Copy)]
pub(super) struct Pass {
    pub(super) age: Duration,
    pub(super) is_explicit: bool,
    /// Look for unneeded parts even if no restore point has expired.
    pub(super) always_sweep: bool,
    /// The epoch of the archiver's current [`Claim`], if it has one.
    pub(super) epoch: Option<u64>,
}

#[derive(Default)]
pub(super) struct Expiry {
    /// For each file, the last restore point of each timeline that names it.
    users: BTreeMap<String, BTreeMap<u32, PointId>>,
    /// For each timeline, the last restore point that `users` reflects.
    indexed: BTreeMap<u32, PointId>,
    /// The clock's reading at the last pass that finished.
    finished_at: Option<Seconds>,
    is_unfinished: bool,
}

impl Expiry {
    /// Automatic expiry runs with the first run of a process, and then sixteen times per retention
    /// period, but at least hourly.
    pub(super) fn is_due(&self, now: Seconds, age: Duration) -> bool {
        let pause = (Seconds::from(age) / 16).min(Seconds::HOUR);
        self.is_unfinished || self.finished_at.is_none_or(|then| now.abs_diff(then) >= pause)
    }

    /// Returns the number of expired restore points.
    pub(super) fn run(
        &mut self,
        client: Client<'_>,
        wal: &Wal,
        uploader: &mut Uploader,
        pass: Pass,
    ) -> Result<usize> {
        let (catalog, now) = (Catalog::load(client)?, Seconds::from(wal.now()));
        let Some((own, record)) = own_timeline(&catalog, wal, pass)? else { return Ok(0) };
        let mut outage = record.map_or_else(Outage::default, |record| record.outage);
        let expired = expired(&catalog, own, pass, &mut outage, now);
        if let Some(record) =
            record.filter(|record| outage.elapsed > Seconds::ZERO && record.outage != outage)
        {
            State::of(&**wal.disk()).save(&Record { outage, ..record })?;
        }
        if !expired.is_empty() || pass.always_sweep || self.is_unfinished {
            self.is_unfinished = true;
            if !self.index(&catalog)? {
                return Ok(0);
            }
            let ids: BTreeSet<String> = expired.iter().map(|point| point.name()).collect();
            let retained: Vec<&Point> =
                catalog.points().iter().filter(|p| !ids.contains(&p.name())).collect();
            let mut remover =
                Remover { client, deadline: (!pass.is_explicit).then(|| Instant::now() + TIME_SLICE) };
            let is_replaced = |old: &&Point| {
                catalog.latest(old.id.timeline).is_none_or(|p| p.id != old.id || ids.contains(&p.name()))
            };
            let manifests = catalog.superseded().iter().filter(is_replaced).chain(expired.iter().copied());
            let first_epoch = retained.iter().map(|point| point.id.epoch).filter(|epoch| *epoch > 0).min();
            let claims = catalog.claims().iter().filter(|epoch| Some(**epoch) < first_epoch);
            let is_done = remover.remove(manifests.map(Point::name))?
                && self.sweep(
                    &catalog,
                    &retained,
                    &Orphans::new(&catalog, wal, own, pass)?,
                    uploader,
                    &mut remover,
                )?
                && remover.remove(claims.map(|epoch| Claim::name(*epoch)))?;
            self.is_unfinished = !is_done;
        }
        self.finished_at = Some(now);
        Ok(expired.len())
    }

    /// Reads the manifests that are new since the last pass. Returns `false` if one has been
    /// replaced by its writer in the meantime, which leaves its files unknown.
    fn index(&mut self, catalog: &Catalog<'_>) -> Result<bool> {
        for timeline in catalog.timelines() {
            let points = catalog.timeline(timeline);
            let new = points.partition_point(|point| Some(&point.id) < self.indexed.get(&timeline));
            let mut all_exist = true;
            catalog.visit(points.split_at(new).1, false, |_, manifest| match manifest {
                Ok(manifest) => {
                    for file in manifest.contents.all() {
                        let last =
                            self.users.entry(file.key.clone()).or_default().entry(timeline).or_default();
                        *last = manifest.point.id.max(*last);
                    }
                }
                Err(e) => all_exist &= !e.is_missing(),
            })?;
            if !all_exist {
                return Ok(false);
            }
            self.indexed.extend(points.last().map(|last| (timeline, last.id)));
        }
        Ok(true)
    }

    /// Removes the files that no retained restore point names.
    fn sweep(
        &mut self,
        catalog: &Catalog<'_>,
        retained: &[&Point],
        orphans: &Orphans,
        uploader: &mut Uploader,
        remover: &mut Remover<'_>,
    ) -> Result<bool> {
        let first: BTreeMap<u32, PointId> = retained.iter().rev().map(|p| (p.id.timeline, p.id)).collect();
        let is_needed = |users: &BTreeMap<u32, PointId>| {
            users.iter().any(|(timeline, last)| first.get(timeline).is_some_and(|first| last >= first))
        };
        for (key, parts) in Parts::list_all(catalog.client())?.iter() {
            let is_garbage = match self.users.get(key) {
                Some(users) => !is_needed(users),
                None => orphans.contains(key) && !uploader.is_live(key),
            };
            if is_garbage {
                uploader.forget(key);
                if !remover.remove(parts.iter().map(|part| part.name(key)))? {
                    return Ok(false);
                }
            }
        }
        self.users.retain(|_, users| is_needed(users));
        Ok(true)
    }
}

/// The timeline on whose behalf this log may expire restore points, if any.
fn own_timeline(catalog: &Catalog<'_>, wal: &Wal, pass: Pass) -> Result<Option<(u32, Option<Record>)>> {
    let Some(identity) = catalog.identity() else { return Ok(None) };
    if identity.log != wal.uuid().to_string() {
        return Err(Error::OtherLog { archived: identity.log, log: wal.uuid().to_string() });
    }
    if !catalog.has_sentinels() && !catalog.predates_claims() {
        return Ok(None);
    }
    let state = State::of(&**wal.disk());
    let directory = state.directory_id()?;
    Ok(match state.record(identity.archive)?.filter(|record| record.directory == directory) {
        Some(record) => Some((record.timeline, Some(record))),
        None if pass.is_explicit || (catalog.predates_claims() && state.origin()?.is_none()) => {
            Some((Succession::of(catalog).current()?, None))
        }
        None => None,
    })
}

/// The restore points to remove, in the order of removal.
fn expired<'a>(
    catalog: &'a Catalog<'_>,
    own: u32,
    pass: Pass,
    outage: &mut Outage,
    now: Seconds,
) -> Vec<&'a Point> {
    let succession = Succession::of(catalog);
    let is_current = succession.current().is_ok_and(|current| current == own);
    let timelines = if is_current { succession.mainline() } else { &[own][..] };
    let points = points_of(catalog, timelines);
    let stopwatch = Stopwatch::new(
        &points,
        if pass.is_explicit { super::ages::EXPLICIT } else { super::retention_clock::AUTOMATIC },
    );
    // The newest of the old restore points stays: it holds the state at the start of the retention
    // period.
    let newest = stopwatch.newest_expired(&points, outage, now, pass.age.into());
    let Some(first_kept) = newest.and_then(|at| points.get(at)) else { return Vec::new() };
    let sides =
        catalog.timelines().into_iter().filter(|timeline| is_current && !timelines.contains(timeline));
    let (old_sides, live_sides): (Vec<u32>, Vec<u32>) =
        sides.partition(|side| catalog.latest(*side).is_some_and(|latest| latest.until() < first_kept.time));
    // A timeline is known to be a side branch only from the latest manifest of the timeline that
    // saw it begin. Keep the latest manifests while any side branch remains.
    let is_evidence =
        |point: &Point| !live_sides.is_empty() && catalog.latest(point.id.timeline) == Some(point);
    let earlier = catalog.points().iter().take(catalog.position(first_kept));
    let earlier = earlier.filter(|point| timelines.contains(&point.id.timeline) && !is_evidence(point));
    old_sides.iter().flat_map(|side| catalog.timeline(*side)).chain(earlier).collect()
}

/// Recognizes files that no manifest names and that no running archiver is about to name. A failed
/// run or an interrupted expiry leaves such files.
struct Orphans {
    /// Segments with an earlier file name than this are orphans if no manifest names them.
    first_segment: Option<String>,
    includes_snapshots: bool,
}

impl Orphans {
    fn new(catalog: &Catalog<'_>, wal: &Wal, own: u32, pass: Pass) -> Result<Orphans> {
        let last_claim = catalog.claims().last().copied();
        let claim =
            last_claim.map(|epoch| tolerate_damage(Claim::read(catalog.client(), epoch))).transpose()?;
        let is_stopped =
            |timeline: &u32| *timeline == own || catalog.latest(*timeline).is_some_and(Point::has_stopped);
        let is_alone = catalog.has_sentinels()
            && catalog.timelines().iter().all(is_stopped)
            && claim.is_some_and(|claim| claim.is_ok_and(|claim| claim.timeline == own));
        let is_writer = is_alone && pass.epoch.is_some() && pass.epoch == last_claim;
        // Another archiver of this log may be uploading anything newer than the latest restore
        // point.
        let archived = catalog.head(own).and_then(|head| head.contents.segments.first());
        let oldest =
            wal.segments().first().map(|info| seawall::format::segment::file_name(info.id, info.first_lsn));
        let first_segment = if is_writer { oldest } else { archived.map(|file| file.name().to_owned()) };
        Ok(Orphans { first_segment: first_segment.filter(|_| is_alone), includes_snapshots: is_writer })
    }

    fn contains(&self, key: &str) -> bool {
        match key.starts_with(SEGMENTS) {
            true => self.first_segment.as_deref().is_some_and(|first| file_name(key) < first),
            false => self.includes_snapshots,
        }
    }
}

struct Remover<'a> {
    client: Client<'a>,
    deadline: Option<Instant>,
}

impl Remover<'_> {
    /// Removes the named objects. Returns `false` if it stopped because the deadline had passed.
    fn remove(&mut self, names: impl Iterator<Item = String>) -> Result<bool> {
        for name in names {
            self.client.remove(&name)?;
            if self.deadline.is_some_and(|deadline| deadline < Instant::now()) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
