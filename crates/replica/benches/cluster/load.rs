//! Runs clients that each wait for an answer before they send their next command.

use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::Failure;

pub(crate) trait Client: Send + 'static {
    fn execute(&mut self, command: &[u8]) -> impl Future<Output = Result<(), Failure>> + Send;
}

pub(crate) struct Measured {
    pub(crate) answers: f64,
    pub(crate) time: Duration,
    pub(crate) p99: Duration,
}

pub(crate) async fn run(
    clients: Vec<impl Client>,
    command_bytes: usize,
    span: Duration,
) -> Result<Measured, Failure> {
    let begun = Instant::now();
    let mut running = JoinSet::new();
    for (mut client, mut random) in clients.into_iter().zip(1_u64..) {
        running.spawn(async move {
            let mut command = vec![0; command_bytes];
            let mut latencies = Vec::new();
            while begun.elapsed() < span {
                // Random bytes, so that the log gains nothing from compression.
                for word in command.as_chunks_mut::<4>().0 {
                    random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                    word.copy_from_slice(&random.to_le_bytes()[4..]);
                }
                let sent = Instant::now();
                client.execute(&command).await?;
                latencies.push(sent.elapsed());
            }
            Ok::<_, Failure>(latencies)
        });
    }
    let mut latencies = Vec::new();
    while let Some(client) = running.join_next().await {
        latencies.extend(client??);
    }
    let time = begun.elapsed();
    latencies.sort_unstable();
    let p99 = *latencies.get(latencies.len() * 99 / 100).ok_or("no command was answered")?;
    Ok(Measured { answers: latencies.len() as f64, time, p99 })
}
