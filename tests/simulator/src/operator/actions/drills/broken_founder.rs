//! A partition is founded once, and serves, whenever one of its voters breaks or returns.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::sleep;

use super::super::Step;
use super::new_partition::init_new;
use crate::application::clients::expect_apply_time;
use crate::application::hooks::{Aim, next_moment};
use crate::environment::network::Death;
use crate::kernel;
use crate::operator::recovery::converge;
use crate::operator::server::Server;
use crate::operator::world::World;
use crate::oracle::Incarnation;
use crate::report::{Property, fail, note};

/// A host asks all others for a group that it does not run.
const UNKNOWN_GROUP: u64 = u64::MAX;

/// Two hosts with new directories accept each other after this long.
const CALL_BACK: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Dies(Death),
    Pauses,
    DiskStalls,
}

#[derive(Clone, Copy, Debug)]
enum Onset {
    After(Duration),
    At(Aim),
    /// When the first call succeeds.
    AtSuccess,
}

impl Fault {
    fn begin(self, server: &Server) {
        note(format_args!("{} breaks: {self:?}", server.site));
        match self {
            Fault::Dies(death) => server.stop(death),
            Fault::Pauses => server.process().into_iter().for_each(|process| kernel::pause(process.pid)),
            Fault::DiskStalls => server.conditions.with(|now| now.is_disk_stalled = true),
        }
    }
}

fn heal(world: &'static World, server: &'static Server) {
    note(format_args!("{} is healthy", server.site));
    server.conditions.with(|now| now.is_disk_stalled = false);
    server.process().into_iter().for_each(|process| kernel::resume(process.pid));
    world.start_server(server);
}

impl Onset {
    async fn reached(self, success: &Notify) {
        let moment = async {
            match self {
                Onset::After(delay) => sleep(delay).await,
                Onset::At(aim) => _ = next_moment(aim, None).await,
                Onset::AtSuccess => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = moment => {}
            () = success.notified() => {}
        }
    }
}

/// Calls on two hosts, of which one may say that it has founded the group.
async fn call_twice(world: &World, callers: [&Server; 2], group: &'static Incarnation, success: &Notify) {
    let call = async |caller| {
        let result = init_new(world, caller, group).await;
        success.notify_one();
        result
    };
    if let (Some(first), Some(second)) = tokio::join!(call(callers[0]), call(callers[1]))
        && first == second
    {
        fail(Property::FoundedOnce, format!("both calls that found {group} return {first}"));
    }
}

/// Hosts connect on demand, and after a partition only when their backoff ends. The first call from
/// a new directory is refused until the callee has called back. A founding leaves out such a voter,
/// which would be a second fault.
pub(super) async fn connect_all(world: &World) {
    for process in world.processes() {
        let asking = async move { Some(process.service()?.host.locate(UNKNOWN_GROUP).await) };
        process.call(asking).await;
    }
    sleep(CALL_BACK).await;
}

impl Step {
    pub(in super::super) async fn drill_broken_founder(&mut self) -> Option<()> {
        let world = self.world;
        let scenario = &world.scenario;
        let can_spare_voter = scenario.hosts >= 3 && scenario.voters >= 3;
        // A host with an earlier history may be refused by the others until an operator resets it.
        if !scenario.uses_partitions || !can_spare_voter || world.forks() > 0 {
            return None;
        }
        connect_all(world).await;
        let group = world.plan_group(world.groups().len() as u64 + 1, &mut self.random);
        // The voters that stay healthy are all registered.
        group.placement().is_founded_by_majority = false;
        let coordinator = *group.founders.first()?;
        let any_voter = self.random.choose(group.founders.iter().copied())?;
        let victim = world.server(self.random.one_of([coordinator, coordinator, any_voter]));
        let deaths = [Death::Kill, Death::PowerFailure].map(Fault::Dies);
        let fault =
            self.random.one_of([deaths[0], deaths[1], Fault::Pauses, Fault::DiskStalls, Fault::DiskStalls]);
        let onset = self.draw_onset();
        // It then returns while another voter takes over.
        let short_outage = if self.random.one_in(3) { Some(self.random.millis(100..=4000)) } else { None };
        self.begin(format_args!("{group}: {} {fault:?} {onset:?} for {short_outage:?}", victim.site));
        expect_apply_time(Duration::MAX);

        let healthy: BTreeSet<u64> = (1..=scenario.hosts).filter(|id| *id != victim.id).collect();
        let first = world.server(self.random.choose(healthy.iter().copied())?);
        let second = world.server(self.random.choose(healthy.iter().copied())?);
        let success = Notify::new();
        let breaking = async {
            onset.reached(&success).await;
            fault.begin(victim);
            if let Some(outage) = short_outage {
                sleep(outage).await;
                heal(world, victim);
            }
        };
        tokio::join!(call_twice(world, [first, second], group, &success), breaking);
        group.placement().is_founded = true;
        group.placement().has_init_finished = true;
        if short_outage.is_none() {
            let lost = converge(world, &healthy, &mut self.random).await;
            if lost.iter().any(|lost| lost.number == group.number) {
                fail(
                    Property::ElectsLeader,
                    format!("the new {group} has no quorum without {}", victim.site),
                );
            }
            heal(world, victim);
        }
        Some(())
    }

    fn draw_onset(&mut self) -> Onset {
        let scenario = &self.world.scenario;
        let founding_time = 12 * scenario.latency + 12 * scenario.sync_time;
        let aims = [
            Aim::VoteRequest,
            Aim::Elected,
            Aim::SnapshotBegins,
            Aim::SnapshotReceived,
            Aim::Acknowledgement,
        ];
        match self.random.between(0..=7) {
            0 => Onset::After(Duration::ZERO),
            1 | 2 => Onset::After(self.random.millis(1..=2 + founding_time.as_millis() as u64)),
            3 => Onset::AtSuccess,
            _ => Onset::At(self.random.one_of(aims)),
        }
    }
}
