//! The configuration and the hardware that a process starts with.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use seawall_replica::Tls;

use crate::environment::certificates::RotationStage;
use crate::environment::network::Site;
use crate::environment::{SharedConditions, Volume};
use crate::oracle::Incarnation;
use crate::scenario::Scenario;

/// A command for `HostOptions::skip_command`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SkippedCommand {
    pub group: u64,
    pub index: u64,
}

pub struct Boot {
    pub scenario: &'static Scenario,
    pub site: Site,
    pub id: u64,
    /// By member id.
    pub addresses: Vec<(u64, String)>,
    pub application_version: u32,
    pub has_snapshots_on_demand: bool,
    /// `None` in a cluster without TLS.
    pub tls: Option<Tls>,
    pub rotation_stage: RotationStage,
    pub skipped: BTreeSet<SkippedCommand>,
    pub volume: &'static Mutex<Volume>,
    pub conditions: &'static SharedConditions,
    pub groups: Vec<&'static Incarnation>,
}

impl Boot {
    /// The addresses in the host's configuration file.
    pub(super) fn listed_addresses(&self) -> Vec<(u64, String)> {
        let neglected = self.volume.lock().neglected_addresses.clone();
        let listed = |(member, address): &(u64, String)| {
            Some((*member, neglected.get(member).cloned().unwrap_or(Some(address.clone()))?))
        };
        self.addresses.iter().filter_map(listed).collect()
    }
}
