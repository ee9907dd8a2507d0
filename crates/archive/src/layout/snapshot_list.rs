//! Snapshot lists: the snapshots of restore points, as an append-only file of changes.
//!
//! A manifest with many snapshots names a prefix of a list in their place, so a run writes only
//! what has changed. A list is archived like a growing segment, and is checked, repaired, merged
//! and expired by the same code.
//!
//! **Invariant.** A list's key and an offset determine a byte for ever. The key is random, only the
//! archiver that drew it appends, and no line is taken back, even if its run fails.
//!
//! | a run ends | the archive then has |
//! |---|---|
//! | before its manifest | lines that no manifest covers, or a list that none names and that expires as an orphan |
//! | after its manifest | all parts of the prefix, and all snapshots in it, which were stored first |
//!
//! A restore point whose list is damaged cannot be restored, as with any other file. Its snapshots
//! are unknown then, so expiry keeps all that it may have.

use std::collections::BTreeMap;

use super::archived_file_names::FileRef;
use super::envelope::Lines;
use super::manifest::Contents;
use super::parts::Parts;
use crate::error::{Result, tolerate_damage};
use crate::store::Client;

/// A manifest names up to this many snapshots itself, which is cheaper than another request.
const MAX_INLINE: usize = 16;

/// The directory in a list's key. No log has a subdirectory of this name.
const DIRECTORY: &str = "lists";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// One of [`Contents::side_files`].
    Current,
    /// One of [`Contents::replaced`].
    Replaced,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    role: Role,
    len: u64,
}

/// The snapshots of one restore point, by key.
type Snapshots = BTreeMap<String, Entry>;

/// The list that an archiver appends to.
pub(crate) struct SnapshotList {
    key: String,
    text: String,
    /// The result of applying all of `text`.
    snapshots: Snapshots,
}

impl SnapshotList {
    /// Continues `list`, or begins another, so that it ends with the snapshots of `contents`.
    /// `None` if they are few enough for the manifest.
    pub(crate) fn continued(list: Option<SnapshotList>, contents: &Contents) -> Option<SnapshotList> {
        let mut snapshots = Snapshots::new();
        for (role, files) in [(Role::Replaced, &contents.replaced), (Role::Current, &contents.side_files)] {
            for file in files {
                snapshots.insert(file.key.clone(), Entry { role, len: file.len });
            }
        }
        if snapshots.len() <= MAX_INLINE {
            return None;
        }
        let whole = changes(&Snapshots::new(), &snapshots);
        if let Some(SnapshotList { key, mut text, snapshots: old }) = list {
            text += &changes(&old, &snapshots);
            // This bounds a reader's work. A new list costs no more than the changes before it.
            if text.len() <= 2 * whole.len() {
                return Some(SnapshotList { key, text, snapshots });
            }
        }
        let name = format!("{:016x}{:016x}", seawall::random_u64(), seawall::random_u64());
        let key = FileRef::side_file(DIRECTORY, &name, 0, 0).key;
        Some(SnapshotList { key, text: whole, snapshots })
    }

    pub(crate) fn file(&self) -> FileRef {
        FileRef { key: self.key.clone(), len: self.text.len() as u64 }
    }

    pub(crate) fn bytes_from(&self, offset: u64) -> &[u8] {
        let rest = usize::try_from(offset).ok().and_then(|offset| self.text.as_bytes().get(offset..));
        rest.unwrap_or_default()
    }
}

/// The lines that turn `old` into `new`.
fn changes(old: &Snapshots, new: &Snapshots) -> String {
    let mut text = String::new();
    for (key, entry) in old {
        if !new.contains_key(key) {
            text += &format!("dropped {key} {}\n", entry.len);
        }
    }
    for (key, entry) in new {
        if old.get(key) != Some(entry) {
            let word = match entry.role {
                Role::Current => "beside",
                Role::Replaced => "earlier",
            };
            text += &format!("{word} {key} {}\n", entry.len);
        }
    }
    text
}

fn parse(text: &[u8]) -> Option<Snapshots> {
    let mut lines = Lines::new(std::str::from_utf8(text).ok()?);
    let mut snapshots = Snapshots::new();
    while !lines.is_empty() {
        if let Some(line) = lines.take("dropped") {
            snapshots.remove(&FileRef::parse_side_file(line)?.key)?;
            continue;
        }
        let (role, line) = match lines.take("beside") {
            Some(line) => (Role::Current, line),
            None => (Role::Replaced, lines.take("earlier")?),
        };
        let FileRef { key, len } = FileRef::parse_side_file(line)?;
        snapshots.insert(key, Entry { role, len });
    }
    Some(snapshots)
}

/// The intact prefixes of some lists in the store, by key.
pub(crate) struct StoredLists(BTreeMap<String, Vec<u8>>);

impl StoredLists {
    /// Reads the lists that these restore points lack.
    pub(crate) fn read<'a>(
        client: Client<'_>,
        contents: impl IntoIterator<Item = &'a Contents>,
    ) -> Result<StoredLists> {
        let mut needed: BTreeMap<&str, u64> = BTreeMap::new();
        for list in contents.into_iter().filter_map(Contents::unread_list) {
            let len = needed.entry(&list.key).or_default();
            *len = list.len.max(*len);
        }
        let mut lists = StoredLists(BTreeMap::new());
        // A merge may replace parts during the first listing, or before they are read.
        for _ in 0..2 {
            needed.retain(|key, len| lists.len(key) < *len);
            let parts = Parts::list(client, &needed.keys().copied().collect::<Vec<_>>())?;
            lists.extend(client, parts, &needed)?;
        }
        Ok(lists)
    }

    fn len(&self, key: &str) -> u64 {
        self.0.get(key).map_or(0, |text| text.len() as u64)
    }

    /// Reads each list up to its `needed` length, as far as intact parts cover it.
    fn extend(&mut self, client: Client<'_>, mut parts: Parts, needed: &BTreeMap<&str, u64>) -> Result<()> {
        // Each round finds the parts that stand in for the damaged ones of the round before.
        loop {
            let mut queue = Vec::new();
            for (key, len) in needed {
                for part in parts.chain(key) {
                    if part.to > self.len(key) && part.from < *len {
                        queue.push((*key, part));
                    }
                }
            }
            if queue.is_empty() {
                return Ok(());
            }
            let results = client.map(&queue, |(key, part)| tolerate_damage(part.read(client, key)))?;
            for ((key, part), result) in queue.into_iter().zip(results) {
                let Ok(bytes) = result else {
                    parts.remove(key, part);
                    continue;
                };
                let overlap = self.len(key).checked_sub(part.from).and_then(|len| usize::try_from(len).ok());
                if let Some(new) = overlap.and_then(|overlap| bytes.get(overlap..)) {
                    self.0.entry(key.to_owned()).or_default().extend_from_slice(new);
                }
            }
        }
    }

    /// Fills in the snapshots of `contents`, if a list has them. A damaged list stays
    /// [unread](Contents::unread_list).
    pub(crate) fn complete(&self, contents: &mut Contents) {
        let Some(list) = contents.unread_list() else { return };
        let text = self.0.get(&list.key).zip(usize::try_from(list.len).ok());
        let Some(snapshots) = text.and_then(|(text, len)| parse(text.get(..len)?)) else { return };
        for (key, Entry { role, len }) in snapshots {
            match role {
                Role::Current => contents.side_files.push(FileRef { key, len }),
                Role::Replaced => contents.replaced.push(FileRef { key, len }),
            }
        }
    }
}
