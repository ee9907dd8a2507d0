//! [`DropMarks`]: the record of the groups that repairs have dropped.
//!
//! A dropped group takes its vote and its acknowledged entries with it. An application may create
//! the group again, often just because a peer has written to it, and that replica must not vote as
//! if it had promised nothing. So a repair leaves an empty file, whose name is the whole mark:
//!
//! | file | left by |
//! |---|---|
//! | `dropped-group-7.term-5.commit-40.members-1-2-3` | a plan that drops group 7 |
//! | `dropped-group-any` | a repair or an undo that discards records without knowing their groups |
//!
//! **Invariants.** A mark is durable before its group is dropped. Only an undo that brings the
//! group back removes the mark, because the application may remove and create the group any number
//! of times.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use super::replica_files;
use super::undo_dir::{create_empty_file, remove_if_present};
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::inspect::view::LogView;
use crate::io::{Dirs, Disk, Side, names, sync_names};
use crate::wal::recovery::{DROP_MARK_PREFIX, is_drop_mark};
use crate::wal::segment::SegmentReader;

const ANY: &str = "any";

/// File systems allow 255 bytes, and an undo appends a suffix.
const LONGEST_NAME: usize = 240;

/// The lowest label kind of the groups layer.
const FIRST_KIND_OF_GROUPS: u8 = 0x80;

/// The state that a group had when it was dropped, as far as the repair could interpret it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DroppedGroup {
    pub(crate) term: u64,
    pub(crate) commit: u64,
    /// The ids under which the replica may have voted. It is empty if they are unknown.
    pub(crate) members: BTreeSet<u64>,
}

impl DroppedGroup {
    fn file_name(&self, group: u64) -> String {
        let name = format!("{DROP_MARK_PREFIX}{group}.term-{}.commit-{}.members", self.term, self.commit);
        let members: String = self.members.iter().map(|member| format!("-{member}")).collect();
        if name.len() + members.len() > LONGEST_NAME { name } else { name + &members }
    }

    fn parse(name: &str) -> Option<(u64, DroppedGroup)> {
        let (group, rest) = name.strip_prefix(DROP_MARK_PREFIX)?.split_once(".term-")?;
        let (term, rest) = rest.split_once(".commit-")?;
        let (commit, members) = rest.split_once(".members")?;
        let members = members.split('-').skip(1).map(|member| member.parse().ok()).collect::<Option<_>>()?;
        let dropped = DroppedGroup { term: term.parse().ok()?, commit: commit.parse().ok()?, members };
        Some((group.parse().ok()?, dropped))
    }

    /// Adds another drop of the same group.
    fn merge(&mut self, other: &DroppedGroup) {
        self.term = self.term.max(other.term);
        self.commit = self.commit.max(other.commit);
        if self.members.is_empty() || other.members.is_empty() {
            self.members.clear();
        } else {
            self.members.extend(&other.members);
        }
    }
}

#[derive(Debug)]
struct Mark {
    file: PathBuf,
    dropped: DroppedGroup,
}

/// The marks in a log's directory. They do not change while the log is open.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct DropMarks {
    named: BTreeMap<u64, Mark>,
    /// The file that says that any group may have been dropped.
    any: Option<PathBuf>,
}

impl DropMarks {
    /// Reads the marks of the log in `disk`.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn read(disk: &Arc<dyn Disk>) -> Result<DropMarks> {
        let mut marks = DropMarks::default();
        for name in names(&**disk)?.iter().filter(|name| is_drop_mark(name)) {
            let file = disk.path_of(name);
            match DroppedGroup::parse(name) {
                Some((group, dropped)) => match marks.named.get_mut(&group) {
                    Some(earlier) => earlier.dropped.merge(&dropped),
                    None => _ = marks.named.insert(group, Mark { file, dropped }),
                },
                // A name that a newer release has written may be about any group, too.
                None => marks.any = Some(file),
            }
        }
        Ok(marks)
    }

    /// The file that says that a repair has dropped this group, or may have.
    #[must_use]
    pub fn file_of(&self, group: u64) -> Option<&PathBuf> {
        self.named.get(&group).map(|mark| &mark.file).or(self.any.as_ref())
    }

    /// The last state of a group that a repair is known to have dropped.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn dropped(&self, group: u64) -> Option<&DroppedGroup> {
        self.named.get(&group).map(|mark| &mark.dropped)
    }

    /// Whether a repair may have dropped groups that it could not name.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn has_unnamed(&self) -> bool {
        self.any.is_some()
    }
}

/// Durably records that these groups are about to be dropped.
pub(super) fn mark_groups<'a>(
    disk: &Arc<dyn Disk>,
    groups: impl Iterator<Item = (u64, &'a DroppedGroup)>,
) -> Result<()> {
    create_all(disk, &groups.map(|(group, dropped)| dropped.file_name(group)).collect::<Vec<_>>())
}

/// Durably records that records are about to be discarded that may be all that a group has. `log`
/// has the records that can still be read, if there are any.
pub(super) fn mark_any_group(disk: &Arc<dyn Disk>, log: Option<&LogView>) -> Result<()> {
    if log.is_some_and(is_plain_wal) && !replica_files::is_raft_log(disk)? {
        return Ok(());
    }
    create_all(disk, &[format!("{DROP_MARK_PREFIX}{ANY}")])
}

/// Whether the log has readable records, and none of its segments begins with a group's.
fn is_plain_wal(log: &LogView) -> bool {
    let first_of = |segment: &SegmentReader| segment.salvage().flatten().next();
    let mut firsts = log.segments().iter().filter_map(first_of).peekable();
    firsts.peek().is_some()
        && firsts.all(|head| head.label.is_none_or(|label| label.kind < FIRST_KIND_OF_GROUPS))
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
            let (group, parsed) = DroppedGroup::parse(&dropped.file_name(7)).unwrap();
            assert_eq!((group, parsed.term, parsed.commit), (7, 5, 40));
            assert_eq!(parsed.members, if count < 50 { dropped.members } else { BTreeSet::new() });
        }
    }

    #[test]
    fn the_plain_wal_is_recognized_by_the_kinds_of_groups() {
        assert_eq!(FIRST_KIND_OF_GROUPS, *crate::groups::LABEL_KINDS.start());
    }
}
