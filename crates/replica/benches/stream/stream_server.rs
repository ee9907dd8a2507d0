//! A minimal broker on a stream's leader, so that its clients pay for TCP as Valkey's do.

use std::net::SocketAddr;

use seawall_replica::Stream;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufStream};
use tokio::net::{TcpListener, TcpStream};

use crate::hosts::Hosts;
use crate::rates::{Broker, Connection};
use crate::{BATCH, BATCH_BYTES, Failure, MESSAGE};

const PRODUCE: u8 = 0;
const CONSUME: u8 = 1;

pub(crate) struct StreamServer {
    hosts: Hosts,
    stream: Stream,
    address: SocketAddr,
}

pub(crate) struct StreamConnection(BufStream<TcpStream>);

fn buffered(socket: TcpStream) -> std::io::Result<BufStream<TcpStream>> {
    socket.set_nodelay(true)?;
    Ok(BufStream::with_capacity(64 << 10, 64 << 10, socket))
}

async fn serve(stream: Stream, socket: TcpStream) -> Result<(), Failure> {
    let mut socket = buffered(socket)?;
    let mut batch = vec![0; BATCH_BYTES as usize];
    let mut next = stream.offsets().await?.start;
    loop {
        if socket.read_u8().await? == PRODUCE {
            socket.read_exact(&mut batch).await?;
            let messages: Vec<_> = batch.chunks(MESSAGE.len()).collect();
            socket.write_u64(stream.append(&messages).await?.start).await?;
        } else {
            let messages = stream.read(next, 1 << 20).await?;
            socket.write_u64(messages.len() as u64).await?;
            for message in messages {
                socket.write_u64(message.offset).await?;
                socket.write_all(&message.payload).await?;
                next = message.offset + 1;
            }
        }
        socket.flush().await?;
    }
}

impl StreamServer {
    pub(crate) async fn start() -> Result<StreamServer, Failure> {
        let hosts = Hosts::start().await?;
        let stream = hosts.create(1).await?.stream();
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let served = stream.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(serve(served.clone(), socket));
            }
        });
        Ok(StreamServer { hosts, stream, address })
    }

    pub(crate) async fn shut_down(self) {
        self.hosts.shut_down().await;
    }
}

impl Broker for StreamServer {
    type Connection = StreamConnection;

    async fn connect(&self) -> Result<StreamConnection, Failure> {
        Ok(StreamConnection(buffered(TcpStream::connect(self.address).await?)?))
    }

    async fn clear(&self) -> Result<(), Failure> {
        self.stream.trim_before(self.stream.offsets().await?.end).await?;
        Ok(())
    }
}

impl Connection for StreamConnection {
    async fn produce(&mut self) -> Result<(), Failure> {
        self.0.write_u8(PRODUCE).await?;
        for message in BATCH {
            self.0.write_all(message).await?;
        }
        self.0.flush().await?;
        self.0.read_u64().await?;
        Ok(())
    }

    async fn consume(&mut self) -> Result<u64, Failure> {
        self.0.write_u8(CONSUME).await?;
        self.0.flush().await?;
        let count = self.0.read_u64().await?;
        let mut message = [0; 8 + MESSAGE.len()];
        for _ in 0..count {
            self.0.read_exact(&mut message).await?;
        }
        Ok(count * MESSAGE.len() as u64)
    }
}
