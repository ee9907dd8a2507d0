//! The replicated facts about a group itself: its cluster id, versions, addresses and registry.
//!
//! Only log entries change the metadata, and every snapshot includes it, so it is the same on all
//! members at the same index.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::wire::cluster_id::ClusterId;
use crate::wire::cursor::{Cursor, put_text, put_u32, put_u64};
use crate::wire::protobuf::ConfChange;
use crate::wire::registry::{Registry, RegistryChange};

/// By member id. The applier and the driver share one copy.
pub(crate) type StoredAddresses = Arc<BTreeMap<u64, StoredAddress>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Metadata {
    /// A random id, which the group's first entry sets.
    pub(crate) cluster_id: Option<ClusterId>,
    /// The lowest application version among the members.
    pub(crate) lowest_version: u32,
    /// The highest application version that an applied command required.
    pub(crate) required_version: u32,
    pub(crate) addresses: StoredAddresses,
    /// The group's second entry begins it. A group that was stored without one gets it, and a
    /// cluster id, from its first leader after a forced recovery.
    pub(crate) registry: Option<Registry>,
    /// Only a group with a registry has one.
    pub(crate) preferred_leader: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredAddress {
    pub(crate) address: String,
    /// Whether the address was set at run time (`set_address`), so that it may be newer than the
    /// addresses that the hosts were started with.
    pub(crate) is_update: bool,
}

/// A log entry that the library proposes and applies itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Control {
    /// Sets the cluster id, unless an earlier entry has.
    SetClusterId(ClusterId),
    SetAddress(u64, StoredAddress),
    RemoveAddress(u64),
    SetLowestVersion(u32),
    /// Makes every member compute the digest of its state at this entry's index.
    CompareDigests,
    SetPreferredLeader(Option<u64>),
}

impl StoredAddress {
    pub(crate) fn encode(&self, to: &mut Vec<u8>) {
        to.push(u8::from(self.is_update));
        put_text(to, &self.address);
    }

    pub(crate) fn decode(from: &mut Cursor<'_>) -> Option<StoredAddress> {
        Some(StoredAddress { is_update: from.bool()?, address: from.text()? })
    }
}

impl Metadata {
    pub(crate) fn apply(&mut self, control: Control) {
        match control {
            Control::SetClusterId(id) => _ = self.cluster_id.get_or_insert(id),
            Control::SetAddress(member, address) => {
                drop(Arc::make_mut(&mut self.addresses).insert(member, address))
            }
            Control::RemoveAddress(member) => drop(Arc::make_mut(&mut self.addresses).remove(&member)),
            Control::SetLowestVersion(version) => self.lowest_version = version,
            Control::CompareDigests => {}
            Control::SetPreferredLeader(member) => self.preferred_leader = member,
        }
    }

    /// Applies the configuration change at this index.
    pub(crate) fn apply_conf_change(&mut self, index: u64, change: &ConfChange<'_>) {
        if let Some(registry) = &mut self.registry {
            change.removed.iter().for_each(|member| registry.remove(*member));
        }
        self.preferred_leader.take_if(|member| change.removed.contains(member));
        if let Some(change) = RegistryChange::decode(change.context) {
            Registry::apply(&mut self.registry, index, change);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Metadata::default()
    }

    pub(crate) fn encode(&self, to: &mut Vec<u8>) {
        ClusterId::encode(self.cluster_id, to);
        put_u32(to, self.lowest_version);
        put_u32(to, self.required_version);
        put_u64(to, self.addresses.len() as u64);
        for (member, address) in self.addresses.iter() {
            put_u64(to, *member);
            address.encode(to);
        }
        if let Some(registry) = &self.registry {
            registry.encode(to);
            put_u64(to, self.preferred_leader.unwrap_or(0));
        }
    }

    pub(crate) fn decode(version: u8, from: &mut Cursor<'_>) -> Option<Metadata> {
        let mut metadata = Metadata {
            cluster_id: ClusterId::decode(from)?,
            lowest_version: from.u32()?,
            required_version: from.u32()?,
            addresses: Arc::new(from.list(|from| Some((from.u64()?, StoredAddress::decode(from)?)))?),
            ..Metadata::default()
        };
        if version >= 3 {
            metadata.registry = Some(Registry::decode(from)?);
            metadata.preferred_leader = Some(from.u64()?).filter(|member| *member != 0);
        }
        Some(metadata)
    }
}
