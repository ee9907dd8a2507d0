//! The store loses the objects of trial restores, so that a clone can use their epochs again.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use seawall::io::sim::SimDisk;
use seawall_archive::{Archiver, Moment};

use crate::node::{Node, restore};
use crate::store::Unreliable;
use crate::truth::Truth;

struct Site {
    store: Arc<Unreliable>,
    clock: Arc<AtomicU64>,
}

impl Site {
    /// Opens the log on `disk`, and archives one record.
    fn start(&self, disk: SimDisk) -> Node {
        let mut node = Node::open(disk, Truth::default(), &self.clock);
        node.archiver = Some(Archiver::new(&node.wal, self.store.clone()));
        self.save_a_record(&mut node);
        node
    }

    fn start_trial(&self) -> Node {
        self.start(restore(&*self.store, Some(1), Moment::Latest).unwrap().disk)
    }

    fn save_a_record(&self, node: &mut Node) {
        let second = self.clock.fetch_add(1, Ordering::Relaxed);
        let lsn = node.wal.append(second.to_le_bytes()).unwrap();
        let saved = node.archiver.as_mut().unwrap().save().unwrap();
        let latest = restore(&*self.store, Some(saved.timeline), Moment::Latest).unwrap();
        assert_eq!(latest.records.last(), Some(&(lsn, second)));
    }
}

#[test]
fn a_clone_that_reuses_an_epoch_does_not_hide_the_runs_of_the_original() {
    for trials in 1..=2 {
        let site = Site { store: Arc::default(), clock: Arc::new(AtomicU64::new(1_700_000_000)) };
        let mut production = site.start(SimDisk::new());
        let before_trials = site.store.volume().puts;
        (0..trials).for_each(|_| drop(site.start_trial()));
        let of_trials = before_trials + 1..=site.store.volume().puts;
        site.save_a_record(&mut production);

        let mut volume = site.store.volume();
        volume.objects.retain(|name, (put, _)| !name.starts_with("catalog/") || !of_trials.contains(put));
        drop(volume);
        drop(site.start(production.disk.kill()));
        (1..trials).for_each(|_| drop(site.start_trial()));
        site.save_a_record(&mut production);
    }
}

#[test]
fn a_clone_whose_claim_is_deleted_does_not_hide_the_runs_of_the_original() {
    for clone_runs_again in [false, true] {
        let site = Site { store: Arc::default(), clock: Arc::new(AtomicU64::new(1_700_000_000)) };
        let mut production = site.start(SimDisk::new());
        let mut clone = site.start(production.disk.kill());
        if !clone_runs_again {
            drop(site.start_trial());
        }
        site.store.volume().objects.remove("catalog/claims/0000000002").unwrap();
        if clone_runs_again {
            site.save_a_record(&mut clone);
        }
        site.save_a_record(&mut production);
    }
}
