//! A transport that shares one port between clients and members. A member identifies itself in its
//! first frame.

use std::io;
use std::net::SocketAddr;

use seawall_replica::Transport;
use tokio::net::TcpStream;
use tokio::sync::{Mutex, mpsc};

use crate::wire::Frame;

/// The transport that receives the connections of other members.
pub(crate) struct SharedPort {
    address: SocketAddr,
    incoming: Mutex<mpsc::Receiver<TcpStream>>,
}

impl SharedPort {
    /// Returns the transport, and the channel on which the listener hands it member connections.
    pub(crate) fn new(address: SocketAddr) -> (SharedPort, mpsc::Sender<TcpStream>) {
        let (members, incoming) = mpsc::channel(16);
        (SharedPort { address, incoming: incoming.into() }, members)
    }
}

impl Transport for SharedPort {
    type Stream = TcpStream;

    async fn connect(&self, address: &str) -> io::Result<TcpStream> {
        let mut stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Frame::Member.send(&mut stream).await?;
        Ok(stream)
    }

    async fn accept(&self) -> io::Result<TcpStream> {
        self.incoming.lock().await.recv().await.ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    fn is_local(&self) -> bool {
        self.address.ip().is_loopback()
    }
}
