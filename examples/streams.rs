//! A small broker in one log: named topics, three acknowledgement levels, durable consumer
//! positions, lookup by time, retention, and an archive for point-in-time recovery.
//!
//! Run it twice to see it resume: `cargo run --example streams -- /tmp/broker`.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use seawall::groups::GroupOptions;
use seawall::streams::{Keep, Message, Stream, Streams};
use seawall::{Flush, Options};
use seawall_archive::{Archiver, Directory, Moment, restore};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// The acknowledgement that a producer waits for.
#[derive(Clone, Copy, Debug)]
enum Acks {
    /// Nothing.
    None,
    /// The write: the record survives a process crash, and is synced within 100 ms.
    One,
    /// The sync: the record survives a power failure.
    All,
}

/// The name under which the consumer's position is stored.
const CONSUMER: &str = "billing";

struct Broker {
    streams: Streams,
}

impl Broker {
    fn open(dir: PathBuf) -> Result<Broker> {
        let options = Options::new().segment_size(4 << 20).sync_every(Duration::from_millis(100));
        let streams = Streams::of(GroupOptions::new().wal(options).open(dir)?)?;
        Ok(Broker { streams })
    }

    /// Appends a producer's batch as one record; returns the offset of its first message.
    fn produce(&self, topic: &str, key: u64, messages: &[String], acks: Acks) -> Result<u64> {
        let partition = self.streams.stream(&format!("{topic}/{}", key % 4))?;
        let payload = messages.join("\n");
        let count = messages.len() as u64;
        let offsets = match acks {
            Acks::None => partition.submit(payload, count, Flush::Now)?.0,
            Acks::One => partition.write(payload, count)?.0,
            Acks::All => {
                let (offsets, ticket) = partition.submit(payload, count, Flush::ByCaller)?;
                ticket.wait()?; // group commit, across all topics
                offsets
            }
        };
        Ok(offsets.start)
    }

    fn partitions(&self, topic: &str) -> Vec<Stream> {
        let is_of = |name: &str| name.rsplit_once('/').is_some_and(|(of, _)| of == topic);
        self.streams.all().into_iter().filter(|stream| is_of(stream.name())).collect()
    }

    /// The consumer's next messages. It calls [`Broker::commit`] when it has processed them.
    fn consume(&self, partition: &Stream) -> Result<Vec<Message>> {
        let next = partition.position(CONSUMER)?.unwrap_or(partition.offsets()?.start);
        Ok(partition.read(next, 64 << 10)?)
    }

    /// Durably moves the consumer past this message.
    fn commit(&self, partition: &Stream, message: &Message) -> Result<()> {
        let mut batch = self.streams.batch();
        batch.set_position(partition, CONSUMER, message.offsets.end);
        self.streams.commit(&batch)?;
        Ok(())
    }
}

fn main() -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let dir = std::env::args().nth(1).map_or_else(|| temporary.path().join("log"), PathBuf::from);
    let broker = Broker::open(dir.clone())?;
    for stream in broker.streams.all() {
        println!("{}: offsets {:?}", stream.name(), stream.offsets()?);
    }

    // In production this would be a bucket in another region.
    let archive = Arc::new(Directory::open(dir.with_extension("archive"))?);
    let archiver = Archiver::new(broker.streams.log().wal(), archive.clone()).every(Duration::from_secs(1));

    let began = SystemTime::now();
    for acks in [Acks::None, Acks::One, Acks::All] {
        let begun = Instant::now();
        let broker = &broker;
        thread::scope(|scope| {
            let produce = |producer: u64| {
                (0..500).try_for_each(|n| {
                    let messages: Vec<String> = (0..10).map(|m| format!("{producer}: {n}.{m}")).collect();
                    broker.produce("orders", n, &messages, acks).map(drop)
                })
            };
            let producers: Vec<_> = (0..4).map(|producer| scope.spawn(move || produce(producer))).collect();
            producers.into_iter().try_for_each(|p| p.join().map_err(|_| "a producer panicked")?)
        })?;
        let syncs = broker.streams.log().wal().stats().syncs;
        println!(
            "20000 messages with acks {acks:?} in {:.2} s; {syncs} syncs so far",
            begun.elapsed().as_secs_f64()
        );
    }

    let mut consumed = 0;
    for partition in broker.partitions("orders") {
        // Reads return only durable messages, so wait for the newest.
        let end = partition.offsets()?.end;
        partition.wait_for(end - 1)?;
        while let Some(last) = broker.consume(&partition)?.last() {
            broker.commit(&partition, last)?;
            consumed = consumed.max(last.offsets.end);
        }
        let since = partition.find_time(began)?.ok_or("nothing since the beginning")?;
        println!("{}: {} messages of this run, from offset {since}", partition.name(), end - since);
    }
    println!("the longest partition was consumed up to {consumed}");

    let trimmed = broker.streams.trim(|_| Keep::all().for_at_most(Duration::from_hours(1)).about(1 << 20))?;
    println!("{} records dropped, {} bytes freed", trimmed.records, trimmed.purge.bytes_freed);
    archiver.stop()?;
    let before = broker.partitions("orders").len();
    broker.streams.log().close()?;

    let copy = tempfile::tempdir()?;
    restore(&*archive, copy.path(), Moment::Latest)?;
    let restored = Broker::open(copy.path().to_owned())?;
    println!("{} of {before} partitions came back from the archive", restored.partitions("orders").len());
    Ok(())
}
