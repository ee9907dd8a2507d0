//! Producers that retry at other hosts, consumers, and retention.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use seawall_replica::{BatchId, Error};
use tokio::time::{sleep, timeout};

use super::{Action, Step};
use crate::application::{Command, CommandKind, Handle, stream_clients};
use crate::operator::world::with_replica;
use crate::oracle::{Incarnation, Proposer, TrimRequest};
use crate::report;

/// A batch that goes to several replicas is ordered with no other command.
fn new_proposer() -> Proposer {
    static NEXT: AtomicU64 = AtomicU64::new(1 << 32);
    Proposer(NEXT.fetch_add(1, Ordering::Relaxed))
}

impl Step {
    fn hit_stream(&mut self) -> Option<&'static Incarnation> {
        let streams =
            self.world.live_groups().into_iter().filter(|it| self.world.scenario.is_stream(it.group));
        let stream = self.random.choose(streams.take(3))?;
        self.begin(stream);
        Some(stream)
    }

    /// Makes a call on some member, and may abandon it.
    async fn call_member<T: Send + 'static, F: Future<Output = Result<T, Error>> + Send>(
        &mut self,
        stream: &'static Incarnation,
        call: impl FnOnce(Handle) -> F + Send + 'static,
    ) -> Option<Result<T, Error>> {
        let process = self.world.pick_member(stream, &mut self.random)?;
        timeout(self.patience(), with_replica(process, stream, call)).await.ok()?
    }

    pub(super) async fn produce(&mut self) -> Option<()> {
        let stream = self.hit_stream()?;
        let forks = stream.history().forks();
        let registering = |handle| async move { stream_clients::register_producer(&handle).await };
        let producer = self.call_member(stream, registering).await?.ok()?;
        let pause = Duration::from_millis(self.random.one_of([0, 20, 1000]));
        for sequence in 0..self.random.magnitude(2..=30) {
            let padding = self.random.magnitude(1..=self.world.scenario.largest_command.min(200_000));
            let id = stream.history().submit(new_proposer(), padding);
            let command = Command { incarnation: stream.number, id, kind: CommandKind::Plain, padding };
            self.send_until_answered(stream, BatchId { producer, sequence }, command, forks).await?;
            sleep(pause).await;
            // The table has three producers then.
            if self.world.scenario.has_tiny_limits && self.random.one_in(5) {
                for _ in 0..3 {
                    self.call_member(stream, registering).await;
                }
            }
        }
        Some(())
    }

    async fn send_until_answered(
        &mut self,
        stream: &'static Incarnation,
        id: BatchId,
        command: Command,
        forks: u64,
    ) -> Option<()> {
        for _ in 0..20 {
            // The restored stream would take the batch for a new one.
            (stream.history().forks() == forks).then_some(())?;
            let sending =
                move |handle| async move { stream_clients::append_once(&handle, id, command, forks).await };
            match self.call_member(stream, sending).await {
                // The answer may be lost on its way to the client.
                Some(Ok(())) if self.random.one_in(5) => report::reached("an appended batch is sent again"),
                Some(Ok(())) => return Some(()),
                Some(Err(Error::UnknownProducer { .. } | Error::Refused { .. })) => return None,
                Some(Err(_)) | None => sleep(self.random.millis(1..=1000)).await,
            }
        }
        None
    }

    pub(super) async fn consume(&mut self) -> Option<()> {
        let stream = self.hit_stream()?;
        let random = self.random.fork();
        self.call_member(stream, |handle| async move { stream_clients::consume(&handle, random).await })
            .await?
            .ok()
    }

    pub(super) async fn trim(&mut self) -> Option<()> {
        let stream = self.hit_stream()?;
        let has_true_clocks = !self.world.plans(|action| action == Action::ClockJump);
        for _ in 0..self.random.magnitude(1..=10) {
            let request = match self.random.between(0..=2) {
                0 if has_true_clocks => TrimRequest::KeepFor(self.random.millis(100..=60_000)),
                1 => TrimRequest::KeepBytes(
                    self.random.magnitude(1..=100 * self.world.scenario.largest_command),
                ),
                _ => TrimRequest::Before(self.random.between(0..=stream.history().end_offset())),
            };
            self.call_member(
                stream,
                move |handle| async move { stream_clients::trim(&handle, request).await },
            )
            .await;
            sleep(self.random.millis(10..=5000)).await;
        }
        Some(())
    }
}
