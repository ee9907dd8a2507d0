//! Replays a Raft log whose records and footers have valid checksums and arbitrary contents.
//! Nothing may panic, or allocate more than the records' size.
#![no_main]

seawall_fuzz::seeded_target! {
    seeds: "tests/fuzz_seeds/raft_arbitrary",
    body: seawall_test_support::fuzz::raft_arbitrary::run,
}
