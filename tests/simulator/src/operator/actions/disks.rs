//! Disks that fill up, slow down, stall, fail or rot.

use std::time::Duration;

use seawall::io::sim::{Call, Fault, FaultPlan, SECTOR, SimDisk, SyncFailure, Trigger};
use seawall::io::{Access, Disk as _};
use seawall_replica::admin::{AdminCall, call_directly};
use tokio::time::{sleep, timeout};

use super::Step;
use crate::application::clients::{expect_apply_time, expect_full_disks, insist};
use crate::application::hooks::{Aim, next_moment};
use crate::application::{COMMAND_MARKER, Process};
use crate::environment::network::Death;
use crate::operator::server::Server;
use crate::operator::world::with_replica;
use crate::oracle::Incarnation;
use crate::report::{self, note};

/// After this time without a write, the log has proof that its newest block is durable.
pub(super) const SETTLED: Duration = Duration::from_millis(500);

impl Step {
    pub(super) async fn full_disk(&mut self) -> Option<()> {
        let server = self.hit_server();
        let volume = server.state().volume;
        let headroom = self.random.one_of([0, 0, 10_000, 3 * self.world.scenario.segment_size]);
        let limit = volume.lock().used_bytes() + headroom;
        expect_full_disks();
        volume.lock().disk.set_space(Some(limit));
        server.conditions.with(|now| now.had_shortage = true);
        self.fault_lasts().await;
        note(format_args!("{} has disk space again", server.site));
        volume.lock().disk.set_space(None);
        Some(())
    }

    pub(super) async fn shortage(&mut self) -> Option<()> {
        let server = self.pick_server();
        server.process()?;
        self.begin(server.site);
        let plan = match self.random.one_of([libc::EMFILE, libc::ENFILE, libc::ENOMEM, libc::EDQUOT]) {
            libc::EDQUOT => {
                expect_full_disks();
                FaultPlan::none().with(Trigger::From(Call::Create, 0), Fault::Os(libc::EDQUOT))
            }
            lacking => [Call::Create, Call::Open, Call::List]
                .into_iter()
                .fold(FaultPlan::none(), |plan, call| plan.with(Trigger::From(call, 0), Fault::Os(lacking))),
        };
        server.conditions.with(|now| now.has_fault_plan = true);
        let volume = server.state().volume;
        volume.lock().disk.plan(plan);
        self.fault_lasts().await;
        note(format_args!("the shortage of {} has passed", server.site));
        volume.lock().disk.plan(FaultPlan::none());
        Some(())
    }

    pub(super) async fn slow_disk(&mut self) -> Option<()> {
        let server = self.hit_server();
        let delay = self.random.millis(10..=1500);
        server.conditions.with(|now| now.sync_delay = delay);
        self.fault_lasts().await;
        server.conditions.with(|now| now.sync_delay = Duration::ZERO);
        Some(())
    }

    pub(super) async fn stall_disk(&mut self) -> Option<()> {
        let server = self.hit_server();
        expect_apply_time(Duration::MAX);
        server.conditions.with(|now| now.is_disk_stalled = true);
        self.fault_lasts().await;
        note(format_args!("the disk of {} responds again", server.site));
        server.conditions.with(|now| now.is_disk_stalled = false);
        Some(())
    }

    pub(super) async fn reencrypt(&mut self) -> Option<()> {
        self.world.scenario.is_encrypted.then_some(())?;
        let process = self.hit_server().process()?;
        let rewriting = async move {
            call_directly(&process.service()?.host, AdminCall::RotateKey, Duration::MAX).await.ok()
        };
        process.call(rewriting).await??;
        report::reached("a log is rewritten under another key");
        Some(())
    }

    pub(super) async fn disk_error(&mut self) -> Option<()> {
        let server = self.hit_server();
        let process = server.process()?;
        let nth = self.random.magnitude(1..=20) - 1;
        let plan = match self.random.between(0..=4) {
            0 => FaultPlan::none().with(Trigger::Nth(Call::Sync, nth), Fault::Sync(SyncFailure::DropsPages)),
            1 => FaultPlan::none().with(Trigger::Nth(Call::Write, nth), Fault::Os(libc::EIO)),
            2 => FaultPlan::none().with(Trigger::Nth(Call::Rename, 0), Fault::Os(libc::EIO)),
            3 => FaultPlan::none().with(Trigger::Nth(Call::Read, nth), Fault::Os(libc::EIO)),
            _ => FaultPlan::none().with(Trigger::From(Call::Create, 0), Fault::Os(libc::EIO)),
        };
        server.conditions.with(|now| now.has_fault_plan = true);
        server.volume().disk.plan(plan);
        self.fault_lasts().await;
        process.is_alive().then(|| self.world.restart(server))
    }

    async fn rotting_server(&mut self) -> Option<(&'static Server, &'static Process)> {
        let server = self.world.pick_rotting_server(&mut self.random);
        let process = server.process().filter(|_| self.world.may_lose_data(server))?;
        let calls = |server: &Server| server.volume().disk.fingerprint();
        let before = calls(server);
        sleep(SETTLED).await;
        let conditions = server.conditions.with(|now| now.clone());
        let is_slow = conditions.is_disk_stalled || !conditions.sync_delay.is_zero();
        let is_faulty = is_slow || conditions.had_shortage || conditions.has_fault_plan;
        // Corruption of a block that nothing proves durable looks like a torn write.
        let is_settled = process.is_alive() && calls(server) == before && !is_faulty;
        is_settled.then_some((server, process))
    }

    pub(super) async fn rot_sealed_data(&mut self) -> Option<()> {
        let (server, process) = self.rotting_server().await?;
        let sealed = process.call(async move {
            let segments = process.service()?.log.wal().segments();
            let with_footer = segments.iter().filter(|segment| segment.footer_bytes > 0);
            Some(with_footer.map(|segment| format!("{:020}", segment.id.get())).collect::<Vec<_>>())
        });
        let sealed = sealed.await??;
        let disk = server.volume().disk.clone();
        let is_candidate =
            |name: &String| name.ends_with(".snap") || sealed.iter().any(|id| name.starts_with(id));
        let name = self.random.choose(disk.files().into_iter().filter(is_candidate))?;
        let bytes = disk.contents(&name)?;
        let offset = match name.ends_with(".snap") {
            true => self.random.choose(0..bytes.len().min(SECTOR))?,
            false => {
                let windows = bytes.windows(COMMAND_MARKER.len()).enumerate();
                self.random.choose(windows.filter(|(_, window)| window == COMMAND_MARKER))?.0
            }
        };
        self.flip_bit(server, &disk, &name, offset)
    }

    pub(super) async fn rot_any_file(&mut self) -> Option<()> {
        // A corrupt log cannot be rebuilt if the list of its groups is corrupt too.
        let (server, _) = self.rotting_server().await.filter(|(server, _)| !server.volume().has_bit_rot)?;
        let disk = server.volume().disk.clone();
        let name = self.random.choose(disk.files())?;
        let bytes = disk.contents(&name)?;
        let offset = self.random.choose((0..bytes.len().min(1 << 20)).filter(|at| bytes[*at] != 0))?;
        self.flip_bit(server, &disk, &name, offset)
    }

    /// Kills a follower that has just acknowledged a command, before anything proves that write
    /// durable, and flips a bit in it.
    pub(super) async fn rot_last_block(&mut self) -> Option<()> {
        let world = self.world;
        let server = world.pick_rotting_server(&mut self.random);
        let group = self.random.choose(world.groups_on(server))?;
        let leader = world.server(world.leader_of(group).filter(|id| *id != server.id)?).process()?;
        let voters = group.membership().newest().voters.clone();
        // With a voter down, the commit depends on the block that is about to rot.
        let lagging =
            self.random.choose(voters.into_iter().filter(|id| ![server.id, leader.id()].contains(id)))?;
        if !self.random.one_in(3) {
            world.server(lagging).stop(Death::Kill);
        }
        let moment = next_moment(Aim::Acknowledgement, Some(server.id));
        let proposing = with_replica(leader, group, |handle| async move { insist(&handle, 0).await });
        world.spawn(async move { _ = proposing.await });
        timeout(Duration::from_secs(10), moment).await.ok()??;
        // The acknowledgement has yet to be written to its connection.
        sleep(Duration::from_millis(1)).await;
        // A group with fewer voters has no majority to register a new replica with.
        let has_spare_voter = |group: &&Incarnation| {
            let membership = group.membership();
            membership.newest().voters.len() >= 3 && !membership.has_undecided_change()
        };
        let is_sound = !server.volume().has_bit_rot && !server.conditions.with(|now| now.had_shortage);
        (is_sound && world.may_lose_data(server) && world.groups_on(server).iter().all(has_spare_voter))
            .then_some(())?;
        server.stop(Death::PowerFailure);
        let disk = server.volume().disk.clone();
        let last_command = |name: String| {
            let bytes = disk.contents(&name).filter(|_| name.ends_with(".seg"))?;
            let offset = bytes.windows(COMMAND_MARKER.len()).rposition(|window| window == COMMAND_MARKER)?;
            Some((name, offset))
        };
        if let Some((name, offset)) = disk.files().into_iter().filter_map(last_command).max() {
            self.flip_bit(server, &disk, &name, offset);
            server.volume().has_rotten_tail = true;
        }
        sleep(2 * world.scenario.latency + Duration::from_millis(50)).await;
        let leader = world.server(leader.id());
        if self.random.one_in(2) {
            leader.stop(Death::PowerFailure);
        }
        world.start_server(server);
        world.start_server(world.server(lagging));
        self.return_later(leader).await
    }

    pub(super) fn flip_bit(
        &mut self,
        server: &Server,
        disk: &SimDisk,
        name: &str,
        offset: usize,
    ) -> Option<()> {
        self.begin(format_args!("{}, byte {offset} of {name}", server.site));
        report::reached("bit rot");
        if self.world.servers.iter().any(|other| other.id != server.id && other.volume().has_bit_rot) {
            report::reached("bit rot on two hosts");
        }
        server.volume().has_bit_rot = true;
        let file = disk.open(name, Access::ReadWrite).ok()?;
        let byte = disk.contents(name)?[offset] ^ (1 << self.random.between(0..=7));
        file.write_at(&[byte], offset as u64).and_then(|_| file.sync_data()).ok()
    }
}
