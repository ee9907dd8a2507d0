//! Restores a cluster from backups on purpose: with `seawall restore`, or by starting a majority of
//! every group on copies of their own backups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use seawall::raft::lost_quorum::Replica;
use seawall::raft::restore::{Member, Plan, RestoreError};
use tokio::time::sleep;

use super::Step;
use crate::application::{CommandKind, clients};
use crate::environment::Volume;
use crate::environment::network::Death;
use crate::kernel;
use crate::operator::founding::awaits_init;
use crate::operator::runbooks::{recover_restored, survey, uncommitted_commands};
use crate::operator::server::{Server, share};
use crate::operator::world::{World, with_replica};
use crate::oracle::Incarnation;
use crate::random::Random;
use crate::report::{self, Property, fail};

/// A backup of each host.
pub(super) struct Backups {
    volumes: BTreeMap<u64, Volume>,
    /// The oracle can follow a restore only while `Step::changes` stays as it is here.
    changes: BTreeMap<usize, u64>,
    /// By group, the index after which a restore from these backups has discarded the history.
    forked_at: BTreeMap<u64, u64>,
}

/// The backup from which a group continues.
pub(super) struct Continuation {
    pub(super) group: &'static Incarnation,
    host: u64,
    /// The index up to which that backup has the group's history.
    index: u64,
}

/// The history that each group has after the hosts' volumes are replaced.
pub(super) struct Restore {
    /// The host that keeps its directory.
    pub(super) original: Option<&'static Server>,
    pub(super) continuations: Vec<Continuation>,
    /// Whether `seawall restore` has written the volumes, and so has recovered each group.
    pub(super) is_recovered: bool,
}

impl Backups {
    /// Picks the most advanced voter, as `seawall recover` does. Returns `None` if the oracle could
    /// not tell where the group continues.
    fn continuation(
        &self,
        world: &World,
        group: &'static Incarnation,
        restored: &[&Server],
    ) -> Option<Continuation> {
        let members = group.membership().newest().clone();
        let mut replicas = BTreeMap::<u64, Replica>::new();
        for server in restored.iter().filter(|server| members.has(server.id)) {
            let (_, replica) = survey(world, server.id, &self.volumes[&server.id], group)?;
            let as_set = |ids: &[u64]| BTreeSet::from_iter(ids.iter().copied());
            let has_same_members = as_set(&replica.members.voters) == members.voters
                && as_set(&replica.members.learners) == members.learners;
            if !has_same_members || replica.state.last_index < replica.state.conf_state_index {
                return None;
            }
            replicas.insert(server.id, replica);
        }
        let voters = replicas.iter().filter(|(id, _)| members.voters.contains(id));
        let (&host, best) = voters.max_by_key(|(_, replica)| (replica.progress(), replica.state.commit))?;
        if replicas.values().any(|other| other.progress() > best.progress()) {
            return None;
        }
        // The oracle has forgotten the commands that an earlier restore has discarded.
        if self.forked_at.get(&group.group).is_some_and(|index| best.state.commit > *index) {
            return None;
        }
        if replicas.values().any(|other| other.progress() != best.progress()) {
            report::reached("unequal backups are restored");
        }
        let uncommitted = uncommitted_commands(world, host, &self.volumes[&host], best);
        let index = group.history().common_index(best.state.commit, &uncommitted);
        Some(Continuation { group, host, index })
    }

    /// Whether no backup has a replica of a group that was deleted, which the oracle has forgotten.
    fn have_only(&self, groups: &[&Incarnation]) -> bool {
        let mut stored = self.volumes.values().flat_map(|volume| volume.incarnations.values());
        stored.all(|number| groups.iter().any(|group| group.number == *number))
    }

    /// Runs `seawall restore` on one host's machine, which then loses power.
    fn restore_host(&self, world: &World, host: u64, random: &mut Random) -> Volume {
        let copies = random.sample(self.volumes.values(), usize::MAX);
        let copies: Vec<_> = copies.into_iter().map(Volume::offline_disk).collect();
        let mut volume = Volume::empty();
        let plan = Plan::new(&copies, &world.scenario.restore_options(), |_| {});
        let written = match plan.and_then(|plan| plan.write(Member::Host(host), volume.offline_disk())) {
            Ok(groups) => groups,
            Err(RestoreError::NoGroups { .. }) => Vec::new(),
            Err(e) => fail(Property::HealthyProcedure, format!("host {host} cannot be restored: {e}")),
        };
        let mut groups = world.groups();
        groups.retain(|group| group.membership().newest().has(host));
        if !groups.iter().map(|group| group.group).eq(written.iter().copied()) {
            fail(Property::HealthyProcedure, format!("host {host} is restored with the groups {written:?}"));
        }
        if !written.is_empty() && written.len() < world.groups().len() {
            report::reached("a restored host has only some of the groups");
        }
        volume.incarnations = groups.iter().map(|group| (group.group, group.number)).collect();
        volume.lose_power(kernel::schedule_hash());
        volume
    }

    fn copy_of_own_backup(&self, host: u64) -> Volume {
        let mut volume = self.volumes[&host].image();
        volume.renumber_files();
        volume
    }
}

impl Restore {
    /// Runs `seawall recover --restored` with all voters, on stopped hosts.
    pub(super) fn recover(&self, world: &World) {
        if self.is_recovered {
            return;
        }
        for Continuation { group, host, .. } in &self.continuations {
            let voters = group.membership().newest().voters.clone();
            recover_restored(world, world.server(*host), group, &voters);
        }
    }
}

impl Step {
    fn may_restore_cluster(&self) -> bool {
        let world = self.world;
        let is_ordinary = |server: &Server| {
            let has_bit_rot = server.volume().has_bit_rot;
            !has_bit_rot && world.may_lose_data(server)
        };
        let is_settled = |group: &Incarnation| {
            let is_poisoned = group.placement().is_poisoned;
            let is_changing = group.membership().has_undecided_change();
            !is_poisoned && !is_changing && !awaits_init(group) && !group.is_retired()
        };
        world.servers.iter().all(is_ordinary)
            && world.groups().into_iter().all(is_settled)
            && world.clones.lock().is_empty()
    }

    /// Whether each host has only replicas of the present histories, and none that is restored.
    fn have_all_own_volumes(&self) -> bool {
        let groups = self.world.groups();
        let is_stranded = |id| groups.iter().any(|group| group.history().is_stranded(id));
        self.world.servers.iter().all(|server| server.has_own_volume() && !is_stranded(server.id))
    }

    pub(super) async fn back_up_cluster(&mut self) -> Option<Backups> {
        let world = self.world;
        if !self.may_restore_cluster() || !self.have_all_own_volumes() {
            return None;
        }
        let changes = self.changes();
        let is_in_use = self.random.one_in(2);
        let mut volumes = BTreeMap::new();
        for server in self.random.sample(&world.servers, usize::MAX) {
            volumes.insert(server.id, self.back_up(server).await?);
            if is_in_use {
                self.write_to_any_group().await;
            }
        }
        if !self.have_all_own_volumes() {
            return None;
        }
        Some(Backups { volumes, changes, forked_at: BTreeMap::new() })
    }

    pub(super) async fn write_to_any_group(&mut self) -> Option<()> {
        let group = self.world.pick_group(&mut self.random)?;
        let process = self.world.pick_member(group, &mut self.random)?;
        let proposing = |handle| async move { drop(clients::propose(&handle, CommandKind::Plain, 0).await) };
        with_replica(process, group, proposing).await
    }

    /// Stops all hosts, and gives all of them, or all but one, a restored volume.
    pub(super) fn restore_cluster(&mut self, backups: &mut Backups) -> Option<Restore> {
        let world = self.world;
        if !self.may_restore_cluster() || backups.changes != self.changes() {
            return None;
        }
        let groups = world.groups();
        let candidate = self.pick_server();
        let is_spare =
            |group: &&Incarnation| group.membership().newest().has_majority(|id| id != candidate.id);
        let is_recovered = self.random.one_in(2) && backups.have_only(&groups);
        // A host that an earlier restore has recovered would be a second one that may lead.
        let may_stay = !is_recovered && candidate.has_own_volume() && groups.iter().all(is_spare);
        let original = if may_stay && !self.random.one_in(4) { Some(candidate) } else { None };
        let is_restored = |server: &&Server| original.is_none_or(|other| other.id != server.id);
        let restored: Vec<_> = world.servers.iter().filter(is_restored).collect();
        let continuations: Vec<_> = groups
            .iter()
            .map(|group| backups.continuation(world, group, &restored))
            .collect::<Option<_>>()?;

        self.begin(format_args!("all hosts but {:?}", original.map(|server| server.id)));
        report::reached("a majority is restored");
        if world.forks() > 0 {
            report::reached("a majority is restored after an earlier fork");
        }
        world.servers.iter().for_each(|server| server.stop(Death::PowerFailure));
        world.discard_copies();
        for Continuation { group, index, .. } in &continuations {
            backups.forked_at.insert(group.group, *index);
            group.history().fork(*index, 0, original.iter().map(|server| server.id).collect());
            original.inspect(|server| group.history().set_may_precede_fork(server.id));
            let configuration = group.membership().newest().clone();
            group.membership().rewind(configuration);
        }
        backups.changes = self.changes();
        for server in &restored {
            let mut volume = match is_recovered {
                true => backups.restore_host(world, server.id, &mut self.random),
                false => backups.copy_of_own_backup(server.id),
            };
            volume.impersonates = volume.incarnations.keys().copied().collect();
            server.swap_volume(share(volume));
        }
        if original.is_some_and(|server| server.volume().incarnations.is_empty()) {
            // Such a host tells the first restored one of the others' former directories.
            report::reached("a host without replicas survives a restore");
        }
        Some(Restore { original, continuations, is_recovered })
    }

    /// Starts all hosts in a random order, at once or one by one.
    pub(super) async fn start_in_any_order(&mut self) {
        let longest_pause = self.random.one_of([1, 3000, 10_000]);
        for server in self.random.sample(&self.world.servers, usize::MAX) {
            self.world.start_server(server);
            sleep(self.random.millis(longest_pause / 10..=longest_pause).max(Duration::from_millis(1))).await;
        }
    }

    pub(super) async fn restore_majority(&mut self) -> Option<()> {
        let mut backups = self.back_up_cluster().await?;
        for _ in 0..self.random.one_of([1, 1, 2]) {
            sleep(self.random.millis(100..=10_000)).await;
            let restore = self.restore_cluster(&mut backups)?;
            restore.recover(self.world);
            self.start_in_any_order().await;
        }
        Some(())
    }
}
