//! The calls that place leaders, and those that change several members at once.

use std::collections::BTreeSet;
use std::time::Duration;

use seawall_replica::admin::AdminCall;

use super::{Step, cancellable};
use crate::application::Process;
use crate::application::clients::local_state;
use crate::environment::network::Death;
use crate::operator::membership_calls::Changes;
use crate::operator::runbooks;
use crate::operator::verdict::call;
use crate::operator::world::with_replica;
use crate::oracle::{Change, Incarnation};
use crate::report::{self, Property, fail};

const STEP_TIMEOUT: Duration = Duration::from_secs(10);

impl Step {
    pub(super) async fn prefer_leader(&mut self) -> Option<()> {
        let group = self.world.pick_group(&mut self.random)?;
        let process = self.world.pick_member(group, &mut self.random)?;
        let server = self.pick_server();
        let id = (!self.random.one_in(5)).then_some(server.id);
        self.begin(format_args!("{group}, {id:?}"));
        report::called("Replica::prefer_leader");
        let prefer =
            with_replica(process, group, move |it| async move { it.replica.prefer_leader(id).await });
        cancellable(self.patience(), prefer).await.map(drop)
    }

    pub(super) async fn drain(&mut self) -> Option<()> {
        let server = self.hit_server();
        let process = server.process()?;
        cancellable(self.patience(), process.call(process.set_drained(true))).await;
        if self.random.one_in(3) {
            server.stop(Death::PowerFailure);
            self.world.start_server(server);
        }
        self.fault_lasts().await;
        let process = server.process()?;
        process.call(process.set_drained(false)).await?
    }

    async fn place(&self, group: &'static Incarnation, id: u64) -> Option<()> {
        (!group.is_retired() && runbooks::place(self.world, group, id).await).then_some(())
    }

    pub(super) async fn set_members(&mut self) -> Option<()> {
        let world = self.world;
        let group = world.pick_group(&mut self.random)?;
        let hosts = 1..=world.scenario.hosts;
        let count = self.random.one_of([1, 2, 3, 3, 3, 5]);
        let voters: BTreeSet<u64> = self.random.sample(hosts.clone(), count).into_iter().collect();
        let others = hosts.clone().filter(|id| !voters.contains(id));
        let count = self.random.one_of([0, 0, 1]);
        let learners: BTreeSet<u64> = self.random.sample(others, count).into_iter().collect();
        self.begin(format_args!("{group}, voters {voters:?}, learners {learners:?}"));
        for id in voters.iter().chain(&learners) {
            self.place(group, *id).await?;
        }
        let process = world.pick_member(group, &mut self.random)?;
        let change_of = |id| match id {
            _ if voters.contains(&id) => Change::Promote(id),
            _ if learners.contains(&id) => Change::AddLearner(id),
            _ => Change::Remove(id),
        };
        let changes = Changes::begin(group, hosts.map(change_of).collect());
        report::called("Replica::set_members");
        let call = with_replica(process, group, move |handle| async move {
            handle.replica.within(STEP_TIMEOUT).set_members(voters, learners).await
        });
        cancellable(self.patience(), call).await??.ok()?;
        changes.confirm(world, process);
        Some(())
    }

    pub(super) async fn replicate(&mut self) -> Option<()> {
        let world = self.world;
        let group = world.pick_group(&mut self.random)?;
        let voters = group.membership().newest().voters.clone();
        let member = self.random.choose((1..=world.scenario.hosts).filter(|id| !voters.contains(id)))?;
        self.begin(format_args!("{group}, host {member}"));
        self.place(group, member).await?;
        let agent = world.pick_member(group, &mut self.random)?;
        let add = |votes| AdminCall::Add { group: group.group, member, votes };
        let changes = Changes::begin(group, vec![Change::Promote(member)]);
        call(agent, add(false), STEP_TIMEOUT).await?;
        let commands = group.history().len();
        let forks = group.history().forks();
        let process = world.server(member).process()?;
        call(process, AdminCall::CatchUp { group: group.group }, STEP_TIMEOUT).await?;
        let applied =
            with_replica(process, group, |it| async move { local_state(&it).await }).await??.commands;
        let is_current = !group.is_retired() && group.history().forks() == forks;
        if is_current && applied < commands {
            fail(
                Property::FreshReads,
                format!("{group}: member {member} has caught up with {applied} of {commands} commands"),
            );
        }
        call(agent, add(true), STEP_TIMEOUT).await?;
        changes.confirm(world, agent);
        Some(())
    }

    pub(super) async fn replace_host(&mut self) -> Option<()> {
        let world = self.world;
        let old = self.pick_server().id;
        let new = self.random.choose((1..=world.scenario.hosts).filter(|id| *id != old))?;
        let process: &Process = self.random.choose(world.processes())?;
        self.begin(format_args!("host {old} by host {new}, at host {}", process.id()));
        for group in world.groups_on(world.server(old)) {
            self.place(group, new).await?;
        }
        let call = process.call(async move {
            let host = process.service()?.host;
            let begin = |group: &'static Incarnation| Changes::begin(group, vec![Change::Remove(old)]);
            let mut changes: Vec<_> = world.live_groups().into_iter().map(begin).collect();
            report::called("Host::replace_member");
            let replacing = host.replace_member(old, new, STEP_TIMEOUT, |done| {
                let of_group =
                    changes.extract_if(.., |it| it.group().group == done.group && done.result.is_ok());
                of_group.for_each(|changes| changes.confirm(world, process));
            });
            replacing.await.ok()
        });
        cancellable(self.patience(), call).await??
    }
}
