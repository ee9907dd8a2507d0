//! Checkpoints, releases, restarts, backups and repairs of a plain log. A replay returns exactly
//! the records after its checkpoint, or an error that has a reason.
#![no_main]

seawall_fuzz::seeded_target! {
    seeds: "tests/fuzz_seeds/replay_ops",
    body: seawall_test_support::fuzz::replay_ops::run,
}
