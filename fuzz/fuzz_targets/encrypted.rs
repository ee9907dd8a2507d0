//! Parses encrypted records, footers, snapshot files and key files. A reader with the key gets the
//! original data or an error.
#![no_main]

seawall_fuzz::seeded_target! {
    seeds: "tests/fuzz_seeds/encrypted",
    body: seawall_test_support::fuzz::encrypted::run,
}
