//! `seawall cluster replace` and `retire`: carries out the rounds that [`Evacuation`] decides.

use seawall_replica::admin::cluster::Cluster;
use seawall_replica::admin::evacuation::{Evacuation, EvacuationError, NewHosts, Next};
use seawall_replica::admin::{AdminCall, AdminClient};
use tokio::time::{Instant, sleep};

use super::PaceOptions;
use super::changes::{self, Outcomes};
use super::status::POLL_INTERVAL;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::Format;

pub(super) async fn run(
    clients: &[AdminClient],
    host: u64,
    destination: NewHosts,
    address: Option<&str>,
    pace: &PaceOptions,
    format: Format,
) -> Result<Health, Failure> {
    let first = Cluster::ask(clients).await?;
    let (mut evacuation, mut plan) = Evacuation::begin(&first, host, destination, Instant::now())?;
    let mut outcomes = changes::carry_out(&first, &plan, Outcomes::new(), address, pace, format).await?;

    // An endpoint that was silent would delay each poll.
    let clients: Vec<_> = first.hosts.values().map(|host| host.client.clone()).collect();
    let mut unfinished = None;
    while !pace.change.dry_run && outcomes.values().flatten().count() == plan.changes.len() {
        let cluster = Cluster::ask(&clients).await?;
        match evacuation.next(&cluster, Instant::now()) {
            Ok(Next::Move(changes)) => {
                plan.changes.extend(changes);
                outcomes = changes::carry_out(&cluster, &plan, outcomes, address, pace, format).await?;
            }
            Ok(Next::Wait) => sleep(POLL_INTERVAL).await,
            Ok(Next::Done) => {
                announce_retirement(&clients, host, pace).await;
                break;
            }
            Err(e) => {
                match &e {
                    // The report counts them as not made.
                    EvacuationError::StillAppearing { changes, .. } => plan.changes.extend(changes),
                    // The `init` of such a group may be waiting for this very host.
                    EvacuationError::UnknownMembers { .. } => announce_retirement(&clients, host, pace).await,
                    _ => {}
                }
                unfinished = Some(Failure::Undone(e.to_string()));
                break;
            }
        }
    }
    let reported = changes::report(&plan, &outcomes, pace, format);
    match unfinished {
        Some(failure) => Err(failure),
        None => reported,
    }
}

/// Tells the hosts that `member` has left all its groups.
async fn announce_retirement(clients: &[AdminClient], member: u64, pace: &PaceOptions) {
    for client in clients {
        // If a host misses the call, a later `init` refuses, and names the retired host.
        client.call::<()>(AdminCall::Retired { member }, pace.change.timeout()).await.ok();
    }
}
