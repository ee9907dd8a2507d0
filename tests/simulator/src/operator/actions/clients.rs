//! Commands and reads.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{Step, cancellable};
use crate::application::{CommandKind, Handle, clients};
use crate::operator::world::with_replica;
use crate::random::Random;

/// The most bytes of commands that one action sends, to keep a run short.
const MAX_BYTES: u64 = 24 << 20;

/// The commands, and the reads, that a workload sends to each member.
const WORKLOAD_CALLS: u32 = 50;

fn draw_kind(random: &mut Random) -> CommandKind {
    if random.one_in(8) { CommandKind::Versioned } else { CommandKind::Plain }
}

impl Step {
    fn draw_padding(&mut self) -> u64 {
        let largest = self.world.scenario.largest_command;
        if self.random.one_in(2) { largest } else { self.random.magnitude(1..=largest) }
    }

    /// Runs a client on some member of some group.
    async fn client<F: Future<Output = ()> + Send>(
        &mut self,
        client: impl FnOnce(Handle) -> F + Send + 'static,
    ) -> Option<()> {
        let group = self.world.pick_group(&mut self.random)?;
        let process = self.world.pick_member(group, &mut self.random)?;
        self.begin(format_args!("{group} at host {}", process.id()));
        cancellable(self.patience(), with_replica(process, group, client)).await?
    }

    pub(super) async fn propose(&mut self) -> Option<()> {
        let kind = draw_kind(&mut self.random);
        let padding = self.draw_padding();
        self.client(move |handle| async move { drop(clients::propose(&handle, kind, padding).await) }).await
    }

    pub(super) async fn submit(&mut self) -> Option<()> {
        let kind = draw_kind(&mut self.random);
        let padding = self.draw_padding();
        self.client(move |handle| async move {
            if let Ok(submission) = clients::submit(&handle, kind, padding) {
                drop(submission.answer(20).await);
            }
        })
        .await
    }

    /// Submits commands, and drops some of their proposals while others are pending.
    pub(super) async fn drop_proposal(&mut self) -> Option<()> {
        let mut random = self.random.fork();
        self.client(move |handle| async move {
            let mut pending = Vec::new();
            for _ in 0..random.magnitude(2..=30) {
                pending.extend(clients::submit(&handle, CommandKind::Plain, 0));
                sleep(random.millis(1..=500)).await;
                if random.one_in(2) {
                    pending.pop();
                }
            }
            for submission in pending {
                drop(submission.answer(3).await);
            }
        })
        .await
    }

    pub(super) async fn read(&mut self, age: Duration) -> Option<()> {
        self.client(move |handle| async move { drop(clients::read(&handle, age).await) }).await
    }

    pub(super) async fn read_within(&mut self) -> Option<()> {
        let age = self.random.millis(10..=10_000);
        self.read(age).await
    }

    pub(super) async fn clients(&mut self) -> Option<()> {
        let mut random = self.random.fork();
        let padding = self.draw_padding();
        let count = random.one_of([1, 1, 2, 4, 32]).min(MAX_BYTES / padding);
        let calls = (random.magnitude(4..=300).min(MAX_BYTES / padding) / count).max(3);
        let pause = Duration::from_millis(random.one_of([0, 0, 20, 300]));
        self.client(move |handle| async move {
            let mut tasks = JoinSet::new();
            for _ in 0..count {
                tasks.spawn(closed_loop(handle.clone(), calls, padding, pause, random.fork()));
            }
            tasks.join_all().await;
        })
        .await
    }

    pub(super) fn insist(&mut self) -> Option<()> {
        let group = self.world.pick_group(&mut self.random)?;
        self.begin(group);
        for process in self.world.processes().filter(|process| process.replicas.runs(group)) {
            let handle = process.replicas.handle(group.group)?;
            let padding = self.draw_padding();
            let delay = self.random.millis(1..=1000);
            process.spawn(async move {
                sleep(delay).await;
                clients::insist(&handle, padding).await;
            });
        }
        Some(())
    }

    /// Runs a client on every member of some group for this long, also after restarts.
    async fn on_all_members<F: Future<Output = ()> + Send>(
        &mut self,
        time: Duration,
        client: impl Fn(Handle, Random) -> F + Copy + Send + 'static,
    ) -> Option<()> {
        let group = self.world.pick_group(&mut self.random)?;
        self.begin(format_args!("{group} for {time:?}"));
        let mut tasks = JoinSet::new();
        for server in &self.world.servers {
            let mut random = self.random.fork();
            tasks.spawn(async move {
                loop {
                    if let Some(process) = server.process().filter(|process| process.replicas.runs(group)) {
                        let random = random.fork();
                        with_replica(process, group, move |handle| client(handle, random)).await;
                    }
                    sleep(Duration::from_millis(200)).await;
                }
            });
        }
        timeout(time, tasks.join_all()).await.ok().map(|_: Vec<()>| ())
    }

    pub(super) async fn call_at_elections(&mut self) -> Option<()> {
        let time = self.random.millis(3000..=30_000);
        self.on_all_members(time, |handle, mut random| async move {
            clients::call_at_elections(&handle, random.millis(10..=3000)).await
        })
        .await
    }

    pub(super) async fn workload(&mut self) -> Option<()> {
        let time = self.random.millis(4000..=120_000);
        let padding = self.draw_padding().min(MAX_BYTES / 1000);
        self.on_all_members(time, move |handle, random| async move {
            clients::work(&handle, padding, time / WORKLOAD_CALLS, random).await
        })
        .await
    }

    pub(super) async fn flood(&mut self) -> Option<()> {
        let padding = self.draw_padding();
        let commands = self.random.magnitude(10..=300).min(MAX_BYTES / padding);
        self.client(move |handle| async move { clients::flood(&handle, commands, padding).await }).await
    }
}

async fn closed_loop(handle: Handle, calls: u64, padding: u64, pause: Duration, mut random: Random) {
    for _ in 0..calls {
        let result = match random.one_in(4) {
            true => clients::read(&handle, Duration::ZERO).await,
            false => clients::propose(&handle, draw_kind(&mut random), padding).await,
        };
        match result {
            Ok(_) => sleep(pause).await,
            Err(e) if e.is_transient() => sleep(Duration::from_millis(100)).await,
            Err(_) => return,
        }
    }
}
