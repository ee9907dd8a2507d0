//! Mutual TLS over loopback TCP.

use std::assert_matches;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use seawall::io::sim::SimDisk;
use seawall_replica::{Error, Host, HostOptions, Replica, Tcp, Tls, TroubleReason};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::cluster::{GROUP, Journal, Note, Syncing, log, status_says, status_with};

pub struct Authority(pub CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub fn new() -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Authority(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    pub fn issue(&self, id: u64) -> (rcgen::Certificate, KeyPair) {
        let key = KeyPair::generate().unwrap();
        (CertificateParams::new([format!("member-{id}")]).unwrap().signed_by(&key, &self.0).unwrap(), key)
    }

    /// A certificate with any name, valid until this time after 1970.
    pub fn named(&self, name: &str, until: Duration) -> Tls {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(1970, 1, 1) + until;
        let certificate = params.signed_by(&key, &self.0).unwrap().pem();
        Tls::from_pem(self.0.pem().as_bytes(), certificate.as_bytes(), key.serialize_pem().as_bytes())
            .unwrap()
    }

    /// A member that has a certificate of this authority, and trusts `trusted`.
    pub fn tls(&self, id: u64, trusted: &Authority) -> Tls {
        let (certificate, key) = self.issue(id);
        Tls::from_pem(
            trusted.0.pem().as_bytes(),
            certificate.pem().as_bytes(),
            key.serialize_pem().as_bytes(),
        )
        .unwrap()
    }
}

struct Member {
    replica: Replica<Journal>,
    address: String,
    host: Host,
    _syncing: Syncing,
}

async fn start<const N: usize>(tls: [Option<Tls>; N]) -> Vec<Member> {
    let mut listeners = Vec::new();
    let mut members = Vec::new();
    for _ in 0..N {
        listeners.push(Tcp::listen("127.0.0.1:0").await.unwrap());
    }
    let addresses: Vec<_> =
        (1..).zip(listeners.iter().map(|tcp| tcp.local_addr().unwrap().to_string())).collect();
    for ((id, address), (tcp, tls)) in addresses.iter().cloned().zip(listeners.into_iter().zip(tls)) {
        let options = HostOptions::new()
            .tick(Duration::from_millis(30))
            .transport(tcp)
            .snapshot_every(5)
            .timeout(Duration::from_mins(2));
        let (log, syncing) = log(Some(id), &SimDisk::new());
        let host =
            tls.into_iter().fold(options, HostOptions::tls).start(log, addresses.clone()).await.unwrap();
        let replica = host.open(GROUP, Journal::default()).await;
        members.push(Member { replica: replica.unwrap(), address, host, _syncing: syncing });
    }
    members
}

#[tokio::test]
async fn commands_and_snapshots_cross_tls_despite_silent_connections() {
    let authority = Authority::new();
    let members = start([1, 2, 3, 4].map(|id| Some(authority.tls(id, &authority)))).await;
    members[0].host.init(GROUP, 1..=3).await.unwrap();
    // More than there are acceptors.
    let mut silent = Vec::new();
    for _ in 0..100 {
        silent.push(TcpStream::connect(&members[3].address).await.unwrap());
    }
    for command in 0..12 {
        members[command as usize % 3].replica.propose(Note(command, 20_000)).await.unwrap();
    }
    members[0].replica.add_learner(4).await.unwrap();
    assert_eq!(members[3].replica.read(|journal| journal.0.len()).await.unwrap(), 12);
    assert!(members[3].replica.status().await.unwrap().snapshots_received > 0);
}

#[tokio::test]
async fn members_may_have_certificates_of_an_intermediate_authority() {
    let root = Authority::new();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(rcgen::DnType::CommonName, "intermediate");
    let key = KeyPair::generate().unwrap();
    let intermediate = Authority(CertifiedIssuer::signed_by(params, key, &root.0).unwrap());
    let tls = |id| {
        let (certificate, key) = intermediate.issue(id);
        let chain = certificate.pem() + &intermediate.0.pem();
        Tls::from_pem(root.0.pem().as_bytes(), chain.as_bytes(), key.serialize_pem().as_bytes()).unwrap()
    };
    let members = start([1, 2].map(|id| Some(tls(id)))).await;
    members[0].host.init(GROUP, [1, 2]).await.unwrap();
    members[0].replica.propose(Note(7, 0)).await.unwrap();
    assert_eq!(members[1].replica.read(|journal| journal.0.clone()).await.unwrap(), [7]);
}

#[tokio::test]
async fn a_peer_without_a_trusted_certificate_is_refused() {
    let authority = Authority::new();
    let stranger = Authority::new();
    for second in [None, Some(stranger.tls(2, &authority))] {
        let members = start([Some(authority.tls(1, &authority)), second]).await;
        let status = tokio::select! {
            result = members[1].host.init(GROUP, [1, 2]) => panic!("{result:?}"),
            status = status_says(&members[0].replica, "refused a connection: TLS handshake failed") => status,
        };
        assert!(status.leader.is_none() && status.to_string().contains(", from 127.0.0.1:"), "{status}");
    }
}

#[tokio::test]
async fn a_certificate_is_valid_for_one_member_id() {
    let authority = Authority::new();
    let members = start([1, 2, 3].map(|id| Some(authority.tls(id, &authority)))).await;

    // The holder of member 3's certificate claims to be member 2.
    let mut roots = RootCertStore::empty();
    let (certificate, key) = authority.issue(3);
    roots.add(authority.0.der().clone()).unwrap();
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    #[allow(deprecated)] // There is only one provider.
    let config = ClientConfig::builder()
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![certificate.der().clone()], key);
    let tcp = TcpStream::connect(&members[0].address).await.unwrap();
    let connecting =
        TlsConnector::from(std::sync::Arc::new(config.unwrap())).connect("member-1".try_into().unwrap(), tcp);
    let mut stream = connecting.await.unwrap();
    let mut answer = Vec::new();
    let hello =
        [&33_u32.to_le_bytes()[..], b"seawall\x01\x01", &[2_u64, 1, 99].map(u64::to_le_bytes).concat()]
            .concat();
    stream.write_all(&hello).await.unwrap();
    drop(stream.read_to_end(&mut answer).await);
    assert!(
        String::from_utf8_lossy(&answer).contains("the certificate is not that of member 2"),
        "{answer:?}"
    );

    let (log, _syncing) = log(Some(2), &SimDisk::new());
    let started = HostOptions::new().tls(authority.tls(3, &authority)).start(log, [(2, "127.0.0.1:0")]).await;
    assert_matches!(&started, Err(Error::Invalid { what }) if what.contains("not that of member 2"));
}

#[tokio::test]
async fn an_expired_certificate_is_reported_and_renewed_without_a_restart() {
    let authority = Authority::new();
    let dir = tempfile::tempdir().unwrap();
    let [ca, certificate, key_file] =
        ["ca.pem", "member.pem", "member.key"].map(|name| dir.path().join(name));
    let key = KeyPair::generate().unwrap();
    let issue = |valid_for: Duration| {
        let mut params = CertificateParams::new(["member-2".to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(1970, 1, 1) + valid_for;
        std::fs::write(&certificate, params.signed_by(&key, &authority.0).unwrap().pem()).unwrap();
    };
    let now = std::time::UNIX_EPOCH.elapsed().unwrap();
    let hour = Duration::from_hours(1);
    std::fs::write(&ca, authority.0.pem()).unwrap();
    std::fs::write(&key_file, key.serialize_pem()).unwrap();
    issue(now - hour);
    let expired = Tls::from_files(&ca, &certificate, &key_file).unwrap();
    let members = start([Some(authority.tls(1, &authority)), Some(expired.clone())]).await;
    let Member { replica, host, .. } = &members[1];
    assert_eq!(status_says(replica, "certificate has expired").await.leader, None);

    std::fs::write(&certificate, "half a file").unwrap();
    status_with(replica, TroubleReason::Certificate).await;
    issue(now + 60 * hour);
    host.init(GROUP, [1, 2]).await.unwrap();
    replica.propose(Note(1, 0)).await.unwrap();
    status_says(replica, "certificate expires within 3 days").await;

    let stranger = Authority::new();
    let mut params = CertificateParams::new(["member-2".to_owned()]).unwrap();
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth];
    let for_clients = params.signed_by(&key, &authority.0).unwrap().pem();
    let for_clients =
        Tls::from_pem(authority.0.pem().as_bytes(), for_clients.as_bytes(), key.serialize_pem().as_bytes());
    for unusable in [for_clients.unwrap(), expired, authority.tls(1, &authority), stranger.tls(2, &authority)]
    {
        assert_matches!(host.set_tls(&unusable), Err(Error::Invalid { .. }));
    }
    host.set_tls(&authority.tls(2, &authority)).unwrap();
    assert!(!members[0].replica.status().await.unwrap().to_string().contains("renew it"));
}

#[test]
fn unusable_pem_data_is_refused() {
    let authority = Authority::new();
    let ca = authority.0.pem();
    let (certificate, key) = authority.issue(1);
    let (_, other_key) = authority.issue(2);
    let certificate = certificate.pem();
    let key = key.serialize_pem();
    let other_key = other_key.serialize_pem();
    for (files, what) in [
        (["", &certificate, &key], "authority"),
        ([&ca, "", &key], "certificate"),
        ([&ca, &certificate, ""], "key"),
        ([&ca, &certificate, &other_key], "key"),
    ] {
        let [ca, certificate, key] = files.map(str::as_bytes);
        let e = Tls::from_pem(ca, certificate, key).unwrap_err().to_string();
        assert!(e.contains(&format!("TLS {what}")), "{e}");
    }
}
