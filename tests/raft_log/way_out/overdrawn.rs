//! A volume that holds more than the log may use, as when root has filled an ext4, or a quota was
//! lowered. The space that the log frees does not return to it until the excess is paid off, so the
//! first piece that it cuts is all that remains of its reserve.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use seawall::Options;
use seawall::io::Disk as _;
use seawall::io::sim::{Rng, SimDisk};
use seawall::raft::SnapshotPolicy;
use seawall_test_support::search::seeds;
use seawall_test_support::way_out::{Layer as _, pick};

use super::Layer;
use super::drivers::{Driver, Habits};
use super::groups::Items;

const LARGE: u64 = u64::MAX / 2;

#[test]
fn a_restarted_log_frees_an_overdrawn_volume_with_one_piece() {
    // A snapshot's file needs free space, so these layers have none.
    let layers = [
        Layer::Groups(Items::Entries),
        Layer::Streams,
        Layer::Raft(Driver::ReadyLoop, SnapshotPolicy::OnDemand, Habits::PLAIN),
        Layer::Raft(Driver::Node, SnapshotPolicy::OnDemand, Habits::PLAIN),
    ];
    // With the last seed, a purge runs between the drops of two groups.
    for seed in seeds((0..8).chain([2_828_987_525_000_062])) {
        let rng = &mut Rng::new(seed);
        let layer = layers[seed as usize % layers.len()];
        let groups = 1 + rng.below(3);
        let segment = pick(rng, &[256 << 10, 512 << 10]);
        let size = 5000 + rng.below(20_000) as usize;
        // The clock never stands still, so that a trim can drop all that was written before it.
        let seconds = AtomicU64::new(1_800_000_000);
        let clock = move || UNIX_EPOCH + Duration::from_secs(seconds.fetch_add(1, Ordering::Relaxed));
        let options = Options::new().segment_size(segment).threads(false).mmap(false).clock(clock);

        let disk = SimDisk::new();
        disk.set_space(Some(LARGE));
        let mut application = layer.open(Arc::new(disk.clone()), options.clone()).unwrap();
        application.create(0..groups).unwrap();
        let mut items = vec![0..0; groups as usize];
        let mut append = |group: u64| {
            let stored = &mut items[group as usize];
            let is_appended = application.append(group, stored.end..stored.end + 1, size).is_ok();
            stored.end += u64::from(is_appended);
            is_appended
        };
        assert!((0..8 * segment / size as u64).all(|n| append(n % groups)));
        let used = LARGE - disk.free_space().unwrap();
        disk.set_space(Some(used - 4 * segment));
        // This uses up the segment that the log has preallocated.
        while append(0) {}
        application.close();
        drop(application);

        let mut application = layer.open(Arc::new(disk), options).unwrap();
        application.drop_items(&items, size).unwrap();
        application.purge();
        let next = items[0].end;
        application.append(0, next..next + 1, size).unwrap();
    }
}
