//! The command line.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::PathBuf;

use seawall::{Compression, Options};

use crate::Fallible;
use crate::fault::Fault;

/// Of a node's log.
pub const SEGMENT: u64 = 4 << 20;

/// The help text of the example `name`.
pub fn usage(name: &str) -> String {
    format!(
        "usage:
  {name} [--data DIR] [--fault FAULT]
      the trial: four processes, load, kills, changes of members, comparison
        --data DIR      where the nodes keep their logs and states; kept afterwards (default: a temporary directory)
        --fault FAULT   a mistake that the trial must find: stale-reads or early-answers
  {name} --id N --listen ADDR --peers 1=ADDR,2=ADDR,... --data DIR [--members 1,2,3] [--standby DIR] [--compress] [--fault FAULT]
      one node
        --peers         where every node is that is a member or may become one
        --members       the first members, the same on each of them; without it, the node waits until it is added
        --standby       a directory on another disk, where the log goes on when its own disk hangs or fails
        --compress      the log compresses what it writes on a fast disk, too"
    )
}

/// The requested command.
pub enum Command {
    Help,
    Trial(Trial),
    Node(NodeArgs),
}

/// The whole trial.
pub struct Trial {
    pub data: Option<PathBuf>,
    pub fault: Option<Fault>,
}

/// One node.
pub struct NodeArgs {
    pub id: u64,
    pub listen: SocketAddr,
    /// All nodes that are members or may become members, this one included.
    pub peers: BTreeMap<u64, SocketAddr>,
    pub data: PathBuf,
    /// The members that the groups begin with; empty for a node that joins them later.
    pub members: Vec<u64>,
    /// Where the log goes on when its disk hangs or fails.
    pub standby: Option<PathBuf>,
    /// The log always compresses what it writes.
    pub compress: bool,
    pub fault: Option<Fault>,
    /// Started by an orchestrator: the node ends when its standard input closes.
    pub managed: bool,
}

impl NodeArgs {
    /// How the node's log is stored.
    pub fn log_options(&self) -> Options {
        let mut options = Options::new().segment_size(SEGMENT);
        if let Some(standby) = &self.standby {
            options = options.standby(standby);
        }
        if self.compress {
            // Small blocks, too, become shorter by a sector.
            options = options.compression(Compression::Always).block_align(512);
        }
        options
    }
}

/// Reads the command line.
pub fn parse(name: &str, mut words: impl Iterator<Item = String>) -> Fallible<Command> {
    let usage = usage(name);
    let mut options: BTreeMap<String, String> = BTreeMap::new();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--help" | "-h" => return Ok(Command::Help),
            "--managed" | "--compress" => drop(options.insert(word, String::new())),
            "--data" | "--fault" | "--id" | "--listen" | "--peers" | "--members" | "--standby" => {
                let value = words.next().ok_or_else(|| format!("{word} needs a value\n{usage}"))?;
                options.insert(word, value);
            }
            _ => return Err(format!("unknown argument {word:?}\n{usage}").into()),
        }
    }
    let fault = options.get("--fault").map(|name| Fault::parse(name)).transpose()?;
    if !options.contains_key("--id") {
        return Ok(Command::Trial(Trial { data: options.remove("--data").map(PathBuf::from), fault }));
    }
    let need = |name: &str| options.get(name).ok_or_else(|| format!("a node needs {name}\n{usage}"));
    let members = options.get("--members").map(|ids| ids.split(',').map(str::parse).collect());
    Ok(Command::Node(NodeArgs {
        id: need("--id")?.parse()?,
        listen: address(need("--listen")?)?,
        peers: need("--peers")?.split(',').map(peer).collect::<Fallible<_>>()?,
        data: need("--data")?.into(),
        members: members.transpose()?.unwrap_or_default(),
        standby: options.get("--standby").map(PathBuf::from),
        compress: options.contains_key("--compress"),
        fault,
        managed: options.contains_key("--managed"),
    }))
}

/// Parses `ID=ADDR`.
pub fn peer(word: &str) -> Fallible<(u64, SocketAddr)> {
    let (id, at) = word.split_once('=').ok_or_else(|| format!("{word:?} is not ID=ADDR"))?;
    Ok((id.parse()?, address(at)?))
}

/// Resolves `HOST:PORT`.
pub fn address(word: &str) -> Fallible<SocketAddr> {
    Ok(word.to_socket_addrs()?.next().ok_or_else(|| format!("{word:?} is not an address"))?)
}
