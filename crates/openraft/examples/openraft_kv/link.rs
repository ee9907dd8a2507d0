//! Outgoing RPCs: one connection for each of openraft's clients, opened on demand.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use seawall_example_kv::wire::Frame;
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;

use crate::rpc::{Call, decode, encode};
use crate::version::BasicNode;

/// The network of one group.
pub(crate) struct Network {
    pub(crate) group: u64,
    /// Addresses that override those in the group's membership.
    pub(crate) peers: BTreeMap<u64, SocketAddr>,
}

impl Network {
    pub(crate) fn peer(&self, id: u64, node: &BasicNode) -> Peer {
        let address = self.peers.get(&id).map_or_else(|| node.addr.clone(), ToString::to_string);
        Peer { group: self.group, address, stream: None }
    }
}

/// The client for one other member of a group.
pub(crate) struct Peer {
    group: u64,
    address: String,
    stream: Option<TcpStream>,
}

/// The reason why an RPC has no response.
pub(crate) enum RpcFailure {
    /// The connection was refused. openraft backs off before it retries.
    Unreachable(io::Error),
    Broken(io::Error),
}

impl Peer {
    pub(crate) async fn call<T: DeserializeOwned>(
        &mut self,
        call: Call,
        within: Duration,
    ) -> Result<T, RpcFailure> {
        let stream = match self.stream.take() {
            Some(stream) => stream,
            None => self.connect().await.map_err(RpcFailure::Unreachable)?,
        };
        let frame = Frame::Raft { group: self.group, call: encode(&call).map_err(RpcFailure::Broken)? };
        // A late response would be mistaken for that of the next RPC, so the connection is reused
        // only after a response.
        let asked = tokio::time::timeout(within, ask(stream, &frame)).await;
        let (stream, answer) = asked.unwrap_or_else(|e| Err(e.into())).map_err(RpcFailure::Broken)?;
        self.stream = Some(stream);
        decode(&answer).map_err(RpcFailure::Broken)
    }

    async fn connect(&self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }
}

async fn ask(mut stream: TcpStream, frame: &Frame) -> io::Result<(TcpStream, Vec<u8>)> {
    frame.send(&mut stream).await?;
    match Frame::receive(&mut stream).await? {
        Some(Frame::Value { value }) => Ok((stream, value)),
        Some(Frame::Again { why }) => Err(io::Error::other(why)),
        _ => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}
