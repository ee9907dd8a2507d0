//! A program that leaves an option unset relies on its default.

use seawall::Options;
use seawall::raft::{NodeConfig, RaftOptions};
use seawall_test_support::defaults::assert_defaults;

#[test]
fn the_defaults_of_a_log_are_unchanged() {
    let of_the_log = [
        "segment_size: 67108864",
        "block_align: 4096",
        "max_record_size: None",
        "max_staged: 16777216",
        "spare_segments: None",
        "tail_policy: Truncate",
        "idle_marker: 5ms",
        "sync_every: 100ms",
        "mmap: true",
        "compression: WhenFaster",
        "create: true",
        "wait_for_lock: 0ns",
        "slow_sync: 500ms",
    ];
    assert_defaults(Options::new(), &of_the_log);
    assert_defaults(RaftOptions::new(), &of_the_log);
    assert_defaults(
        RaftOptions::new(),
        &["relocate: 8388608", "every: None", "scrub: None", "snapshot_chunk: 1048576", "snapshots: Kept"],
    );
}

#[test]
fn the_defaults_of_a_node_are_unchanged() {
    assert_defaults(
        NodeConfig::new(1),
        &[
            "election_tick: 10",
            "heartbeat_tick: 1",
            "stuck_tick: None",
            "pre_vote: true",
            "check_quorum: true",
            "repairs: false",
            "deadline: 100",
            "ticks: 1000",
            "bytes: 1073741824",
            "max_message_size: 1048576",
            "max_inflight_messages: 256",
            "max_uncommitted_size: 268435456",
            "max_apply_size: 16777216",
            "max_entry_size: 8388608",
            "max_unwritten_size: 33554432",
            "max_unapplied_size: 67108864",
        ],
    );
}
