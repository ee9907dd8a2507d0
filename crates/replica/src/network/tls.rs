//! Mutual TLS between members, on top of any [`Transport`](crate::Transport).

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use tokio_rustls::rustls::client::danger::ServerCertVerifier as _;
use tokio_rustls::rustls::client::{Resumption, WebPkiServerVerifier, verify_server_name};
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::error::Error;
use crate::network::transport::Connection;

/// Certificates for mutual TLS 1.3 between members; see
/// [`HostOptions::tls`](crate::HostOptions::tls).
///
/// The certificate of member `N` must have the DNS name `member-N` among its subject alternative
/// names, and be valid for both server and client authentication. A peer is accepted only under the
/// member id in its certificate. Use a separate authority for each cluster.
///
/// The cryptography is that of the process's default `CryptoProvider` of rustls. If none is
/// installed, the feature `tls-aws-lc` or `tls-ring` supplies one.
#[derive(Clone)]
pub struct Tls(Arc<RwLock<Arc<TlsConfig>>>);

/// A certificate is about to expire in the last fifth of its lifetime, but no earlier than this.
const EXPIRY_WARNING: Duration = Duration::from_hours(14 * 24);

struct TlsConfig {
    connector: TlsConnector,
    acceptor: TlsAcceptor,
    verifier: Arc<dyn ClientCertVerifier>,
    server_verifier: Arc<WebPkiServerVerifier>,
    own: Certificate,
    intermediates: Vec<CertificateDer<'static>>,
    files: Option<PemFiles>,
}

struct PemFiles {
    paths: [PathBuf; 3],
    /// Of the contents, so that no second copy of the key is kept.
    checksums: [u32; 3],
}

/// The end of the validity of a certificate, or of one of its intermediates.
#[derive(Clone, Copy)]
pub(crate) struct Expiry {
    /// In seconds; negative once it has passed.
    pub(crate) remaining: i64,
    pub(crate) is_near: bool,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

/// A member's certificate.
#[derive(Clone)]
pub(crate) struct Certificate(CertificateDer<'static>);

#[derive(Debug, thiserror::Error)]
#[error("the certificate is not that of member {member}: {source}")]
pub(crate) struct CertificateError {
    member: u64,
    source: io::Error,
}

fn name_of(member: u64) -> io::Result<ServerName<'static>> {
    ServerName::try_from(format!("member-{member}")).map_err(io::Error::other)
}

impl Certificate {
    pub(crate) fn check(&self, member: u64) -> Result<(), CertificateError> {
        let checked = name_of(member).and_then(|name| self.check_name(&name));
        checked.map_err(|source| CertificateError { member, source })
    }

    #[cfg(feature = "admin")]
    pub(crate) fn is_admin(&self) -> bool {
        ServerName::try_from("admin").is_ok_and(|name| self.check_name(&name).is_ok())
    }

    fn check_name(&self, name: &ServerName<'_>) -> io::Result<()> {
        let parsed = ParsedCertificate::try_from(&self.0).map_err(io::Error::other)?;
        verify_server_name(&parsed, name).map_err(io::Error::other)
    }
}

fn invalid(what: &str, e: impl fmt::Display) -> Error {
    Error::invalid(format!("cannot use the TLS {what}: {e}"))
}

fn certificates(what: &str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().map_err(|e| invalid(what, e))
}

/// The process's default provider, or else that of this crate's features. The features of rustls
/// itself cannot decide, because its only call that consults them panics unless exactly one is on.
fn crypto_provider() -> Result<Arc<CryptoProvider>, Error> {
    if let Some(installed) = CryptoProvider::get_default() {
        return Ok(Arc::clone(installed));
    }
    cfg_select! {
        feature = "tls-aws-lc" => {
            Ok(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        }
        feature = "tls-ring" => {
            #[allow(deprecated, reason = "ring lacks post-quantum key exchange, but the application has chosen it")]
            let provider = rustls::crypto::ring::default_provider();
            Ok(Arc::new(provider))
        }
        _ => {
            Err(Error::NoCryptoProvider)
        }
    }
}

impl TlsConfig {
    fn parse(authorities: &[u8], certificate: &[u8], key: &[u8]) -> Result<TlsConfig, Error> {
        let provider = crypto_provider()?;
        let mut roots = RootCertStore::empty();
        for authority in certificates("authority", authorities)? {
            roots.add(authority).map_err(|e| invalid("authority", e))?;
        }
        let chain = certificates("certificate", certificate)?;
        let own = chain.first().cloned().ok_or_else(|| invalid("certificate", "the PEM data has none"))?;
        let intermediates = chain.iter().skip(1).cloned().collect();
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|e| invalid("key", e))?;

        let roots = Arc::new(roots);
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        let verifier = verifier.build().map_err(|e| invalid("authority", e))?;
        let server_verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        let server_verifier = server_verifier.build().map_err(|e| invalid("authority", e))?;
        let versions = [&tokio_rustls::rustls::version::TLS13];
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&versions)
            .and_then(|server| {
                server
                    .with_client_cert_verifier(Arc::clone(&verifier))
                    .with_single_cert(chain.clone(), key.clone_key())
            })
            .map_err(|e| invalid("key", e))?;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .and_then(|client| client.with_root_certificates(roots).with_client_auth_cert(chain, key))
            .map_err(|e| invalid("key", e))?;
        // Without resumption, every connection checks that the certificates have not expired.
        server.send_tls13_tickets = 0;
        client.resumption = Resumption::disabled();
        Ok(TlsConfig {
            connector: Arc::new(client).into(),
            acceptor: Arc::new(server).into(),
            verifier,
            server_verifier,
            own: Certificate(own),
            intermediates,
            files: None,
        })
    }

    /// Blocks.
    fn read(paths: [PathBuf; 3]) -> Result<TlsConfig, Error> {
        let read =
            |path: &PathBuf| std::fs::read(path).map_err(|e| invalid(&format!("file {}", path.display()), e));
        let [authorities, certificate, key] = paths.each_ref().map(read);
        let contents = [authorities?, certificate?, key?];
        let checksums = contents.each_ref().map(|pem| crc32fast::hash(pem));
        let [authorities, certificate, key] = &contents;
        Ok(TlsConfig {
            files: Some(PemFiles { paths, checksums }),
            ..TlsConfig::parse(authorities, certificate, key)?
        })
    }

    /// Fails if peers would refuse these certificates from this member.
    fn check_usable(&self, member: u64) -> Result<(), Error> {
        self.own.check(member).map_err(Error::invalid)?;
        let now = UnixTime::now();
        self.verify_at(now.as_secs()).map_err(|e| invalid("certificate", e))?;
        // A member both calls and answers.
        let name = name_of(member).map_err(Error::invalid)?;
        let as_server =
            self.server_verifier.verify_server_cert(&self.own.0, &self.intermediates, &name, &[], now);
        as_server.map(drop).map_err(|e| invalid("certificate", e))
    }

    fn verify_at(&self, seconds: u64) -> Result<(), rustls::Error> {
        let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        self.verifier.verify_client_cert(&self.own.0, &self.intermediates, time).map(drop)
    }

    /// The bound of the chain's validity that is nearest to a time outside it. rustls exposes a
    /// certificate's dates only in its errors, one certificate at a time.
    fn validity_bound(&self, outside: u64) -> Option<u64> {
        use rustls::CertificateError::{ExpiredContext, NotValidYetContext};

        let mut bound = None;
        for _ in 0..=self.intermediates.len() {
            match self.verify_at(bound.unwrap_or(outside)) {
                Err(rustls::Error::InvalidCertificate(
                    ExpiredContext { not_after: date, .. } | NotValidYetContext { not_before: date, .. },
                )) => bound = Some(date.as_secs()),
                _ => break,
            }
        }
        bound
    }
}

impl Tls {
    /// Takes the contents of three PEM files: the trusted authorities (more than one during a
    /// rotation), this member's certificate followed by any intermediates, and its private key.
    ///
    /// # Errors
    /// [`Error::Invalid`] if one of them cannot be parsed, or the key does not match the
    /// certificate; [`Error::NoCryptoProvider`].
    pub fn from_pem(authorities: &[u8], certificate: &[u8], key: &[u8]) -> Result<Tls, Error> {
        Ok(Tls::of(Arc::new(TlsConfig::parse(authorities, certificate, key)?)))
    }

    /// Like [`Tls::from_pem`], with the paths of the files. A host reads them again every 100
    /// ticks, and uses renewed certificates without a restart. While the files are unusable, it
    /// keeps its certificates, and reports a trouble.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a file cannot be read; otherwise as [`Tls::from_pem`].
    pub fn from_files(
        authorities: impl AsRef<Path>,
        certificate: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> Result<Tls, Error> {
        let paths = [authorities.as_ref(), certificate.as_ref(), key.as_ref()].map(Path::to_owned);
        Ok(Tls::of(Arc::new(TlsConfig::read(paths)?)))
    }

    fn of(config: Arc<TlsConfig>) -> Tls {
        Tls(Arc::new(RwLock::new(config)))
    }

    fn config(&self) -> Arc<TlsConfig> {
        Arc::clone(&self.0.read())
    }

    /// A copy whose certificates can be replaced without affecting this value.
    pub(crate) fn detached(&self) -> Tls {
        Tls::of(self.config())
    }

    /// Takes the certificates of `new`, unless peers would refuse them from this member.
    pub(crate) fn replace(&self, member: u64, new: &Tls) -> Result<(), Error> {
        let new = new.config();
        new.check_usable(member)?;
        *self.0.write() = new;
        Ok(())
    }

    pub(crate) fn has_files(&self) -> bool {
        self.config().files.is_some()
    }

    /// Reads the files again. Returns whether the certificates have changed. Blocks.
    pub(crate) fn reload(&self, member: u64) -> Result<bool, Error> {
        let current = self.config();
        let Some(files) = &current.files else { return Ok(false) };
        let new = TlsConfig::read(files.paths.clone())?;
        if new.files.as_ref().is_some_and(|new| new.checksums == files.checksums) {
            return Ok(false);
        }
        self.replace(member, &Tls::of(Arc::new(new))).map(|()| true)
    }

    /// Fails if the host could not be restarted with the files as they are now. Blocks.
    #[cfg(feature = "admin")]
    pub(crate) fn check_files(&self, member: u64) -> Result<(), Error> {
        match &self.config().files {
            Some(files) => TlsConfig::read(files.paths.clone())?.check_usable(member),
            None => Ok(()),
        }
    }

    pub(crate) fn expiry(&self) -> Option<Expiry> {
        let config = self.config();
        let end = config.validity_bound(u64::MAX)?;
        let lifetime = end.saturating_sub(config.validity_bound(0).unwrap_or(0));
        let now = UnixTime::now().as_secs();
        Some(Expiry {
            remaining: end.cast_signed() - now.cast_signed(),
            is_near: now + EXPIRY_WARNING.as_secs().min(lifetime / 5) >= end,
        })
    }

    pub(crate) fn certificate(&self) -> Certificate {
        self.config().own.clone()
    }

    /// Performs the client's handshake, which fails unless the server is `member`.
    pub(crate) async fn connect(&self, member: u64, stream: Connection) -> io::Result<Connection> {
        let connecting = self.config().connector.connect(name_of(member)?, stream);
        Ok(Box::new(connecting.await?))
    }

    /// Performs the server's handshake. The caller checks the certificate against the member id
    /// that the peer claims.
    pub(crate) async fn accept(&self, stream: Connection) -> io::Result<(Connection, Certificate)> {
        let accepting = self.config().acceptor.accept(stream);
        let stream = accepting.await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned();
        Ok((
            Box::new(stream),
            Certificate(certificate.ok_or_else(|| io::Error::other("the peer sent no certificate"))?),
        ))
    }
}
