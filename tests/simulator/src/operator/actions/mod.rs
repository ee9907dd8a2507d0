//! The steps of a run. An action never waits for a healthy cluster, and the next one begins while
//! it is still in progress.

mod addresses;
mod aimed;
mod certificates;
mod clients;
mod cluster_restore;
mod disks;
mod drills;
mod former_only_voter;
mod members;
mod networks;
mod placement;
mod processes;
mod state_machines;
mod streams;
mod volumes;

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

pub use self::drills::perform_drill;
pub use self::processes::shut_down;
pub use self::volumes::remount;
use super::server::Server;
use super::world::World;
use crate::random::Random;
use crate::report::{self, note};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum)]
pub enum Action {
    Propose,
    Submit,
    DropProposal,
    Read,
    ReadWithin,
    /// Clients that each wait for their answer before they send the next command.
    Clients,
    /// On each member, a command whose client waits for ever, also after the faults have stopped.
    Insist,
    /// On each member, reads and a hasty command at every start and every change of the leader.
    CallAtElections,
    /// On each member, steady writes and reads with short timeouts.
    Workload,
    /// A producer of a stream, which sends each batch to any members until one answers.
    Produce,
    Consume,
    /// Trims a stream by offset, size or age.
    Trim,
    Flood,

    AddLearner,
    Promote,
    Remove,
    ForceRemove,
    TransferLeader,
    PreferLeader,
    Drain,
    SetMembers,
    /// Replaces one host by another in all groups of a third.
    ReplaceHost,
    /// Adds a voter through the admin endpoints, as `seawall cluster replicate` does.
    Replicate,
    MoveReplica,
    ReplaceMember,
    StopGroup,
    /// Restarts a replica so often that the group forgets the sessions of its other members.
    ChurnSessions,
    /// Deletes a member's replica without removing the member, and joins again.
    DeleteReplica,
    DeleteGroup,
    RecreateGroup,
    CreateGroup,
    /// Repeats the `init` of a group that exists.
    RepeatInit,
    /// Hits a host at an announcement or a change of the registry or the members.
    AimAtRegistration,
    /// Hits a host at the first or last byte of a snapshot.
    AimAtSnapshot,
    /// Delivers the last frames of a killed process after those of its successor.
    LateFrames,
    /// Lets a group grow from one voter, and then takes that voter back to the time before.
    FormerOnlyVoter,

    Kill,
    PowerFailure,
    PowerFailureAtWrite,
    Blackout,
    /// A leader loses power at the moment when all other hosts return.
    SwapOutage,
    ShortLives,
    Shutdown,
    DropHost,
    Pause,
    ClockJump,
    UpgradeApplication,
    RollBackApplication,
    /// Rotates a running host's key, as `seawall cluster rotate-key` does.
    Reencrypt,

    ReplaceDisk,
    MissingVolume,
    Backup,
    RestoreBackup,
    RollBackImage,
    /// Restores all hosts, or all but one, from backups, and perhaps does so again.
    RestoreMajority,
    CloneHost,

    FullDisk,
    /// A process lacks file descriptors, memory or a quota for a while.
    Shortage,
    SlowDisk,
    StallDisk,
    DiskError,
    /// Flips a bit in a snapshot, or in a command in a sealed segment.
    RotSealedData,
    RotAnyFile,
    /// Flips a bit in a killed member's last write.
    RotLastBlock,

    SlowStateMachine,
    HangStateMachine,
    PanicStateMachine,
    DivergeStateMachine,
    PoisonedCommand,
    BreakSaving,
    /// Deletes the database of a durable state machine, and leaves its log.
    LoseDatabase,

    Isolate,
    OneWayPartition,
    /// Cuts a member off just after it has sent a command.
    InterruptProposer,
    /// Cuts a member off just as the leader hands over to it.
    InterruptTransfer,
    /// Hits a host at its vote, its request for votes, or its election.
    AimAtElection,
    /// Hits a host at an acknowledgement or a commit.
    AimAtCommit,
    SlowLink,
    ResetConnections,
    MoveAddress,
    CrossAddress,
    /// Restarts a host with an address list that is incomplete or outdated.
    NeglectAddresses,
    /// Replaces the certificate authority, and the certificates of all hosts, while they run.
    RotateCertificates,

    // The drills, of which those with the rarest preconditions come first.
    /// Like `FormerOnlyVoter`, and checks that the member does not lead.
    DrillFormerOnlyVoter,
    /// Fills the disk of one follower of a stream, and then trims the stream.
    DrillFullFollower,
    /// Runs `seawall cluster replace` while partitions are being founded on the old host.
    DrillReplace,
    /// Runs `seawall cluster retire` while partitions are being founded on the host.
    DrillRetire,
    /// Founds a partition while a host is down.
    DrillNewPartition,
    /// Breaks one voter at any moment of a partition's founding, or just after it.
    DrillBrokenFounder,
    /// Breaks a member while it receives a snapshot, and then lets another member need one.
    DrillStalledReceiver,
    /// Corrupts an entry that a member needs at its start, and that its peers have compacted.
    DrillCompactedPeers,
    /// Joins a group with a database that is ahead of the empty log.
    DrillKeptDatabase,
    /// Corrupts an entry of the leader that a follower is about to need.
    DrillCorruptLeader,
    /// Recovers a group on a member that lags, and lets the old members return.
    DrillLostQuorum,
    /// Recovers one member, although the others continue without it.
    DrillMistakenRecovery,
    /// Like `RestoreMajority`, and the hosts may run before the recovery.
    DrillRestore,
    /// Offers five times the commands that the state machines can apply.
    DrillOverload,
    /// Replaces a voter, perhaps by two hosts at once.
    DrillReplacement,
    /// Starts a host whose log does not open.
    DrillRebuild,
    /// Founds a group on empty hosts by two calls that name different voters.
    DrillRivalInits,
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(clap::ValueEnum::to_possible_value(self).expect("no action is hidden").get_name())
    }
}

/// One action in progress. Its methods return `None` when the action ends early.
struct Step {
    world: &'static World,
    action: Action,
    random: Random,
}

impl Action {
    pub fn is_client(self) -> bool {
        self <= Action::Flood
    }

    /// A drill is no step of the schedule. It runs last and alone, on a healthy cluster.
    pub fn is_drill(self) -> bool {
        self >= Action::DrillFormerOnlyVoter
    }

    /// Whether the action can keep two running hosts from meeting, or from remembering that.
    fn hides_hosts(self) -> bool {
        use Action::*;
        let of_processes = matches!(
            self,
            Pause | DropHost | Shutdown | StopGroup | ChurnSessions | DeleteReplica | MissingVolume
        );
        of_processes || self >= FullDisk || (AimAtRegistration..=FormerOnlyVoter).contains(&self)
    }

    pub(super) fn changes_groups(self) -> bool {
        (Action::AddLearner..=Action::FormerOnlyVoter).contains(&self)
    }

    pub(super) fn replaces_volumes(self) -> bool {
        (Action::ReplaceDisk..=Action::CloneHost).contains(&self)
    }

    pub fn starts_empty_replicas(self) -> bool {
        self.changes_groups() || self.replaces_volumes()
    }

    /// For an action that starts another.
    fn boxed(self, world: &'static World, random: Random) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(self.perform(world, random))
    }

    pub async fn perform(self, world: &'static World, random: Random) {
        let step = &mut Step { world, action: self, random };
        let _: Option<()> = match self {
            Action::Propose => step.propose().await,
            Action::Submit => step.submit().await,
            Action::DropProposal => step.drop_proposal().await,
            Action::Read => step.read(Duration::ZERO).await,
            Action::ReadWithin => step.read_within().await,
            Action::Clients => step.clients().await,
            Action::Insist => step.insist(),
            Action::CallAtElections => step.call_at_elections().await,
            Action::Workload => step.workload().await,
            Action::BreakSaving => step.break_saving().await,
            Action::InterruptProposer => step.interrupt_proposer().await,
            Action::InterruptTransfer => step.interrupt_transfer().await,
            Action::NeglectAddresses => step.neglect_addresses().await,
            Action::ChurnSessions => step.churn_sessions().await,
            Action::Produce => step.produce().await,
            Action::Consume => step.consume().await,
            Action::Trim => step.trim().await,
            Action::LoseDatabase => step.lose_database().await,
            Action::Flood => step.flood().await,
            Action::AddLearner => step.add_learner().await,
            Action::Promote => step.promote().await,
            Action::Remove => step.remove().await,
            Action::ForceRemove => step.force_remove().await,
            Action::TransferLeader => step.transfer_leader().await,
            Action::PreferLeader => step.prefer_leader().await,
            Action::Drain => step.drain().await,
            Action::SetMembers => step.set_members().await,
            Action::ReplaceHost => step.replace_host().await,
            Action::Reencrypt => step.reencrypt().await,
            Action::RotateCertificates => step.rotate_certificates().await,
            Action::Replicate => step.replicate().await,
            Action::MoveReplica => step.move_replica().await,
            Action::ReplaceMember => step.replace_member().await,
            Action::StopGroup => step.stop_group().await,
            Action::DeleteReplica => step.delete_replica().await,
            Action::DeleteGroup => step.delete_group().await.map(drop),
            Action::RecreateGroup => step.recreate_group().await,
            Action::CreateGroup => step.create_group().await,
            Action::RepeatInit => step.repeat_init().await,
            Action::AimAtRegistration => step.aim_at_registration().await,
            Action::AimAtSnapshot => step.aim_at_snapshot().await,
            Action::AimAtElection => step.aim_at_election().await,
            Action::AimAtCommit => step.aim_at_commit().await,
            Action::LateFrames => step.late_frames().await,
            Action::FormerOnlyVoter => step.former_only_voter().await,
            Action::RestoreMajority => step.restore_majority().await,
            Action::RotLastBlock => step.rot_last_block().await,
            Action::Kill => step.kill().await,
            Action::PowerFailure => step.power_failure().await,
            Action::PowerFailureAtWrite => step.power_failure_at_write().await,
            Action::Blackout => step.blackout().await,
            Action::SwapOutage => step.swap_outage().await,
            Action::ShortLives => step.short_lives().await,
            Action::Shutdown => step.shutdown().await,
            Action::DropHost => step.drop_host().await,
            Action::Pause => step.pause().await,
            Action::ClockJump => step.clock_jump(),
            Action::UpgradeApplication => step.upgrade_application().await,
            Action::RollBackApplication => step.roll_back_application().await,
            Action::ReplaceDisk => step.replace_disk().await,
            Action::MissingVolume => step.missing_volume().await,
            Action::Backup => step.backup().await.map(drop),
            Action::RestoreBackup => step.restore_backup().await,
            Action::RollBackImage => step.roll_back_image().await,
            Action::CloneHost => step.clone_host().await,
            Action::FullDisk => step.full_disk().await,
            Action::Shortage => step.shortage().await,
            Action::SlowDisk => step.slow_disk().await,
            Action::StallDisk => step.stall_disk().await,
            Action::DiskError => step.disk_error().await,
            Action::RotSealedData => step.rot_sealed_data().await,
            Action::RotAnyFile => step.rot_any_file().await,
            Action::SlowStateMachine => step.slow_state_machine().await,
            Action::HangStateMachine => step.hang_state_machine().await,
            Action::PanicStateMachine => step.panic_state_machine().await,
            Action::DivergeStateMachine => step.diverge_state_machine().await,
            Action::PoisonedCommand => step.poisoned_command().await,
            Action::Isolate => step.isolate().await,
            Action::OneWayPartition => step.one_way_partition().await,
            Action::SlowLink => step.slow_link().await,
            Action::ResetConnections => step.reset_connections(),
            Action::MoveAddress => step.move_address().await,
            Action::CrossAddress => step.cross_address().await,
            Action::DrillReplacement => step.drill_replacement().await,
            Action::DrillReplace => step.drill_replace().await,
            Action::DrillRetire => step.drill_retire().await,
            Action::DrillNewPartition => step.drill_new_partition().await,
            Action::DrillBrokenFounder => step.drill_broken_founder().await,
            Action::DrillLostQuorum => step.drill_lost_quorum().await,
            Action::DrillMistakenRecovery => step.drill_mistaken_recovery().await,
            Action::DrillRestore => step.drill_restore().await,
            Action::DrillRivalInits => step.drill_rival_inits().await,
            Action::DrillOverload => step.drill_overload().await,
            Action::DrillFullFollower => step.drill_full_follower().await,
            Action::DrillStalledReceiver => step.drill_stalled_receiver().await,
            Action::DrillRebuild => step.drill_rebuild().await,
            Action::DrillKeptDatabase => step.drill_kept_database().await,
            Action::DrillCorruptLeader => step.drill_corrupt_leader().await,
            Action::DrillCompactedPeers => step.drill_compacted_peers().await,
            Action::DrillFormerOnlyVoter => step.drill_former_only_voter().await,
        };
    }
}

impl Step {
    /// Records that the action's preconditions hold, and what it hits.
    fn begin(&self, target: impl fmt::Display) {
        note(format_args!("{}: {target}", self.action.to_string().to_uppercase()));
        report::acted(self.action);
        self.world.begun.lock().insert(self.action);
    }

    fn pick_server(&mut self) -> &'static Server {
        self.world.pick_server(&mut self.random)
    }

    /// Picks a server, and begins the action there.
    fn hit_server(&mut self) -> &'static Server {
        let server = self.pick_server();
        self.begin(server.site);
        server
    }

    /// Waits for as long as a fault lasts. Some last until all faults stop.
    async fn fault_lasts(&mut self) {
        match self.random.one_in(12) {
            true => std::future::pending().await,
            false => sleep(self.random.millis(self.world.scenario.shortest_fault..=20_000)).await,
        }
    }

    /// Starts a stopped server again, after an outage.
    async fn return_later(&mut self, server: &'static Server) -> Option<()> {
        self.fault_lasts().await;
        self.world.start_server(server);
        Some(())
    }

    /// The time after which a caller abandons its call. Most never do.
    fn patience(&mut self) -> Duration {
        match self.random.one_in(5) {
            true => Duration::from_micros(self.random.magnitude(1..=2_000_000)),
            false => Duration::from_hours(1),
        }
    }
}

/// Runs a call, and cancels it when the caller's patience ends.
async fn cancellable<T>(patience: Duration, call: impl Future<Output = T>) -> Option<T> {
    let result = timeout(patience, call).await.ok();
    if result.is_none() {
        report::reached("a call is cancelled");
    }
    result
}
