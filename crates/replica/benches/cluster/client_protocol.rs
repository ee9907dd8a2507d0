//! The protocol between clients and a server. Each client has a connection of its own, sends one
//! command, and waits for a one-byte answer before it sends the next.

use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::Failure;

pub(crate) const COMMAND_BYTES: usize = 256;

/// Answers each command when `execute` has completed it.
pub(crate) async fn serve<F: Future<Output = Result<(), Failure>> + Send>(
    listener: TcpListener,
    execute: impl Fn(Vec<u8>) -> F + Clone + Send + 'static,
) -> Result<(), Failure> {
    loop {
        let (stream, _) = listener.accept().await?;
        let execute = execute.clone();
        stream.set_nodelay(true)?;
        tokio::spawn(async move {
            // The buffer is larger than a command, so that a short read shows that the socket is
            // empty, which saves a system call.
            let mut stream = BufReader::with_capacity(1024, stream);
            let mut command = [0; COMMAND_BYTES];
            while stream.read_exact(&mut command).await.is_ok() {
                execute(command.to_vec()).await.inspect_err(|e| eprintln!("a command failed: {e}"))?;
                stream.write_all(&[1]).await?;
            }
            Ok::<_, Failure>(())
        });
    }
}

/// Runs clients for `span`. Returns the number of answers, and the time that they took.
pub(crate) async fn load(address: &str, clients: u64, span: Duration) -> Result<(f64, Duration), Failure> {
    let mut streams = Vec::new();
    for _ in 0..clients {
        streams.push(TcpStream::connect(address).await?);
    }
    let begun = Instant::now();
    let mut running = JoinSet::new();
    for (stream, mut random) in streams.into_iter().zip(1_u64..) {
        stream.set_nodelay(true)?;
        running.spawn(async move {
            let mut stream = BufReader::with_capacity(16, stream);
            let mut command = [0; COMMAND_BYTES];
            let mut answers = 0.0;
            while begun.elapsed() < span {
                // Random bytes, so that the log gains nothing from compression.
                for word in command.chunks_exact_mut(4) {
                    random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                    word.copy_from_slice(&random.to_le_bytes()[4..]);
                }
                stream.write_all(&command).await?;
                stream.read_u8().await?;
                answers += 1.0;
            }
            Ok::<_, Failure>(answers)
        });
    }
    let mut answers = 0.0;
    while let Some(client) = running.join_next().await {
        answers += client??;
    }
    Ok((answers, begun.elapsed()))
}
