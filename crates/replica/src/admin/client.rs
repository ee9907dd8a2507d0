//! The caller's side of the admin protocol.

use std::io;
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::message::{ADMIN_VERSION, AdminCall, CallRequest, Greeting, MAX_REQUEST};
use super::overview::HostOverview;
#[cfg(feature = "tls")]
use crate::network::tls::Tls;
use crate::network::transport::Connection;
use crate::wire::frame::{MAX_FRAME, read_frame, write_frame};

/// The time to connect, including the greeting and TLS.
const CONNECT_TIME: Duration = Duration::from_secs(5);

/// The time that a host gets for an overview.
const OVERVIEW_TIME: Duration = Duration::from_secs(5);

/// The steps of the longest call: a read, an addition, a promotion and a removal.
const MOST_STEPS: u32 = 4;

/// Why an admin call has failed.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum AdminError {
    #[error("{0}")]
    Connection(#[from] io::Error),
    #[error("no greeting: the host hangs, or this is not its admin endpoint")]
    NoGreeting,
    #[error("the host speaks version {0} of the admin protocol: upgrade this tool")]
    Newer(u8),
    #[error("the host requires TLS: give an admin certificate")]
    TlsRequired,
    #[error("the host does not use TLS, but a certificate was given")]
    TlsMissing,
    #[error("the reply cannot be decoded ({0}): use the CLI of the host's release")]
    Encoding(#[from] serde_json::Error),
    #[error("{0}")]
    Refused(String),
}

/// Calls the admin endpoint of one host.
#[derive(Clone, Debug)]
pub struct AdminClient {
    endpoint: String,
    #[cfg(feature = "tls")]
    tls: Option<Tls>,
}

impl AdminClient {
    /// A client without TLS.
    #[must_use]
    pub fn new(endpoint: &str) -> AdminClient {
        AdminClient {
            endpoint: endpoint.to_owned(),
            #[cfg(feature = "tls")]
            tls: None,
        }
    }

    /// A client that presents this certificate, and talks only to a host with a member's.
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn with_tls(self, tls: Tls) -> AdminClient {
        AdminClient { tls: Some(tls), ..self }
    }

    /// The endpoint's address.
    #[must_use]
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Makes a call, each step of which may take `limit`.
    ///
    /// # Errors
    /// [`AdminError::Refused`] with the host's error; otherwise the call may have had an effect.
    pub async fn call<T: DeserializeOwned>(&self, call: AdminCall, limit: Duration) -> Result<T, AdminError> {
        let steps = if matches!(
            call,
            AdminCall::Replace { .. } | AdminCall::Add { .. } | AdminCall::RemoveLearner { .. }
        ) {
            MOST_STEPS
        } else {
            1
        };
        let request = CallRequest::new(call, limit);
        let mut connection = self.connect().await?;
        write_frame(&mut connection, &request.encode()?, CONNECT_TIME).await?;
        let mut reply = Vec::new();
        read_frame(&mut connection, MAX_FRAME, &mut reply, request.timeout() * steps + CONNECT_TIME).await?;
        serde_json::from_slice::<Result<T, String>>(&reply)?.map_err(AdminError::Refused)
    }

    /// The host's overview, with all its replicas.
    ///
    /// # Errors
    /// As [`AdminClient::call`].
    pub async fn overview(&self) -> Result<HostOverview, AdminError> {
        let mut all: HostOverview = self.call(AdminCall::Overview { first_group: 0 }, OVERVIEW_TIME).await?;
        while let Some(first_group) = all.next_group {
            let page: HostOverview = self.call(AdminCall::Overview { first_group }, OVERVIEW_TIME).await?;
            all.replicas.extend(page.replicas);
            all.next_group = page.next_group.filter(|next| *next > first_group);
        }
        Ok(all)
    }

    async fn connect(&self) -> Result<Connection, AdminError> {
        let stream =
            timeout(CONNECT_TIME, TcpStream::connect(&self.endpoint)).await.map_err(io::Error::from)??;
        stream.set_nodelay(true)?;
        let mut connection: Connection = Box::new(stream);
        let mut bytes = Vec::new();
        let greeted =
            timeout(CONNECT_TIME, read_frame(&mut connection, MAX_REQUEST, &mut bytes, CONNECT_TIME));
        let is_complete = matches!(greeted.await, Ok(Ok(())));
        let greeting = Greeting::decode(&bytes).filter(|_| is_complete).ok_or(AdminError::NoGreeting)?;
        if greeting.version > ADMIN_VERSION {
            return Err(AdminError::Newer(greeting.version));
        }
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            if !greeting.has_tls {
                return Err(AdminError::TlsMissing);
            }
            let connecting = timeout(CONNECT_TIME, tls.connect(greeting.member, connection));
            return Ok(connecting.await.map_err(io::Error::from)??);
        }
        if greeting.has_tls { Err(AdminError::TlsRequired) } else { Ok(connection) }
    }
}
