//! The directories `corrupt-<n>` that a host finds beside its log when it starts.

use std::sync::Arc;

use seawall::io::Disk;

use super::inventory::{MAX_SET_ASIDE, directory};
use crate::identity::{DormantIdentity, IdentityError, log_of_identity};
use crate::wire::starts::Start;

pub(crate) struct SetAsideLogs(Vec<DormantIdentity>);

impl SetAsideLogs {
    /// Fails if `log` is one of them, and was put back without its identity. Its replicas would get
    /// new ids, so their votes would not count. Blocks.
    pub(crate) fn load(disk: &Arc<dyn Disk>, id: u64, log: u64) -> Result<SetAsideLogs, IdentityError> {
        let load = |number| DormantIdentity::load(disk, directory(number), id);
        let logs: Vec<_> = (1..=MAX_SET_ASIDE).filter_map(load).collect();
        match logs.iter().find(|dormant| dormant.belongs_to(log)) {
            Some(dormant) if log_of_identity(&**disk, id).is_some_and(|other| other != log) => {
                Err(IdentityError::LeftBehind { path: dormant.path().to_owned() })
            }
            _ => Ok(SetAsideLogs(logs)),
        }
    }

    pub(crate) fn paths(&self) -> Vec<String> {
        self.0.iter().map(|dormant| dormant.path().to_owned()).collect()
    }

    /// See [`DormantIdentity::check_rollback`].
    pub(crate) fn check_rollback(&self, remembered: Start) -> Result<(), IdentityError> {
        self.0.iter().try_for_each(|dormant| dormant.check_rollback(remembered))
    }
}
