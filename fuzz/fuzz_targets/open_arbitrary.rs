//! Opens a directory of forged files. The log either opens with verified records only, or is
//! refused and left unchanged.
#![no_main]

seawall_fuzz::seeded_target! {
    seeds: "tests/fuzz_seeds/open_arbitrary",
    body: seawall_test_support::fuzz::open_arbitrary::run,
}
