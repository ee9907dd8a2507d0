//! Changes of the members, the leaders and the groups.

use tokio::time::sleep;

use super::{Action, Step, cancellable};
use crate::application::{CommandKind, clients};
use crate::environment::network;
use crate::operator::membership_calls::{Insistence, request};
use crate::operator::world::with_replica;
use crate::operator::{founding, runbooks};
use crate::oracle::{Change, Incarnation};
use crate::report;

/// A member of a group, or a host that is to become one.
#[derive(Clone, Copy)]
struct Target {
    group: &'static Incarnation,
    id: u64,
}

/// More than a group remembers.
const SESSIONS: usize = 66;

impl Step {
    /// Picks a group and one of the hosts that `is_suitable` accepts, and begins the action there.
    fn hit(&mut self, is_suitable: impl Fn(&Incarnation, u64) -> bool) -> Option<Target> {
        let group = self.world.pick_group(&mut self.random)?;
        let preferred = Some(self.pick_server().id).filter(|id| is_suitable(group, *id));
        let any = self.random.choose((1..=self.world.scenario.hosts).filter(|id| is_suitable(group, *id)));
        let id = preferred.or(any)?;
        self.begin(format_args!("{group}, host {id}"));
        Some(Target { group, id })
    }

    fn hit_member(&mut self) -> Option<Target> {
        self.hit(|group, id| group.membership().newest().has(id))
    }

    fn hit_outsider(&mut self) -> Option<Target> {
        self.hit(|group, id| !group.membership().newest().has(id))
    }

    async fn request(
        &mut self,
        group: &'static Incarnation,
        change: Change,
        insistence: Insistence,
    ) -> Option<()> {
        let patience = self.patience();
        cancellable(patience, request(self.world, group, change, insistence, &mut self.random))
            .await
            .map(drop)
    }

    pub(super) async fn add_learner(&mut self) -> Option<()> {
        let Target { group, id } = self.hit_outsider()?;
        let patience = self.patience();
        cancellable(patience, runbooks::add_learner(self.world, group, id, &mut self.random)).await.map(drop)
    }

    pub(super) async fn promote(&mut self) -> Option<()> {
        let Target { group, id } =
            self.hit(|group, id| group.membership().newest().learners.contains(&id))?;
        self.request(group, Change::Promote(id), Insistence::Checked).await
    }

    pub(super) async fn remove(&mut self) -> Option<()> {
        let Target { group, id } = self.hit_member()?;
        if self.random.one_in(2) {
            return self.request(group, Change::Remove(id), Insistence::Checked).await;
        }
        let patience = self.patience();
        cancellable(patience, runbooks::retire_member(self.world, group, id, &mut self.random))
            .await
            .map(drop)
    }

    pub(super) async fn force_remove(&mut self) -> Option<()> {
        let Target { group, id } = self.hit_member()?;
        self.request(group, Change::Remove(id), Insistence::Forced).await
    }

    pub(super) async fn transfer_leader(&mut self) -> Option<()> {
        let Target { group, id } = self.hit_member()?;
        let process = self.world.pick_member(group, &mut self.random)?;
        report::called("Replica::transfer_leader");
        group.placement().transferred_to.insert(id);
        let transfer =
            with_replica(
                process,
                group,
                move |handle| async move { handle.replica.transfer_leader(id).await },
            );
        cancellable(self.patience(), transfer).await.map(drop)
    }

    /// Adds a voter first, and removes another last.
    pub(super) async fn move_replica(&mut self) -> Option<()> {
        let Target { group, id } = self.hit_outsider()?;
        let old = self.random.choose(group.membership().newest().members())?;
        runbooks::add_voter(self.world, group, id, &mut self.random).await.then_some(())?;
        runbooks::retire_member(self.world, group, old, &mut self.random).await.then_some(())
    }

    /// Removes a member first, and then adds a voter, which may be on the same host.
    pub(super) async fn replace_member(&mut self) -> Option<()> {
        let Target { group, id } = self.hit_member()?;
        runbooks::retire_member(self.world, group, id, &mut self.random).await.then_some(())?;
        let new =
            self.random.choose((1..=self.world.scenario.hosts).filter(|id| !group.is_placed_on(*id)))?;
        runbooks::add_voter(self.world, group, new, &mut self.random).await.then_some(())
    }

    pub(super) async fn stop_group(&mut self) -> Option<()> {
        let Target { group, id } = self.hit(Incarnation::is_placed_on)?;
        let server = self.world.server(id);
        let process = server.process()?;
        cancellable(self.patience(), process.call(process.stop_replica(group.group))).await;
        self.fault_lasts().await;
        cancellable(self.patience(), runbooks::start_replica(server, group)).await.map(drop)
    }

    pub(super) async fn churn_sessions(&mut self) -> Option<()> {
        let Target { group, id } = self.hit(Incarnation::is_placed_on)?;
        let server = self.world.server(id);
        let propose = |process| {
            with_replica(process, group, |handle| async move {
                drop(clients::propose(&handle, CommandKind::Plain, 0).await)
            })
        };
        for process in self.world.processes().collect::<Vec<_>>() {
            propose(process).await;
        }
        let mut links = Vec::new();
        if let Some(other) = self.world.pick_member(group, &mut self.random).filter(|other| other.id() != id)
        {
            links = self.leave_command_in_doubt(other, group).await?;
        }
        let churn = async {
            for _ in 0..SESSIONS {
                let process = server.process()?;
                process.call(process.stop_replica(group.group)).await;
                runbooks::start_replica(server, group).await.then_some(())?;
                propose(process).await;
            }
            report::reached("a group evicts sessions");
            Some(())
        };
        network::change_faults(|faults| faults.blocked.extend(&links));
        let churned = churn.await;
        network::change_faults(|faults| faults.blocked.retain(|link| !links.contains(link)));
        churned
    }

    pub(super) async fn delete_replica(&mut self) -> Option<()> {
        let world = self.world;
        let Target { group, id } =
            self.hit(|group, id| group.is_placed_on(id) && world.may_lose_data(world.server(id)))?;
        let server = world.server(id);
        let process = server.process()?;
        cancellable(self.patience(), process.call(process.delete_replica(group.group))).await;
        self.fault_lasts().await;
        runbooks::start_replica(server, group).await.then_some(())
    }

    /// Returns the group's id once it is gone from all hosts.
    pub(super) async fn delete_group(&mut self) -> Option<u64> {
        // The option that skips a poisoned command would also skip one of the next incarnation.
        let group = self.world.pick_group(&mut self.random).filter(|group| !group.placement().is_poisoned)?;
        // A call of `init` that outlived the group would found its successor.
        if founding::awaits_init(group) || !group.placement().init_witnesses.is_empty() {
            return None;
        }
        self.begin(group);
        cancellable(self.patience(), runbooks::delete_everywhere(self.world, group))
            .await?
            .then_some(group.group)
    }

    pub(super) async fn recreate_group(&mut self) -> Option<()> {
        (!self.world.scenario.uses_partitions).then_some(())?;
        let group = self.delete_group().await?;
        sleep(self.random.millis(1..=3000)).await;
        self.create(group).await
    }

    pub(super) async fn create_group(&mut self) -> Option<()> {
        let group = self.world.groups().len() as u64 + 1;
        self.begin(format_args!("group {group}"));
        self.create(group).await
    }

    async fn create(&mut self, group: u64) -> Option<()> {
        // A volume that is about to be replaced again would take a founder's promises with it.
        self.world.servers.iter().all(|server| server.state().unmounted.is_none()).then_some(())?;
        let group = self.world.plan_group(group, &mut self.random);
        for founder in &group.founders {
            cancellable(self.patience(), runbooks::start_replica(self.world.server(*founder), group)).await;
            sleep(self.random.millis(1..=200)).await;
        }
        founding::found(self.world, group, self.random.fork()).await;
        Some(())
    }

    pub(super) async fn repeat_init(&mut self) -> Option<()> {
        let world = self.world;
        let group = world.pick_group(&mut self.random)?;
        // Any other host need not answer, or may be missing from the address lists.
        let asks_only_voters =
            world.scenario.uses_partitions || world.plans(|action| action == Action::NeglectAddresses);
        let members = group.membership().newest().clone();
        let holders = members.members().filter(|id| !asks_only_voters || group.founders.contains(id));
        let holder = world.server(self.random.choose(holders)?);
        if !world.may_lose_data(holder) || group.membership().has_undecided_change() {
            return None;
        }
        let caller = self.hit_server();
        founding::repeat_init(world, group, holder, caller).await
    }
}
