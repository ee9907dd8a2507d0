//! Byte streams between members: TCP, or the application's own transport.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, ToSocketAddrs, lookup_host};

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

    /// Whether only this machine can open streams to this host, as with a loopback address or pipes
    /// in memory. The default is false, and a host then starts only with TLS or
    /// [`HostOptions::trust_network`](crate::HostOptions::trust_network).
    fn is_local(&self) -> bool {
        false
    }
}

/// Who may be able to reach a listener.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Callers are not authenticated.
    ThisMachine,
    Anyone,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ListenError {
    #[error("without TLS it authenticates nobody, so it needs a loopback address")]
    NotLoopback,
    #[error(transparent)]
    Io(#[from] io::Error),
}

fn is_loopback(address: &SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

/// Binds the very addresses that it has checked, because a name may resolve differently next time.
pub(crate) async fn listen(address: &str, reach: Reach) -> Result<TcpListener, ListenError> {
    let resolved: Vec<SocketAddr> = lookup_host(address).await?.collect();
    if reach == Reach::ThisMachine && !resolved.iter().all(is_loopback) {
        return Err(ListenError::NotLoopback);
    }
    Ok(TcpListener::bind(resolved.as_slice()).await?)
}

/// Plain TCP. On an address that is not loopback, a host needs `HostOptions::tls` or
/// [`HostOptions::trust_network`](crate::HostOptions::trust_network).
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

    pub(crate) fn of(listener: TcpListener) -> Tcp {
        Tcp { listener }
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

    fn is_local(&self) -> bool {
        self.local_addr().is_ok_and(|address| is_loopback(&address))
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

    fn is_only_local(&self) -> bool;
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

    fn is_only_local(&self) -> bool {
        self.is_local()
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::fd::AsFd as _;

    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn tcp_is_local_only_on_a_loopback_address() {
        for (address, is_local) in [("127.0.0.1:0", true), ("0.0.0.0:0", false)] {
            // The socket never listens, so nobody can connect to it.
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind(address.parse().unwrap()).unwrap();
            let bound = std::net::TcpListener::from(socket.as_fd().try_clone_to_owned().unwrap());
            assert_eq!(Tcp::of(TcpListener::from_std(bound).unwrap()).is_local(), is_local, "{address}");
        }
    }
}
