//! Deaths, restarts and upgrades of processes.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::{Step, remount};
use crate::application::clients::expect_apply_time;
use crate::environment::network::{self, Death};
use crate::kernel;
use crate::operator::server::Server;
use crate::report::note;
use crate::scenario::NEWEST_VERSION;

/// A process that does not exit within this time after `SIGTERM` is killed.
pub(super) const GRACE_PERIOD: Duration = Duration::from_secs(30);

/// Shuts a process down gracefully, and kills it when the grace period ends. Returns whether
/// the shutdown was complete.
pub async fn shut_down(server: &Server, grace_period: Duration) -> bool {
    let Some(process) = server.process() else { return false };
    let is_complete = timeout(grace_period, process.call(process.shut_down())).await == Ok(Some(()));
    if process.is_alive() {
        server.stop(Death::Kill);
    }
    is_complete
}

impl Step {
    pub(super) async fn kill(&mut self) -> Option<()> {
        let server = self.hit_server();
        server.stop(Death::Kill);
        self.return_later(server).await
    }

    pub(super) async fn power_failure(&mut self) -> Option<()> {
        let server = self.hit_server();
        server.stop(Death::PowerFailure);
        self.return_later(server).await
    }

    pub(super) async fn power_failure_at_write(&mut self) -> Option<()> {
        let server = self.hit_server();
        let process = server.process()?;
        let calls = self.random.magnitude(1..=60) - 1;
        server.conditions.with(|now| now.power_fails_after = Some(calls));
        network::died(process.pid).await;
        self.return_later(server).await
    }

    pub(super) async fn blackout(&mut self) -> Option<()> {
        self.begin("all hosts");
        self.world.servers.iter().for_each(|server| server.stop(Death::PowerFailure));
        for server in self.random.sample(&self.world.servers, usize::MAX) {
            sleep(self.random.millis(1..=3000)).await;
            self.world.start_server(server);
        }
        Some(())
    }

    /// The quorums before and after then have as few hosts in common as possible.
    pub(super) async fn swap_outage(&mut self) -> Option<()> {
        let world = self.world;
        let leader = world.server(world.leader_of(world.pick_group(&mut self.random)?)?);
        self.begin(leader.site);
        leader.stop(Death::PowerFailure);
        for server in world.servers.iter().filter(|server| server.id != leader.id) {
            if self.random.one_in(2) {
                server.stop(Death::PowerFailure);
            }
            remount(server);
            world.start_server(server);
        }
        self.return_later(leader).await
    }

    pub(super) async fn short_lives(&mut self) -> Option<()> {
        let server = self.hit_server();
        for _ in 0..self.random.between(2..=6) {
            server.stop(self.random.one_of([Death::Kill, Death::PowerFailure]));
            self.world.start_server(server);
            sleep(self.random.millis(1..=2000)).await;
        }
        Some(())
    }

    pub(super) async fn shutdown(&mut self) -> Option<()> {
        let server = self.hit_server();
        shut_down(server, self.patience().min(GRACE_PERIOD)).await;
        self.return_later(server).await
    }

    pub(super) async fn drop_host(&mut self) -> Option<()> {
        let server = self.hit_server();
        let process = server.process()?;
        drop(timeout(GRACE_PERIOD, process.call(async move { process.drop_handles() })).await);
        sleep(self.random.millis(1..=1000)).await;
        network::end_process(process.pid, Death::Kill);
        self.return_later(server).await
    }

    pub(super) async fn pause(&mut self) -> Option<()> {
        let process = self.hit_server().process()?;
        expect_apply_time(Duration::MAX);
        kernel::pause(process.pid);
        self.fault_lasts().await;
        note(format_args!("{} resumes", process.boot.site));
        kernel::resume(process.pid);
        Some(())
    }

    pub(super) fn clock_jump(&mut self) -> Option<()> {
        let process = self.hit_server().process()?;
        let seconds = self.random.magnitude(1..=100_000) as i64;
        kernel::set_clock_error(process.pid, self.random.one_of([seconds, -seconds]));
        Some(())
    }

    pub(super) async fn upgrade_application(&mut self) -> Option<()> {
        let old =
            self.world.servers.iter().filter(|server| server.state().application_version < NEWEST_VERSION);
        let count = self.random.one_of([1, usize::MAX]);
        for server in self.random.sample(old, count) {
            self.begin(server.site);
            // Another action may start the host again during its shutdown.
            server.state().application_version = NEWEST_VERSION;
            shut_down(server, GRACE_PERIOD).await;
            self.world.start_server(server);
            sleep(self.random.millis(100..=3000)).await;
        }
        Some(())
    }

    pub(super) async fn roll_back_application(&mut self) -> Option<()> {
        let server = self.hit_server();
        server.stop(Death::Kill);
        server.state().application_version = 1;
        self.return_later(server).await
    }
}
