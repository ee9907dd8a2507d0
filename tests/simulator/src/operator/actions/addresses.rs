//! Addresses that move, are crossed, or are missing from a host's list.

use tokio::time::sleep;

use super::processes::GRACE_PERIOD;
use super::{Action, Step, shut_down};
use crate::application::{Boot, CommandKind, Process, clients};
use crate::environment::Volume;
use crate::environment::network::Death;
use crate::kernel;
use crate::operator::recovery::{POLL, SOON};
use crate::operator::server::{Server, share};
use crate::operator::world::with_replica;
use crate::oracle::Incarnation;
use crate::report::{self, Property, fail};

async fn set_address(process: &'static Process, member: u64, address: String) -> Option<()> {
    report::called("Host::set_address");
    process.set_addresses.lock().insert(member, address.clone());
    process
        .call(async move { process.service().map(|service| service.host.set_address(member, address)) })
        .await?
}

/// No fault hits the other cluster, so its founding must succeed.
async fn found_foreign_group(caller: &'static Process, group: &'static Incarnation) -> Option<()> {
    let deadline = kernel::now() + SOON;
    loop {
        match caller.call(caller.init(group.group, group.founders.clone())).await?? {
            Ok(_) => return Some(()),
            Err(e) if e.is_transient() && kernel::now() < deadline => sleep(POLL).await,
            Err(e) => {
                fail(Property::HealthyProcedure, format!("{} cannot found {group}: {e}", caller.boot.site))
            }
        }
    }
}

impl Step {
    /// Moves a host to another address, which every later start of any host is given. Running hosts
    /// learn it in one of the guide's three ways.
    pub(super) async fn move_address(&mut self) -> Option<()> {
        let world = self.world;
        let server = self.hit_server();
        let address = format!("host-{}-at-{}", server.id, self.random.between(0..=2));
        server.stop(Death::PowerFailure);
        let former = std::mem::replace(&mut server.state().address, address.clone());
        server.state().former_address = Some(former);
        server.state().is_address_stored = false;
        world.servers.iter().for_each(|other| drop(other.volume().neglected_addresses.remove(&server.id)));
        world.start_server(server);
        match self.random.between(0..=2) {
            0 => self.store_address(server, &address).await?,
            1 => {
                for process in world.processes().collect::<Vec<_>>() {
                    (server.state().address == address).then_some(())?;
                    set_address(process, server.id, address.clone()).await;
                }
            }
            _ => {
                for other in world.servers.iter().filter(|other| other.id != server.id) {
                    world.restart(other);
                    sleep(self.random.millis(100..=3000)).await;
                }
            }
        }
        Some(())
    }

    async fn store_address(&mut self, server: &Server, address: &str) -> Option<()> {
        let id = server.id;
        let groups = self.world.groups_on(server);
        for &group in &groups {
            let process = self.world.pick_member(group, &mut self.random)?;
            let address = address.to_owned();
            report::called("Replica::set_address");
            with_replica(process, group, move |handle| async move {
                handle.replica.set_address(id, address).await.ok()
            })
            .await??;
        }
        // A host that shares no group keeps the old address, and would store it in a later one.
        let has_learned = |other: &Server| groups.iter().any(|group| group.is_placed_on(other.id));
        let is_known = self.world.servers.iter().all(has_learned);
        let mut state = server.state();
        state.is_address_stored = is_known && state.address == address;
        Some(())
    }

    /// The guide says that a restart needs no address that the host's groups have stored.
    pub(super) async fn neglect_addresses(&mut self) -> Option<()> {
        let world = self.world;
        let server = self.pick_server();
        let process = server.process().filter(|_| world.may_lose_data(server))?;
        // A corrupt snapshot takes its addresses with it.
        (!world.plans(|action| matches!(action, Action::RotSealedData | Action::RotAnyFile))).then_some(())?;
        let stored_address = |id: u64| {
            let state = world.server(id).state();
            state.is_address_stored.then(|| state.address.clone())
        };
        let before: Vec<_> = world.servers.iter().map(|server| stored_address(server.id)).collect();
        let groups = world.groups_on(server);
        let mut peers = Vec::new();
        for &group in &groups {
            let status = with_replica(process, group, |handle| async move {
                clients::propose(&handle, CommandKind::Plain, 0).await.ok()?;
                handle.status().await
            });
            peers.extend(status.await??.members.iter().map(|member| member.id).filter(|id| *id != server.id));
        }
        peers.retain(|id| {
            before[*id as usize - 1].is_some() && before[*id as usize - 1] == stored_address(*id)
        });
        (process.is_alive() && !peers.is_empty())
            .then(|| self.begin(format_args!("{}, of {peers:?}", server.site)))?;
        let is_closed = shut_down(server, GRACE_PERIOD).await;
        let is_unchanged =
            world.groups_on(server).iter().map(|it| it.number).eq(groups.iter().map(|it| it.number));
        for peer in peers.into_iter().filter(|id| is_closed && is_unchanged && stored_address(*id).is_some())
        {
            let outdated =
                world.server(peer).state().former_address.clone().filter(|_| self.random.one_in(2));
            server.volume().neglected_addresses.insert(peer, outdated);
        }
        world.start_server(server);
        Some(())
    }

    /// Gives the leader of another cluster, which has a higher term, the address of one of our
    /// hosts.
    pub(super) async fn cross_address(&mut self) -> Option<()> {
        let world = self.world;
        let victim = self.pick_server();
        // Without a name, an empty directory cannot tell which cluster is its own.
        let is_exposed = world.plans(Action::starts_empty_replicas);
        let is_safe = world.scenario.has_cluster_name || !is_exposed;
        let is_first = world.foreign.iter().all(|server| server.process().is_none());
        (is_safe
            && is_first
            && !world.scenario.uses_partitions
            && victim.id <= 3
            && world.may_lose_data(victim))
        .then(|| self.begin(victim.site))?;
        let group = Incarnation::new(1, [1, 2, 3].into());
        for server in &world.foreign {
            let application_version = victim.state().application_version;
            server.state().application_version = application_version;
            server.swap_volume(share(Volume::empty()));
            world.start_with(server, Boot { groups: vec![group], skipped: [].into(), ..world.boot(server) });
        }
        let leader = world.foreign[victim.id as usize % 3].process()?;
        found_foreign_group(leader, group).await?;
        with_replica(leader, group, move |handle| async move {
            for id in (1..=3).cycle().take(7).chain([leader.id()]) {
                drop(handle.replica.transfer_leader(id).await);
            }
        })
        .await;
        let address = victim.state().address.clone();
        set_address(leader, victim.id, address).await;
        with_replica(leader, group, |handle| async move {
            clients::propose(&handle, CommandKind::Plain, 0).await
        })
        .await;
        self.fault_lasts().await;
        world.foreign.iter().for_each(|server| server.stop(Death::Kill));
        Some(())
    }
}
