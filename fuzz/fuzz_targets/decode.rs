//! Runs each decoder of the log's format. Whatever decodes must encode to the same bytes.
#![no_main]

seawall_fuzz::seeded_target! {
    seeds: "tests/fuzz_seeds/decode",
    body: seawall_test_support::fuzz::decode::run,
}
