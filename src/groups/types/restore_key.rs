//! [`RestoreKey`]: the keys of the log that say that it may have lost whole Raft groups.
//!
//! ```text
//!  key     \xff\xffseawall/restored/ | group u64, big-endian; or nothing
//!  value   version u8 = 1
//! ```
//!
//! A copy lacks the groups that were created after it, and the application creates them again, as
//! when it replays a split. While the log has such a key, each new Raft group starts marked.
//!
//! **Invariants.** A group's key is written no later than its mark for the loss, and deleted in the
//! batch that ends its mark or removes it. A group that starts marked gets no key, or a busy log
//! could mark its new groups for ever.

pub(in crate::groups) const PREFIX: &[u8] = b"\xff\xffseawall/restored/";

pub(in crate::groups) const VALUE: &[u8] = &[1];

/// The event that the log waits for before its new groups may vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum RestoreKey {
    /// The end of the mark of this group, which the log had at its loss.
    Group(u64),
    /// The word of the application or the operator, because the log had no group at its loss.
    Declaration,
}

impl RestoreKey {
    pub(in crate::groups) fn encode(self) -> Vec<u8> {
        match self {
            RestoreKey::Group(group) => [PREFIX, &group.to_be_bytes()].concat(),
            RestoreKey::Declaration => PREFIX.to_vec(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_the_keys_never_change() {
        assert_eq!(RestoreKey::Group(258).encode(), b"\xff\xffseawall/restored/\0\0\0\0\0\0\x01\x02");
        assert_eq!(RestoreKey::Declaration.encode(), b"\xff\xffseawall/restored/");
        assert_eq!(VALUE, [1]);
    }
}
