//! Measures replicated streams, with all hosts in this process, on loopback and one disk.
//!
//! `cargo bench -p seawall-replica --bench stream -- costs --mebibytes 2048`
//!
//! `cargo bench -p seawall-replica --bench stream -- mixed --mebibytes 2048 --share 10`
//!
//! `cargo bench -p seawall-replica --bench stream -- rates --valkey /usr/bin/valkey-server`
//!
//! The bytes written are those of the whole device, so nothing else should use it. They and the
//! memory are left out on systems other than Linux.

#[path = "../cluster/arguments.rs"]
mod arguments;
mod costs;
mod hosts;
mod rates;
mod stream_server;
mod system;
mod valkey;

type Failure = Box<dyn std::error::Error + Send + Sync>;

const MESSAGE: [u8; 1024] = noise();
const BATCH: [&[u8]; 16] = [&MESSAGE; 16];
const BATCH_BYTES: u64 = (BATCH.len() * MESSAGE.len()) as u64;

const fn noise() -> [u8; 1024] {
    let mut bytes = [0; 1024];
    let mut state: u64 = 1;
    let mut at = 0;
    while at < bytes.len() {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        bytes[at] = (state >> 56) as u8;
        at += 1;
    }
    bytes
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    match std::env::args().nth(1).as_deref() {
        Some("mixed") => costs::of_mixed_retention().await,
        Some("rates") => rates::measure().await,
        Some(other) if other != "costs" && !other.starts_with("--") => {
            Err(format!("{other:?} is no benchmark: choose `costs`, `mixed` or `rates`").into())
        }
        _ => costs::of_one_stream().await,
    }
}
