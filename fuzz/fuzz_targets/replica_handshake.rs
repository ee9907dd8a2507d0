//! Decodes the messages with which two hosts open a connection. Whatever decodes must survive a
//! round trip.
#![no_main]

seawall_fuzz::seeded_target! {
    seeds: "crates/replica/tests/golden",
    body: seawall_replica::fuzzing::handshake,
}
