//! An archiver's claim on a timeline, and the manifests that it commits under that claim.
//!
//! Nothing here is trusted for longer than one run. Each run reads back the identity and the latest
//! manifest, and lists the claims. If anything has changed, the archiver attaches again.

use seawall::Lsn;

use super::continuity::{Linked, Previous};
use super::uploader::Uploader;
use crate::catalog::Catalog;
use crate::error::{Error, Result, tolerate_damage};
use crate::gap::Gap;
use crate::layout::batch_boundaries::BatchBoundaries;
use crate::layout::identity_and_claims::{Claim, Identity, MAX_SESSION};
use crate::layout::manifest::{Contents, Lineage, Manifest};
use crate::layout::restore_point::{Link, Point, PointId};
use crate::layout::retention::Retention;
use crate::layout::sighting::Sighting;
use crate::store::Client;
use crate::time::{Millis, Seconds};

pub(super) struct Session {
    archive: u128,
    /// The id that was last used for a manifest.
    id: PointId,
    attached_at: Seconds,
    /// The highest epoch whose [`Claim`] the last run has examined.
    last_claim: u64,
    lineage: Lineage,
    unrecorded: Vec<Sighting>,
    previous: Option<Previous>,
    /// Whether this session wrote `previous`, and has not since attempted to write a manifest that
    /// may have reached the store.
    is_settled: bool,
    trusts_unlinked_times: bool,
    /// The [`Retention`] that the store has for this timeline.
    pub(super) promised_age: Option<Seconds>,
    /// The names of manifests that a heartbeat (see [`Session::commit`]) has replaced. They are
    /// removed one run later, so that a concurrent listing always shows at least one version of the
    /// restore point.
    stale: Vec<String>,
}

/// The input for a manifest: a state of the log whose file data is already in the store.
pub(super) struct Draft {
    pub(super) contents: Contents,
    pub(super) linked: Linked,
    pub(super) batches: Option<BatchBoundaries>,
    pub(super) end: Lsn,
    pub(super) now_ms: Millis,
    pub(super) lease: Seconds,
    pub(super) is_raft: bool,
}

impl Session {
    pub(super) fn new(
        archive: u128,
        id: PointId,
        lineage: Lineage,
        previous: Option<Previous>,
        now: Seconds,
    ) -> Self {
        Session {
            archive,
            id,
            attached_at: now,
            last_claim: id.epoch,
            lineage,
            unrecorded: Vec::new(),
            previous,
            is_settled: false,
            trusts_unlinked_times: true,
            promised_age: None,
            stale: Vec::new(),
        }
    }

    pub(super) fn archive(&self) -> u128 {
        self.archive
    }

    pub(super) fn id(&self) -> PointId {
        self.id
    }

    pub(super) fn previous(&self) -> Option<&Previous> {
        self.previous.as_ref()
    }

    pub(super) fn discard_later(&mut self, names: impl Iterator<Item = String>) {
        self.stale.extend(names);
    }

    /// Disallows restores by time to the states before this session's first restore point, if that
    /// has no predecessor.
    pub(super) fn distrust_unlinked_times(&mut self) {
        self.trusts_unlinked_times = false;
    }

    /// Records that timelines up to `newest` exist, and whether this writer held its lease when it
    /// found out.
    pub(super) fn observe(&mut self, newest: u32, is_alive: bool) {
        let Lineage { seen_while_alive, seen_on_return, .. } = &mut self.lineage;
        let witness = self.id.timeline;
        let known = witness.max(*seen_while_alive).max(*seen_on_return);
        if newest > known {
            *(if is_alive { seen_while_alive } else { seen_on_return }) = newest;
            self.unrecorded.push(Sighting { witness, first: known + 1, last: newest, is_alive });
        }
    }

    /// Must precede the manifest whose marks cover the sightings.
    fn record_sightings(&mut self, client: Client<'_>) -> Result<()> {
        while let Some(sighting) = self.unrecorded.last() {
            sighting.write(client)?;
            self.unrecorded.pop();
        }
        Ok(())
    }

    /// Records this timeline's retention, so that no other log expires its restore points sooner.
    pub(super) fn promise(&mut self, client: Client<'_>, age: Seconds) -> Result<()> {
        if self.promised_age != Some(age) {
            Retention { timeline: self.id.timeline, epoch: self.id.epoch, age }.write(client)?;
            self.promised_age = Some(age);
        }
        Ok(())
    }

    fn own_head(&self) -> Option<&Manifest> {
        let manifest = self.previous.as_ref().map(|previous| &previous.manifest);
        manifest.filter(|m| {
            (m.point.id.timeline, m.point.id.epoch) == (self.id.timeline, self.id.epoch) && m.point.id.run > 0
        })
    }

    /// Whether the store still holds this archive.
    pub(super) fn has_identity(&self, client: Client<'_>) -> Result<bool> {
        let found = tolerate_damage(Identity::read(client))?;
        // An unreadable identity shows that the volume is mounted. `attach` has tried to replace
        // it.
        match found {
            Ok(identity) => Ok(identity.archive == self.archive),
            Err(e) => Ok(e.is_unreadable()),
        }
    }

    /// Whether the session can be used for another run.
    pub(super) fn is_valid(&mut self, client: Client<'_>, now: Seconds) -> Result<bool> {
        if now.abs_diff(self.attached_at) > MAX_SESSION || !self.has_identity(client)? {
            return Ok(false);
        }
        if let Some(Manifest { point, .. }) = self.own_head() {
            let stored = client.read(&point.name(), |bytes| Manifest::decode(point, &bytes));
            if tolerate_damage(stored)?.is_err() {
                return Ok(false);
            }
        }
        // The store may have lost a claim, and another archiver may have used its epoch again. So
        // each run reads all later claims, of which a session meets only an hour's worth.
        let listed = Claim::list(client)?;
        self.last_claim = self.id.epoch;
        if !self.holds_claim(client, now)? {
            return Ok(false);
        }
        // A missing claim may have been one on this timeline. Only the whole catalog can tell.
        if listed.iter().any(|epoch| *epoch > self.last_claim) {
            return Ok(false);
        }
        if listed.contains(&self.id.epoch) {
            return Ok(true);
        }
        // Without this session's claim, other archivers cannot notice it. The listing may be wrong.
        Ok(!tolerate_damage(Claim::read(client, self.id.epoch))?.is_err_and(|e| e.is_missing()))
    }

    /// Reads the claims on timelines that other archivers have made since the last call. Returns
    /// `false` if one is for this timeline.
    fn holds_claim(&mut self, client: Client<'_>, now: Seconds) -> Result<bool> {
        loop {
            match tolerate_damage(Claim::read(client, self.last_claim + 1))? {
                Ok(claim) if claim.timeline != self.id.timeline => {
                    let is_alive =
                        self.own_head().is_none_or(|head| now <= head.point.until() + head.point.lease);
                    self.observe(claim.newest, is_alive);
                    self.last_claim += 1;
                }
                claim => return Ok(claim.is_err_and(|e| e.is_missing())),
            }
        }
    }

    /// Writes the manifest of a new restore point, or, if the log is unchanged, a *heartbeat*: the
    /// previous manifest with a later `until`. Returns the gap before a new restore point, if any.
    pub(super) fn commit(
        &mut self,
        client: Client<'_>,
        uploader: &mut Uploader,
        mut draft: Draft,
    ) -> Result<Option<Gap>> {
        if !self.holds_claim(client, draft.now_ms.to_seconds())? {
            return Err(Error::Fenced { timeline: self.id.timeline });
        }
        self.record_sightings(client)?;
        // Without the right to delete they pile up, so one refusal ends the attempt.
        for name in self.stale.drain(..) {
            if !client.discard(&name) {
                break;
            }
        }
        let unchanged = self.own_head().filter(|head| {
            self.is_settled
                && (head.point.end, head.lineage) == (draft.end, self.lineage)
                && head.point.until_ms <= draft.now_ms
                && head.contents.current().eq(draft.contents.current())
                && head.contents.superblock.checkpoint == draft.contents.superblock.checkpoint
        });
        let (manifest, replaced) = match unchanged {
            Some(head) if head.point.until_ms == draft.now_ms => return Ok(None),
            Some(head) => {
                let point = Point { until_ms: draft.now_ms, lease: draft.lease, ..head.point };
                (Manifest { point, ..head.clone() }, Some(head.point.name()))
            }
            None => {
                draft.contents.snapshot_list = uploader.extend_snapshot_list(client, &draft.contents)?;
                let batches = draft.batches.take();
                let manifest = self.next_manifest(draft);
                batches.map_or(Ok(()), |batches| batches.write(client, manifest.point.id))?;
                (manifest, None)
            }
        };
        let gap = if replaced.is_none() { self.gap_before(client, &manifest)? } else { None };
        // If the put fails, the manifest may have arrived all the same.
        self.is_settled = false;
        client.put(&manifest.point.name(), &manifest.encode())?;
        self.is_settled = true;
        self.stale.extend(replaced);
        self.previous = Some(Previous { base: manifest.point.end, manifest });
        Ok(gap)
    }

    fn gap_before(&self, client: Client<'_>, next: &Manifest) -> Result<Option<Gap>> {
        if next.point.link != Link::Gap {
            return Ok(None);
        }
        match &self.previous {
            Some(previous) if !previous.is_origin() => {
                Ok(Some(Gap::between(&previous.manifest.point, &next.point)))
            }
            _ if self.id.timeline > 1 => Gap::before_timeline(&Catalog::load(client)?, next),
            _ => Ok(None),
        }
    }

    fn next_manifest(&mut self, draft: Draft) -> Manifest {
        let Draft {
            contents,
            linked: Linked { link, first_write, tail, .. },
            end,
            now_ms,
            lease,
            is_raft,
            ..
        } = draft;
        self.id.run += 1;
        let point = Point {
            id: self.id,
            base: self.previous.as_ref().map_or(Lsn::ZERO, |previous| previous.base),
            end,
            link,
            first_write: first_write.filter(|_| self.previous.is_some() || self.trusts_unlinked_times),
            time: now_ms.to_seconds(),
            until_ms: now_ms,
            lease,
            file_set: contents.file_set(end),
            translation: Default::default(),
        };
        Manifest {
            point,
            archive: self.archive,
            is_raft: Some(is_raft),
            lineage: self.lineage,
            tail,
            contents,
        }
    }

    /// Ends this archiver's lease (the time for which it counts as alive), so that a restored log
    /// can take over without waiting for it.
    pub(super) fn release(&self, client: Client<'_>) -> Result<()> {
        let Some(head) = self.own_head().filter(|_| self.is_settled) else { return Ok(()) };
        // Expiry may have removed the restore point and its files since the last run.
        if client.get(&head.point.name())?.is_none() {
            return Ok(());
        }
        // A timeline that began since the last run may be a trial restore. It must not become
        // current just because this archiver stops afterwards.
        let mut newest = self.lineage.seen_while_alive.max(self.lineage.seen_on_return);
        for epoch in self.last_claim + 1.. {
            match Claim::read(client, epoch) {
                Err(e) if e.is_missing() => break,
                claim => newest = claim?.newest,
            }
        }
        let Lineage { seen_while_alive, seen_on_return, .. } = head.lineage;
        if newest <= self.id.timeline.max(seen_while_alive).max(seen_on_return)
            && self.has_identity(client)?
        {
            let released = Manifest { point: Point { lease: Seconds::ZERO, ..head.point }, ..head.clone() };
            client.put(&released.point.name(), &released.encode())?;
        }
        Ok(())
    }
}
