//! Edits the manifests and parts of an archive; see the included file.
#![no_main]

#[path = "../../crates/archive/tests/fuzz/mod.rs"]
mod body;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    body::archive_manifests(input);
});
