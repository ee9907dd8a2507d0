//! Faults that hit a host at the moment at which it has just made a promise, or is about to.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::{Action, Step};
use crate::application::hooks::{Aim, next_moment};
use crate::environment::network::{self, Death};
use crate::operator::server::Server;
use crate::report;

/// The time for which an operator waits for a moment.
const AMBUSH: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
enum Blow {
    /// The host restarts at once, while its peers still act on what it has said.
    Blink(Death),
    Outage(Death),
    Partition,
    Reset,
}

impl Step {
    /// Starts an action that makes a moment likely, and hits the host that reaches it.
    async fn ambush(&mut self, aim: Aim, bait: Action) -> Option<()> {
        let mut moment = next_moment(aim, None);
        self.world.spawn(bait.boxed(self.world, self.random.fork()));
        while self.random.one_in(3) {
            timeout(AMBUSH, moment).await.ok()??;
            moment = next_moment(aim, None);
        }
        let server = self.world.server(timeout(AMBUSH, moment).await.ok()??);
        let death = self.random.one_of([Death::PowerFailure, Death::PowerFailure, Death::Kill]);
        let blow = self.random.one_of([
            Blow::Blink(death),
            Blow::Blink(death),
            Blow::Outage(death),
            Blow::Partition,
            Blow::Reset,
        ]);
        self.begin(format_args!("{} at {aim:?}, with {blow:?}", server.site));
        report::reached(format_args!("a fault is aimed at {aim:?}"));
        self.strike(server, blow).await
    }

    async fn strike(&mut self, server: &'static Server, blow: Blow) -> Option<()> {
        match blow {
            Blow::Blink(death) => {
                // A power failure also drops the messages that are still on their way.
                sleep(self.world.scenario.latency * self.random.between(0..=1) as u32).await;
                server.stop(death);
                self.world.start_server(server);
            }
            Blow::Outage(death) => {
                server.stop(death);
                self.return_later(server).await?;
            }
            Blow::Partition => {
                let links = self.links_of(server.site);
                self.block(links).await?;
            }
            Blow::Reset => network::reset_connections(server.site),
        }
        Some(())
    }

    pub(super) async fn aim_at_election(&mut self) -> Option<()> {
        let aim = self.random.one_of([Aim::VoteRequest, Aim::Vote, Aim::Vote, Aim::Elected]);
        let bait = self.random.one_of([Action::TransferLeader, Action::Isolate, Action::SwapOutage]);
        self.ambush(aim, bait).await
    }

    pub(super) async fn aim_at_commit(&mut self) -> Option<()> {
        let aim = self.random.one_of([Aim::Acknowledgement, Aim::Commit]);
        self.ambush(aim, Action::Clients).await
    }

    pub(super) async fn aim_at_registration(&mut self) -> Option<()> {
        let aim = self.random.one_of([Aim::Announcement, Aim::ChangeProposed, Aim::ChangeProposed]);
        let bait = self.random.one_of([Action::DeleteReplica, Action::ReplaceDisk, Action::MoveReplica]);
        self.ambush(aim, bait).await
    }

    pub(super) async fn aim_at_snapshot(&mut self) -> Option<()> {
        let aim = self.random.one_of([Aim::SnapshotBegins, Aim::SnapshotReceived, Aim::SnapshotSaved]);
        let bait = self.random.one_of([Action::DeleteReplica, Action::ReplaceDisk, Action::AddLearner]);
        self.ambush(aim, bait).await
    }

    /// Delays what a host has just sent until its next process, or its next replica, has spoken.
    pub(super) async fn late_frames(&mut self) -> Option<()> {
        let server = self.pick_server();
        let aim = self.random.one_of([Aim::Acknowledgement, Aim::Acknowledgement, Aim::Vote]);
        let moment = next_moment(aim, Some(server.id));
        let bait = if aim == Aim::Vote { Action::TransferLeader } else { Action::Clients };
        self.world.spawn(bait.boxed(self.world, self.random.fork()));
        timeout(AMBUSH, moment).await.ok()??;
        let process = server.process()?;
        self.begin(format_args!("{} after {aim:?}", server.site));
        let held = network::hold_connections(process.pid);
        // The frame has yet to be written to its connection.
        sleep(Duration::from_millis(1)).await;
        let group = self.random.choose(self.world.groups_on(server));
        server.stop(Death::Kill);
        self.world.start_server(server);
        if let Some((group, next)) = group.zip(server.process())
            && self.world.may_lose_data(server)
            && next.call(next.delete_replica(group.group)).await == Some(true)
        {
            next.call(next.start_replica(group)).await;
        }
        sleep(self.random.millis(100..=3000)).await;
        report::note(format_args!("the late frames of {} arrive", server.site));
        drop(held);
        Some(())
    }
}
