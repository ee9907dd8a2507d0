//! The members that a forced recovery has removed return, and must keep their replicas.

use std::time::Duration;

use tokio::time::sleep;

use super::runbooks::survey;
use super::server::Server;
use super::world::World;
use crate::environment::network::Death;
use crate::kernel;
use crate::oracle::Incarnation;
use crate::report::{self, Property, fail, note};

/// Long enough for the hosts to meet, and for several questions of the replica and of `Partitions`.
pub(super) const VISIT: Duration = Duration::from_secs(8);

/// Whether a stopped host has a replica of the group that it cannot lead alone, and that nobody had
/// a reason to delete before the recovery.
pub(super) fn may_return(world: &World, server: &Server, group: &Incarnation) -> bool {
    let volume = server.volume().clone();
    let was_member = group.is_placed_on(server.id)
        && !group.membership().may_be_removed_after(server.id, Duration::ZERO)
        && !group.history().is_stranded(server.id);
    if !was_member || volume.has_bit_rot {
        return false;
    }
    let Some((_, replica)) = survey(world, server.id, &volume, group) else { return false };
    replica.state.last_index > 0 && replica.state.conf_state.voters.len() > 1 && replica.changes.is_empty()
}

/// Requires that a host which a recovery or a restore has left behind still has its entries.
pub(super) fn check_is_kept(world: &World, group: &Incarnation, old: &Server) {
    let image = old.volume().image();
    if survey(world, old.id, &image, group).is_none_or(|(_, replica)| replica.state.last_index == 0) {
        fail(Property::LeftBehindIsKept, format!("{} has deleted its replica of {group}", old.site));
    }
}

/// Runs an old member twice beside the recovered one, while all other hosts are stopped: a majority
/// of old members may continue as a second group. Then deletes its replica, as its error advises.
pub(super) async fn check_return(
    world: &'static World,
    group: &'static Incarnation,
    recovered: &'static Server,
    old: &'static Server,
) {
    note(format_args!("{} returns to the recovered {group}", old.site));
    report::reached("an old member returns after a forced recovery");
    // The manual says to take the lost hosts out of the address lists.
    if kernel::schedule_hash().is_multiple_of(2) {
        recovered.volume().neglected_addresses.insert(old.id, None);
    }
    group.history().set_stranded(old.id, true);
    group.placement().hosts.insert(old.id);
    for _ in 0..2 {
        for server in [recovered, old] {
            world.restart(server);
        }
        sleep(VISIT).await;
        check_is_kept(world, group, old);
    }
    group.unplace(old.id);
    if let Some(process) = old.process() {
        process.call(process.delete_replica(group.group)).await;
    }
    old.stop(Death::Kill);
    recovered.stop(Death::Kill);
    recovered.volume().neglected_addresses.remove(&old.id);
    group.history().set_stranded(old.id, false);
}
