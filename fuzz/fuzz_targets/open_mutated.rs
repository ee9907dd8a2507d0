//! Opens a real log after corrupting it. The log either yields a correct prefix with all provably
//! durable records, or is refused and left unchanged.
#![no_main]

seawall_fuzz::seeded_target! {
    seeds: "tests/fuzz_seeds/open_mutated",
    body: seawall_test_support::fuzz::open_mutated::run,
}
