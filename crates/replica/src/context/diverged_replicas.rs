//! The replicas of this host whose digests a majority has contradicted, in the file
//! `replica/diverged`. A restart need not correct a state, so it must not acquit the replica.

use std::collections::BTreeMap;
use std::sync::Arc;

use seawall::io::Disk;

use crate::identity::{FileFormat, IdentityError, StoredFile, read_unless_corrupt};
use crate::wire::cursor::{Cursor, put_u64};

/// By group, the index of the comparison that the replica has lost.
#[derive(Debug, Default, PartialEq, Eq)]
struct DivergedFile(BTreeMap<u64, u64>);

impl FileFormat for DivergedFile {
    const NAME: &str = "diverged";
    const MAGIC: [u8; 8] = *b"seawallD";

    fn encode_body(&self, to: &mut Vec<u8>) {
        put_u64(to, self.0.len() as u64);
        for (group, index) in &self.0 {
            put_u64(to, *group);
            put_u64(to, *index);
        }
    }

    fn decode_body(from: &mut Cursor<'_>) -> Option<DivergedFile> {
        from.list(|from| Some((from.u64()?, from.u64()?))).map(DivergedFile)
    }
}

pub(crate) struct DivergedReplicas(StoredFile<DivergedFile>);

impl DivergedReplicas {
    /// A corrupt file counts as missing, because the next comparison restores it. Blocks.
    pub(super) fn load(disk: &Arc<dyn Disk>) -> Result<DivergedReplicas, IdentityError> {
        let stored = read_unless_corrupt(&**disk)?;
        Ok(DivergedReplicas(StoredFile::new(Arc::clone(disk), stored.unwrap_or_default())))
    }

    pub(crate) fn get(&self, group: u64) -> Option<u64> {
        self.0.get(|file| file.0.get(&group).copied())
    }

    /// Returns whether the verdict has changed.
    pub(super) fn set(&self, group: u64, index: Option<u64>) -> bool {
        let mut has_changed = false;
        self.0.update(|file| {
            let before = match index {
                Some(index) => file.0.insert(group, index),
                None => file.0.remove(&group),
            };
            has_changed = before != index;
            has_changed
        });
        has_changed
    }

    pub(super) fn is_synced(&self) -> bool {
        self.0.has_synced(self.0.generation())
    }

    /// Writes the file if a verdict has changed. Blocks.
    pub(super) fn sync(&self) -> Result<(), IdentityError> {
        self.0.sync()
    }

    pub(super) fn close(&self) {
        self.0.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::golden;

    #[test]
    fn the_file_matches_the_golden_file() {
        let contents = DivergedFile([(5, 120), (7, 9)].into());
        let stored = golden::check("diverged-1", &contents.encode());
        assert_eq!(DivergedFile::decode(&stored), Ok(contents));
    }
}
