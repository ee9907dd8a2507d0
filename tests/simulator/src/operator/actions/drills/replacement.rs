//! A replacement succeeds on a healthy cluster, and leaves as many voters as it has found.

use std::time::Duration;

use seawall_replica::Error;
use seawall_replica::admin::{AdminCall, call_directly};
use tokio::time::sleep;

use super::super::Step;
use crate::application::Process;
use crate::operator::membership_calls::Changes;
use crate::operator::recovery::{POLL, SOON};
use crate::operator::runbooks;
use crate::oracle::{Change, Incarnation};
use crate::report::{self, Property, fail};

/// One operator's call, which begins after a delay.
struct Replacement {
    agent: &'static Process,
    new: u64,
    delay: Duration,
}

impl Replacement {
    async fn perform(&self, group: &'static Incarnation, old: u64) -> Result<(), Error> {
        let Replacement { agent, new, delay } = *self;
        sleep(delay).await;
        let call = AdminCall::Replace { group: group.group, old, new };
        let calling = async move { Some(call_directly(&agent.service()?.host, call, SOON).await) };
        agent.call(calling).await.flatten().expect("no fault ends the process").map(drop)
    }
}

impl Step {
    pub(in super::super) async fn drill_replacement(&mut self) -> Option<()> {
        let world = self.world;
        let group = self.pick_sound_group(|_| true)?;
        let voters = group.membership().newest().voters.clone();
        let old = self.random.choose(voters.iter().copied())?;
        let mut outsiders =
            self.random.sample((1..=world.scenario.hosts).filter(|id| !group.is_placed_on(*id)), 2);
        outsiders.truncate(self.random.one_of([1, 2, 2]));
        let mut replacements = Vec::new();
        for &new in &outsiders {
            let agent = world.pick_member(group, &mut self.random)?;
            let delay = self.random.millis(1..=20 + 4 * world.scenario.latency.as_millis() as u64);
            replacements.push(Replacement { agent, new, delay });
        }
        let (first, rival) = replacements.split_first()?;
        self.begin(format_args!("{group}, host {old} by {outsiders:?}"));
        for &new in &outsiders {
            runbooks::place(world, group, new).await.then_some(())?;
        }
        let promotions = outsiders.iter().map(|new| Change::Promote(*new));
        let changes = Changes::begin(group, promotions.chain([Change::Remove(old)]).collect());
        let Some(rival) = rival.first() else {
            if let Err(e) = first.perform(group, old).await {
                fail(Property::HealthyProcedure, format!("{group}: member {old} is not replaced: {e}"));
            }
            changes.confirm(world, first.agent);
            return Some(());
        };

        report::reached("two hosts replace one voter");
        let (of_first, of_rival) = tokio::join!(first.perform(group, old), rival.perform(group, old));
        of_first.and(of_rival).ok()?;
        // The oracle learns the members from their statuses.
        sleep(5 * POLL).await;
        let after = group.membership().newest().voters.clone();
        if after.len() != voters.len() || after.contains(&old) {
            let what =
                format!("both replacements of member {old} have succeeded, and left the voters {after:?}");
            fail(Property::ConfirmedChange, format!("{group}: {what}"));
        }
        Some(())
    }
}
