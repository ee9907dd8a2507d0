//! Without TLS, a host listens only where no other machine can reach it.

use std::assert_matches;
use std::io;

use seawall::io::sim::SimDisk;
use seawall_replica::{Error, HostOptions, Transport};
use tokio::io::DuplexStream;

use crate::cluster::log;
use crate::tls::Authority;

async fn start(options: HostOptions, address: &str) -> Result<(), Error> {
    let (log, _syncing) = log(Some(1), &SimDisk::new());
    options.start(log, [(1, address)]).await.map(drop)
}

fn with_tls() -> HostOptions {
    let authority = Authority::new();
    HostOptions::new().tls(authority.tls(1, &authority))
}

/// The test holds the port on loopback, so a host that passes the check fails to bind it, and
/// nothing ever listens on another interface.
#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "other systems let a wildcard address share the port")]
async fn an_address_that_is_not_loopback_needs_tls_or_a_declaration() {
    let held = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = held.local_addr().unwrap().port();
    // The resolver turns the name `0` into the wildcard address.
    for host in ["0.0.0.0", "[::]", "0"] {
        let address = format!("{host}:{port}");
        let refused = start(HostOptions::new(), &address).await;
        assert!(matches!(refused, Err(Error::UntrustedNetwork { .. })), "{address}: {refused:?}");
        for options in [with_tls(), HostOptions::new().trust_network(true)] {
            let e = start(options, &address).await.unwrap_err();
            assert!(e.to_string().starts_with("cannot listen at"), "{e}");
        }
        let trusting = HostOptions::new().trust_network(true).admin(address);
        let e = start(trusting, "127.0.0.1:0").await.unwrap_err();
        assert!(e.to_string().contains("needs a loopback address"), "{e}");
    }
    start(HostOptions::new(), "localhost:0").await.unwrap();
}

/// A transport that does not say who can reach it.
struct Undeclared;

impl Transport for Undeclared {
    type Stream = DuplexStream;

    async fn connect(&self, _: &str) -> io::Result<DuplexStream> {
        std::future::pending().await
    }

    async fn accept(&self) -> io::Result<DuplexStream> {
        std::future::pending().await
    }
}

/// The address that a host advertises says nothing about where its transport listens.
#[tokio::test]
async fn a_transport_of_unknown_reach_needs_tls_or_a_declaration() {
    let refused = start(HostOptions::new().transport(Undeclared), "127.0.0.1:0").await;
    assert_matches!(refused, Err(Error::UntrustedNetwork { .. }));
    for options in [with_tls(), HostOptions::new().trust_network(true)] {
        start(options.transport(Undeclared), "127.0.0.1:0").await.unwrap();
    }
}
