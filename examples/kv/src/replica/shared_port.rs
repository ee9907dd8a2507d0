//! One port for clients and members: whoever connects says first which of them it is.

use std::io;

use seawall_replica::Transport;
use tokio::net::TcpStream;
use tokio::sync::{Mutex, mpsc};

use crate::wire::Frame;

/// Where other members come in.
pub(crate) struct SharedPort(Mutex<mpsc::Receiver<TcpStream>>);

impl SharedPort {
    /// The port, and where to send the members that connect to it.
    pub(crate) fn new() -> (SharedPort, mpsc::Sender<TcpStream>) {
        let (members, incoming) = mpsc::channel(16);
        (SharedPort(incoming.into()), members)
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
        self.0.lock().await.recv().await.ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}
