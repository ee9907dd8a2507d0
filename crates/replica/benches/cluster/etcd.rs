//! Three members of etcd with default options, and a minimal gRPC client for them.

use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use h2::client::SendRequest;
use tokio::net::TcpStream;

use crate::Failure;
use crate::load::Client;
use crate::workload::{Variant, Workload};

const START_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Etcd {
    members: Vec<Child>,
    client_addresses: Vec<String>,
}

impl Etcd {
    pub(crate) fn start(program: &Path, dir: &Path) -> Result<Etcd, Failure> {
        let listeners = (0..6).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
        let address = |listener: TcpListener| listener.local_addr().map(|address| address.to_string());
        let mut peer_addresses = listeners.into_iter().map(address).collect::<Result<Vec<_>, _>>()?;
        let mut etcd = Etcd { members: Vec::new(), client_addresses: peer_addresses.split_off(3) };
        let named =
            peer_addresses.iter().enumerate().map(|(name, address)| format!("{name}=http://{address}"));
        let cluster = named.collect::<Vec<_>>().join(",");
        for (name, (peer, client)) in peer_addresses.iter().zip(&etcd.client_addresses).enumerate() {
            let mut command = Command::new(program);
            command.args([
                format!("--name={name}"),
                format!("--initial-cluster={cluster}"),
                format!("--listen-peer-urls=http://{peer}"),
                format!("--initial-advertise-peer-urls=http://{peer}"),
                format!("--listen-client-urls=http://{client}"),
                format!("--advertise-client-urls=http://{client}"),
            ]);
            command.arg("--data-dir").arg(dir.join(name.to_string()));
            etcd.members.push(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
        }
        Ok(etcd)
    }

    pub(crate) fn process_ids(&self) -> Vec<u32> {
        self.members.iter().map(Child::id).collect()
    }

    /// Connects each client to the leader, and gives it a key of its own.
    pub(crate) async fn connect(&self, workload: Workload) -> Result<Vec<Connection>, Failure> {
        let leader = self.await_leader().await?;
        let mut clients = Vec::new();
        for key in 0..workload.clients {
            clients.push(Connection { sender: dial(leader).await?, key, variant: workload.variant });
        }
        Ok(clients)
    }

    async fn await_leader(&self) -> Result<&str, Failure> {
        let begun = Instant::now();
        while begun.elapsed() < START_TIMEOUT {
            for address in &self.client_addresses {
                if is_leader(address).await.unwrap_or(false) {
                    return Ok(address);
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Err("etcd has elected no leader".into())
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for member in &mut self.members {
            // An error means that the member has already exited.
            drop(member.kill());
            drop(member.wait());
        }
    }
}

async fn is_leader(address: &str) -> Result<bool, Failure> {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
    let mut metrics = String::new();
    stream.read_to_string(&mut metrics).await?;
    Ok(metrics.contains("\netcd_server_is_leader 1"))
}

async fn dial(address: &str) -> Result<SendRequest<Bytes>, Failure> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let (sender, connection) = h2::client::handshake(stream).await?;
    tokio::spawn(connection);
    Ok(sender)
}

pub(crate) struct Connection {
    sender: SendRequest<Bytes>,
    key: u64,
    variant: Variant,
}

/// Appends a protobuf field of type `bytes`.
fn put_field(message: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    message.push(number << 3 | 2);
    let mut length = bytes.len();
    while length >= 0x80 {
        message.push(length as u8 | 0x80);
        length >>= 7;
    }
    message.push(length as u8);
    message.extend(bytes);
}

impl Client for Connection {
    async fn execute(&mut self, command: &[u8]) -> Result<(), Failure> {
        let mut message = Vec::new();
        put_field(&mut message, 1, &self.key.to_be_bytes());
        let uri = if self.variant == Variant::LinearizableReads {
            "http://etcd/etcdserverpb.KV/Range"
        } else {
            put_field(&mut message, 2, command);
            "http://etcd/etcdserverpb.KV/Put"
        };
        let request = http::Request::post(uri).header("content-type", "application/grpc").body(())?;
        std::future::poll_fn(|context| self.sender.poll_ready(context)).await?;
        let (response, mut body) = self.sender.send_request(request, false)?;
        let is_compressed = [0];
        let length = u32::try_from(message.len())?.to_be_bytes();
        body.send_data([&is_compressed[..], &length, &message].concat().into(), true)?;
        let mut answer = response.await?.into_body();
        while let Some(chunk) = answer.data().await {
            answer.flow_control().release_capacity(chunk?.len())?;
        }
        match answer.trailers().await? {
            Some(trailers) if trailers.get("grpc-status").is_some_and(|status| status == "0") => Ok(()),
            trailers => Err(format!("etcd has refused a request: {trailers:?}").into()),
        }
    }
}
