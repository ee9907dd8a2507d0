//! A member whose log is corrupt or gone recovers from its peers, or refuses to start.

use std::time::Duration;

use seawall::Compression;
use tokio::time::sleep;

use super::super::Step;
use super::super::disks::SETTLED;
use super::{has_spare_voter, is_spare};
use crate::application::{Command, CommandKind, clients};
use crate::environment::Conditions;
use crate::environment::network::Death;
use crate::operator::runbooks;
use crate::operator::server::Server;
use crate::operator::world::{World, with_replica};
use crate::oracle::Incarnation;
use crate::report::{self, Property, fail};

/// Each command that is sent alone takes a block of this size in the log.
const BLOCK: u64 = 4096;

/// Filling a larger segment would take too long.
const SMALL_SEGMENT: u64 = 256 << 10;

/// Commits commands at the leader, one after another. Returns the first.
async fn write(world: &'static World, group: &'static Incarnation, commands: u64) -> Option<Command> {
    let leader = world.server(world.leader_of(group)?).process()?;
    let writing = with_replica(leader, group, move |handle| async move {
        let mut first = None;
        for _ in 0..commands {
            let submission = clients::submit(&handle, CommandKind::Plain, 0).ok()?;
            first.get_or_insert(submission.command());
            submission.answer(5).await.ok()?;
        }
        first
    });
    let first = writing.await??;
    sleep(SETTLED + 4 * world.scenario.latency).await;
    Some(first)
}

impl Step {
    /// Whether the bytes of a command can be found in a file.
    fn has_plain_commands(&self) -> bool {
        !self.world.scenario.is_encrypted && self.world.scenario.compression == Compression::Never
    }

    /// Flips a bit in the newest copy of a command.
    fn corrupt(&mut self, server: &Server, command: Command) -> Option<()> {
        let disk = server.volume().disk.clone();
        let prefix = command.prefix();
        let copy_in = |name: String| {
            let bytes = disk.contents(&name).filter(|_| name.ends_with(".seg"))?;
            let offset = bytes.windows(prefix.len()).rposition(|window| window == prefix)?;
            Some((name, offset))
        };
        let (name, offset) = disk.files().into_iter().filter_map(copy_in).max()?;
        self.flip_bit(server, &disk, &name, offset)
    }

    pub(in super::super) async fn drill_rebuild(&mut self) -> Option<()> {
        let world = self.world;
        let group = self.pick_sound_group(has_spare_voter)?;
        let server = self.pick_spare_follower(group)?;
        let process = server.process()?;
        let inspecting = async move {
            let log = process.service()?.log;
            Some((log.groups(), log.wal().segments().last()?.id.get()))
        };
        let (stored, newest) = process.call(inspecting).await??;
        // A replica that was removed, and is not deleted yet, cannot show that it is not needed.
        stored.into_iter().eq(world.groups_on(server).iter().map(|group| group.group)).then_some(())?;
        self.begin(server.site);
        server.stop(Death::Kill);
        let disk = server.volume().disk.clone();
        let name = disk.files().into_iter().find(|name| name.starts_with(&format!("{newest:020}-")));
        disk.take(&name.expect("the log has its newest segment"));
        server.volume().has_bit_rot = true;
        world.start_server(server);
        let process = server.process()?;
        if process.call(async {}).await.is_none() {
            let error = process.startup_error();
            fail(Property::CorruptionHeals, format!("{} does not rebuild its log: {error:?}", server.site));
        }
        // The guide's procedure for a majority of such hosts puts this directory back.
        let files = server.volume().disk.files();
        let is_set_aside = |name| files.contains(&format!("corrupt-1/replica/{name}"));
        if !["identity", "incarnations", "groups"].into_iter().all(is_set_aside) {
            fail(
                Property::CorruptionHeals,
                format!("{} has not set `replica/` aside: {files:?}", server.site),
            );
        }
        Some(())
    }

    pub(in super::super) async fn drill_kept_database(&mut self) -> Option<()> {
        let world = self.world;
        (!world.scenario.uses_partitions).then_some(())?;
        let group = self.pick_sound_group(|it| has_spare_voter(it) && world.scenario.is_durable(it.group))?;
        let server = self.pick_spare_follower(group)?;
        let process = server.process()?;
        self.begin(format_args!("{group} on {}", server.site));
        write(world, group, 1).await?;
        process.call(process.delete_replica(group.group)).await?.then_some(())?;
        if process.call(process.open_with_database(group)).await?.is_none() {
            let what = format!("{} opens {group} with a database that is ahead of its log", server.site);
            fail(Property::HealthyProcedure, what);
        }
        server.volume().databases.remove(&group.group);
        process.call(process.delete_replica(group.group)).await;
        runbooks::start_replica(server, group).await.then_some(())
    }

    pub(in super::super) async fn drill_corrupt_leader(&mut self) -> Option<()> {
        let world = self.world;
        self.has_plain_commands().then_some(())?;
        let group = self.pick_sound_group(has_spare_voter)?;
        let follower = self.pick_spare_follower(group)?;
        let leader = world.server(world.leader_of(group)?);
        is_spare(world, leader).then(|| self.begin(group))?;
        follower.stop(Death::Kill);
        // A leader reads from a sealed segment in the background, unless it has compacted it.
        let segment = world.scenario.segment_size;
        let seals = segment <= SMALL_SEGMENT && world.scenario.snapshot_every.is_none();
        let first = write(world, group, if seals { segment / BLOCK + 8 } else { 2 }).await;
        if first.and_then(|first| self.corrupt(leader, first)).is_some() {
            report::reached("a follower needs a corrupt entry of its leader");
        }
        world.start_server(follower);
        Some(())
    }

    pub(in super::super) async fn drill_compacted_peers(&mut self) -> Option<()> {
        let world = self.world;
        let scenario = &world.scenario;
        let interval = scenario.snapshot_every.filter(|_| self.has_plain_commands())?;
        let is_in_memory = |group| !scenario.is_durable(group) && !scenario.is_stream(group);
        let group = self.pick_sound_group(|it| has_spare_voter(it) && is_in_memory(it.group))?;
        let server = self.pick_spare_follower(group)?;
        self.begin(format_args!("{group} on {}", server.site));
        // Either fault keeps the member from compacting. With the first, it has applied nothing.
        if self.random.one_in(2) {
            clients::expect_apply_time(Duration::MAX);
            server.conditions.with(|now| now.hanging.insert(group.group));
        }
        server.conditions.with(|now| now.fails_saves = true);
        let first = write(world, group, 3 * interval).await;
        server.stop(Death::Kill);
        server.conditions.with(|now| *now = Conditions::default());
        if first.and_then(|first| self.corrupt(server, first)).is_some() {
            report::reached("a member needs a corrupt entry that its peers have compacted");
        }
        world.start_server(server);
        Some(())
    }
}
