//! Checks and restores an archive after editing its manifests and parts. Nothing may panic, hang or
//! exhaust memory.
#![no_main]

#[path = "../../crates/archive/tests/fuzz/mod.rs"]
mod body;

seawall_fuzz::seeded_target! {
    seeds: "tests/fuzz_seeds/archive_manifests",
    body: body::archive_manifests,
}
