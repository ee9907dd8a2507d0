//! Partitions and slow links.

use std::time::Duration;

use tokio::time::sleep;

use super::Step;
use crate::application::clients::{self, expect_apply_time};
use crate::application::{CommandKind, Process};
use crate::environment::network::{self, Link, Site};
use crate::oracle::Incarnation;
use crate::report::note;

impl Step {
    pub(super) async fn block(&mut self, links: Vec<Link>) -> Option<()> {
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

    pub(super) async fn interrupt_proposer(&mut self) -> Option<()> {
        let group = self.world.pick_group(&mut self.random)?;
        let process = self.world.pick_member(group, &mut self.random)?;
        self.begin(format_args!("{group} at host {}", process.id()));
        let links = self.leave_command_in_doubt(process, group).await?;
        self.block(links).await
    }

    pub(super) async fn interrupt_transfer(&mut self) -> Option<()> {
        let world = self.world;
        let group = world.pick_group(&mut self.random)?;
        let leader = world.server(world.leader_of(group)?).process()?;
        let voters = group.membership().newest().voters.clone();
        let target = world.server(self.random.choose(voters.into_iter().filter(|id| *id != leader.id()))?);
        self.begin(format_args!("{group}, from host {} to {}", leader.id(), target.id));
        let handle = leader.replicas.handle(group.group)?;
        group.placement().transferred_to.insert(target.id);
        let delay = self.random.millis(1..=1500);
        leader.spawn(async move {
            let insisting = async {
                sleep(delay).await;
                clients::insist(&handle, 0).await;
            };
            let hasty = handle.replica.within(Duration::from_secs(1));
            drop(tokio::join!(hasty.transfer_leader(target.id), insisting));
        });
        sleep(self.round_trips()).await;
        let links = self.links_of(target.site);
        self.block(links).await
    }

    /// Up to a few times the delay of a message and its sync.
    fn round_trips(&mut self) -> Duration {
        let trip = self.world.scenario.latency + self.world.scenario.sync_time;
        trip.mul_f64(self.random.between(0..=30) as f64 / 10.0)
    }

    /// The links to a site, and perhaps also those from it.
    pub(super) fn links_of(&mut self, site: Site) -> Vec<Link> {
        let others = self.world.servers.iter().map(|server| server.site).filter(|other| *other != site);
        let inbound = others.clone().map(|from| Link { from, to: site });
        let outbound = others.map(|to| Link { from: site, to });
        if self.random.one_in(2) { inbound.collect() } else { inbound.chain(outbound).collect() }
    }

    /// Starts a command, and returns the links to cut at once, so that its proposer may not learn
    /// whether it has arrived.
    pub(super) async fn leave_command_in_doubt(
        &mut self,
        process: &'static Process,
        group: &'static Incarnation,
    ) -> Option<Vec<Link>> {
        let handle = process.replicas.handle(group.group)?;
        let haste = self.random.one_in(2).then(|| self.random.millis(500..=5000));
        process.spawn(async move {
            match haste {
                Some(timeout) => drop(clients::propose(&handle.within(timeout), CommandKind::Plain, 0).await),
                None => clients::insist(&handle, 0).await,
            }
        });
        sleep(self.round_trips()).await;
        if self.random.one_in(3) {
            network::reset_connections(process.boot.site);
        }
        Some(self.links_of(process.boot.site))
    }
}
