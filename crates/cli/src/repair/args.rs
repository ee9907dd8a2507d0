//! The arguments of `repair`.

use std::path::PathBuf;

use seawall::repair::{Consent, Only};

const RESTRICTIONS: &str = "Restrict the repair to one kind of step";

/// Repair a corrupt log. Without --yes it only shows the plan.
///
/// The plan begins with the steps that lose nothing, such as rebuilding the superblock, or copying
/// entries and snapshots from the logs given with --from. If they are not enough, it names the
/// least that must be discarded, and says what a Raft member must do afterwards.
///
/// Exit status: 0 the log opens and verifies; 1 it is still corrupt; 2 the command could not be
/// carried out. A restricted repair exits with 0 once its step is applied and the log opens.
#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("mode").args(["cut", "drop_groups", "rebuild_footers", "rebuild_superblock", "give_up_standby", "undo"]))]
pub(crate) struct Args {
    /// The log's directory
    pub(super) dir: PathBuf,
    /// Copy what is corrupt or missing from another member's directory, which may be in use, or
    /// from a backup. Repeat it for several sources
    #[arg(long, value_name = "OTHER", conflicts_with = "mode")]
    pub(super) from: Vec<PathBuf>,
    /// Only show what would be done (the default)
    #[arg(long, conflicts_with = "yes")]
    pub(super) dry_run: bool,
    /// Apply the steps that lose nothing, or the step that the repair is restricted to
    #[arg(long)]
    pub(super) yes: bool,
    /// With --yes: also apply the steps that lose data. With --undo: discard what was written since
    /// the repair
    #[arg(long, conflicts_with_all = ["cut", "drop_groups", "rebuild_footers", "rebuild_superblock", "give_up_standby"])]
    pub(super) accept_loss: bool,
    /// If the superblock is lost: the owner of the log (for a Raft log: its node id); the segments
    /// do not record it
    #[arg(long, conflicts_with_all = ["cut", "drop_groups", "rebuild_footers", "undo"])]
    pub(super) owner: Option<u64>,
    /// The log's standby directory, if the superblock that recorded it is lost
    #[arg(long, value_name = "DIR", conflicts_with_all = ["cut", "drop_groups", "rebuild_footers"])]
    pub(super) standby: Option<PathBuf>,
    /// Make the log begin with the segment that has this number, if the superblock or an older
    /// segment is corrupt or missing. Older segments are discarded
    #[arg(long, conflicts_with_all = ["cut", "drop_groups", "rebuild_footers", "undo"])]
    pub(super) oldest: Option<u64>,
    /// Restore every file to its state before the last repair. If the log has been written to
    /// since, this needs --accept-loss
    #[arg(long)]
    pub(super) undo: bool,
    /// The directory for the undo copies, to write or (with --undo) to read; by default
    /// DIR/repair-<n>
    #[arg(long)]
    pub(super) undo_dir: Option<PathBuf>,
    /// Detach the log's standby. If the standby is lost, so is the data acknowledged while the log
    /// wrote there. If it is present, its segments are moved into the log's directory. This cannot
    /// be undone
    #[arg(long)]
    pub(super) give_up_standby: bool,
    /// Truncate the log at the first corruption, discarding everything after it
    #[arg(long, help_heading = RESTRICTIONS)]
    pub(super) cut: bool,
    /// Drop the groups that need an unreadable entry or snapshot. All other groups are kept intact
    #[arg(long, help_heading = RESTRICTIONS)]
    pub(super) drop_groups: bool,
    /// Remove corrupt footers; the next open scans those segments and writes new ones
    #[arg(long, help_heading = RESTRICTIONS)]
    pub(super) rebuild_footers: bool,
    /// Rebuild the superblock from the segments, if it is missing or both of its slots are corrupt
    #[arg(long, help_heading = RESTRICTIONS)]
    pub(super) rebuild_superblock: bool,
}

impl Args {
    /// A restricted repair applies its step even if that loses data.
    pub(super) fn consent(&self) -> Consent {
        if self.accept_loss || self.only().is_some() { Consent::Loss } else { Consent::Lossless }
    }

    pub(super) fn only(&self) -> Option<Only> {
        let flags = [
            (self.cut, Only::Cut),
            (self.drop_groups, Only::DropGroups),
            (self.rebuild_footers, Only::Footers),
            (self.rebuild_superblock, Only::Superblock),
        ];
        flags.into_iter().find_map(|(is_given, only)| is_given.then_some(only))
    }
}
