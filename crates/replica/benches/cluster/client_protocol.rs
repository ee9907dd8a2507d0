//! The protocol between clients and a server. Each client has a connection of its own, and first
//! names its group. It then sends one command, and waits for a one-byte answer before the next.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::Failure;
use crate::load::Client;

/// Answers each command when `execute` has completed it in the client's group.
pub(crate) async fn serve<F: Future<Output = Result<(), Failure>> + Send>(
    listener: TcpListener,
    command_bytes: usize,
    execute: impl Fn(u64, Vec<u8>) -> F + Clone + Send + 'static,
) -> Result<(), Failure> {
    loop {
        let (stream, _) = listener.accept().await?;
        let execute = execute.clone();
        stream.set_nodelay(true)?;
        tokio::spawn(async move {
            // The buffer is larger than a command, so that a short read shows that the socket is
            // empty, which saves a system call.
            let mut stream = BufReader::with_capacity(2 * command_bytes, stream);
            let group = stream.read_u64().await?;
            stream.write_all(&[1]).await?;
            let mut command = vec![0; command_bytes];
            while stream.read_exact(&mut command).await.is_ok() {
                execute(group, command.clone()).await.inspect_err(|e| eprintln!("a command failed: {e}"))?;
                stream.write_all(&[1]).await?;
            }
            Ok::<_, Failure>(())
        });
    }
}

pub(crate) struct Connection(BufReader<TcpStream>);

impl Connection {
    pub(crate) async fn open(address: &str, group: u64) -> Result<Connection, Failure> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let mut connection = Connection(BufReader::with_capacity(16, stream));
        connection.execute(&group.to_be_bytes()).await?;
        Ok(connection)
    }
}

impl Client for Connection {
    async fn execute(&mut self, command: &[u8]) -> Result<(), Failure> {
        self.0.write_all(command).await?;
        self.0.read_u8().await?;
        Ok(())
    }
}
