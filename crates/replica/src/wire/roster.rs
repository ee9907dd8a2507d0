//! Decides whether two hosts belong to the same cluster, from the directory ids that they remember.
//! That is a guess, for hosts that have no registered group in common.

use std::collections::BTreeMap;

use crate::wire::cursor::{Cursor, put_u64};

/// Identifies a member's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DirectoryId {
    /// Derived from the log's UUID, which a backup preserves.
    pub(crate) log: u64,
    /// A random number, drawn when the identity file is created. A backup does not include that
    /// file.
    pub(crate) nonce: u64,
}

/// The directories that a host knows by member id, its own included.
pub(crate) type Roster = BTreeMap<u64, DirectoryId>;

pub(crate) fn encode_roster(roster: &Roster, to: &mut Vec<u8>) {
    put_u64(to, roster.len() as u64);
    for (member, directory) in roster {
        [*member, directory.log, directory.nonce].into_iter().for_each(|number| put_u64(to, number));
    }
}

pub(crate) fn decode_roster(from: &mut Cursor<'_>) -> Option<Roster> {
    from.list(|from| Some((from.u64()?, DirectoryId { log: from.u64()?, nonce: from.u64()? })))
}

/// One end of a connection.
#[derive(Clone, Copy)]
pub(crate) struct Party<'a> {
    pub(crate) id: u64,
    pub(crate) roster: &'a Roster,
    /// Whether the host has no history of its own: each of its groups has no log entry, or has
    /// not been registered since it was restored.
    pub(crate) is_blank: bool,
}

impl Party<'_> {
    /// Whether `other` remembers this member with another directory than it has now.
    pub(crate) fn is_replaced_for(self, other: Party<'_>) -> bool {
        other.roster.get(&self.id).is_some_and(|known| Some(known) != self.roster.get(&self.id))
    }

    /// Whether both hosts have data of their own, and each knows the other's present directory. No
    /// new, emptied or restored directory passes. The result is symmetric.
    pub(crate) fn is_acquainted_with(self, other: Party<'_>) -> bool {
        let agrees = |id: u64| self.roster.get(&id).is_some_and(|ours| Some(ours) == other.roster.get(&id));
        !self.is_blank && !other.is_blank && agrees(self.id) && agrees(other.id)
    }

    /// Two hosts are of different clusters if their rosters agree on no member, and replaced
    /// directories cannot explain that. The result is symmetric.
    ///
    /// One conflict proves nothing, because news of a replaced directory may not have spread. The
    /// cluster ids of the groups then keep the hosts apart.
    pub(crate) fn is_same_cluster(self, other: Party<'_>) -> bool {
        let common = || self.roster.iter().filter_map(|(id, ours)| Some(ours == other.roster.get(id)?));
        if common().any(|agrees| agrees) || common().count() <= 1 {
            return true;
        }
        let ends = [(self, other), (other, self)];
        let mut replaced = ends.into_iter().filter(|(a, b)| a.is_replaced_for(*b)).peekable();
        replaced.peek().is_some() && replaced.all(|(a, _)| a.is_blank)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A member's id, whether it is blank, and its roster as `(member, log, nonce)`.
    type Introduced<'a> = (u64, bool, &'a [(u64, u64, u64)]);

    fn is_same_cluster(a: Introduced<'_>, b: Introduced<'_>) -> bool {
        let roster = |host: Introduced<'_>| -> Roster {
            host.2.iter().map(|&(id, log, nonce)| (id, DirectoryId { log, nonce })).collect()
        };
        let of_a = roster(a);
        let of_b = roster(b);
        let a = Party { id: a.0, is_blank: a.1, roster: &of_a };
        let b = Party { id: b.0, is_blank: b.1, roster: &of_b };
        assert_eq!(a.is_same_cluster(b), b.is_same_cluster(a));
        a.is_same_cluster(b)
    }

    #[test]
    fn replaced_directories_are_told_from_other_clusters() {
        let member_2 = (2, false, &[(1, 10, 10), (2, 20, 20), (3, 30, 30)][..]);
        for (case, other, expected) in [
            ("a known member", (1, false, &[(1, 10, 10)][..]), true),
            ("a new member", (4, true, &[(4, 40, 40)]), true),
            ("a wiped member", (3, true, &[(3, 31, 31)]), true),
            ("a wiped member that met another one", (3, true, &[(1, 11, 11), (3, 31, 31)]), true),
            ("a wiped member that has caught up", (3, false, &[(1, 10, 10), (3, 31, 31)]), true),
            ("a wiped member that met only a new one", (3, false, &[(3, 31, 31), (4, 40, 40)]), true),
            ("a restored backup", (3, true, &[(3, 30, 31)]), true),
            ("a backup of an earlier disk", (3, true, &[(3, 29, 31)]), true),
            ("a restored backup that met another one", (3, true, &[(1, 10, 11), (3, 30, 31)]), true),
            ("another cluster", (1, false, &[(1, 11, 11), (2, 21, 21), (3, 31, 31)]), false),
            ("another cluster without entries", (1, true, &[(1, 11, 11), (2, 21, 21)]), false),
            ("another cluster with other ids", (7, false, &[(1, 11, 11), (3, 31, 31), (7, 70, 70)]), false),
            ("a cluster cloned from backups", (1, false, &[(1, 10, 11), (3, 30, 31)]), false),
        ] {
            assert_eq!(is_same_cluster(member_2, other), expected, "{case}");
        }
    }
}
