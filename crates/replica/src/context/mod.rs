//! The services that all groups and connections of a host share.

pub(crate) mod byte_budget;
pub(crate) mod limits;
pub(crate) mod settings;
pub(crate) mod tasks;
pub(crate) mod telemetry;
pub(crate) mod troubles;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::sleep;

use self::byte_budget::ByteBudget;
use self::settings::Settings;
use self::tasks::Tasks;
use self::telemetry::Metrics;
use self::troubles::Troubles;
use crate::identity::{Directories, IdentityError, Incarnations};

/// The pause before a failed write of the identity files is repeated.
const IDENTITY_RETRY: Duration = Duration::from_secs(1);

pub(crate) struct Context {
    /// This member's id.
    pub(crate) id: u64,
    pub(crate) settings: Settings,
    pub(crate) tasks: Tasks,
    pub(crate) directories: Directories,
    pub(crate) incarnations: Incarnations,
    pub(crate) metrics: Metrics,
    /// Recent non-fatal problems of the host as a whole. Each group has such a list as well.
    pub(crate) troubles: Troubles,
    pub(crate) pending_bytes: Arc<ByteBudget>,
    identity_changed: Notify,
}

impl Context {
    pub(crate) fn new(
        id: u64,
        settings: Settings,
        directories: Directories,
        incarnations: Incarnations,
    ) -> Arc<Context> {
        let metrics = Metrics::new(id);
        Arc::new(Context {
            id,
            settings,
            tasks: Tasks::new(),
            directories,
            incarnations,
            pending_bytes: ByteBudget::new(metrics.pending_bytes.clone()),
            metrics,
            troubles: Troubles::default(),
            identity_changed: Notify::new(),
        })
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
            self.troubles.record(why);
            self.sync_identity_soon();
        })
    }

    pub(crate) fn sync_identity_soon(&self) {
        self.identity_changed.notify_one();
    }

    /// Serves [`Context::sync_identity_soon`], for as long as the host runs.
    pub(crate) async fn keep_identity_synced(self: Arc<Self>) {
        loop {
            self.identity_changed.notified().await;
            if self.sync_identity().await.is_err() {
                sleep(IDENTITY_RETRY).await;
            }
        }
    }

    /// Prevents further writes of the identity files.
    pub(crate) fn close_identity(&self) {
        self.directories.close();
        self.incarnations.close();
    }

    #[cfg(test)]
    pub(crate) fn for_test() -> Arc<Context> {
        let disk = Arc::new(seawall::io::sim::SimDisk::new());
        let directories = Directories::load(disk.clone(), 1, 1).unwrap();
        let incarnations = Incarnations::load(disk, directories.own(), [].into_iter()).unwrap();
        Context::new(1, Settings::default(), directories, incarnations)
    }
}
