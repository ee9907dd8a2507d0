//! Runs Raft storage operations with kills, power failures and crashes during recovery. Each
//! restart must find a state of the reference model, with every acknowledged write.
#![no_main]

seawall_fuzz::seeded_target! {
    seeds: "tests/fuzz_seeds/raft_ops",
    body: seawall_test_support::fuzz::raft_ops::run,
}
