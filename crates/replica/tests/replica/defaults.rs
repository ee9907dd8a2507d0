//! A program that leaves an option unset relies on its default.

use seawall_replica::HostOptions;
use seawall_test_support::defaults::assert_defaults;

#[test]
fn the_defaults_of_a_host_are_unchanged() {
    assert_defaults(
        HostOptions::new(),
        &[
            "tick: 100ms",
            "timeout: 5s",
            "largest_command: 8388608",
            "snapshot_every: None",
            "snapshots_on_demand: false",
            "retained_bytes: 8388608",
            "max_log_bytes: 1073741824",
            "min_free_bytes: None",
            "isolates_apply: false",
            "balances_leaders: true",
            "max_pending_bytes: 134217728",
            "max_backlog: None",
            "digest_interval: 60s",
            "scrub_rate: 8388608",
            "scrub_interval: 3600s",
            "max_set_aside: 68719476736",
            "trusts_network: false",
        ],
    );
}
