//! See `seawall_test_support::fuzz::verify_tool`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| seawall_test_support::fuzz::verify_tool::run(input));
