//! The admin endpoint over loopback TCP. The tests of `seawall cluster` cover its calls.

use std::assert_matches;
use std::time::Duration;

use seawall::io::sim::SimDisk;
use seawall_replica::admin::{AdminCall, AdminClient, AdminError};
use seawall_replica::{Error, Host, HostOptions};
use seawall_test_support::ports::free_address;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::cluster::{GROUP, Journal, Syncing, address, found, host_among, host_with, log, status_when};
use crate::mesh::Mesh;
use crate::tls::Authority;

const FOREVER: Duration = Duration::from_secs(1 << 33);

async fn start(options: HostOptions) -> (AdminClient, Host, Syncing) {
    let endpoint = free_address();
    let (host, syncing) = host_with(&Mesh::default(), 1, &SimDisk::new(), options.admin(&endpoint)).await;
    (AdminClient::new(&endpoint), host, syncing)
}

#[tokio::test]
async fn without_tls_the_endpoint_listens_only_on_loopback() {
    for endpoint in ["0.0.0.0:0", "[::]:0"] {
        let (log, _syncing) = log(Some(1), &SimDisk::new());
        let options = HostOptions::new().transport(Mesh::default().listen(&address(1))).admin(endpoint);
        let started = options.start(log, [(1, address(1))]).await;
        assert_matches!(&started, Err(Error::Invalid { what }) if what.contains("loopback"));
    }
}

#[tokio::test]
async fn with_tls_only_an_admin_certificate_of_the_cluster_is_served() {
    let authority = Authority::new();
    let (client, _host, _syncing) = start(HostOptions::new().tls(authority.tls(1, &authority))).await;
    assert_matches!(client.overview().await, Err(AdminError::TlsRequired));
    let with = |tls| client.clone().with_tls(tls);
    for (tls, why) in [
        (authority.tls(2, &authority), "lacks the DNS name `admin`"),
        (authority.named("admin", Duration::from_secs(1 << 30)), ""),
        (Authority::new().tls(2, &authority), ""),
        (Authority::new().named("admin", FOREVER), "invalid peer certificate"),
    ] {
        let e = with(tls).overview().await.unwrap_err();
        assert!(e.to_string().contains(why), "{e}");
    }
    let overview = with(authority.named("admin", FOREVER)).overview().await.unwrap();
    assert!(overview.troubles.concat().contains("refused an admin connection"), "{overview:?}");

    let (plain, _host, _syncing) = start(HostOptions::new()).await;
    let downgraded = plain.with_tls(authority.named("admin", FOREVER)).overview().await;
    assert_matches!(downgraded, Err(AdminError::TlsMissing));
}

#[tokio::test]
async fn bad_requests_are_refused_and_the_endpoint_keeps_serving() {
    let (client, host, _syncing) = start(HostOptions::new()).await;
    let framed = |body: &[u8]| [&u32::try_from(body.len()).unwrap().to_le_bytes(), body].concat();
    for (request, reply) in [
        (b"POST / HTTP/1.1\r\n\r\n".to_vec(), ""),
        (4097_u32.to_le_bytes().to_vec(), ""),
        (framed(&[b'['; 4096]), "does not understand"),
        (framed(br#"{"timeout_ms":1,"call":"explode"}"#), "does not understand"),
        (framed(br#"{"timeout_ms":18446744073709551615,"call":{"group":{"group":9}}}"#), "group 9"),
    ] {
        let mut stream = TcpStream::connect(client.endpoint()).await.unwrap();
        stream.write_all(&request).await.unwrap();
        let mut bytes = Vec::new();
        drop(stream.read_to_end(&mut bytes).await);
        let text = String::from_utf8_lossy(&bytes);
        assert!(text.contains(reply) && text.contains("Err") != reply.is_empty(), "{text}");
    }
    for call in [
        AdminCall::Replace { group: 1, old: 2, new: 2 },
        AdminCall::Introduce { member: 9, address: "x".repeat(256) },
    ] {
        assert_matches!(client.call::<()>(call, FOREVER).await, Err(AdminError::Refused(_)));
    }
    assert_eq!(client.overview().await.unwrap().id, 1);
    host.shutdown().await;
    assert_matches!(client.overview().await, Err(AdminError::Connection(_)));
}

#[tokio::test]
async fn an_introduced_address_replaces_a_wrong_one_but_not_one_that_works() {
    let mesh = Mesh::default();
    let endpoint = free_address();
    let options = HostOptions::new().admin(&endpoint);
    let (host, _syncing) = host_among(&mesh, 1, &SimDisk::new(), options, &[(1, address(1))]).await;
    let replica = found(&host, GROUP, [1], Journal::default()).await;
    let client = AdminClient::new(&endpoint);
    let introduce = async |address: &str| {
        let call = AdminCall::Introduce { member: 2, address: address.to_owned() };
        client.call::<()>(call, FOREVER).await.unwrap();
    };
    introduce("mistyped").await;
    replica.add_learner(2).await.unwrap();
    let (second, _syncing) = host_with(&mesh, 2, &SimDisk::new(), HostOptions::new()).await;
    let _learner = second.open(GROUP, Journal::default()).await.unwrap();

    introduce(&address(2)).await;
    status_when(&replica, |status| status.members[1].lacks == Some(0)).await;
    introduce("mistyped").await;
    replica.promote(2).await.unwrap();
    assert_eq!(replica.status().await.unwrap().members[1].address, Some(address(2)));
}

#[tokio::test]
async fn an_overview_has_more_groups_than_one_reply() {
    let (client, host, _syncing) = start(HostOptions::new()).await;
    let log = host.log().unwrap();
    for group in 1..=1100 {
        log.create_group(group, Default::default()).unwrap();
    }
    host.open(1001, Journal::default()).await.unwrap();
    let replicas = client.overview().await.unwrap().replicas;
    assert!(replicas.iter().map(|replica| replica.group).eq(1..=1100));
    assert!(replicas.iter().all(|replica| replica.error.is_none() == (replica.group == 1001)));
}

#[tokio::test]
async fn unusable_certificate_files_are_shown_at_once_and_until_they_are_repaired() {
    let authority = Authority::new();
    let dir = tempfile::tempdir().unwrap();
    let [ca, certificate, key] = ["ca.pem", "member.pem", "member.key"].map(|name| dir.path().join(name));
    let write = |member| {
        let (issued, its_key) = authority.issue(member);
        std::fs::write(&certificate, issued.pem()).unwrap();
        std::fs::write(&key, its_key.serialize_pem()).unwrap();
    };
    std::fs::write(&ca, authority.0.pem()).unwrap();
    write(1);
    let tls = seawall_replica::Tls::from_files(&ca, &certificate, &key).unwrap();
    let (client, _host, _syncing) = start(HostOptions::new().tls(tls)).await;
    let client = client.with_tls(authority.named("admin", FOREVER));
    let problem = async || client.overview().await.unwrap().certificate_problem;
    assert_eq!(problem().await, None);
    write(2);
    assert!(problem().await.unwrap().contains("not that of member 1"));
    std::fs::remove_file(&key).unwrap();
    assert!(problem().await.unwrap().contains("member.key"));
    write(1);
    assert_eq!(problem().await, None);
}
