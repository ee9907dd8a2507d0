//! The first words on a connection: who calls whom, and for what. Whoever is called refuses with a sentence that says what is wrong.
//!
//! ```text
//!   "seawall" | version: u8 | purpose: u8 | from: u64 | to: u64 | run: u64  ──>
//!                                                     <──  0, or 1 | the reason
//! ```

use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::time::timeout;

use super::frame::{next_frame, put_frame};
use super::router::Network;
use crate::transport::{Connection, Stream};

/// For connecting and handshake.
pub(super) const WITHIN: Duration = Duration::from_secs(3);

const MAGIC: [u8; 8] = *b"seawall\x01";
const LONGEST: u32 = 4096;
/// Earlier runs of a member that are remembered.
const RUNS: usize = 16;

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Messages = 1,
    /// One snapshot.
    Snapshot = 2,
}

/// Connects to a member.
pub(super) async fn connect(network: &Network, to: u64, purpose: Purpose) -> Result<Connection, String> {
    let address = network.address(to).ok_or_else(|| format!("no address of member {to} is known"))?;
    let connecting = async {
        let mut stream = network.transport.open(&address).await.map_err(|e| e.to_string())?;
        greet(network, to, purpose, &mut stream).await?;
        Ok(stream)
    };
    let late = || Err(format!("no connection within {} s", WITHIN.as_secs()));
    let connected: Result<_, String> = timeout(WITHIN, connecting).await.unwrap_or_else(|_| late());
    connected.map_err(|why| format!("{address}: {why}"))
}

async fn greet(network: &Network, to: u64, purpose: Purpose, stream: &mut Connection) -> Result<(), String> {
    let mut hello = MAGIC.to_vec();
    hello.push(purpose as u8);
    for number in [network.id, to, network.run] {
        hello.extend_from_slice(&number.to_le_bytes());
    }
    say(stream, &hello).await?;
    let mut answer = Vec::new();
    match next_frame(stream, LONGEST, &mut answer).await {
        Ok(true) => match answer.split_first() {
            Some((0, _)) => Ok(()),
            Some((_, why)) => Err(String::from_utf8_lossy(why).into_owned()),
            None => Err("whoever listens there is no member".to_owned()),
        },
        Ok(false) => Err("whoever listens there has hung up".to_owned()),
        Err(e) => Err(e.to_string()),
    }
}

/// Sends one frame.
pub(super) async fn say(stream: &mut (impl Stream + ?Sized), body: &[u8]) -> Result<(), String> {
    let mut frame = Vec::new();
    put_frame(&mut frame, body).map_err(|e| e.to_string())?;
    stream.write_all(&frame).await.map_err(|e| e.to_string())?;
    stream.flush().await.map_err(|e| e.to_string())
}

/// Answers a handshake. Returns who calls, and for what; an error was told to the caller, too.
pub(super) async fn welcome(network: &Network, stream: &mut impl Stream) -> Result<(u64, Purpose), String> {
    let mut hello = Vec::new();
    let read = next_frame(stream, LONGEST, &mut hello).await.map_err(|e| e.to_string())?;
    let Some(hello) = Hello::read(&hello).filter(|_| read) else {
        return Err("somebody connected who is no member, or has another version".to_owned());
    };
    match hello.check(network) {
        Ok(()) => {
            say(stream, &[0]).await?;
            Ok((hello.from, hello.purpose))
        }
        Err(why) => {
            say(stream, &[&[1], why.as_bytes()].concat()).await?;
            Err(why)
        }
    }
}

struct Hello {
    purpose: Purpose,
    from: u64,
    to: u64,
    run: u64,
}

impl Hello {
    fn read(bytes: &[u8]) -> Option<Hello> {
        let ([magic @ .., purpose], rest) = bytes.split_first_chunk::<9>()?;
        let (from, rest) = rest.split_first_chunk()?;
        let (to, rest) = rest.split_first_chunk()?;
        let run = rest.try_into().ok()?;
        let purpose = match purpose {
            1 => Purpose::Messages,
            2 => Purpose::Snapshot,
            _ => return None,
        };
        let [from, to, run] = [*from, *to, run].map(u64::from_le_bytes);
        (*magic == MAGIC).then_some(Hello { purpose, from, to, run })
    }

    fn check(&self, network: &Network) -> Result<(), String> {
        let (Hello { from, to, run, .. }, id) = (self, network.id);
        if *to != id {
            return Err(format!(
                "this is member {id}, not member {to}: check the addresses of member {from}"
            ));
        }
        if *from == id {
            return Err(format!("two processes are member {id}: give each an id of its own"));
        }
        if network.address(*from).is_none() {
            return Err(format!("member {id} has no address of member {from}: give it one"));
        }
        let mut runs = network.runs.lock();
        let runs = runs.entry(*from).or_default();
        match runs.iter().position(|known| known == run) {
            None => {
                runs.push(*run);
                let too_many = runs.len().saturating_sub(RUNS);
                runs.drain(..too_many);
                Ok(())
            }
            Some(last) if last + 1 == runs.len() => Ok(()),
            // A process that was started again does not come back in its earlier run.
            Some(_) => Err(format!("two processes are member {from}: give each an id of its own")),
        }
    }
}
