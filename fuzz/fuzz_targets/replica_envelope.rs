//! Decodes a replica's entries, snapshots, positions and identity files. Whatever decodes must
//! survive a round trip.
#![no_main]

seawall_fuzz::seeded_target! {
    seeds: "crates/replica/tests/golden",
    body: seawall_replica::fuzzing::envelope,
}
