//! See `seawall_test_support::fuzz::repair_mutated`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| seawall_test_support::fuzz::repair_mutated::run(input));
