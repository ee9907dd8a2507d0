//! The services that all groups and connections of a host share.

pub(crate) mod byte_budget;
pub(crate) mod settings;
pub(crate) mod tasks;
pub(crate) mod telemetry;
pub(crate) mod troubles;

use std::sync::Arc;

use crate::context::byte_budget::ByteBudget;
use crate::context::settings::Settings;
use crate::context::tasks::Tasks;
use crate::context::telemetry::Metrics;
use crate::context::troubles::Troubles;
use crate::identity::{Identity, IdentityError};

pub(crate) struct Context {
    /// This member's id.
    pub(crate) id: u64,
    pub(crate) settings: Settings,
    pub(crate) tasks: Tasks,
    pub(crate) identity: Identity,
    pub(crate) metrics: Metrics,
    /// Recent non-fatal problems of the host as a whole. Each group has such a list as well.
    pub(crate) troubles: Troubles,
    pub(crate) pending_bytes: Arc<ByteBudget>,
}

impl Context {
    pub(crate) fn new(id: u64, settings: Settings, identity: Identity) -> Arc<Context> {
        let metrics = Metrics::new(id);
        let pending_bytes = ByteBudget::new(metrics.pending_bytes.clone());
        let tasks = Tasks::new();
        let troubles = Troubles::default();
        Arc::new(Context { id, settings, tasks, identity, metrics, troubles, pending_bytes })
    }

    /// Makes the changes to the identity file durable. A failure is also recorded in `troubles`,
    /// and the next call tries again.
    pub(crate) async fn sync_identity(self: &Arc<Self>) -> Result<(), IdentityError> {
        if self.identity.is_synced() {
            return Ok(());
        }
        let this = Arc::clone(self);
        self.tasks.block(move || this.sync_identity_blocking()).await?
    }

    pub(crate) fn sync_identity_blocking(&self) -> Result<(), IdentityError> {
        self.identity.sync().inspect_err(|why| self.troubles.record(why))
    }

    #[cfg(test)]
    pub(crate) fn for_test() -> Arc<Context> {
        let disk = Arc::new(seawall::io::sim::SimDisk::new());
        Context::new(1, Settings::default(), Identity::load(disk, 1, 1).unwrap())
    }
}
