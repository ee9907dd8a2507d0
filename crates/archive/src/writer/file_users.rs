//! [`FileUsers`]: which restore points need which archived files.

use std::collections::BTreeMap;

use crate::catalog::{Catalog, Reading};
use crate::error::Result;
use crate::layout::archived_file_names::SEGMENTS;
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
    unreadable: BTreeMap<PointId, Unreadable>,
}

#[derive(Clone, Copy)]
enum Unreadable {
    Manifest,
    SnapshotList,
}

impl Unreadable {
    fn may_name(self, key: &str) -> bool {
        match self {
            Unreadable::Manifest => true,
            Unreadable::SnapshotList => !key.starts_with(SEGMENTS),
        }
    }
}

impl FileUsers {
    /// Reads the manifests that are new since the last call. Returns `false` if one has been
    /// replaced by its writer in the meantime, which leaves its files unknown.
    pub(super) fn update(&mut self, catalog: &Catalog<'_>) -> Result<bool> {
        let is_new = |point: &&Point| {
            Some(&point.id) >= self.indexed.get(&point.id.timeline) || self.unreadable.contains_key(&point.id)
        };
        let new: Vec<Point> = catalog.points().iter().filter(is_new).copied().collect();
        let mut unreadable = BTreeMap::new();
        let mut all_exist = true;
        catalog.visit_despite_damaged_lists(
            &new,
            Reading::OnePerFileSet,
            |points, manifest| match manifest {
                Ok(manifest) => {
                    let id = manifest.point.id;
                    for file in manifest.contents.all().chain(&manifest.contents.snapshot_list) {
                        let last = self
                            .last_users
                            .entry(file.key.clone())
                            .or_default()
                            .entry(id.timeline)
                            .or_default();
                        *last = id.max(*last);
                    }
                    if manifest.contents.unread_list().is_some() {
                        unreadable.extend(points.iter().map(|point| (point.id, Unreadable::SnapshotList)));
                    }
                }
                Err(e) if e.is_unreadable() => {
                    unreadable.extend(points.iter().map(|point| (point.id, Unreadable::Manifest)));
                }
                Err(e) => all_exist &= !e.is_missing(),
            },
        )?;
        if all_exist {
            self.unreadable = unreadable;
            self.indexed.extend(new.iter().map(|point| (point.id.timeline, point.id)));
        }
        Ok(all_exist)
    }

    /// The files that only expired restore points name.
    ///
    /// The restore points that name a file are consecutive. So an unreadable manifest or list
    /// matters only if it is that of a timeline's first, and then all files stay that it may name.
    pub(super) fn unneeded(&self, retained: &FirstRetained) -> Vec<String> {
        let unreadable: Vec<_> = retained.values().filter_map(|first| self.unreadable.get(first)).collect();
        let mut unneeded = Vec::new();
        for (key, users) in &self.last_users {
            let is_needed = users.values().any(|last| is_retained(retained, last));
            if !is_needed && !unreadable.iter().any(|object| object.may_name(key)) {
                unneeded.push(key.clone());
            }
        }
        unneeded
    }

    /// Whether it is certain that no restore point names this file.
    pub(super) fn is_unnamed(&self, key: &str, retained: &FirstRetained) -> bool {
        !self.last_users.contains_key(key)
            && !self.unreadable.iter().any(|(id, object)| object.may_name(key) && is_retained(retained, id))
    }

    pub(super) fn forget(&mut self, key: &str) {
        self.last_users.remove(key);
    }
}

pub(super) fn is_retained(retained: &FirstRetained, id: &PointId) -> bool {
    retained.get(&id.timeline).is_some_and(|first| id >= first)
}
