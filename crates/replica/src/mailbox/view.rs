//! The leader and the members of a group.

use seawall::raft::raft::eraftpb::ConfState;

use crate::wire::group_lookup::Whereabouts;
use crate::wire::metadata::Metadata;

/// The leader and the members of a group, as far as this member knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct View {
    /// The leader, if one is known.
    pub leader: Option<u64>,
    /// The members that vote.
    pub voters: Vec<u64>,
    /// The members that receive the log but do not vote.
    pub learners: Vec<u64>,
    /// The lowest [application version](crate::HostOptions::application_version) among the members,
    /// as recorded in the log. It is 0 until a leader has heard from all of them.
    pub lowest_version: u32,
    /// The member that leads whenever it can: see
    /// [`Replica::prefer_leader`](crate::Replica::prefer_leader).
    pub preferred_leader: Option<u64>,
}

fn sorted(ids: &[u64]) -> Vec<u64> {
    let mut ids = ids.to_vec();
    ids.sort_unstable();
    ids
}

impl View {
    pub(crate) fn members(&self) -> impl Iterator<Item = u64> {
        self.voters.iter().chain(&self.learners).copied()
    }

    pub(crate) fn whereabouts(&self) -> Whereabouts {
        let View { leader, voters, learners, .. } = self.clone();
        Whereabouts { leader, voters, learners, is_protected: false }
    }

    pub(crate) fn has_members(&self, conf: &ConfState) -> bool {
        self.voters == sorted(&conf.voters) && self.learners == sorted(&conf.learners)
    }

    /// Returns whether the view has changed.
    pub(crate) fn set_metadata(&mut self, metadata: &Metadata) -> bool {
        let is_same = self.lowest_version == metadata.lowest_version
            && self.preferred_leader == metadata.preferred_leader;
        self.lowest_version = metadata.lowest_version;
        self.preferred_leader = metadata.preferred_leader;
        !is_same
    }

    pub(crate) fn set_members(&mut self, conf: &ConfState) {
        self.voters = sorted(&conf.voters);
        self.learners = sorted(&conf.learners);
    }
}
