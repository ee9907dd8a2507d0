//! [`FileUsers`]: which restore points need which archived files.

use std::collections::{BTreeMap, BTreeSet};

use crate::catalog::{Catalog, Reading};
use crate::error::Result;
use crate::layout::restore_point::{Point, PointId};

/// The first retained restore point of each timeline.
pub(super) type FirstRetained = BTreeMap<u32, PointId>;

#[derive(Default)]
pub(super) struct FileUsers {
    /// For each file, the last restore point of each timeline that names it.
    last_users: BTreeMap<String, BTreeMap<u32, PointId>>,
    /// For each timeline, the last restore point that `last_users` reflects.
    indexed: BTreeMap<u32, PointId>,
    /// The restore points whose manifests or snapshot lists could not be read. Unlike a corrupt
    /// manifest, these may be readable later, so their files must stay.
    unreadable: BTreeSet<PointId>,
}

impl FileUsers {
    /// Reads the manifests that are new since the last call. Returns `false` if one has been
    /// replaced by its writer in the meantime, which leaves its files unknown.
    pub(super) fn update(&mut self, catalog: &Catalog<'_>) -> Result<bool> {
        let is_new = |point: &&Point| {
            Some(&point.id) >= self.indexed.get(&point.id.timeline) || self.unreadable.contains(&point.id)
        };
        let new: Vec<Point> = catalog.points().iter().filter(is_new).copied().collect();
        let mut unreadable = BTreeSet::new();
        let mut all_exist = true;
        catalog.visit(&new, Reading::OnePerFileSet, |points, manifest| match manifest {
            Ok(manifest) => {
                let id = manifest.point.id;
                for file in manifest.contents.all().chain(&manifest.contents.snapshot_list) {
                    let last =
                        self.last_users.entry(file.key.clone()).or_default().entry(id.timeline).or_default();
                    *last = id.max(*last);
                }
            }
            Err(e) if e.is_unreadable() || e.is_incomplete() => {
                unreadable.extend(points.iter().map(|point| point.id))
            }
            Err(e) => all_exist &= !e.is_missing(),
        })?;
        if all_exist {
            self.unreadable = unreadable;
            self.indexed.extend(new.iter().map(|point| (point.id.timeline, point.id)));
        }
        Ok(all_exist)
    }

    /// The files that only expired restore points name.
    ///
    /// The restore points that name a file are consecutive. So an unreadable manifest matters only
    /// if it is the first of its timeline, and then no file is known to be unneeded.
    pub(super) fn unneeded(&self, retained: &FirstRetained) -> Vec<String> {
        if retained.values().any(|first| self.unreadable.contains(first)) {
            return Vec::new();
        }
        let is_needed =
            |users: &BTreeMap<u32, PointId>| users.values().any(|last| is_retained(retained, last));
        self.last_users.iter().filter(|(_, users)| !is_needed(users)).map(|(key, _)| key.clone()).collect()
    }

    /// Whether it is certain that no restore point names this file.
    pub(super) fn is_unnamed(&self, key: &str, retained: &FirstRetained) -> bool {
        !self.last_users.contains_key(key) && !self.unreadable.iter().any(|id| is_retained(retained, id))
    }

    pub(super) fn forget(&mut self, key: &str) {
        self.last_users.remove(key);
    }
}

pub(super) fn is_retained(retained: &FirstRetained, id: &PointId) -> bool {
    retained.get(&id.timeline).is_some_and(|first| id >= first)
}
