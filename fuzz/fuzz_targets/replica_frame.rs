//! Decodes the frames that hosts exchange, in each protocol version. Whatever decodes must survive
//! a round trip.
#![no_main]

seawall_fuzz::seeded_target! {
    seeds: "crates/replica/tests/golden",
    body: seawall_replica::fuzzing::frame,
}
