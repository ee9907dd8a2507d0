//! Decodes the admin endpoint's greetings, requests and responses. Nothing may panic, and a
//! greeting or request must survive a round trip.
#![no_main]

seawall_fuzz::seeded_target! {
    seeds: "crates/replica/tests/golden",
    body: seawall_replica::fuzzing::admin,
}
