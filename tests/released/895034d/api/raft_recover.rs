//! Type-checks the items of `seawall::raft::recover`.

#[rustfmt::skip]
pub fn check() {
    names!(seawall::raft::recover {
        ForcedConf, NewMembers, RecoverError, RecoverResult, Recovery, Replica, Survey,
    });
}
