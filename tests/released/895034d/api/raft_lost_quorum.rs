//! Type-checks the items of `seawall::raft::lost_quorum`.

use std::fmt::{Debug, Display};
use std::sync::Arc;

#[rustfmt::skip]
pub fn check() {
    names!(seawall::raft::lost_quorum {
        ForcedConf, NewMembers, RecoverError, RecoverResult, Recovery, Replica, Survey,
    });

    fields!(ForcedConf {
        after: ::raft::eraftpb::ConfState,
        before: ::raft::eraftpb::ConfState,
        index: u64,
        term: u64,
        unix_time: u64,
    });
    bounds!(ForcedConf: Send, Sync, Unpin);
    implements!(ForcedConf: Clone, PartialEq, Debug);

    calls!(NewMembers {
        fn drop_learners(a: NewMembers, b: impl IntoIterator<Item = u64>) -> NewMembers {
            NewMembers::drop_learners(a, b)
        }
        fn voters(a: impl IntoIterator<Item = u64>) -> NewMembers {
            NewMembers::voters(a)
        }
    });
    bounds!(NewMembers: Send, Sync, Unpin);
    implements!(NewMembers: Clone, Default, Eq, PartialEq, Debug);

    variants!(RecoverError {
        NoVoters { group: u64 },
        NodeIsNoVoter { group: u64, node: u64, voters: Vec<u64> },
        NodeUnknown { group: u64 },
        NotLearners { group: u64, ids: Vec<u64>, learners: Vec<u64> },
        NotMembers { group: u64, ids: Vec<u64>, members: Vec<u64> },
        QuorumRemains { group: u64, voters: Vec<u64> },
        Storage { 0: seawall::raft::Error },
        TermExhausted { group: u64, term: u64 },
    });
    bounds!(RecoverError: Send, Sync, Unpin);
    implements!(RecoverError: Clone, From<seawall::raft::Error>, std::error::Error, Debug, Display);

    compiles! {
        fn all_arguments<T>(a: RecoverResult<T>) -> std::result::Result<T, RecoverError> {
            a
        }
    }

    values!(Recovery {
        after: fn(&Recovery) -> &::raft::eraftpb::ConfState,
        entries: fn(&Recovery) -> &[::raft::eraftpb::Entry],
        forced: fn(&Recovery) -> &ForcedConf,
        group: fn(&Recovery) -> u64,
        node: fn(&Recovery) -> u64,
        replica: fn(&Recovery) -> &Replica,
        term: fn(&Recovery) -> u64,
        uncertain: fn(&Recovery) -> std::ops::RangeInclusive<u64>,
    });
    bounds!(Recovery: Send, Sync, Unpin);
    implements!(Recovery: Clone, PartialEq, Debug);

    fields!(Replica {
        changes: Vec<u64>,
        group: u64,
        members: ::raft::eraftpb::ConfState,
        node: Option<u64>,
        state: seawall::raft::Recovered,
    });
    values!(Replica {
        progress: fn(&Replica) -> (u64, u64),
        recovery: fn(&Replica, &NewMembers) -> Result<Recovery, RecoverError>,
    });
    bounds!(Replica: Send, Sync, Unpin);
    implements!(Replica: Clone, PartialEq, Debug);

    values!(Survey {
        apply: fn(&Survey, &[Recovery], Option<&Arc<dyn seawall::io::Disk>>) -> Result<seawall::repair::Repaired, RecoverError>,
        node: fn(&Survey) -> Option<u64>,
        of: fn(&Arc<dyn seawall::io::Disk>, &seawall::raft::RaftOptions) -> Result<Survey, RecoverError>,
        replica: fn(&Survey, u64) -> Option<&Replica>,
    });
    calls!(Survey {
        fn replicas(a: &Survey) -> impl Iterator<Item = &Replica> {
            Survey::replicas(a)
        }
    });
    bounds!(Survey: Send, Sync, Unpin);
    implements!(Survey: Debug);
}
