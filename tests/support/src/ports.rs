//! Ports for servers whose address must be known before they listen, or must outlast a restart.

use std::net::{TcpListener, UdpSocket};

/// A loopback address that stays reserved until the process ends.
///
/// The system would hand out a released port again, to another test or to an outgoing connection.
/// So the port is below the ephemeral range, and a UDP socket with its number tells other callers,
/// also in other processes, that it is taken.
pub fn free_address() -> String {
    let reserve = |port: u16| {
        let reservation = UdpSocket::bind(("127.0.0.1", port)).ok()?;
        let address = TcpListener::bind(("127.0.0.1", port)).ok()?.local_addr().ok()?;
        std::mem::forget(reservation);
        Some(address.to_string())
    };
    // Each process begins elsewhere, to avoid the clients of one that has just ended.
    let first = 12_000 + (std::process::id() % 150) as u16 * 100;
    (first..28_000).find_map(reserve).expect("a loopback port is free")
}
