//! See `seawall_test_support::fuzz::encrypted`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| seawall_test_support::fuzz::encrypted::run(input));
