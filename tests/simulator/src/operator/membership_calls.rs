//! An operator's calls that change the members of a group.

use std::time::Duration;

use seawall_replica::Error;

use super::world::{World, with_replica};
use crate::application::{Process, clients};
use crate::kernel;
use crate::oracle::{Change, Configuration, Incarnation};
use crate::random::Random;
use crate::report::{self, Property, fail, note};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Insistence {
    Checked,
    Forced,
}

/// Asks a member for a change. Returns whether the leader has confirmed it.
pub async fn request(
    world: &'static World,
    group: &'static Incarnation,
    change: Change,
    insistence: Insistence,
    random: &mut Random,
) -> bool {
    let Some(process) = world.pick_member(group, random) else { return false };
    let before = Before::of(world, group);
    let is_contested = group.membership().is_contested(change);
    group.membership().begin_change(change);
    note(format_args!("{group}: {change:?} at host {}, {insistence:?}", process.id()));
    let result = with_replica(process, group, move |handle| async move {
        report::called("Replica::within");
        let mut replica = handle.replica.within(Duration::from_secs(10));
        if insistence == Insistence::Forced {
            report::called("Replica::forced");
            replica = replica.forced();
        }
        let (call, result) = match change {
            Change::AddLearner(member) => ("Replica::add_learner", replica.add_learner(member).await),
            Change::Promote(member) => ("Replica::promote", replica.promote(member).await),
            Change::Remove(member) => ("Replica::remove", replica.remove(member).await),
        };
        report::called(call);
        result
    })
    .await;
    note(format_args!("{group}: {change:?} returns {result:?}"));
    if matches!(result, Some(Ok(()) | Err(Error::Refused { .. }))) {
        group.membership().end_change(change);
    }
    let is_confirmed = matches!(result, Some(Ok(())));
    if is_confirmed {
        group.membership().record_success(change);
    }
    if is_confirmed && insistence == Insistence::Checked {
        before.check(world, group, change);
    }
    if is_confirmed && !is_contested {
        group.membership().confirm(change, before.changes + 1);
    }
    if is_confirmed && !before.has_undecided_change {
        world.spawn(check_effect(process, group, change, before.changes + 1));
    }
    is_confirmed
}

/// The changes that one call makes to a group.
pub struct Changes {
    group: &'static Incarnation,
    changes: Vec<Change>,
    /// The number of changes begun, if no other was undecided.
    count: Option<u64>,
}

impl Changes {
    pub fn begin(group: &'static Incarnation, changes: Vec<Change>) -> Changes {
        let mut membership = group.membership();
        let is_alone = !membership.has_undecided_change();
        changes.iter().for_each(|change| membership.begin_change(*change));
        Changes { group, changes, count: is_alone.then(|| membership.changes_begun()) }
    }

    pub fn group(&self) -> &'static Incarnation {
        self.group
    }

    /// Records the call's success, and checks its effect.
    pub fn confirm(self, world: &World, process: &'static Process) {
        for change in self.changes {
            self.group.membership().end_change(change);
            self.group.membership().record_success(change);
            self.count.inspect(|count| world.spawn(check_effect(process, self.group, change, *count)));
        }
    }
}

/// Checks that a member shows a confirmed change after a read, unless another change has begun.
async fn check_effect(process: &'static Process, group: &'static Incarnation, change: Change, changes: u64) {
    let status = with_replica(process, group, |handle| async move {
        clients::read(&handle, Duration::ZERO).await.ok()?;
        // The driver publishes the members in its next turn.
        handle.status().await?;
        handle.status().await
    });
    if let Some(Some(status)) = status.await
        && group.membership().changes_begun() == changes
        && !Configuration::of(&status).includes(change)
    {
        fail(Property::ConfirmedChange, format!("{change:?} has succeeded, but: {status}"));
    }
}

/// The state of a group before a change.
struct Before {
    at: Duration,
    configuration: Configuration,
    changes: u64,
    has_undecided_change: bool,
    is_up_to_date: bool,
    /// The voters that had lost the group's commands.
    emptied: Vec<u64>,
}

impl Before {
    fn of(world: &World, group: &Incarnation) -> Before {
        let configuration = group.membership().expected();
        let emptied =
            configuration.voters.iter().copied().filter(|voter| is_emptied(world, group, *voter)).collect();
        let membership = group.membership();
        Before {
            at: kernel::now(),
            changes: membership.changes_begun(),
            has_undecided_change: membership.has_undecided_change(),
            is_up_to_date: membership.is_up_to_date(),
            configuration,
            emptied,
        }
    }

    /// Checks that a confirmed change has left a majority that can commit.
    fn check(&self, world: &World, group: &Incarnation, change: Change) {
        let mut after = self.configuration.clone();
        let is_change = after.change_voters(change);
        // Otherwise another call may have made the change, and this one only confirmed it.
        let is_own = !self.has_undecided_change && group.membership().changes_begun() == self.changes + 1;
        let is_able = |voter: u64| {
            // A message that the member sent before it stopped may still have been in flight.
            let was_down = world
                .server(voter)
                .state()
                .stopped_at
                .is_some_and(|at| at + Duration::from_secs(3) < self.at);
            let was_empty = self.emptied.contains(&voter) && is_emptied(world, group, voter);
            !was_down && !was_empty
        };
        // After a restore, the oracle knows no voters until a status shows them.
        let is_known =
            self.is_up_to_date && !self.configuration.voters.is_empty() && !after.voters.is_empty();
        if is_change && is_own && is_known && !group.is_retired() && !after.has_majority(is_able) {
            let unable: Vec<_> = after.voters.iter().filter(|voter| !is_able(**voter)).collect();
            let why = format!("of the voters {:?}, {unable:?} are down or have no data", after.voters);
            fail(Property::SafeMembershipChange, format!("{group}: {change:?} succeeded, although {why}"));
        }
    }
}

/// Whether a member has joined the group anew, and is still waiting for its snapshot.
fn is_emptied(world: &World, group: &Incarnation, member: u64) -> bool {
    let Some(process) = world.server(member).process() else { return false };
    let history = group.history();
    let has_missed_commands = history.progress_of(member) == Some(0) && history.len() > 0;
    let has_snapshot = process.boot.volume.lock().disk.files().iter().any(|name| name.ends_with(".snap"));
    has_missed_commands && !has_snapshot && process.replicas.knows_no_members(group.group)
}
