//! [`StandbyProblem`]: mismatches between a log's primary and standby directories.

use std::path::Path;

/// A problem with a log's primary or standby directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StandbyProblem {
    /// The standby is missing or empty, and may have held acknowledged records.
    Missing,
    /// The primary directory is missing or empty, but the standby is not.
    FirstMissing,
    /// The two directories do not belong to the same log.
    AnotherLog,
    /// One of the two directories is a stale copy.
    Outdated,
    /// The standby was opened without the log that it belongs to.
    OpenedAlone,
    /// The log is writing to the standby, or still has segments there.
    InUse,
    /// The log was opened without its standby, which held none of its records and was not found.
    /// Only [`Health::standby_failed`](crate::Health::standby_failed) reports this.
    Unavailable,
}

impl StandbyProblem {
    pub(super) fn describe(self, dir: &Path, standby: &Path) -> String {
        let dir = dir.display();
        let standby = standby.display();
        match self {
            StandbyProblem::Missing => format!(
                "the log in {dir} has a standby in {standby}, which is missing or empty and may have held acknowledged records. \
                 Check that its volume is mounted; if it has moved, pass the new path to `Options::standby`; if it is lost, \
                 `Options::give_up_standby` opens the log without it"
            ),
            StandbyProblem::FirstMissing => format!(
                "{dir} holds no log, but its standby {standby} holds part of one: check that the volume of {dir} is mounted. If it is lost, restore \
                 the log, or replace this member of its Raft groups"
            ),
            StandbyProblem::AnotherLog => {
                format!("{standby} is not the standby of the log in {dir}: check both paths")
            }
            StandbyProblem::Outdated => format!(
                "{dir} and its standby {standby} do not match: one of them is a stale copy. Check that the right volumes are \
                 mounted, then find the newer copy or restore both from one backup. `Options::give_up_standby` opens {dir} as it \
                 is, which may lack acknowledged records"
            ),
            StandbyProblem::Unavailable => format!(
                "the log in {dir} runs without its standby and cannot fail over: {standby} is missing, empty or another log's. No \
                 record is lost. Mount its volume and reopen the log, or call `Wal::add_standby` to create a new standby"
            ),
            StandbyProblem::OpenedAlone => {
                format!("{standby} is the standby of the log in {dir}: open that one")
            }
            StandbyProblem::InUse => format!(
                "{standby} holds segments of the log in {dir}. It can be removed when the log writes into {dir} again and those segments are released; or open \
                 the log with `Options::give_up_standby`, which copies them"
            ),
        }
    }
}
