//! The things that happen in a history.

use std::time::Duration;

use seawall::format::DATA_START;
use seawall::format::segment::file_name;
use seawall::io::sim::Call;
use seawall::io::{Access, Disk as _, read_exact_at, write_all_at};
use seawall_archive::{Moment, Role, Timeline, promote, status};

use super::EndedSide;
use super::machine::Machine;
use super::{DAY, KEEP_FOR, Operations};
use crate::node::restore;
use crate::store::Fault;
use crate::world::Outcome;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Write,
    Run,
    Release,
    Hours,
    Night,
    Restart,
    Kill,
    /// A restored copy starts on another machine.
    Restore,
    /// The same, on a machine whose clock is days off.
    RestoreWithSkew,
    ShutDown,
    Promote,
    Expire,
    FailOver,
    DenyDeletes,
    StoreAway,
    StoreFault,
    ReadError,
    CorruptObject,
    CorruptRecord,
}

impl Action {
    pub const OPTIONAL: [Action; 17] = {
        use Action::*;
        [
            Release,
            Hours,
            Night,
            Restart,
            Kill,
            Restore,
            RestoreWithSkew,
            ShutDown,
            Promote,
            Expire,
            FailOver,
            DenyDeletes,
            StoreAway,
            StoreFault,
            ReadError,
            CorruptObject,
            CorruptRecord,
        ]
    };
}

impl Operations<'_> {
    pub(super) fn act(&mut self, action: Action, machine: usize) -> Outcome {
        match action {
            Action::Write => self.write(machine),
            Action::Run => drop(self.run_and_restore(machine)?),
            Action::Release => self.release(machine),
            Action::Hours => self.tick(2 * 3600),
            Action::Night => self.tick(DAY),
            Action::Restart | Action::Kill => self.restart(machine, action),
            Action::Restore => self.restore_a_copy(0),
            Action::RestoreWithSkew => {
                let days = [-3, -1, 1, 3][self.pick(4)];
                self.restore_a_copy(days * 86_400);
            }
            Action::ShutDown => self.shut_down(machine),
            Action::Promote => {
                let timeline = u32::try_from(1 + self.pick(3)).unwrap();
                self.ended_sides.clear();
                if promote(&*self.store, timeline).is_ok() {
                    self.count("promotion");
                }
            }
            Action::Expire => {
                let age = Duration::from_secs(self.machines[machine].keep_for);
                let archiver = self.machines[machine].archiver.as_mut().unwrap();
                // It fails while the store does. What it removed is checked either way.
                drop(archiver.forget_older_than(age));
                self.check_removals(machine)?;
            }
            Action::FailOver => {
                let reads = [&[][..], &[Call::Open, Call::List]][self.pick(2)];
                self.machines[machine].break_primary(reads);
                self.write(machine);
                self.count("failover");
            }
            Action::DenyDeletes => self.store.volume().denies_deletes ^= true,
            Action::StoreAway => self.store.volume().is_down ^= true,
            Action::StoreFault => {
                let fault = [Fault::Error, Fault::LostResponse, Fault::EmptyListing][self.pick(3)];
                let passing = self.rng.below(if fault == Fault::Error { 40 } else { 4 });
                self.store.volume().fault = Some((fault, passing));
            }
            Action::ReadError | Action::CorruptObject => self.damage_an_object(action),
            Action::CorruptRecord => self.corrupt_an_old_record(machine),
        }
        Ok(())
    }

    pub(super) fn write(&mut self, machine: usize) {
        for _ in 0..=self.rng.below(4) {
            let size = [8, 1900, 3000][self.pick(3)];
            self.next_record += 1;
            let Machine { wal, records, .. } = &mut self.machines[machine];
            let lsn = wal.append(self.next_record.to_le_bytes().repeat(size / 8)).unwrap();
            records.push((lsn, self.next_record));
        }
    }

    pub(super) fn release(&mut self, machine: usize) {
        let Machine { wal, has_failed_over, .. } = &self.machines[machine];
        let released = wal.release(wal.durable_lsn());
        assert!(released.is_ok() || *has_failed_over, "{released:?}");
    }

    pub(super) fn restart(&mut self, machine: usize, how: Action) {
        let was_down = self.store.volume().is_down;
        self.store.volume().is_down |= how == Action::Kill;
        self.machines[machine].archiver = None;
        self.store.volume().is_down = was_down;
        self.machines[machine].reopen();
        self.machines[machine].start_archiver(&self.store);
    }

    fn restore_a_copy(&mut self, skew: i64) {
        let source = self.pick(self.machines.len());
        if self.machines.len() > 2 || self.machines[source].has_corrupt_record {
            return;
        }
        let Some(timeline) = self.machines[source].timeline else { return };
        if let Ok(copy) = restore(&*self.store, Some(timeline), Moment::Latest) {
            // Not drawn, so that the seeds which once failed keep their actions.
            let keep_for = if self.next_record.is_multiple_of(3) { KEEP_FOR / 48 } else { KEEP_FOR };
            let mut machine = Machine::new(copy.disk, self.now, skew, keep_for, &self.store);
            machine.records = copy.records;
            self.machines.push(machine);
            self.count("restored copy");
        }
    }

    fn shut_down(&mut self, machine: usize) {
        if self.machines.len() == 1 {
            return;
        }
        let timeline = self.machines.remove(machine).timeline;
        let timelines = status(&*self.store).map(|status| status.timelines).unwrap_or_default();
        let side = timelines.iter().find(|found| Some(found.number) == timeline && found.role == Role::Side);
        // The successor may be contested, so only the role of the replaced one shows a takeover.
        let replaced = |side: &Timeline| {
            let has_successor = timelines.iter().any(|it| it.number > side.number && it.role != Role::Side);
            let mut earlier = timelines.iter().filter(|it| it.number < side.number);
            let last = earlier.rfind(|it| matches!(it.role, Role::Current | Role::Former))?;
            (has_successor && last.role == Role::Former).then_some(last.number)
        };
        if let Some(side) = side {
            let behind = self.machines.iter().filter(|machine| machine.wal.now() < side.end.1);
            let behind = behind.map(|machine| machine.timeline).collect();
            let is_passed_over = |other: &&Timeline| {
                let mut later = timelines.iter().filter(|it| it.number > other.number);
                other.number < side.number
                    && other.role == Role::Side
                    && later.any(|it| it.role != Role::Side)
            };
            let passed_over = timelines.iter().filter(is_passed_over).map(|it| it.number).collect();
            self.ended_sides.insert(side.number, EndedSide { replaced: replaced(side), passed_over, behind });
        }
    }

    fn damage_an_object(&mut self, how: Action) {
        let count = self.store.volume().objects.len();
        let nth = self.pick(count.max(1));
        let offset = self.pick(1 << 20);
        let volume = &mut *self.store.volume();
        let Some((name, (_, bytes))) = volume.objects.iter_mut().nth(nth) else { return };
        if how == Action::ReadError {
            // A store that can read neither sentinel counts as down.
            let is_sentinel = |name: &String| name == "catalog/version" || name.starts_with("moments/");
            if !is_sentinel(name) || !volume.unreadable.iter().any(is_sentinel) {
                volume.unreadable.insert(name.clone());
            }
        } else {
            let offset = offset % bytes.len();
            bytes[offset] ^= 4;
        }
    }

    /// Corrupts a block header or a payload in the oldest segment, if the log can still be opened
    /// then.
    fn corrupt_an_old_record(&mut self, machine: usize) {
        let offset = DATA_START + [1, 58][self.pick(2)];
        let machine = &mut self.machines[machine];
        let segments = machine.wal.segments();
        let [oldest, _, _, ..] = &segments[..] else { return };
        let has_footer = machine.wal.summary(oldest.id).is_ok_and(|summary| summary.is_some());
        if machine.has_failed_over || machine.has_corrupt_record || !has_footer {
            return;
        }
        let Ok(file) = machine.primary.open(&file_name(oldest.id, oldest.first_lsn), Access::ReadWrite)
        else {
            return;
        };
        let mut byte = [0];
        read_exact_at(&*file, &mut byte, offset).unwrap();
        write_all_at(&*file, &[!byte[0]], offset).unwrap();
        file.sync_all().unwrap();
        machine.has_corrupt_record = true;
        self.count("corrupt record");
    }
}
