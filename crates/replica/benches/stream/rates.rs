//! The rates of producers and of a consumer over TCP, in interleaved rounds with Valkey's streams.

use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::stream_server::StreamServer;
use crate::valkey::Valkey;
use crate::{BATCH_BYTES, Failure, arguments};

/// A client's connection to a broker with three replicas.
pub(crate) trait Connection: Send + 'static {
    /// Appends [`crate::BATCH`], and returns when two replicas have synced it.
    fn produce(&mut self) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Reads the next mebibyte. Returns the bytes of its messages, which are 0 at the end.
    fn consume(&mut self) -> impl Future<Output = Result<u64, Failure>> + Send;
}

pub(crate) trait Broker {
    type Connection: Connection;

    async fn connect(&self) -> Result<Self::Connection, Failure>;

    /// Drops all messages.
    async fn clear(&self) -> Result<(), Failure>;
}

/// In MB/s.
#[derive(Clone, Copy)]
struct Rates {
    produced: f64,
    consumed: f64,
}

async fn round(broker: &impl Broker, producers: usize, time: Duration) -> Result<Rates, Failure> {
    broker.clear().await?;
    let mut tasks = JoinSet::new();
    let began = Instant::now();
    for _ in 0..producers {
        let mut connection = broker.connect().await?;
        tasks.spawn(async move {
            let mut bytes = 0;
            while began.elapsed() < time {
                connection.produce().await?;
                bytes += BATCH_BYTES;
            }
            Ok::<_, Failure>(bytes)
        });
    }
    let bytes = tasks.join_all().await.into_iter().sum::<Result<u64, _>>()?;
    let produced = bytes as f64 / began.elapsed().as_secs_f64() / 1e6;
    let mut connection = broker.connect().await?;
    let began = Instant::now();
    let mut read = 0;
    while let more @ 1.. = connection.consume().await? {
        read += more;
    }
    Ok(Rates { produced, consumed: read as f64 / began.elapsed().as_secs_f64() / 1e6 })
}

/// The median, with the lowest and the highest value.
fn spread(values: impl Iterator<Item = f64>) -> String {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let at = |at: usize| values.get(at).copied().unwrap_or(f64::NAN);
    format!("{:.2} ({:.2} to {:.2})", at(values.len() / 2), at(0), at(values.len().saturating_sub(1)))
}

fn print_row(name: &str, ours: &[Rates], theirs: &[Rates], rate: fn(&Rates) -> f64) {
    println!("{name}: Seawall {} MB/s", spread(ours.iter().map(rate)));
    if !theirs.is_empty() {
        let ratios = ours.iter().zip(theirs).map(|(ours, theirs)| rate(ours) / rate(theirs));
        println!("  Valkey {} MB/s, ratio {}", spread(theirs.iter().map(rate)), spread(ratios));
    }
}

pub(crate) async fn measure() -> Result<(), Failure> {
    let time = Duration::from_millis(arguments::number("--millis", 2000)?);
    let seawall = StreamServer::start().await?;
    let mut valkey = None;
    if let Some(program) = arguments::text("--valkey") {
        valkey = Some(Valkey::start(program.as_ref()).await?);
    }
    for producers in [1, 16] {
        let mut ours = Vec::new();
        let mut theirs = Vec::new();
        for _ in 0..arguments::number("--rounds", 5)? {
            ours.push(round(&seawall, producers, time).await?);
            if let Some(valkey) = &valkey {
                theirs.push(round(valkey, producers, time).await?);
            }
        }
        print_row(&format!("{producers} producing"), &ours, &theirs, |rates| rates.produced);
        print_row("one consuming that", &ours, &theirs, |rates| rates.consumed);
    }
    seawall.shut_down().await;
    Ok(())
}
