//! Attaches an archiver to an archive: checks the identities of the archive and the log, chooses a
//! timeline, and claims it.

use std::io;

use seawall::{Capture, Wal};

use super::continuity::Previous;
use super::holds::Holds;
use super::log_records::{Files, LogRecords};
use super::session::Session;
use crate::catalog::Catalog;
use crate::error::{Error, Result, tolerate_damage};
use crate::layout::identity_and_claims::{Claim, IDENTITY, Identity};
use crate::layout::manifest::{Lineage, Manifest, Parent};
use crate::layout::restore_point::PointId;
use crate::local_archiver_state::{Outage, Record, hash_location};
use crate::store::Client;
use crate::time::Seconds;

/// The archiver's expectations of the store, from its own earlier runs and its configuration.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Expectation {
    /// The archive that this archiver has already written to.
    pub(super) archive: Option<u128>,
    /// An empty store may get a new archive, even where the log had one.
    pub(super) may_start_anew: bool,
}

/// The restore points that the log may be continuing.
struct Candidates {
    /// The timeline that was last written from this log directory, if the log may continue it.
    own: Option<u32>,
    /// The last restore point that was written from this log directory, or from the one it was
    /// copied from.
    last: Option<Manifest>,
    origin: Option<Manifest>,
    /// Another copy of the log has written to the timeline that this directory recorded.
    is_split: bool,
    /// That timeline continues under an unrecorded claim. It is this log's if the log continues its
    /// last restore point, and another copy's otherwise.
    is_unrecorded: bool,
}

/// How the log continues its archive.
struct Choice {
    /// The timeline to continue, if any.
    own: Option<u32>,
    previous: Option<Previous>,
    /// Where the log branched off, in case its timeline has no restore point yet.
    parent: Option<Parent>,
    is_split: bool,
}

/// Starts a session on a newly claimed timeline. `holds` has the [`Capture`] (the log's state) that
/// this run archives. It must have been taken after `catalog` was listed, in the second `now`.
pub(super) fn attach(
    catalog: &Catalog<'_>,
    wal: &Wal,
    records: &LogRecords,
    holds: &Holds,
    expectation: Expectation,
    now: Seconds,
) -> Result<Session> {
    let client = catalog.client();
    let location = hash_location(client.location().as_deref());
    let archive = establish_identity(catalog, wal, records, expectation, location)?;
    let files = records.files()?;
    let record = files.record(archive);
    let candidates = Candidates::find(catalog, &files, archive)?;
    let Choice { own, previous, parent, is_split } =
        holds.with_capture(|capture| candidates.choose(capture))?;

    let (last_epoch, newest) = last_claim(catalog, record)?;
    let timeline = own.unwrap_or(newest.saturating_add(1));
    let outage = record.map_or_else(Outage::default, |record| record.outage);
    let record =
        Record { archive, location, directory: files.directory, timeline, epoch: last_epoch + 1, outage };
    let epoch = claim(client, records, record, newest.max(timeline))?;

    let head = catalog.head(timeline);
    let lineage =
        head.map_or(Lineage { started: now, parent, is_split, ..Lineage::default() }, |h| h.lineage);
    let stale = catalog.superseded().iter().filter(|point| point.id.timeline == timeline);
    let mut session = Session::new(archive, PointId { timeline, epoch, run: 0 }, lineage, previous, now);
    session.promised_age = catalog.promised_age(timeline);
    session.discard_later(stale.map(|point| point.name()));
    let is_alive =
        head.is_some_and(|head| !head.point.has_stopped() && now <= head.point.until() + head.point.lease);
    session.observe(newest, is_alive);
    // A restored or copied log has records from before its own timeline began. The log that was in
    // production at those times may have held more.
    if files.origin.is_some() || catalog.timelines().iter().any(|other| *other != timeline) {
        session.distrust_unlinked_times();
    }
    Ok(session)
}

/// Claims the timeline of `record`, and records that. Returns the epoch of the claim.
fn claim(client: Client<'_>, records: &LogRecords, mut record: Record, newest: u32) -> Result<u64> {
    let mut claim = Claim { timeline: record.timeline, newest, is_unrecorded: false };
    let create = |claim: Claim, epoch: u64| match claim.create(client, epoch)? {
        true => Ok(()),
        false => Err(Error::Fenced { timeline: claim.timeline }),
    };
    create(claim, record.epoch)?;
    // After a restart, an epoch that the log has not recorded would look like that of another copy.
    // So while the log's disk fails, a second claim says whose it is.
    let is_recorded = records.persist(&record);
    if !is_recorded {
        claim.is_unrecorded = true;
        record.epoch += 1;
        create(claim, record.epoch)?;
    }
    records.remember(record);
    Ok(record.epoch)
}

/// Returns the archive's id. Creates the sentinels if they are missing.
fn establish_identity(
    catalog: &Catalog<'_>,
    wal: &Wal,
    records: &LogRecords,
    expected: Expectation,
    location: u64,
) -> Result<u128> {
    let client = catalog.client();
    let log = wal.uuid().to_string();
    let found = catalog.identity();
    if let Some(Identity { log: archived, .. }) = found.clone().filter(|found| found.log != log) {
        return Err(Error::OtherLog { archived, log });
    }
    let here =
        records.files()?.records.into_iter().find(|record| location != 0 && record.location == location);
    let known = expected.archive.or(here.map(|record| record.archive));
    let is_empty = found.is_none() && catalog.points().is_empty() && catalog.claims().is_empty();
    let identity = match (found.filter(|found| found.archive != 0), known) {
        (Some(found), _) => found,
        (None, Some(archive)) if !is_empty => Identity { archive, log },
        (None, Some(archive)) if !expected.may_start_anew => {
            return Err(Error::ArchiveMissing { record: records.path_of(archive) });
        }
        (None, _) => Identity::new(log),
    };
    if catalog.stored_identity().is_none() {
        if tolerate_damage(Identity::read(client))?.is_err_and(|e| !e.is_missing()) {
            client.put(IDENTITY, &identity.encode())?;
        } else if !client.put_if_absent(IDENTITY, &identity.encode())? {
            let why = io::Error::other("another archiver is creating an archive here");
            return Err(Error::store("write", IDENTITY)(why));
        }
    }
    catalog.create_guard()?;
    Ok(identity.archive)
}

/// The highest epoch and the highest timeline in use. Claims that the listing does not show yet are
/// found by reading the claims of successive epochs until one is missing.
fn last_claim(catalog: &Catalog<'_>, record: Option<Record>) -> Result<(u64, u32)> {
    let ids = catalog.points().iter().map(|point| (point.id.epoch, point.id.timeline));
    let listed = catalog.claims().last().map(|epoch| (*epoch, 0));
    let known = ids.chain(record.map(|record| (record.epoch, record.timeline))).chain(listed);
    let (mut epoch, mut newest) = known.fold((0, 0), |all, one| (one.0.max(all.0), one.1.max(all.1)));
    newest = newest.max(catalog.highest_named_timeline());
    let mut probe = epoch.max(1);
    loop {
        match tolerate_damage(Claim::read(catalog.client(), probe))? {
            Err(e) if e.is_missing() && probe > epoch => return Ok((epoch, newest)),
            // The probing would never end in a store that cannot read any claim.
            Err(e) if e.is_unreadable() && probe > epoch => return Err(e),
            claim => newest = claim.map_or(newest, |claim| claim.newest.max(newest)),
        }
        epoch = probe;
        probe += 1;
    }
}

impl Candidates {
    fn find(catalog: &Catalog<'_>, files: &Files, archive: u128) -> Result<Candidates> {
        let record = files.record(archive);
        let is_of_this_archive =
            |origin: &Manifest| origin.archive == archive || catalog.predates_identity(origin);
        let origin = files.origin.as_deref().cloned().filter(is_of_this_archive);
        // No log has a [`Record`] of an archive without claims, so the first one to continue it
        // inherits its timeline.
        let inherits = catalog.begins_unclaimed() && origin.is_none() && catalog.predates_claims();
        let Some((timeline, epoch)) = record.map(|r| (r.timeline, r.epoch)).or(inherits.then_some((1, 0)))
        else {
            return Ok(Candidates { own: None, last: None, origin, is_split: false, is_unrecorded: false });
        };
        let is_copy = record.is_some_and(|record| record.directory != files.directory);
        let later_epoch =
            catalog.latest(timeline).map(|latest| latest.id.epoch).filter(|later| *later > epoch);
        let claim =
            later_epoch.map(|later| tolerate_damage(Claim::read(catalog.client(), later))).transpose()?;
        let is_unrecorded =
            !is_copy && claim.is_some_and(|claim| claim.is_ok_and(|claim| claim.is_unrecorded));
        let has_intruder = later_epoch.is_some() && !is_unrecorded;
        let last = match catalog.timeline(timeline).iter().rfind(|point| point.id.epoch <= epoch) {
            Some(point) if has_intruder => tolerate_damage(catalog.manifest(point))?.ok(),
            _ => catalog.head(timeline).filter(|_| !has_intruder).cloned(),
        };
        let own = (!is_copy && !has_intruder).then_some(timeline);
        Ok(Candidates { own, last, origin, is_split: has_intruder && !is_copy, is_unrecorded })
    }

    fn choose(self, capture: &Capture) -> Result<Choice> {
        let own = self.own;
        let has_last = self.last.is_some();
        let continued = |manifest: Option<Manifest>| {
            manifest.map_or(Ok(None), |manifest| Previous::if_continued(manifest, capture))
        };
        if let Some(previous) = continued(self.last)? {
            let parent =
                Parent { point: previous.manifest.point.id, fork: previous.base, end: previous.base };
            return Ok(Choice {
                own,
                previous: Some(previous),
                parent: Some(parent),
                is_split: self.is_split,
            });
        }
        let origin = continued(self.origin)?;
        let parent = origin.as_ref().and_then(|origin| origin.manifest.lineage.parent);
        let is_split = self.is_split || (self.is_unrecorded && has_last);
        Ok(Choice { own: own.filter(|_| !has_last), previous: origin, parent, is_split })
    }
}
