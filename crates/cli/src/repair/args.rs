//! The arguments of `repair`.

use std::path::PathBuf;

use seawall::repair::Consent;

/// Repair a corrupt log. Without --yes it only shows the plan.
///
/// The plan begins with the steps that lose nothing, such as rebuilding the superblock, or copying
/// entries and snapshots from the logs given with --from. If they are not enough, it names the
/// least that must be discarded, and says what a Raft member must do afterwards.
///
/// Exit status: 0 the log opens and verifies; 1 it is still corrupt; 2 the command could not be
/// carried out, or could not check the log.
#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("mode").args(["cut", "give_up_standby", "undo"]))]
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
    /// Apply the steps that lose nothing
    #[arg(long)]
    pub(super) yes: bool,
    /// With --yes: also apply the steps that lose data. With --undo: discard what was written since
    /// the repair
    #[arg(long)]
    pub(super) accept_loss: bool,
    /// If the superblock is lost: the owner of the log (for a Raft log: its node id); the segments
    /// do not record it
    #[arg(long, conflicts_with = "undo")]
    pub(super) owner: Option<u64>,
    /// The log's standby directory, if the superblock that recorded it is lost
    #[arg(long, value_name = "DIR")]
    pub(super) standby: Option<PathBuf>,
    /// Make the log begin with the segment that has this number, if the superblock or an older
    /// segment is corrupt or missing. Older segments are discarded
    #[arg(long, conflicts_with_all = ["cut", "undo"])]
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
    /// wrote there, which needs --accept-loss. If it is present, its segments are moved into the
    /// log's directory. This cannot be undone
    #[arg(long)]
    pub(super) give_up_standby: bool,
    /// Instead of the plan, truncate the log at the first corruption, and discard everything after
    /// it. A lost superblock is rebuilt first. This needs no codec
    #[arg(long)]
    pub(super) cut: bool,
}

impl Args {
    pub(super) fn consent(&self) -> Consent {
        if self.accept_loss { Consent::Loss } else { Consent::Lossless }
    }
}
