//! The services that all groups and connections of a host share.

mod apply_isolation;
pub(crate) mod byte_budget;
mod disk_space;
mod diverged_replicas;
pub(crate) mod invitations;
pub(crate) mod limits;
pub(crate) mod log_usage;
#[cfg(feature = "metrics")]
mod metric_help;
pub(crate) mod settings;
pub(crate) mod tasks;
pub(crate) mod telemetry;
pub(crate) mod troubles;
mod truncated_tail;
mod view_permits;

use std::sync::Arc;
use std::time::Duration;

use seawall::LogUuid;
use seawall::io::Disk;
use seawall::raft::lost_quorum::DirectoryFingerprint;
use tokio::sync::Notify;
use tokio::time::sleep;

use self::apply_isolation::ApplyIsolation;
use self::byte_budget::ByteBudget;
use self::disk_space::DiskSpace;
use self::diverged_replicas::DivergedReplicas;
use self::invitations::Invitations;
use self::log_usage::LogUsage;
use self::settings::Settings;
use self::tasks::Tasks;
use self::telemetry::Metrics;
use self::troubles::Troubles;
use self::view_permits::ViewPermits;
use crate::balance::Balancer;
use crate::identity::{
    CopyCheck, Directories, IdentityError, IdentityFile, Incarnations, IncarnationsFile, check_for_copy,
    is_corrupt,
};
use crate::reason::TroubleReason;
use crate::rebuild::{Inventory, InventoryFile, SetAsideLogs};

/// The pause before a failed write of the identity files is repeated.
const IDENTITY_RETRY: Duration = Duration::from_secs(1);

/// Sets the pause between background writes of the files that list every group. Without it, many
/// new groups would have them encoded without a break, under locks that the drivers need.
const GROUPS_PER_MILLISECOND: u64 = 32;

/// The bounds of the time between two checks of the files beside the log, which are small.
const MIN_FILE_SCRUB: Duration = Duration::from_secs(1);
const MAX_FILE_SCRUB: Duration = Duration::from_mins(1);

pub(crate) struct Context {
    /// This member's id.
    pub(crate) id: u64,
    pub(crate) settings: Settings,
    pub(crate) tasks: Tasks,
    /// `None` if the disk's files have no identity.
    pub(crate) fingerprint: Option<DirectoryFingerprint>,
    pub(crate) directories: Directories,
    pub(crate) incarnations: Incarnations,
    pub(crate) inventory: Inventory,
    pub(crate) diverged: DivergedReplicas,
    pub(crate) set_aside: SetAsideLogs,
    pub(crate) invitations: Invitations,
    pub(crate) metrics: Metrics,
    /// Recent non-fatal problems of the host as a whole. Each group has such a list as well.
    pub(crate) troubles: Troubles,
    pub(crate) pending_bytes: Arc<ByteBudget>,
    pub(crate) log_usage: Arc<LogUsage>,
    pub(crate) disk_space: DiskSpace,
    pub(crate) apply_isolation: ApplyIsolation,
    pub(crate) view_permits: ViewPermits,
    pub(crate) balancer: Arc<Balancer>,
    identity_changed: Notify,
}

impl Context {
    /// Reads the files beside member `id`'s log, which has these groups. Blocks.
    pub(crate) fn load(
        id: u64,
        settings: Settings,
        metrics: Metrics,
        disk: &Arc<dyn Disk>,
        log: LogUuid,
        groups: &[u64],
        has_lost_data: bool,
    ) -> Result<Arc<Context>, IdentityError> {
        let troubles = Troubles::default();
        if is_corrupt::<InventoryFile>(&**disk) {
            troubles.record(
                TroubleReason::CorruptFile,
                "`replica/groups` was corrupt: if this host was drained, drain it again",
            );
        }
        if is_corrupt::<IdentityFile>(&**disk) || is_corrupt::<IncarnationsFile>(&**disk) {
            troubles.record(TroubleReason::CorruptFile, "a file in `replica/` was corrupt: this host has forgotten which partitions were deleted, and its \
                 replicas do not vote until they are registered again",
            );
        }
        let inventory = Inventory::load(Arc::clone(disk))?;
        if inventory.unfinished_rebuild().is_none() {
            inventory.set_groups(id, groups);
        }
        let may_rebuild = settings.max_set_aside > 0 && inventory.has_majorities_elsewhere();
        let log = log.as_bytes().first_chunk().map_or(0, |half| u64::from_le_bytes(*half));
        let set_aside = SetAsideLogs::load(disk, id, log)?;
        let CopyCheck { fingerprint, is_copy } = check_for_copy(&**disk)?;
        if is_copy && inventory.unfinished_rebuild().is_none() {
            troubles.record(
                TroubleReason::LostData,
                "this directory is a copy, so its replicas count as restored from a backup",
            );
        }
        let directories = Directories::load(Arc::clone(disk), id, log, may_rebuild)?;
        let incarnations =
            Incarnations::load(Arc::clone(disk), &directories, groups.iter().copied(), has_lost_data)?;
        Ok(Arc::new(Context {
            id,
            disk_space: DiskSpace::new(&settings),
            apply_isolation: ApplyIsolation::new(&settings),
            view_permits: ViewPermits::new(settings.limits.transfers_per_receiver()),
            settings,
            tasks: Tasks::new(),
            fingerprint,
            directories,
            incarnations,
            balancer: Arc::new(Balancer::new(inventory.is_drained())),
            inventory,
            diverged: DivergedReplicas::load(disk)?,
            set_aside,
            invitations: Invitations::default(),
            log_usage: Arc::default(),
            pending_bytes: ByteBudget::new(metrics.pending_bytes.clone()),
            metrics,
            troubles,
            identity_changed: Notify::new(),
        }))
    }

    /// Whether the log has run out of space, and the space has not returned. The log itself finds
    /// that out only when it needs its next segment, which an idle log never does.
    #[cfg(any(feature = "admin", feature = "metrics"))]
    pub(crate) fn is_disk_full(&self, health: &seawall::Health) -> bool {
        // A quota does not show in the free space.
        let is_quota = |e: &seawall::Error| e.io_kind() == Some(std::io::ErrorKind::QuotaExceeded);
        let lacks_space = self.disk_space.is_low() || self.disk_space.is_short(self.id);
        health.full.as_ref().is_some_and(|e| lacks_space || is_quota(e))
    }

    /// Whether this host should free what it can, even if no group refuses commands.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.disk_space.episode().is_some() || self.disk_space.is_short(self.id)
    }

    /// See [`LogUsage::allowance`].
    pub(crate) fn log_allowance(&self) -> u64 {
        self.log_usage.allowance(self.settings.max_log_bytes)
    }

    /// Makes the changes to both identity files durable. A failure is also recorded in `troubles`,
    /// and the write is repeated in the background.
    pub(crate) async fn sync_identity(self: &Arc<Self>) -> Result<(), IdentityError> {
        if self.directories.is_synced() && self.incarnations.is_synced() {
            return Ok(());
        }
        let this = Arc::clone(self);
        self.tasks.block(move || this.sync_identity_blocking()).await?
    }

    pub(crate) fn sync_identity_blocking(&self) -> Result<(), IdentityError> {
        self.directories.sync().and_then(|()| self.incarnations.sync()).inspect_err(|why| {
            self.troubles.record(TroubleReason::Storage, why);
            self.sync_identity_soon();
        })
    }

    /// Records the index at which a replica has diverged, or that it has not.
    pub(crate) fn set_diverged(&self, group: u64, index: Option<u64>) {
        if self.diverged.set(group, index) {
            self.sync_identity_soon();
        }
    }

    /// Also writes the inventory and the diverged replicas.
    pub(crate) fn sync_identity_soon(&self) {
        self.identity_changed.notify_one();
    }

    /// Serves [`Context::sync_identity_soon`], for as long as the host runs.
    pub(crate) async fn keep_identity_synced(self: Arc<Self>) {
        loop {
            self.identity_changed.notified().await;
            if self.sync_identity().await.is_err() || self.sync_inventory().await.is_err() {
                sleep(IDENTITY_RETRY).await;
            }
            let millis = self.log_usage.groups() / GROUPS_PER_MILLISECOND;
            if millis > 0 {
                sleep(Duration::from_millis(millis)).await;
            }
        }
    }

    /// Writes the files beside the log again when they are lost, while their contents are known.
    pub(crate) async fn scrub_files(self: Arc<Self>) {
        loop {
            sleep(self.settings.scrub_interval.clamp(MIN_FILE_SCRUB, MAX_FILE_SCRUB)).await;
            let this = Arc::clone(&self);
            let scrub = move || [this.directories.scrub(), this.incarnations.scrub(), this.inventory.scrub()];
            for path in self.tasks.block(scrub).await.into_iter().flatten().flatten() {
                self.troubles.record(
                    TroubleReason::CorruptFile,
                    format_args!("{path} was corrupt or missing, and is written again"),
                );
                self.sync_identity_soon();
            }
        }
    }

    /// Like [`Context::sync_identity`]. No peer waits for the inventory or the list of diverged
    /// replicas, so they are written separately.
    pub(crate) async fn sync_inventory(self: &Arc<Self>) -> Result<(), IdentityError> {
        if self.inventory.is_synced() && self.diverged.is_synced() {
            return Ok(());
        }
        let this = Arc::clone(self);
        self.tasks.block(move || this.inventory.sync().and(this.diverged.sync())).await?.inspect_err(|why| {
            self.troubles.record(TroubleReason::Storage, why);
            self.sync_identity_soon();
        })
    }

    /// Writes the changes that were left to the background. Blocks.
    pub(crate) fn flush_identity(&self) {
        let identity = self.directories.sync().and(self.incarnations.sync());
        if let Err(why) = identity.and(self.inventory.sync()).and(self.diverged.sync()) {
            self.troubles.record(TroubleReason::Storage, why);
        }
    }

    /// Prevents further writes of the files beside the log.
    pub(crate) fn close_identity(&self) {
        self.directories.close();
        self.incarnations.close();
        self.inventory.close();
        self.diverged.close();
    }

    #[cfg(test)]
    pub(crate) fn for_test() -> Arc<Context> {
        let disk: Arc<dyn Disk> = Arc::new(seawall::io::sim::SimDisk::new());
        let wal = seawall::Options::new().threads(false).segment_size(64 << 10).open_on(Arc::clone(&disk));
        Context::load(1, Settings::default(), Metrics::new(1), &disk, wal.unwrap().uuid(), &[], false)
            .unwrap()
    }
}
