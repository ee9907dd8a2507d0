//! See `seawall_replica::fuzzing::admin`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| seawall_replica::fuzzing::admin(input));
