//! Byte streams between members: TCP, or the application's own transport.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, ToSocketAddrs};

/// Opens byte streams between members. The library does the rest on top: TLS if configured, the
/// handshake, framing, timeouts and reconnection.
///
/// ```
/// use std::io;
/// use seawall_replica::Transport;
/// use tokio::net::{TcpListener, TcpStream};
///
/// struct Plain(TcpListener);
///
/// impl Transport for Plain {
///     type Stream = TcpStream;
///
///     async fn connect(&self, address: &str) -> io::Result<TcpStream> {
///         TcpStream::connect(address).await
///     }
///
///     async fn accept(&self) -> io::Result<TcpStream> {
///         Ok(self.0.accept().await?.0)
///     }
/// }
/// ```
pub trait Transport: Send + Sync + 'static {
    /// A bidirectional stream.
    type Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static;

    /// Opens a stream to the member at this address, in the form given to
    /// [`Host::start`](crate::Host::start). The call is cancelled after 15 seconds.
    fn connect(&self, address: &str) -> impl Future<Output = io::Result<Self::Stream>> + Send;

    /// Waits for a stream from another member. 64 tasks call this concurrently. An implementation
    /// that performs a handshake here needs its own timeout, or silent callers can block all of
    /// them.
    fn accept(&self) -> impl Future<Output = io::Result<Self::Stream>> + Send;

    /// The remote address of an accepted stream, which the status shows for a refused connection.
    fn remote_address(&self, stream: &Self::Stream) -> Option<String> {
        let _ = stream;
        None
    }
}

/// Plain TCP. Without `HostOptions::tls` nothing is encrypted or authenticated, so the port must be
/// reachable only by members.
#[derive(Debug)]
pub struct Tcp {
    listener: TcpListener,
}

impl Tcp {
    /// Listens on an address, which may differ from the one that other members connect to, such as
    /// `0.0.0.0:7001`.
    ///
    /// # Errors
    /// Any OS error, for example if the address is in use.
    pub async fn listen(address: impl ToSocketAddrs) -> io::Result<Tcp> {
        Ok(Tcp { listener: TcpListener::bind(address).await? })
    }

    /// The address that the listener is bound to.
    ///
    /// # Errors
    /// Any OS error.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

impl Transport for Tcp {
    type Stream = TcpStream;

    async fn connect(&self, address: &str) -> io::Result<TcpStream> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }

    async fn accept(&self) -> io::Result<TcpStream> {
        let (stream, _) = self.listener.accept().await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }

    fn remote_address(&self, stream: &TcpStream) -> Option<String> {
        stream.peer_addr().ok().map(|address| address.to_string())
    }
}

/// A [`Transport::Stream`] as a trait object.
pub(crate) trait AnyStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> AnyStream for T {}

pub(crate) type Connection = Box<dyn AnyStream>;

type Opening<'a, T = Connection> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// A [`Transport`] as a trait object.
pub(crate) trait AnyTransport: Send + Sync {
    fn open<'a>(&'a self, address: &'a str) -> Opening<'a>;

    /// Accepts a connection. Also returns its remote address.
    fn next(&self) -> Opening<'_, (Connection, Option<String>)>;
}

impl<T: Transport> AnyTransport for T {
    fn open<'a>(&'a self, address: &'a str) -> Opening<'a> {
        Box::pin(async move { Ok(Box::new(self.connect(address).await?) as Connection) })
    }

    fn next(&self) -> Opening<'_, (Connection, Option<String>)> {
        Box::pin(async {
            let stream = self.accept().await?;
            let address = self.remote_address(&stream);
            Ok((Box::new(stream) as Connection, address))
        })
    }
}
