//! Takes a host out of the leadership of its groups for maintenance, and back in.

use std::collections::VecDeque;

use tokio::time::{Instant, sleep, sleep_until};

use crate::api::group_handle::GroupHandle;
use crate::api::running_host::RunningHost;
use crate::context::telemetry::event;
use crate::error::Error;
use crate::leader::placement::TRANSFER_TICKS;
use crate::util::deadline::after;

/// The groups that are asked to hand over in one tick. Quiescent ones would find out only slowly.
const HANDOVERS_PER_TICK: usize = 128;

/// Takes effect at once, even if it cannot be stored now. The write is then repeated later.
pub(crate) async fn set_drained(host: &RunningHost, is_drained: bool) -> Result<(), Error> {
    host.log(0)?;
    let context = host.context();
    event!(info, "maintenance", member = context.id, is_drained = is_drained);
    context.inventory.set_drained(is_drained);
    context.balancer.set_drained(is_drained);
    context.sync_inventory().await.map_err(|why| Error::Undecided { group: 0, why: why.to_string() })
}

fn must_hand_over(handle: &GroupHandle) -> bool {
    handle.view().is_ok_and(|view| view.leader == Some(handle.context().id) && view.voters.len() > 1)
}

/// A peer may begin a transfer to this host until the next tick's report reaches it. So the groups
/// are examined again when such a transfer has ended.
pub(crate) async fn await_handovers(host: &RunningHost) -> Result<(), Error> {
    let context = host.context();
    let ticks_left = TRANSFER_TICKS.saturating_sub(context.balancer.ticks_drained());
    let transfers_ended = after(context.settings.ticks(ticks_left));
    hand_over_led_groups(host).await?;
    sleep_until(transfers_ended).await;
    hand_over_led_groups(host).await
}

async fn hand_over_led_groups(host: &RunningHost) -> Result<(), Error> {
    let context = host.context();
    let mut led: VecDeque<_> = host.replicas().into_values().flatten().filter(must_hand_over).collect();
    let mut deadline = after(context.settings.timeout);
    while let Some(first) = led.front() {
        if Instant::now() >= deadline || !context.balancer.is_drained() {
            let cause = match context.balancer.is_drained() {
                true => "no other voter is up, caught up and not drained",
                false => "it was resumed",
            };
            let why = format!("host {} still leads {} groups, because {cause}", context.id, led.len());
            return Err(Error::Undecided { group: first.group(), why });
        }
        let asked = led.len().min(HANDOVERS_PER_TICK);
        for handle in led.iter().take(asked) {
            handle.place_leader().await;
        }
        led.rotate_left(asked);
        sleep(context.settings.tick).await;
        let before = led.len();
        led.retain(must_hand_over);
        if led.len() < before {
            deadline = after(context.settings.timeout);
        }
    }
    Ok(())
}
