//! A follower whose disk a stream has filled recovers after a trim, without being given space.

use std::time::Duration;

use tokio::time::sleep;

use super::super::Step;
use crate::application::clients::{expect_free_disks, expect_full_disks, flood};
use crate::application::stream_clients;
use crate::kernel;
use crate::operator::assessment::observe;
use crate::operator::recovery::{POLL, SOON};
use crate::operator::world::with_replica;
use crate::oracle::TrimRequest;
use crate::report::{self, Property, fail};

/// Smaller commands would take too long to fill a disk, and larger ones too much memory.
const COMMAND_BYTES: std::ops::RangeInclusive<u64> = 1000..=20_000;

impl Step {
    pub(in super::super) async fn drill_full_follower(&mut self) -> Option<()> {
        let world = self.world;
        let scenario = &world.scenario;
        if !COMMAND_BYTES.contains(&scenario.largest_command) || scenario.has_tiny_limits {
            return None;
        }
        let stream = self.pick_sound_group(|group| scenario.is_stream(group.group))?;
        let server = self.pick_spare_follower(stream)?;
        let leader = world.server(world.leader_of(stream)?).process()?;
        self.begin(format_args!("{stream} on {}", server.site));
        expect_full_disks();
        server.conditions.with(|now| now.had_shortage = true);
        let headroom = self.random.between(4 * scenario.segment_size..=10 * scenario.segment_size);
        let limit = server.volume().used_bytes() + headroom;
        server.volume().disk.set_space(Some(limit));

        let padding = scenario.largest_command;
        let burst = self.random.one_of([1, 4, 14]);
        // The follower then lacks little or much, so that its leader sends entries or a snapshot.
        let mut surplus = self.random.magnitude(1..=headroom / padding / burst + 1);
        for _ in 0..2 * headroom / padding {
            let flooding = move |handle| async move { flood(&handle, burst, padding).await };
            with_replica(leader, stream, flooding).await?;
            surplus -= u64::from(server.process()?.service()?.log.wal().health().full.is_some());
            if surplus == 0 {
                report::reached("a stream fills the disk of one follower");
                break;
            }
        }
        sleep(self.random.millis(1..=10_000)).await;
        let kept = self.random.between(0..=scenario.segment_size / 8);
        let request = TrimRequest::KeepBytes(kept);
        let trimming = with_replica(leader, stream, move |handle| async move {
            stream_clients::trim(&handle.within(Duration::from_mins(1)), request).await
        });
        trimming.await?.ok()?;

        let last = stream.history().last_index();
        let deadline = kernel::now() + SOON;
        loop {
            let status = observe(world, stream, &[server.id].into()).await.remove(&server.id)?.status;
            if status.node.applied >= last && !status.node.failed {
                break;
            }
            if kernel::now() > deadline {
                let files = server.volume().disk.files();
                let space = server.process()?.service()?.log.space();
                let what = format!("{} has not recovered from a full disk after a trim", server.site);
                fail(
                    Property::SpaceReturns,
                    format!("{what}: {status}\n  {}\n{files:?}\n{space:?}", status.node),
                );
            }
            sleep(POLL).await;
        }
        server.volume().disk.set_space(None);
        expect_free_disks();
        Some(())
    }
}
