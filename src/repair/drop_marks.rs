//! [`DropMarks`]: the record of the groups that repairs have dropped.
//!
//! A dropped group takes its vote and its acknowledged entries with it. An application may create
//! the group again, often just because a peer has written to it, and that replica must not vote as
//! if it had promised nothing. So a repair leaves an empty file, whose name is the whole mark, such
//! as `dropped-group-7.term-5.commit-40.members-1-2-3`.
//!
//! A group of which no record can be read gets no mark, because nothing tells it from a new group.
//!
//! **Invariants.** A mark is durable before its group is dropped. It stays until an undo brings the
//! group back, or the group has started under a new member id. Removing the group does not remove
//! the mark, because the application may remove and create the group any number of times.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use super::undo_dir::{create_empty_file, remove_if_present};
use super::{later_writes, replica_files};
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::inspect::view::LogView;
use crate::io::{Dirs, Disk, Side, names, sync_names};
use crate::lsn::Label;
use crate::wal::recovery::{DROP_MARK_PREFIX, is_drop_mark};

/// File systems allow 255 bytes, and an undo appends a suffix.
const LONGEST_NAME: usize = 240;

/// The lowest label kind of the groups layer.
const FIRST_KIND_OF_GROUPS: u8 = 0x80;

/// The label kind of the record that removes a group.
const REMOVED: u8 = 0xe3;

/// The state that a group had when it was dropped, as far as the repair could interpret it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DroppedGroup {
    pub(crate) term: u64,
    pub(crate) commit: u64,
    /// The ids under which the replica may have voted. It is empty if the group's members are
    /// unknown.
    pub(crate) members: BTreeSet<u64>,
}

impl DroppedGroup {
    fn file_name(&self, group: u64) -> String {
        let name = format!("{DROP_MARK_PREFIX}{group}.term-{}.commit-{}.members", self.term, self.commit);
        let members: String = self.members.iter().map(|member| format!("-{member}")).collect();
        if name.len() + members.len() > LONGEST_NAME { name } else { name + &members }
    }

    /// Parses the part of a name that follows the group's id and its dot.
    fn parse(state: &str) -> Option<DroppedGroup> {
        let (term, rest) = state.strip_prefix("term-")?.split_once(".commit-")?;
        let (commit, members) = rest.split_once(".members")?;
        let members = members.split('-').skip(1).map(|member| member.parse().ok()).collect::<Option<_>>()?;
        Some(DroppedGroup { term: term.parse().ok()?, commit: commit.parse().ok()?, members })
    }

    /// Whether this id is known not to have been a member, so that it has promised nothing.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn is_new_member(&self, id: u64) -> bool {
        !self.members.is_empty() && !self.members.contains(&id)
    }
}

#[derive(Debug)]
struct Mark {
    file: PathBuf,
    /// One for each of the group's files.
    drops: Vec<DroppedGroup>,
}

/// The group and the state that a file's name records. A form that a later release has written
/// counts as a mark without a state.
fn parse_name(name: &str) -> Option<(u64, DroppedGroup)> {
    if !is_drop_mark(name) {
        return None;
    }
    let (group, state) = name.strip_prefix(DROP_MARK_PREFIX)?.split_once('.')?;
    Some((group.parse().ok()?, DroppedGroup::parse(state).unwrap_or_default()))
}

/// The marks in a log's directory, by group.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct DropMarks(BTreeMap<u64, Mark>);

impl DropMarks {
    /// Reads the marks of the log in `disk`.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn read(disk: &Arc<dyn Disk>) -> Result<DropMarks> {
        let mut marks = BTreeMap::<u64, Mark>::new();
        for name in names(&**disk)? {
            let Some((group, dropped)) = parse_name(&name) else { continue };
            let first = || Mark { file: disk.path_of(&name), drops: Vec::new() };
            marks.entry(group).or_insert_with(first).drops.push(dropped);
        }
        Ok(DropMarks(marks))
    }

    /// The file that says that a repair has dropped this group.
    #[must_use]
    pub fn file_of(&self, group: u64) -> Option<&PathBuf> {
        self.0.get(&group).map(|mark| &mark.file)
    }
}

#[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs these
impl DropMarks {
    /// The states in which repairs have dropped this group; empty if none has.
    pub(crate) fn drops_of(&self, group: u64) -> &[DroppedGroup] {
        self.0.get(&group).map_or(&[], |mark| &mark.drops)
    }

    /// Durably removes a group's marks.
    pub(crate) fn remove(&mut self, disk: &Arc<dyn Disk>, group: u64) -> Result<()> {
        for name in names(&**disk)? {
            if parse_name(&name).is_some_and(|(marked, _)| marked == group) {
                remove_if_present(disk, &name)?;
            }
        }
        self.0.remove(&group);
        sync_names(&**disk)
    }
}

/// Durably records that these groups are about to be dropped.
pub(super) fn mark_groups<'a>(
    disk: &Arc<dyn Disk>,
    groups: impl Iterator<Item = (u64, &'a DroppedGroup)>,
) -> Result<()> {
    create_all(disk, &groups.map(|(group, dropped)| dropped.file_name(group)).collect::<Vec<_>>())
}

/// Durably marks the groups of a Raft log that will be gone when only `remaining` is left of it.
/// This layer cannot interpret their states.
pub(super) fn mark_discarded(disk: &Arc<dyn Disk>, remaining: Option<&LogView>) -> Result<()> {
    let mut groups = raft_groups_in(disk)?;
    if let Some(remaining) = remaining
        && !groups.is_empty()
    {
        groups = &groups - &groups_of(remaining);
    }
    let unknown = DroppedGroup::default();
    mark_groups(disk, groups.into_iter().map(|group| (group, &unknown)))
}

/// Takes back [`mark_discarded`] for the groups that the log has, unless the mark is among the
/// `kept` files. Does not sync the directory.
pub(super) fn unmark_present(disk: &Arc<dyn Disk>, kept: &BTreeSet<String>) -> Result<()> {
    for group in raft_groups_in(disk)? {
        let name = DroppedGroup::default().file_name(group);
        if !kept.contains(&name) {
            remove_if_present(disk, &name)?;
        }
    }
    Ok(())
}

/// The groups in `disk`, if it holds a Raft log.
fn raft_groups_in(disk: &Arc<dyn Disk>) -> Result<BTreeSet<u64>> {
    if !replica_files::is_raft_log(disk)? {
        return Ok(BTreeSet::new());
    }
    Ok(later_writes::view_of(disk)?.as_ref().map(groups_of).unwrap_or_default())
}

/// The groups that have a readable record, and were not removed after it.
fn groups_of(log: &LogView) -> BTreeSet<u64> {
    let heads = log.segments().iter().flat_map(|segment| segment.salvage().flatten());
    let mut groups = BTreeSet::new();
    for label in heads.filter_map(|head| head.label) {
        if label.kind == REMOVED {
            groups.remove(&label.stream);
        } else if (FIRST_KIND_OF_GROUPS..Label::FIRST_KEY_KIND).contains(&label.kind) {
            groups.insert(label.stream);
        }
    }
    groups
}

fn create_all(disk: &Arc<dyn Disk>, marks: &[String]) -> Result<()> {
    // A host gives a new replica id to each group that it creates.
    if marks.is_empty() || replica_files::directory(disk)?.is_some() {
        return Ok(());
    }
    // The marks must outlast a standby.
    let primary = Dirs::of(disk).at(Side::Primary);
    for name in marks {
        create_empty_file(&primary, name)?;
    }
    sync_names(&*primary)
}

/// Removes the marks that are not among the `kept` files. Does not sync the directory.
pub(super) fn remove_except(disk: &Arc<dyn Disk>, kept: &BTreeSet<String>) -> Result<()> {
    for name in names(&**disk)? {
        if is_drop_mark(&name) && !kept.contains(&name) {
            remove_if_present(disk, &name)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_that_do_not_fit_a_name_count_as_unknown() {
        for count in [0, 1, 7, 50] {
            let members = (0..count).map(|member| u64::MAX - member).collect();
            let dropped = DroppedGroup { term: 5, commit: 40, members };
            let (group, parsed) = parse_name(&dropped.file_name(7)).unwrap();
            assert_eq!((group, parsed.term, parsed.commit), (7, 5, 40));
            assert_eq!(parsed.members, if count < 50 { dropped.members } else { BTreeSet::new() });
        }
    }
}
