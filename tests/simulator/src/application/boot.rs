//! The configuration and the hardware that a process starts with.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use seawall_replica::Tls;

use crate::environment::certificates::RotationStage;
use crate::environment::network::Site;
use crate::environment::{SharedConditions, Volume};
use crate::oracle::Incarnation;
use crate::scenario::{Release, Scenario};

/// The call with which a process starts a group that it should have, but that its log lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnMissingGroup {
    /// The call fails, and the process runs no group at all.
    Open,
    Join,
    /// As a program does that calls `create` at every start.
    Create,
}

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
    pub release: Release,
    pub has_snapshots_on_demand: bool,
    pub requires_init: bool,
    /// `None` in a cluster without TLS.
    pub tls: Option<Tls>,
    pub rotation_stage: RotationStage,
    pub skipped: BTreeSet<SkippedCommand>,
    pub volume: &'static Mutex<Volume>,
    pub conditions: &'static SharedConditions,
    pub groups: Vec<&'static Incarnation>,
    pub on_missing_group: OnMissingGroup,
}

impl Boot {
    /// Whether `init` founds the groups of this host's cluster, even if this host lacks the option.
    pub(super) fn has_groups_from_init(&self) -> bool {
        self.scenario.requires_init && !matches!(self.site, Site::Foreign(_))
    }

    /// The addresses in the host's configuration file.
    pub(super) fn listed_addresses(&self) -> Vec<(u64, String)> {
        let neglected = self.volume.lock().neglected_addresses.clone();
        let listed = |(member, address): &(u64, String)| {
            Some((*member, neglected.get(member).cloned().unwrap_or(Some(address.clone()))?))
        };
        self.addresses.iter().filter_map(listed).collect()
    }
}
