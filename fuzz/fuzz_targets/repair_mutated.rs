//! Repairs a real log with structured corruption. The repair either refuses without changing a
//! byte, or leaves a log that verifies, opens and holds only what was written.
#![no_main]

seawall_fuzz::seeded_target! {
    seeds: "tests/fuzz_seeds/repair_mutated",
    body: seawall_test_support::fuzz::repair_mutated::run,
}
