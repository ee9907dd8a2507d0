//! Restores a majority of every group from backups, on purpose.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;

use super::Step;
use crate::environment::Volume;
use crate::environment::network::Death;
use crate::operator::founding::awaits_init;
use crate::operator::runbooks::{recover_restored, survey};
use crate::operator::server::{Server, share};
use crate::operator::world::World;
use crate::oracle::Incarnation;
use crate::report;

/// The hosts that keep their directories return after at most this time.
const ELECTION: Duration = Duration::from_secs(10);

/// The last index of a group in the backups, which are ordered by host. `None` unless all members
/// have the same committed log, because the oracle could not tell where the group continues.
fn common_index(world: &World, group: &Incarnation, backups: &[Volume]) -> Option<u64> {
    let members = group.membership().newest().clone();
    let mut indexes = BTreeSet::new();
    for id in members.members() {
        let (_, replica) = survey(world, id, &backups[id as usize - 1], group)?;
        let has_same_voters =
            replica.members.voters.iter().copied().collect::<BTreeSet<_>>() == members.voters;
        has_same_voters.then_some(())?;
        indexes.extend([replica.state.commit, replica.state.last_index]);
    }
    indexes.first().copied().filter(|_| indexes.len() == 1)
}

impl Step {
    fn may_restore_cluster(&self) -> bool {
        let world = self.world;
        let is_ordinary = |server: &Server| {
            let is_honest = server.volume().impersonates.is_empty();
            let has_bit_rot = server.volume().has_bit_rot;
            is_honest && !has_bit_rot && world.may_lose_data(server)
        };
        let is_settled = |group: &Incarnation| {
            let is_poisoned = group.placement().is_poisoned;
            let is_changing = group.membership().has_undecided_change();
            !is_poisoned
                && !is_changing
                && !awaits_init(world, group)
                && !group.is_retired()
                && group.history().forks() == 0
        };
        world.servers.iter().all(is_ordinary)
            && world.groups().into_iter().all(is_settled)
            && world.clones.lock().is_empty()
    }

    pub(super) async fn restore_majority(&mut self) -> Option<()> {
        let world = self.world;
        self.may_restore_cluster().then_some(())?;
        let changes = self.changes();
        let mut backups = Vec::new();
        for server in &world.servers {
            backups.push(self.back_up(server).await?);
        }
        let groups = world.groups();
        let indexes: Vec<u64> =
            groups.iter().map(|group| common_index(world, group, &backups)).collect::<Option<_>>()?;
        sleep(self.random.millis(100..=10_000)).await;
        (self.may_restore_cluster() && changes == self.changes()).then_some(())?;

        let left_out = Some(self.pick_server()).filter(|server| {
            groups.iter().all(|group| group.membership().newest().has_majority(|id| id != server.id))
        });
        self.begin(format_args!("all hosts but {:?}", left_out.map(|server| server.id)));
        report::reached("a majority is restored");
        world.servers.iter().for_each(|server| server.stop(Death::PowerFailure));
        world.discard_copies();
        for (group, index) in groups.iter().zip(indexes) {
            group.history().fork(index, 0, left_out.iter().map(|server| server.id).collect());
            left_out.inspect(|server| group.history().set_may_precede_fork(server.id));
            let configuration = group.membership().newest().clone();
            group.membership().rewind(configuration);
        }
        let is_restored = |server: &Server| left_out.is_none_or(|other| other.id != server.id);
        for (server, mut volume) in world.servers.iter().zip(backups).filter(|(it, _)| is_restored(it)) {
            volume.impersonates = volume.incarnations.keys().copied().collect();
            server.swap_volume(share(volume));
        }
        for group in groups.iter().filter(|_| world.scenario.requires_init) {
            let voters = group.membership().newest().voters.clone();
            let restored = voters.iter().map(|id| world.server(*id)).filter(|server| is_restored(server));
            recover_restored(
                world,
                self.random.choose(restored).expect("a majority is restored"),
                group,
                &voters,
            );
        }
        // Such a host tells the first restored one of the others' former directories.
        if let Some(survivor) = left_out.filter(|server| server.volume().incarnations.is_empty()) {
            report::reached("a host without replicas survives a restore");
            world.start_server(survivor);
        }
        let longest_pause = self.random.one_of([1, 3000]);
        for server in self.random.sample(world.servers.iter().filter(|it| is_restored(it)), usize::MAX) {
            world.start_server(server);
            sleep(self.random.millis(1..=longest_pause)).await;
        }
        sleep(ELECTION.mul_f64(self.random.between(0..=100) as f64 / 100.0)).await;
        left_out.map(|server| world.start_server(server))
    }
}
