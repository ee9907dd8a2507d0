//! The table of tagged groups by name.
//!
//! It is derived from the groups' tags: built by replay, and updated under the commit lock when a
//! batch creates or removes a group. All handles of a log therefore agree on it, and the commit
//! path can keep names unique.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use parking_lot::RwLock;

use super::shared_group::SharedGroup;
use crate::groups::types::stream_tag::{Role, Tag};

/// The groups registered under one key, by ascending id. There is only one, except that streams
/// from a release without stream tags may share a name.
type Holders = Vec<Arc<SharedGroup>>;

/// The tagged groups (streams and their auxiliary groups), by the key in their tag.
#[derive(Debug, Default)]
pub(in crate::groups) struct Names(RwLock<BTreeMap<Box<[u8]>, Holders>>);

impl Names {
    /// Registers a group, unless it already is. The caller holds the lock of the group's contents.
    pub(in crate::groups) fn add(&self, tag: Tag<'_>, group: &Arc<SharedGroup>) {
        let mut names = self.0.write();
        let groups = names.entry(tag.key.into()).or_insert_with(|| Vec::with_capacity(1));
        if let Err(at) = groups.binary_search_by_key(&group.id, |other| other.id) {
            groups.insert(at, Arc::clone(group));
        }
        if tag.role == Role::Stream {
            group.set_stream(true);
        }
    }

    pub(in crate::groups) fn remove(&self, key: &[u8], group: &SharedGroup) {
        let mut names = self.0.write();
        let Some(groups) = names.get_mut(key) else { return };
        groups.retain(|other| other.id != group.id);
        if groups.is_empty() {
            names.remove(key);
        }
        group.set_stream(false);
    }

    /// The groups with this key, by ascending id.
    pub(in crate::groups) fn get(&self, key: &[u8]) -> Vec<Arc<SharedGroup>> {
        self.0.read().get(key).cloned().unwrap_or_default()
    }

    /// The groups whose keys start with `prefix`, by key and then by id.
    pub(in crate::groups) fn with_prefix(&self, prefix: &[u8]) -> Vec<Arc<SharedGroup>> {
        let names = self.0.read();
        let from = names.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
        from.take_while(|(key, _)| key.starts_with(prefix)).flat_map(|(_, groups)| groups).cloned().collect()
    }
}
