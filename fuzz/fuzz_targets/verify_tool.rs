//! Verifies forged and corrupted logs. `verify` changes nothing, reports every log that `open`
//! refuses, and passes only logs that can be read to the end.
#![no_main]

seawall_fuzz::seeded_target! {
    seeds: "tests/fuzz_seeds/verify_tool",
    body: seawall_test_support::fuzz::verify_tool::run,
}
