//! The properties that a history must have.

use std::collections::BTreeSet;
use std::sync::Arc;

use seawall::io::sim::SimDisk;
use seawall_archive::{Archiver, Error, Moment, Plan, Role, Saved, Timeline, promote, status, verify};

use super::machine::{SEGMENT_SIZE, options};
use super::{Action, DAY, Operations, Written};
use crate::store::POINTS;
use crate::world::{Outcome, id_of};

impl Operations<'_> {
    fn is_store_healthy(&self) -> bool {
        let volume = self.store.volume();
        !volume.is_down && volume.fault.is_none()
    }

    fn stored_points(&self) -> BTreeSet<String> {
        self.store.volume().objects.keys().filter_map(|name| name.strip_prefix(POINTS)).map(id_of).collect()
    }

    /// Runs the archiver. The result is `None` if the run failed, and had reason to.
    fn run_archiver(&mut self, machine: usize) -> Outcome<Option<Saved>> {
        let must_succeed = self.is_store_healthy();
        let mut result = self.machines[machine].archiver.as_mut().unwrap().save();
        if self.machines[machine].has_corrupt_record && matches!(result, Err(Error::Log(_))) {
            // The run that finds the corruption reports it.
            result = self.machines[machine].archiver.as_mut().unwrap().save();
        }
        self.check_removals(machine)?;
        let saved = match result {
            Ok(saved) => saved,
            Err(Error::Store { op: "remove", .. }) if self.store.volume().denies_deletes => return Ok(None),
            Err(e) if must_succeed => return Err(format!("a run fails although the store works: {e}")),
            Err(_) => return self.check_backlog(machine).map(|()| None),
        };
        self.count("successful run");
        let may_fork = self.has_damage();
        let machine = &mut self.machines[machine];
        let is_same = machine.timeline.is_none_or(|timeline| timeline == saved.timeline);
        ensure!(is_same || may_fork, "the log moved from timeline {:?} to {saved:?}", machine.timeline);
        if !machine.has_failed_over {
            machine.timeline = Some(saved.timeline);
        }
        Ok(Some(saved))
    }

    /// Runs the archiver, and restores what it saved.
    pub(super) fn run_and_restore(&mut self, machine: usize) -> Outcome<Option<Saved>> {
        let Some(saved) = self.run_archiver(machine)? else { return Ok(None) };
        if !self.is_store_healthy() {
            return Ok(None);
        }
        let disk = Arc::new(SimDisk::new());
        let plan = Plan::on_timeline(&*self.store, saved.timeline, Moment::Latest);
        match plan.and_then(|plan| plan.restore_on(disk.clone(), |_| {})) {
            Ok(_) => {}
            Err(Error::Damaged { .. }) if self.has_damage() => return Ok(None),
            Err(e) => return Err(format!("a successful run cannot be restored: {e}")),
        }
        let copy = options().open_on(disk).map_err(|e| format!("the restored log does not open: {e}"))?;
        let machine = &self.machines[machine];
        for (lsn, number) in machine.records.iter().filter(|(lsn, _)| machine.wal.read(*lsn).is_ok()) {
            let found = copy.read(*lsn).map(|record| record.payload()[..8].to_vec());
            ensure!(
                found.as_ref().is_ok_and(|found| *found == number.to_le_bytes()),
                "record {number}: {found:?}"
            );
        }
        Ok(Some(saved))
    }

    /// Expiry may remove a restore point only if the log had left that state for its writer's
    /// `keep_for`. The archiver of `machine` has just been called.
    pub(super) fn check_removals(&mut self, machine: usize) -> Outcome {
        let now = self.now;
        let keep_for = self.machines[machine].keep_for;
        for name in std::mem::take(&mut self.store.volume().written) {
            self.written.entry(id_of(&name)).or_insert(Written { first: now, last: now, keep_for });
            // The manifest of a clean stop repeats an earlier time.
            if name.rsplit('-').nth(1) != Some("0") {
                self.written.get_mut(&id_of(&name)).unwrap().last = now;
            }
        }
        let removed = std::mem::take(&mut self.store.volume().removed);
        let stored = self.stored_points();
        let expired: BTreeSet<String> = removed.iter().map(|name| id_of(name)).collect();
        for id in expired.difference(&stored) {
            let next = self.written.range(id.clone()..).nth(1).filter(|(next, _)| next[..4] == id[..4]);
            let left_at = next.map_or(self.written[id].last, |(_, next)| next.first);
            let left_at =
                if stored.iter().any(|kept| kept[..4] == id[..4]) { left_at } else { self.written[id].last };
            ensure!(now - left_at >= self.written[id].keep_for, "{id} expired after {} s", now - left_at);
            self.count("expired restore point");
        }
        if !removed.is_empty() && self.is_store_healthy() && !self.has_damage() {
            let is_whole = status(&*self.store).map_or(stored.is_empty(), |status| status.damaged == 0);
            ensure!(
                is_whole,
                "needed objects are gone: {:?}",
                verify(&*self.store, |_| {}).map(|r| r.problems)
            );
        }
        Ok(())
    }

    /// After a failed run, the archiver keeps the log from freeing no more than its limit.
    fn check_backlog(&mut self, machine: usize) -> Outcome {
        let wal = &self.machines[machine].wal;
        let held = wal.lowest_hold().and_then(|hold| wal.next_lsn().distance_from(hold)).unwrap_or(0);
        let limit = self.machines[machine].backlog_limit.unwrap_or(u64::MAX);
        ensure!(held <= limit.saturating_add(SEGMENT_SIZE), "the archiver retains {held} bytes");
        self.count("failed run");
        Ok(())
    }

    /// Whether the archive cannot tell that `side` ended before the running logs' last runs: its
    /// clock was ahead of theirs, it ran for longer than their shortest lease, and no earlier
    /// timeline has a later claim. Their next session, within an hour, ends the doubt. If a log
    /// that was behind is contested, only its own claim counts, because its rival may be a copy.
    fn may_have_run_last(&self, side: &Timeline, timelines: &[Timeline]) -> bool {
        let prefix = format!("{:04}", side.number);
        let behind = &self.ended_sides[&side.number].behind;
        let last_claim = |number: u32| {
            let prefix = format!("{number:04}-");
            self.stored_points()
                .into_iter()
                .filter_map(|id| id.strip_prefix(&prefix).map(str::to_owned))
                .max()
        };
        let claimed_before = |other: &Timeline| last_claim(other.number) < last_claim(side.number);
        let earlier = || timelines.iter().filter(|other| other.number < side.number);
        let is_doubted =
            |other: &&Timeline| other.role == Role::Contested && behind.contains(&Some(other.number));
        let has_last_claim =
            earlier().all(claimed_before) || earlier().filter(is_doubted).any(claimed_before);
        let runs =
            || self.written.iter().filter(|(id, _)| id.starts_with(&prefix)).map(|(_, written)| written);
        let ran_for =
            runs().next().zip(runs().next_back()).map_or(0, |(first, last)| last.last - first.first);
        let began = side.ranges.first().map(|range| *range.start());
        let spans = began.and_then(|began| side.end.1.duration_since(began).ok()).unwrap_or_default();
        has_last_claim && ran_for.max(spans.as_secs()) > 600 && !behind.is_empty()
    }

    pub(super) fn print_roles(&self) {
        if self.is_store_healthy()
            && let Ok(status) = status(&*self.store)
        {
            let roles: Vec<_> = status.timelines.iter().map(|it| (it.number, it.role)).collect();
            println!("    {roles:?}");
        }
    }

    pub(super) fn check_ended_sides(&mut self) -> Outcome {
        if self.ended_sides.is_empty() || self.has_damage() || !self.is_store_healthy() {
            return Ok(());
        }
        let timelines = status(&*self.store).map_err(|e| format!("status fails: {e}"))?.timelines;
        // A timeline that production never saw is a side branch only because a later one has taken
        // over. If production returns and contests that, both are candidates again.
        self.ended_sides.retain(|_, side| {
            !timelines.iter().any(|found| match Some(found.number) == side.replaced {
                true => found.role != Role::Former,
                false => side.passed_over.contains(&found.number) && found.role == Role::Contested,
            })
        });
        let mut revived =
            timelines.iter().filter(|t| self.ended_sides.contains_key(&t.number) && t.role != Role::Side);
        let revived = revived.find(|side| !self.may_have_run_last(side, &timelines));
        ensure!(revived.is_none(), "a side branch that had ended is back: {revived:?}");
        self.count("ended side branch");
        Ok(())
    }

    /// The store is reachable again. Damage, denied deletes and failed disks remain.
    pub(super) fn check_that_archiving_resumes(&mut self) -> Outcome {
        self.store.volume().is_down = false;
        self.store.volume().fault = None;
        let survivor = self.pick(self.machines.len());
        self.machines.swap(0, survivor);
        self.machines.truncate(1);
        if let Err(e @ Error::Store { .. }) = verify(&*self.store, |_| {}) {
            return Err(format!("verify fails although the store works: {e}"));
        }
        // Without the right to delete, `keep_for` would fail each run.
        let machine = &mut self.machines[0];
        machine.archiver = Some(Archiver::new(&machine.wal, self.store.clone()));
        // Each run reads back only a few parts.
        let runs = self.store.volume().objects.len() + 2;
        for _ in 0..runs {
            if self.run_and_restore(0)?.is_some() {
                return Ok(());
            }
        }
        Err(format!("none of {runs} runs can be restored"))
    }

    /// From now on the application runs briefly once a day, and releases all its records.
    pub(super) fn check_that_space_returns(&mut self) -> Outcome {
        self.store.volume().denies_deletes = false;
        self.restart(0, Action::Restart);
        let saved = self.run_archiver(0)?.ok_or("the store works")?;
        promote(&*self.store, saved.timeline).map_err(|e| e.to_string())?;
        let promoted_at = self.now;
        for _ in 0..9 {
            self.tick(DAY);
            self.machines[0].archiver = None;
            self.machines[0].start_archiver(&self.store);
            self.write(0);
            for _ in 0..3 {
                self.tick(5);
                self.next_record += 1;
                self.machines[0].wal.append(self.next_record.to_le_bytes()).unwrap();
                self.run_archiver(0)?;
            }
            self.release(0);
        }
        let old = self.stored_points().into_iter().find(|id| self.written[id].first <= promoted_at);
        ensure!(old.is_none(), "{old:?} is still there after nine days");
        let volume = self.store.volume();
        let manifests = volume.objects.iter().filter(|(name, _)| name.starts_with(POINTS));
        let manifests: String = manifests.map(|(_, (_, bytes))| String::from_utf8_lossy(bytes)).collect();
        let keys = volume.objects.keys().filter(|name| name.starts_with("segments/"));
        let orphan = keys
            .map(|name| name.rsplit_once('/').unwrap().0)
            .find(|key| !manifests.contains(&format!("{key} ")));
        ensure!(orphan.is_none(), "no restore point needs {orphan:?}");
        let claims = volume.objects.keys().filter(|name| name.starts_with("catalog/claims/")).count();
        ensure!(claims <= 8, "{claims} claims are left");
        Ok(())
    }
}
