//! [`NextStep`]: what a Raft member must do after a repair.

use std::path::{Path, PathBuf};

use seawall::groups::repair::RepairPlan;
use serde::Serialize;

use crate::output::say;
use crate::phrases::list;
use crate::style;

/// The directory in which a host of `seawall-replica` keeps the identity of its replicas.
const IDENTITY_DIRECTORY: &str = "replica";

/// The warning for a Raft member whose superblock is rebuilt.
pub(super) const UNPROVEN_END: &str = "NOTHING PROVES WHERE THIS LOG ENDED. If its last records were lost with the \
    superblock, this Raft member has forgotten votes or entries that it had acknowledged. So it must not vote until it \
    has caught up, and its next start marks its groups";

/// The warning for a Raft member whose repair is undone.
pub(super) const UNDO_LOSES: &str = "IF THIS RAFT MEMBER HAS RUN SINCE THE REPAIR, THE UNDO DISCARDS VOTES AND ENTRIES THAT \
    IT HAS ACKNOWLEDGED. It must not vote then until it has caught up, so its next start marks its groups";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum NextStep {
    /// No replica loses a vote or an acknowledged entry.
    Start,
    /// One does, and its groups are marked.
    ReplaceMember,
    /// One does, and it is a host's, which takes new replica ids by itself.
    RestartHost,
}

impl NextStep {
    pub(super) fn of(dir: &Path, plan: &RepairPlan, unfinished_losses: &[PathBuf]) -> NextStep {
        match plan.loses_acknowledged() || !unfinished_losses.is_empty() {
            false => NextStep::Start,
            true if dir.join(IDENTITY_DIRECTORY).is_dir() => NextStep::RestartHost,
            true => NextStep::ReplaceMember,
        }
    }

    /// `groups` is `None` if all of the member's groups are affected.
    pub(super) fn print(self, groups: Option<&[u64]>) {
        let affected = groups.map_or("all its groups".to_owned(), |groups| list("group", groups));
        match self {
            NextStep::Start => {}
            NextStep::ReplaceMember => say!(
                "{}",
                style::wrong(&format!(
                    "THIS RAFT MEMBER LOSES ENTRIES OR VOTES THAT IT HAD ACKNOWLEDGED. It must not vote in {affected}, \
                     which the repair marks. Under raft-rs, start it as usual: it votes again once it has caught up. \
                     Under openraft, replace it. Only a group's only voter may continue at once, after `seawall recover \
                     DIR --all-groups --restored --yes`"
                ))
            ),
            NextStep::RestartHost => {
                say!(
                    "{}",
                    style::wrong(&format!(
                        "THIS HOST LOSES ENTRIES OR VOTES THAT IT HAD ACKNOWLEDGED, in {affected}."
                    ))
                );
                say!(
                    "If the other hosts have a majority in each group, do not accept this loss. Start the host with \
                     `start_in` instead: it repairs or rebuilds the log from its peers."
                );
                say!(
                    "After this repair, the host keeps its member id. Start it as usual. Its replicas \
                     vote again once a leader has registered them."
                );
            }
        }
    }
}
