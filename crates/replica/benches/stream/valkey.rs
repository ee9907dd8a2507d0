//! A primary and two replicas of Valkey or Redis 7.2, which sync each write, and a minimal client.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use seawall_test_support::ports::free_address;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufStream};
use tokio::net::TcpStream;

use crate::rates::{Broker, Connection};
use crate::{BATCH, Failure, MESSAGE};

pub(crate) struct Valkey {
    servers: Vec<Child>,
    primary: SocketAddr,
    dir: tempfile::TempDir,
}

pub(crate) struct ValkeyConnection {
    socket: BufStream<TcpStream>,
    last_id: Vec<u8>,
}

impl Valkey {
    pub(crate) async fn start(program: &Path) -> Result<Valkey, Failure> {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        let mut valkey = Valkey { servers: Vec::new(), primary: free_address().parse()?, dir };
        for address in [valkey.primary, free_address().parse()?, free_address().parse()?] {
            let port = address.port().to_string();
            let dir = valkey.dir.path().join(&port);
            std::fs::create_dir(&dir)?;
            let mut command = Command::new(program);
            command.args([
                "--bind",
                "127.0.0.1",
                "--port",
                &port,
                "--save",
                "",
                "--repl-diskless-sync-delay",
                "0",
            ]);
            // A rewrite of the file would only slow it down.
            command.args([
                "--appendonly",
                "yes",
                "--appendfsync",
                "always",
                "--auto-aof-rewrite-percentage",
                "0",
            ]);
            if address != valkey.primary {
                command.args(["--replicaof", "127.0.0.1", &valkey.primary.port().to_string()]);
            }
            valkey.servers.push(command.current_dir(dir).stdout(Stdio::null()).spawn()?);
        }
        tokio::time::sleep(Duration::from_secs(3)).await;
        let mut connection = valkey.connect().await?;
        connection.send(&[b"SET", b"ready", b"yes"]).await?;
        connection.send(&[b"WAITAOF", b"1", b"2", b"30000"]).await?;
        let mut replies = Vec::new();
        connection.receive(2, |text| replies.push(text.to_vec())).await?;
        if replies.last().is_none_or(|replicas| replicas != b"2") {
            return Err("Valkey's replicas have not connected".into());
        }
        Ok(valkey)
    }
}

impl Drop for Valkey {
    fn drop(&mut self) {
        for server in &mut self.servers {
            drop(server.kill().and_then(|()| server.wait()));
        }
    }
}

impl Broker for Valkey {
    type Connection = ValkeyConnection;

    async fn connect(&self) -> Result<ValkeyConnection, Failure> {
        let socket = TcpStream::connect(self.primary).await?;
        socket.set_nodelay(true)?;
        let socket = BufStream::with_capacity(64 << 10, 64 << 10, socket);
        Ok(ValkeyConnection { socket, last_id: b"0-0".to_vec() })
    }

    async fn clear(&self) -> Result<(), Failure> {
        let mut connection = self.connect().await?;
        connection.send(&[b"DEL", b"stream"]).await?;
        connection.receive(1, |_| {}).await
    }
}

impl ValkeyConnection {
    async fn send(&mut self, words: &[&[u8]]) -> Result<(), Failure> {
        self.socket.write_all(format!("*{}\r\n", words.len()).as_bytes()).await?;
        for word in words {
            for part in [format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"] {
                self.socket.write_all(part).await?;
            }
        }
        Ok(())
    }

    /// Reads this many replies, and passes on each of their strings and numbers.
    async fn receive(&mut self, mut values: i64, mut take: impl FnMut(&[u8])) -> Result<(), Failure> {
        self.socket.flush().await?;
        let mut line = String::new();
        let mut bytes = Vec::new();
        while values > 0 {
            values -= 1;
            line.clear();
            self.socket.read_line(&mut line).await?;
            match line.trim_end().split_at_checked(1) {
                Some(("*", count)) => values += count.parse::<i64>()?.max(0),
                Some(("+" | ":", text)) => take(text.as_bytes()),
                Some(("$", length)) => {
                    let length: usize = length.parse()?;
                    bytes.resize(length + 2, 0);
                    self.socket.read_exact(&mut bytes).await?;
                    take(&bytes[..length]);
                }
                _ => return Err(format!("Valkey has answered {line:?}").into()),
            }
        }
        Ok(())
    }
}

impl Connection for ValkeyConnection {
    async fn produce(&mut self) -> Result<(), Failure> {
        for message in BATCH {
            self.send(&[b"XADD", b"stream", b"*", b"m", message]).await?;
        }
        // A replica answers the first request before its sync, and reports that a second later.
        self.send(&[b"WAIT", b"1", b"0"]).await?;
        self.send(&[b"WAITAOF", b"1", b"1", b"0"]).await?;
        self.receive(BATCH.len() as i64 + 2, |_| {}).await
    }

    async fn consume(&mut self) -> Result<u64, Failure> {
        let after = [b"(", &self.last_id[..]].concat();
        self.send(&[b"XRANGE", b"stream", &after, b"+", b"COUNT", b"1024"]).await?;
        let mut last_id = self.last_id.clone();
        let mut bytes = 0;
        let take = |text: &[u8]| match text {
            b"m" => {}
            message if message.len() == MESSAGE.len() => bytes += message.len() as u64,
            id => id.clone_into(&mut last_id),
        };
        self.receive(1, take).await?;
        self.last_id = last_id;
        Ok(bytes)
    }
}
