//! The arguments of `recover`.

use std::path::PathBuf;

/// Force new members on Raft groups that have permanently lost their quorum. Without --yes it only
/// shows the plan.
///
/// NEVER use this while a majority is alive or may come back: the group would split into two that
/// commit different entries. Stop all survivors first, and pass the directories of as many as you
/// can reach, including a member that was being removed. Only the most advanced replica of each
/// group is modified; the others receive the recovery through normal replication.
///
/// Without --voters it only compares the directories, unless --restored is given. The guide has a
/// chapter about it: "lost quorum".
#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("change").multiple(true).args(["voters", "restored"]))]
#[command(group = clap::ArgGroup::new("which").required(true).args(["group", "all_groups"]))]
pub(crate) struct Args {
    /// The directories of survivors
    #[arg(required = true, value_name = "DIR")]
    pub(super) dirs: Vec<PathBuf>,
    /// The groups
    #[arg(long, value_delimiter = ',')]
    pub(super) group: Vec<u64>,
    /// All groups that have lost a majority. The new voters of each are those of its members that
    /// --voters names
    #[arg(long)]
    pub(super) all_groups: bool,
    /// The nodes that survived and are to vote. All other voters leave the group
    #[arg(long, value_delimiter = ',')]
    pub(super) voters: Vec<u64>,
    /// Learners that leave the group, too. All others stay
    #[arg(long, value_delimiter = ',', requires = "voters")]
    pub(super) drop_learners: Vec<u64>,
    /// Without --voters: let groups that may have lost data vote with the data that they have. Only
    /// for an only voter, or an openraft cluster that was restored as a whole. With --voters:
    /// recover even if they are a majority, because they are restored or copied hosts of
    /// seawall-replica
    #[arg(long)]
    pub(super) restored: bool,
    /// With a single DIR: its node id, if the directory does not record one
    #[arg(long)]
    pub(super) node_id: Option<u64>,
    /// Only show what would be done (the default)
    #[arg(long, conflicts_with = "yes")]
    pub(super) dry_run: bool,
    /// Apply the recovery
    #[arg(long, requires = "change")]
    pub(super) yes: bool,
    /// Apply the recovery even if another DIR shows that it loses data
    #[arg(long, requires = "voters")]
    pub(super) accept_loss: bool,
    /// With a single DIR: the directory for the undo copies; by default DIR/repair-<n>
    #[arg(long)]
    pub(super) undo_dir: Option<PathBuf>,
}

impl Args {
    /// The directory at position `dir`, for a message.
    pub(super) fn path(&self, dir: usize) -> String {
        self.dirs.get(dir).map_or_else(String::new, |dir| dir.display().to_string())
    }
}
