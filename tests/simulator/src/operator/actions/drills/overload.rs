//! Under steady overload, a replica refuses commands at once instead of letting them time out, but
//! only when its backlog has grown.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::super::Step;
use crate::application::clients::{self, expect_apply_time};
use crate::application::{CommandKind, Handle};
use crate::kernel;
use crate::operator::recovery::retry;
use crate::operator::world::with_replica;
use crate::report::{Property, fail};

const APPLY_TIME: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(2);

/// The time between two commands, which is a fifth of what the state machines need.
const INTERVAL: Duration = Duration::from_millis(10);

/// The commands that are offered before the replica must know what one costs, and afterwards.
const WARM_UP: u32 = 200;
const MEASURED: u32 = 200;

/// A longer round trip takes more than the share of the timeout that is left for replication.
const MAX_LATENCY: Duration = Duration::from_millis(20);

/// Offers commands at the steady rate. Returns how long each admitted one took, or `None` if it
/// timed out.
async fn offer(handle: &Handle, commands: u32) -> JoinSet<Option<Option<Duration>>> {
    let mut calls = JoinSet::new();
    for _ in 0..commands {
        let handle = handle.clone();
        calls.spawn(async move {
            let began = kernel::now();
            let outcome = clients::submit(&handle, CommandKind::Plain, 0).ok()?.answer(1).await;
            Some(outcome.ok().map(|_| kernel::now() - began))
        });
        sleep(INTERVAL).await;
    }
    calls
}

impl Step {
    pub(in super::super) async fn drill_overload(&mut self) -> Option<()> {
        let world = self.world;
        let scenario = &world.scenario;
        let has_other_limit = scenario.has_tiny_limits || scenario.max_pending_bytes < 100_000;
        (scenario.latency <= MAX_LATENCY && !has_other_limit).then_some(())?;
        let group = self.pick_sound_group(|_| true)?;
        let process = world.pick_member(group, &mut self.random)?;
        self.begin(format_args!("{group} at host {}", process.id()));
        // Commands that wait for an election would arrive as one burst, which nothing limits.
        let proposing =
            |handle| async move { retry(|| clients::propose(&handle, CommandKind::Plain, 0)).await };
        with_replica(process, group, proposing).await?.ok()?;
        expect_apply_time(APPLY_TIME);
        let set_delay =
            |delay| world.servers.iter().for_each(|it| it.conditions.with(|now| now.apply_delay = delay));
        set_delay(APPLY_TIME);
        let offering = with_replica(process, group, |handle| async move {
            let handle = handle.within(TIMEOUT);
            let warm_up = offer(&handle, WARM_UP).await;
            let measured = offer(&handle, MEASURED).await;
            warm_up.join_all().await;
            measured.join_all().await
        });
        let admitted: Vec<Option<Duration>> = offering.await?.into_iter().flatten().collect();
        set_delay(Duration::ZERO);
        let timeouts = admitted.iter().filter(|took| took.is_none()).count();
        if timeouts > 0 {
            let what = format!("{timeouts} of the {} commands that it has admitted time out", admitted.len());
            fail(Property::TimelyRefusal, format!("{group} is overloaded, and {what}"));
        }
        let fastest = admitted.into_iter().flatten().min().unwrap_or_default();
        if fastest < TIMEOUT / 8 {
            let what = format!("one takes only {fastest:?} of its {TIMEOUT:?}");
            fail(Property::JustifiedRefusal, format!("{group} refuses commands, although {what}"));
        }
        Some(())
    }
}
