//! The floor: the same network and disk traffic as a replicated group, without Raft or a log.
//!
//! The first server sends each batch of commands to the other two. All three write it to a
//! zero-filled file and sync it. The first answers when it and one other have done so. For reads
//! they write nothing. The floor knows no groups.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::sync::mpsc;

use tokio::sync::oneshot;

use crate::server_process::{answer_questions, exchange_addresses};
use crate::workload::{Variant, Workload};
use crate::{Failure, arguments, client_protocol};

const FILE_BYTES: usize = 16 << 20;

type Request = (Vec<u8>, oneshot::Sender<()>);

/// A zero-filled file that is overwritten again and again.
struct Ring {
    file: File,
    offset: usize,
    /// Reads need only the round trip.
    is_unused: bool,
}

impl Ring {
    fn create(dir: &Path, workload: Workload) -> io::Result<Ring> {
        std::fs::create_dir_all(dir)?;
        let mut file = File::create(dir.join("ring"))?;
        // Page by page, because the OS may cache a larger write in larger units, and would then
        // write a whole unit for each sync.
        (0..FILE_BYTES / 4096).try_for_each(|_| file.write_all(&[0; 4096]))?;
        file.sync_all()?;
        Ok(Ring { file, offset: FILE_BYTES, is_unused: workload.variant == Variant::LinearizableReads })
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.is_unused {
            return Ok(());
        }
        if self.offset + bytes.len() > FILE_BYTES {
            self.file.rewind()?;
            self.offset = 0;
        }
        self.offset += bytes.len();
        self.file.write_all(bytes)?;
        self.file.sync_data()
    }
}

#[tokio::main]
pub(crate) async fn serve() -> Result<(), Failure> {
    let workload = Workload::of_this_server()?;
    let ring = Ring::create(Path::new(&arguments::text("--dir").ok_or("--dir is missing")?), workload)?;
    let clients = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    // Acknowledgements are datagrams, so that the first server waits for both peers in one call.
    let batches = TcpListener::bind("127.0.0.1:0")?;
    let acks = UdpSocket::bind("127.0.0.1:0")?;
    let is_first = arguments::number("--id", 1)? == 1;
    let own = if is_first { acks.local_addr()? } else { batches.local_addr()? };
    let addresses = exchange_addresses(&own.to_string(), &clients.local_addr()?.to_string())?;
    answer_questions(String::new);
    let (first, others) = addresses.split_first().ok_or("no addresses")?;
    if !is_first {
        acks.connect(first)?;
        return Ok(follow(ring, batches.accept()?.0, &acks)?);
    }
    let followers = others.iter().map(TcpStream::connect).collect::<io::Result<Vec<_>>>()?;
    let (requests, queue) = mpsc::channel();
    std::thread::spawn(move || lead(ring, followers, &acks, &queue).inspect_err(|e| eprintln!("floor: {e}")));
    client_protocol::serve(clients, workload.command_bytes(), move |_, command| {
        let (reply, answer) = oneshot::channel();
        let is_queued = requests.send((command, reply)).is_ok();
        async move { if is_queued { Ok(answer.await?) } else { Err("the floor has stopped".into()) } }
    })
    .await
}

fn lead(
    mut ring: Ring,
    mut followers: Vec<TcpStream>,
    acks: &UdpSocket,
    queue: &mpsc::Receiver<Request>,
) -> io::Result<()> {
    followers.iter().try_for_each(|follower| follower.set_nodelay(true))?;
    let mut sent = 0;
    let mut acknowledged = 0;
    while let Ok(first) = queue.recv() {
        let (commands, replies): (Vec<_>, Vec<_>) = [first].into_iter().chain(queue.try_iter()).unzip();
        let batch = commands.concat();
        sent += batch.len() as u64;
        followers.iter_mut().try_for_each(|follower| follower.write_all(&batch))?;
        ring.append(&batch)?;
        while acknowledged < sent {
            let mut ack = [0; 8];
            acks.recv(&mut ack)?;
            acknowledged = acknowledged.max(u64::from_le_bytes(ack));
        }
        // A client may be gone.
        replies.into_iter().for_each(|reply| _ = reply.send(()));
    }
    Ok(())
}

fn follow(mut ring: Ring, mut batches: TcpStream, acks: &UdpSocket) -> io::Result<()> {
    let mut buffer = vec![0; 1 << 20];
    let mut durable = 0;
    while let length @ 1.. = batches.read(&mut buffer)? {
        ring.append(&buffer[..length])?;
        durable += length as u64;
        // Fails once the first server is gone, which the next read shows.
        drop(acks.send(&durable.to_le_bytes()));
    }
    Ok(())
}
