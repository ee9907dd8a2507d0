//! Hosts whose group runs any state machine, on simulated disks and a [`Mesh`].

use std::collections::BTreeMap;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::Recovered;
use seawall_replica::{Error, Host, HostOptions, Replica, StateMachine};

use crate::cluster::{GROUP, How, Syncing, host_with, status_when};
use crate::mesh::Mesh;

pub struct Member<M> {
    pub host: Host,
    pub replica: Replica<M>,
    pub disk: SimDisk,
    _syncing: Syncing,
}

pub struct TypedCluster<M> {
    pub mesh: Mesh,
    pub members: BTreeMap<u64, Member<M>>,
}

impl<M: StateMachine> TypedCluster<M> {
    pub fn new() -> Self {
        TypedCluster { mesh: Mesh::seeded(3), members: BTreeMap::new() }
    }

    pub async fn start(
        &mut self,
        id: u64,
        disk: SimDisk,
        options: HostOptions,
        how: How,
        machine: M,
    ) -> Result<(), Error> {
        let (host, _syncing) = host_with(&self.mesh, id, &disk, options).await;
        let replica = match how {
            How::Create(members) => host.create(GROUP, 1..=members, machine).await,
            How::Join => host.join(GROUP, machine).await,
            How::Open => host.open(GROUP, machine).await,
        }?;
        self.members.insert(id, Member { host, replica, disk, _syncing });
        Ok(())
    }

    pub fn replica(&self, id: u64) -> &Replica<M> {
        &self.members[&id].replica
    }

    /// Waits until the group is protected, and makes member 1 its leader.
    pub async fn settle(&self) {
        for member in self.members.values() {
            status_when(&member.replica, |status| status.is_protected).await;
        }
        self.replica(1).transfer_leader(1).await.unwrap();
    }

    pub fn kill(&mut self, id: u64) -> SimDisk {
        self.members.remove(&id).unwrap().disk.crash(CrashStyle::KeepAll)
    }

    pub fn stored(&self, id: u64) -> Recovered {
        self.members[&id].host.log().unwrap().group(GROUP).unwrap().recovered()
    }

    /// The size of a member's files with this ending.
    pub fn file_bytes(&self, id: u64, ending: &str) -> usize {
        let disk = &self.members[&id].disk;
        let names = disk.files().into_iter().filter(|name| name.ends_with(ending));
        names.filter_map(|name| disk.contents(&name)).map(|bytes| bytes.len()).sum()
    }
}
