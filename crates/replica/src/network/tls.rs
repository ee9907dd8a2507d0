//! Mutual TLS between members, on top of any [`Transport`](crate::Transport).

use std::fmt;
use std::io;
use std::sync::Arc;

use tokio_rustls::rustls::client::{Resumption, verify_server_name};
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::error::Error;
use crate::network::transport::Connection;

/// Certificates for mutual TLS 1.3 between members; see
/// [`HostOptions::tls`](crate::HostOptions::tls).
///
/// The certificate of member `N` must have the DNS name `member-N` among its subject alternative
/// names, and be valid for both server and client authentication. A peer is accepted only under the
/// member id in its certificate. Use a separate authority for each cluster.
#[derive(Clone)]
pub struct Tls {
    connector: TlsConnector,
    acceptor: TlsAcceptor,
    own: Certificate,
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
        let verify = || {
            let parsed = ParsedCertificate::try_from(&self.0).map_err(io::Error::other)?;
            verify_server_name(&parsed, &name_of(member)?).map_err(io::Error::other)
        };
        verify().map_err(|source| CertificateError { member, source })
    }
}

fn invalid(what: &str, e: impl fmt::Display) -> Error {
    Error::invalid(format!("cannot use the TLS {what}: {e}"))
}

fn certificates(what: &str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().map_err(|e| invalid(what, e))
}

impl Tls {
    /// Takes the contents of three PEM files: the trusted authorities (more than one during a
    /// rotation), this member's certificate followed by any intermediates, and its private key.
    ///
    /// # Errors
    /// [`Error::Invalid`] if one of them cannot be parsed, or the key does not match the
    /// certificate.
    pub fn from_pem(authorities: &[u8], certificate: &[u8], key: &[u8]) -> Result<Tls, Error> {
        let mut roots = RootCertStore::empty();
        for authority in certificates("authority", authorities)? {
            roots.add(authority).map_err(|e| invalid("authority", e))?;
        }
        let chain = certificates("certificate", certificate)?;
        let own = chain.first().cloned().ok_or_else(|| invalid("certificate", "the PEM data has none"))?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|e| invalid("key", e))?;

        let roots = Arc::new(roots);
        // The `ring` provider is deprecated for lacking post-quantum key exchange. The alternative,
        // aws-lc, takes minutes to build.
        #[allow(deprecated)]
        let provider = Arc::new(ring::default_provider());
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        let verifier = verifier.build().map_err(|e| invalid("authority", e))?;
        let versions = [&tokio_rustls::rustls::version::TLS13];
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&versions)
            .and_then(|server| {
                server.with_client_cert_verifier(verifier).with_single_cert(chain.clone(), key.clone_key())
            })
            .map_err(|e| invalid("key", e))?;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .and_then(|client| client.with_root_certificates(roots).with_client_auth_cert(chain, key))
            .map_err(|e| invalid("key", e))?;
        // Without resumption, every connection checks that the certificates have not expired.
        server.send_tls13_tickets = 0;
        client.resumption = Resumption::disabled();
        Ok(Tls {
            connector: Arc::new(client).into(),
            acceptor: Arc::new(server).into(),
            own: Certificate(own),
        })
    }

    pub(crate) fn certificate(&self) -> &Certificate {
        &self.own
    }

    /// Performs the client's handshake, which fails unless the server is `member`.
    pub(crate) async fn connect(&self, member: u64, stream: Connection) -> io::Result<Connection> {
        let connecting = self.connector.connect(name_of(member)?, stream);
        Ok(Box::new(connecting.await?))
    }

    /// Performs the server's handshake. The caller checks the certificate against the member id
    /// that the peer claims.
    pub(crate) async fn accept(&self, stream: Connection) -> io::Result<(Connection, Certificate)> {
        let stream = self.acceptor.accept(stream).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned();
        Ok((
            Box::new(stream),
            Certificate(certificate.ok_or_else(|| io::Error::other("the peer sent no certificate"))?),
        ))
    }
}
