//! The check that a batch keeps the keys of a log within [`MAX_TOTAL_KEY_BYTES`].
//!
//! The tombstones of groups do not count. They are never deleted, so they would leave the
//! application less and less of the limit.

use std::collections::HashMap;

use super::Staged;
use crate::Lsn;
use crate::groups::summary::changes::Change;
use crate::groups::summary::keys::KeyChange;
use crate::groups::table::GroupTable;
use crate::groups::table::keys::KeyTable;
use crate::groups::types::error::{Error, Result};
use crate::groups::types::key_types::{KeyLimit, MAX_TOTAL_KEY_BYTES, counted_size};

/// Unit tests use a limit that they can reach quickly.
const LIMIT: u64 = if cfg!(test) { 64 << 10 } else { MAX_TOTAL_KEY_BYTES };

/// Fails if the batch would take the log's keys above the limit. The caller holds the commit lock,
/// so no key changes meanwhile.
pub(in crate::groups) fn admit(staged: &Staged, groups: &GroupTable) -> Result<()> {
    if groups.key_bytes() + staged.put_bytes() <= LIMIT {
        return Ok(());
    }
    let before = groups.key_bytes() - groups.log_keys().contents.read().keys.size_of_tombstones();
    if before + staged.put_bytes() <= LIMIT {
        return Ok(());
    }
    // Near the limit, count what the batch overwrites and deletes too.
    let mut size = groups.key_bytes();
    for in_batch in staged.groups() {
        let keys = &in_batch.draft.group.contents.read().keys;
        size = size - keys.size() + size_after(keys, staged.changes_of(in_batch));
    }
    let keys = &groups.log_keys().contents.read().keys;
    size = size - keys.size() + size_after(keys, staged.log_key_changes(Lsn::ZERO));
    size = size.saturating_sub(keys.size_of_tombstones());
    // A log can open above the limit, for example after a repair. It must still be able to shrink.
    if size > LIMIT && size > before {
        return Err(Error::KeyLimit { limit: KeyLimit::Total, size });
    }
    Ok(())
}

/// The size of one scope's keys after these changes.
fn size_after<'a>(keys: &KeyTable, changes: impl Iterator<Item = Change<'a>>) -> u64 {
    let mut new_sizes = HashMap::new();
    for change in changes {
        if matches!(change, Change::Remove) {
            return 0;
        }
        match change.key_change() {
            Some(KeyChange::Put { key, value, .. }) => new_sizes.insert(key, counted_size(key, value)),
            Some(KeyChange::Delete { key }) => new_sizes.insert(key, 0),
            None => None,
        };
    }
    let old_size = |key: &[u8]| keys.get(key).map_or(0, |stored| counted_size(key, stored.value));
    new_sizes.into_iter().fold(keys.size(), |size, (key, new_size)| size - old_size(key) + new_size)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::sync::Arc;

    use super::*;
    use crate::Options;
    use crate::groups::{GroupLog, GroupOptions, GroupTombstone, KeyScope, WriteBatch};
    use crate::io::sim::SimDisk;

    fn open(disk: &SimDisk) -> GroupLog {
        GroupOptions::new().wal(Options::new().threads(false)).open_on(Arc::new(disk.clone())).unwrap()
    }

    /// Commits a key that counts for half of the limit, with the operation `also`.
    fn put_half(
        log: &GroupLog,
        scope: KeyScope,
        key: u8,
        also: fn(&mut WriteBatch) -> Result<()>,
    ) -> Result<()> {
        let value = vec![7; usize::try_from(LIMIT / 2 - counted_size(&[key], &[])).unwrap()];
        let mut batch = log.batch();
        batch.put(scope, &[key], &value)?;
        also(&mut batch)?;
        log.commit(batch).map(drop)
    }

    #[test]
    fn tombstones_leave_the_whole_limit_to_the_application() {
        // A few are packed, and many are in a tree.
        for count in [2, LIMIT / 100] {
            let disk = SimDisk::new();
            let log = open(&disk);
            for term in [1, 300] {
                let mut batch = log.batch();
                for group in 0..count {
                    batch.put_tombstone(group, GroupTombstone { term, ..GroupTombstone::default() }).unwrap();
                }
                log.commit(batch).unwrap();
            }
            let mut batch = log.batch();
            batch.delete(KeyScope::Log, &GroupTombstone::key(0)).unwrap();
            log.commit(batch).unwrap();
            log.create_group(count, None).unwrap();
            put_half(&log, KeyScope::Group(count), 0, |_| Ok(())).unwrap();
            drop(log);

            let log = open(&disk);
            put_half(&log, KeyScope::Log, 0, |_| Ok(())).unwrap();
            let refused = put_half(&log, KeyScope::Log, 0, |batch| batch.put(KeyScope::Log, b"", b""));
            assert_matches!(refused, Err(Error::KeyLimit { size, .. }) if size == LIMIT + 96);
            assert_eq!(log.tombstone(count - 1).unwrap().term, 300);
        }
    }

    #[test]
    fn the_limit_applies_to_the_net_effect_of_a_batch() {
        let disk = SimDisk::new();
        let log = open(&disk);
        log.create_group(1, None).unwrap();
        put_half(&log, KeyScope::Log, 0, |_| Ok(())).unwrap();
        put_half(&log, KeyScope::Group(1), 0, |_| Ok(())).unwrap();
        drop(log);
        let log = open(&disk);
        let refused = put_half(&log, KeyScope::Log, 0, |batch| batch.put(1, b"", b"")).unwrap_err();
        assert_matches!(refused, Error::KeyLimit { limit: KeyLimit::Total, size } if size == LIMIT + 96);
        assert_eq!(log.get(1, b"").unwrap(), None);
        put_half(&log, KeyScope::Group(1), 0, |_| Ok(())).unwrap();
        put_half(&log, KeyScope::Group(1), 1, |batch| batch.delete(1, &[0])).unwrap();
        put_half(&log, KeyScope::Log, 1, |batch| batch.remove_group(1)).unwrap();
        assert_eq!(log.all_groups().key_bytes(), LIMIT);
    }
}
