//! The machines and the groups of a run.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use seawall::io::Disk as _;
use tokio::task::JoinSet;

use super::server::Server;
use super::{Action, founding, runbooks};
use crate::application::{Boot, Handle, Process, SkippedCommand};
use crate::environment::network::{self, Death, Site};
use crate::kernel;
use crate::oracle::Incarnation;
use crate::random::Random;
use crate::report::note;
use crate::scenario::{OnDemand, Scenario};

pub struct World {
    pub scenario: Scenario,
    pub(super) servers: Vec<Server>,
    /// The hosts of another cluster with the same member ids and group id, once it has been
    /// started.
    pub(super) foreign: Vec<Server>,
    /// The latest incarnation of each group.
    groups: Mutex<BTreeMap<u64, &'static Incarnation>>,
    pub(super) skipped: Mutex<BTreeSet<SkippedCommand>>,
    /// The kinds of actions that have taken effect so far.
    pub(super) begun: Mutex<BTreeSet<Action>>,
    /// The actions in progress.
    tasks: Mutex<JoinSet<()>>,
    /// The operators' runtime. A task that a host's callback starts must outlive that host.
    runtime: tokio::runtime::Handle,
    /// The processes that run with a copy of a host's volume.
    pub(super) clones: Mutex<Vec<&'static Process>>,
    /// The host that bit rot may hit besides the favourite one.
    second_rotting_host: u64,
    /// Many actions hit the same host and group, so that their faults combine.
    favourite_host: u64,
    /// The kinds of actions that the run may draw.
    planned: Vec<Action>,
}

impl World {
    /// Starts all hosts, and founds the first groups.
    pub fn start(scenario: Scenario, actions: &[Action], random: &mut Random) -> &'static World {
        network::set_latency(scenario.latency);
        let servers = |count, site: fn(u64) -> Site| {
            (1..=count).map(|id| Server::new(id, site(id), scenario.first_version)).collect()
        };
        let world: &World = Box::leak(Box::new(World {
            servers: servers(scenario.hosts, Site::Host),
            foreign: servers(3, Site::Foreign),
            groups: Mutex::default(),
            skipped: Mutex::default(),
            begun: Mutex::default(),
            tasks: Mutex::default(),
            runtime: tokio::runtime::Handle::current(),
            clones: Mutex::default(),
            favourite_host: random.between(1..=scenario.hosts),
            second_rotting_host: random.between(1..=scenario.hosts),
            planned: actions.to_vec(),
            scenario,
        }));
        for group in 1..=world.scenario.groups {
            world.plan_group(group, random);
        }
        world.servers.iter().for_each(|server| world.start_server(server));
        world
            .groups()
            .into_iter()
            .for_each(|group| world.spawn(founding::found(world, group, random.fork())));
        world.spawn(world.add_first_learners(random.fork()));
        world
    }

    async fn add_first_learners(&'static self, mut random: Random) {
        let group = self.groups()[0];
        let outsiders = (1..=self.scenario.hosts).filter(|id| !group.is_placed_on(*id));
        for id in random.sample(outsiders, self.scenario.learners) {
            tokio::time::sleep(random.millis(100..=1000)).await;
            runbooks::add_learner(self, group, id, &mut random).await;
        }
    }

    /// Decides where a new incarnation of a group is to run.
    pub(super) fn plan_group(&self, group: u64, random: &mut Random) -> &'static Incarnation {
        let founders = random.sample(1..=self.scenario.hosts, self.scenario.voters);
        let incarnation = self.plan_group_on(group, founders.into_iter().collect());
        incarnation.placement().is_founded_by_majority = self.scenario.uses_partitions && random.one_in(2);
        incarnation
    }

    pub(super) fn plan_group_on(&self, group: u64, founders: BTreeSet<u64>) -> &'static Incarnation {
        let incarnation = Incarnation::new(group, founders);
        note(format_args!("{incarnation} is to be created on {:?}", incarnation.founders));
        self.groups.lock().insert(group, incarnation);
        incarnation
    }

    pub(super) fn groups(&self) -> Vec<&'static Incarnation> {
        self.groups.lock().values().copied().collect()
    }

    pub(super) fn live_groups(&self) -> Vec<&'static Incarnation> {
        self.groups().into_iter().filter(|group| !group.is_retired()).collect()
    }

    pub(super) fn groups_on(&self, server: &Server) -> Vec<&'static Incarnation> {
        self.groups().into_iter().filter(|group| group.is_placed_on(server.id)).collect()
    }

    pub(super) fn server(&self, id: u64) -> &Server {
        &self.servers[id as usize - 1]
    }

    pub(super) fn favourite_server(&self) -> &Server {
        self.server(self.favourite_host)
    }

    /// All bit rot of a run hits at most two hosts, so that an intact copy often remains.
    pub(super) fn pick_rotting_server(&self, random: &mut Random) -> &Server {
        self.server(random.one_of([self.favourite_host, self.favourite_host, self.second_rotting_host]))
    }

    pub fn processes(&self) -> impl Iterator<Item = &'static Process> {
        self.servers.iter().filter_map(Server::process)
    }

    pub(super) fn boot(&'static self, server: &'static Server) -> Boot {
        let is_foreign = matches!(server.site, Site::Foreign(_));
        let cluster = if is_foreign { &self.foreign } else { &self.servers };
        let addresses = cluster.iter().map(|other| (other.id, other.state().address.clone())).collect();
        let state = server.state();
        Boot {
            scenario: &self.scenario,
            site: server.site,
            id: server.id,
            addresses,
            application_version: state.application_version,
            has_snapshots_on_demand: self.scenario.has_on_demand()
                && (self.scenario.on_demand == OnDemand::Always || kernel::schedule_hash().is_multiple_of(2)),
            tls: self.scenario.has_tls.then(|| state.rotation_stage.tls_of(server.id)),
            rotation_stage: state.rotation_stage,
            skipped: self.skipped.lock().clone(),
            volume: state.volume,
            conditions: &server.conditions,
            groups: self.groups_on(server),
        }
    }

    /// Starts a process on a machine, unless one is alive.
    pub(super) fn start_server(&'static self, server: &'static Server) {
        if server.process().is_none() {
            self.start_with(server, self.boot(server));
        }
    }

    pub(super) fn start_with(&self, server: &Server, boot: Boot) {
        server.stop(Death::Kill);
        let is_limited = server.volume().disk.free_space().is_ok_and(|free| free != u64::MAX);
        server.conditions.with(|now| {
            now.has_fault_plan = false;
            now.had_disk_error = false;
            now.had_shortage = is_limited;
        });
        note(format_args!("{} starts", server.site));
        let mut state = server.state();
        state.process = Some(Process::start(boot));
        state.stopped_at = None;
    }

    pub(super) fn restart(&'static self, server: &'static Server) {
        server.stop(Death::Kill);
        self.start_server(server);
    }

    /// Runs a task of the simulator until it ends or the faults stop.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.lock().spawn_on(task, &self.runtime);
    }

    pub(super) fn plans(&self, is_wanted: impl Fn(Action) -> bool) -> bool {
        self.planned.iter().copied().any(is_wanted)
    }

    pub(super) fn has_begun(&self, is_wanted: impl Fn(Action) -> bool) -> bool {
        self.begun.lock().iter().copied().any(is_wanted)
    }

    /// Interrupts all actions, with their runbooks and clients.
    pub(super) async fn interrupt_actions(&self) {
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.shutdown().await;
    }

    pub(super) fn pick_group(&self, random: &mut Random) -> Option<&'static Incarnation> {
        let groups = self.live_groups();
        if random.one_in(2) { groups.first().copied() } else { random.choose(groups) }
    }

    pub(super) fn pick_server(&self, random: &mut Random) -> &Server {
        let id = match random.between(0..=2) {
            0 => Some(self.favourite_host),
            1 => self.pick_group(random).and_then(|group| self.leader_of(group)),
            _ => None,
        };
        self.server(id.unwrap_or(random.between(1..=self.scenario.hosts)))
    }

    pub(super) fn leader_of(&self, group: &Incarnation) -> Option<u64> {
        self.processes().find(|process| process.replicas.leads(group.group)).map(Process::id)
    }

    /// A process that runs a replica of the group.
    pub(super) fn pick_member(&self, group: &Incarnation, random: &mut Random) -> Option<&'static Process> {
        random.choose(self.processes().filter(|process| process.replicas.runs(group)))
    }

    /// Whether a member runs the group, and has all that it ever promised to it.
    pub(super) fn is_intact(&self, group: &Incarnation, member: u64) -> bool {
        let server = self.server(member);
        let is_running = server.process().is_some_and(|process| process.replicas.runs(group));
        let volume = server.volume();
        // A stranded member has kept its promises to a history that the group has left.
        let is_stranded = group.history().is_stranded(member);
        is_running && !volume.has_bit_rot && !is_stranded && group.membership().is_intact(member, volume.id)
    }

    /// Whether the guide's promises about lost directories apply to all groups of a host.
    pub(super) fn may_lose_data(&self, server: &Server) -> bool {
        let is_mounted = server.state().unmounted.is_none();
        is_mounted && !self.is_init_witness(server)
    }

    fn is_init_witness(&self, server: &Server) -> bool {
        self.groups().iter().any(|group| group.placement().init_witnesses.contains(&server.id))
    }

    /// Whether a host may start on a volume that it cannot tell from its own. A majority of such
    /// volumes would be a second cluster, so they stay a minority.
    pub(super) fn may_pass_for_original(&self, server: &Server) -> bool {
        let is_honest = |other: &Server| {
            let state = other.state();
            [Some(state.volume), state.unmounted]
                .iter()
                .flatten()
                .all(|volume| volume.lock().impersonates.is_empty())
        };
        let others = self.servers.iter().filter(|other| !is_honest(other)).count();
        let is_minority = |group: &&Incarnation| 2 * (others + 1) < group.founders.len();
        let may_add_one = !self.plans(Action::changes_groups) && self.groups().iter().all(is_minority);
        self.may_lose_data(server) && is_honest(server) && (others == 0 || may_add_one)
    }

    /// How often an operator has discarded the end of any history.
    pub(super) fn forks(&self) -> u64 {
        self.groups().iter().map(|group| group.history().forks()).sum()
    }

    /// Forgets every copy of a volume, as an operator must after discarding a part of a history.
    pub(super) fn discard_copies(&self) {
        for server in &self.servers {
            let mut state = server.state();
            state.backup = None;
            state.unmounted = None;
        }
    }
}

/// Runs `work` in a process, with its replica of a group. Returns `None` if there is none.
pub(super) async fn with_replica<T: Send + 'static, F: Future<Output = T> + Send>(
    process: &'static Process,
    group: &'static Incarnation,
    work: impl FnOnce(Handle) -> F + Send + 'static,
) -> Option<T> {
    let working = async move {
        let handle =
            process.replicas.handle(group.group).filter(|it| it.incarnation.number == group.number)?;
        Some(work(handle).await)
    };
    process.call(working).await.flatten()
}
