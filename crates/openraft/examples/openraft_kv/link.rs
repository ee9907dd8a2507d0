//! Calls on other nodes: a connection for each of openraft's clients, opened when needed.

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
    /// Where this node reaches the others, if not at the addresses that the group has for them.
    pub(crate) peers: BTreeMap<u64, SocketAddr>,
}

impl Network {
    pub(crate) fn peer(&self, id: u64, node: &BasicNode) -> Peer {
        let address = self.peers.get(&id).map_or_else(|| node.addr.clone(), ToString::to_string);
        Peer { group: self.group, address, stream: None }
    }
}

/// One member of a group, seen from another.
pub(crate) struct Peer {
    group: u64,
    address: String,
    stream: Option<TcpStream>,
}

/// Why a call has no answer.
pub(crate) enum NoAnswer {
    /// The node is not there. openraft waits a while before it tries again.
    Unreachable(io::Error),
    Broken(io::Error),
}

impl Peer {
    pub(crate) async fn call<T: DeserializeOwned>(
        &mut self,
        call: Call,
        within: Duration,
    ) -> Result<T, NoAnswer> {
        let stream = match self.stream.take() {
            Some(stream) => stream,
            None => self.connect().await.map_err(NoAnswer::Unreachable)?,
        };
        let frame = Frame::Raft { group: self.group, call: encode(&call).map_err(NoAnswer::Broken)? };
        // What a broken connection still delivers belongs to another call, so it is kept only after an answer.
        let asked = tokio::time::timeout(within, ask(stream, &frame)).await;
        let (stream, answer) = asked.unwrap_or_else(|e| Err(e.into())).map_err(NoAnswer::Broken)?;
        self.stream = Some(stream);
        decode(&answer).map_err(NoAnswer::Broken)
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
