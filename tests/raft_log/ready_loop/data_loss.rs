//! A power failure is not mistaken for a loss of data, on a log with the default options.
//! The rules for a member that has lost data are in `tests/ways_in/lost_data`.

use std::sync::Arc;

use seawall::io::sim::{Fate, Rng, SimDisk};
use seawall::raft::RaftOptions;
use seawall_test_support::raft::conf;

use super::GROUP;
use super::member::Member;

/// The commands differ in one small field. The power fails when the first page of a write is on the
/// disk, and the second still has the bytes of the recycled segment.
#[test]
fn a_torn_write_that_resembles_a_flipped_bit_marks_nothing() {
    let disk = SimDisk::new();
    let open =
        |disk: &SimDisk| RaftOptions::new().create_by_default().open_on(Arc::new(disk.clone())).unwrap();
    let log = open(&disk);
    let mut member = Member::on(1, &log, &conf(&[1]));
    member.lead();
    let mut rng = Rng::new(1);
    let mut command: Vec<u8> = (0..5000).map(|_| rng.draw() as u8).collect();
    let mut crashes = 0;
    for count in 0..2100 {
        if count == 2000 {
            disk.keep_history();
        }
        command[4990] = rng.below(4) as u8;
        let first_call = disk.calls();
        member.commit(&command);
        for during in (first_call..disk.calls()).filter_map(|call| disk.before(call)) {
            if during.unsynced_sectors() == 2 {
                crashes += 1;
                let restarted = open(&during.crash_as(&[Fate::Kept, Fate::Lost]));
                assert_eq!(restarted.group(GROUP).unwrap().recovered().forgotten, None);
            }
        }
        if count % 20 == 19 {
            member.ready_loop.checkpoint(&member.raw, member.ready_loop.applied(), b"state", 0).unwrap();
            member.run();
            log.purge().unwrap();
        }
    }
    assert!(crashes > 20, "{crashes}");
}
