//! Partitions, slow links and wrong addresses.

use std::time::Duration;

use tokio::time::sleep;

use super::{Action, Step};
use crate::application::clients::{self, expect_apply_time};
use crate::application::{Boot, CommandKind, Process};
use crate::environment::network::{self, Death, Link};
use crate::operator::server::Server;
use crate::operator::world::with_replica;
use crate::oracle::Incarnation;
use crate::report::{self, note};

async fn set_address(process: &'static Process, member: u64, address: String) -> Option<()> {
    report::called("Host::set_address");
    process
        .call(async move { process.service().map(|service| service.host.set_address(member, address)) })
        .await?
}

impl Step {
    async fn block(&mut self, links: Vec<Link>) -> Option<()> {
        network::change_faults(|faults| faults.blocked.extend(&links));
        self.fault_lasts().await;
        note(format_args!("the {} of {} links ends", self.action, links.len()));
        network::change_faults(|faults| faults.blocked.retain(|link| !links.contains(link)));
        Some(())
    }

    /// Separates some hosts from the others.
    pub(super) async fn isolate(&mut self) -> Option<()> {
        let mut island = vec![self.pick_server().site];
        while self.random.one_in(3) {
            island.push(self.pick_server().site);
        }
        self.begin(format_args!("{island:?}"));
        let mainland =
            self.world.servers.iter().map(|server| server.site).filter(|site| !island.contains(site));
        let links = mainland.flat_map(|from| {
            island.iter().flat_map(move |&to| [Link { from, to }, Link { from: to, to: from }])
        });
        self.block(links.collect()).await
    }

    pub(super) async fn one_way_partition(&mut self) -> Option<()> {
        let site = self.pick_server().site;
        let others = self.world.servers.iter().map(|server| server.site).filter(|other| *other != site);
        let count = self.random.one_of([1, usize::MAX]);
        let is_outbound = self.random.one_in(2);
        let link =
            |other| if is_outbound { Link { from: site, to: other } } else { Link { from: other, to: site } };
        let links: Vec<_> = self.random.sample(others, count).into_iter().map(link).collect();
        self.begin(format_args!("{links:?}"));
        self.block(links).await
    }

    pub(super) async fn slow_link(&mut self) -> Option<()> {
        let site = self.pick_server().site;
        let bandwidth = self.random.magnitude(20_000..=5_000_000) as u32;
        let latency = self.random.millis(1..=500);
        self.begin(format_args!("{site}, {bandwidth} B/s and {latency:?}"));
        expect_apply_time(Duration::MAX);
        network::change_faults(|faults| {
            faults.bandwidth.insert(site, bandwidth);
            faults.extra_latency.insert(site, latency);
        });
        self.fault_lasts().await;
        network::change_faults(|faults| {
            faults.bandwidth.remove(&site);
            faults.extra_latency.remove(&site);
        });
        Some(())
    }

    pub(super) fn reset_connections(&mut self) -> Option<()> {
        network::reset_connections(self.hit_server().site);
        Some(())
    }

    /// Moves a host to another address, which every later start of any host is given. Running hosts
    /// learn it in one of the guide's three ways.
    pub(super) async fn move_address(&mut self) -> Option<()> {
        let world = self.world;
        let server = self.hit_server();
        let address = format!("host-{}-at-{}", server.id, self.random.between(0..=2));
        server.stop(Death::PowerFailure);
        server.state().address = address.clone();
        world.start_server(server);
        match self.random.between(0..=2) {
            0 => self.store_address(server, &address).await,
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

    async fn store_address(&mut self, server: &Server, address: &str) {
        let id = server.id;
        for group in self.world.groups_on(server) {
            let Some(process) = self.world.pick_member(group, &mut self.random) else { continue };
            let address = address.to_owned();
            report::called("Replica::set_address");
            with_replica(process, group, move |handle| async move {
                handle.replica.set_address(id, address).await
            })
            .await;
        }
    }

    /// Gives the leader of another cluster, which has a higher term, the address of one of our
    /// hosts.
    pub(super) async fn cross_address(&mut self) -> Option<()> {
        let world = self.world;
        let victim = self.pick_server();
        // Without a name, an empty directory cannot tell which cluster is its own.
        let is_safe = world.scenario.has_cluster_name || !world.plans(Action::starts_empty_replicas);
        let is_first = world.foreign.iter().all(|server| server.process().is_none());
        (is_safe && is_first && victim.id <= 3 && world.may_lose_data(victim))
            .then(|| self.begin(victim.site))?;
        let group = Incarnation::new(1, [1, 2, 3].into());
        for server in &world.foreign {
            server.state().release = victim.state().release;
            world.start_with(server, Boot { groups: vec![group], skipped: [].into(), ..world.boot(server) });
        }
        let leader = world.foreign[victim.id as usize % 3].process()?;
        sleep(Duration::from_secs(1)).await;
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
