//! Command-line parsing.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::PathBuf;

use seawall::{Compression, Options};

use crate::Fallible;
use crate::fault::Fault;

/// The segment size of a node's log.
pub const SEGMENT: u64 = 4 << 20;

/// The help text of the example `name`.
pub fn usage(name: &str) -> String {
    format!(
        "usage:
  {name} [--data DIR] [--fault FAULT]
      run the crash test: four processes under load, with kills and membership changes
        --data DIR      where the nodes keep their logs and states; kept afterwards (default: a temporary directory)
        --fault FAULT   inject a bug that the test must detect: stale-reads or early-answers
  {name} --id N --listen ADDR --peers 1=ADDR,2=ADDR,... --data DIR [--members 1,2,3] [--init] [--first-start] [--standby DIR] [--compress] [--fault FAULT]
      one node
        --peers         the address of every current or future member
        --members       the initial members, identical on each; without it, the node waits to be added
        --init          found the groups of `seawall-replica`: only at the first start of the member with the lowest id
        --first-start   create the log of an openraft node: only at the first start of each member
        --standby       a directory on another disk, for failover when the log's own disk stalls or fails
        --compress      always compress the log, even on a fast disk"
    )
}

/// The requested command.
pub enum Command {
    Help,
    Trial(Trial),
    Node(NodeArgs),
}

/// The arguments of the crash test.
pub struct Trial {
    pub data: Option<PathBuf>,
    pub fault: Option<Fault>,
}

/// The arguments of one node.
pub struct NodeArgs {
    pub id: u64,
    pub listen: SocketAddr,
    /// All nodes that are members or may become members, this one included.
    pub peers: BTreeMap<u64, SocketAddr>,
    pub data: PathBuf,
    /// The initial members of the groups; empty for a node that joins later.
    pub members: Vec<u64>,
    /// Whether this start founds the groups, on a node that is built on `seawall-replica`.
    pub init: bool,
    /// Whether a node that is built on openraft may create its log and groups.
    pub first_start: bool,
    /// The directory that the log fails over to when its disk stalls or fails.
    pub standby: Option<PathBuf>,
    /// The log always compresses what it writes.
    pub compress: bool,
    pub fault: Option<Fault>,
    /// Whether an orchestrator started the node. If so, it exits when its standard input closes.
    pub managed: bool,
}

impl NodeArgs {
    /// The options of the node's log.
    pub fn log_options(&self) -> Options {
        let mut options = Options::new().segment_size(SEGMENT);
        if let Some(standby) = &self.standby {
            options = options.standby(standby);
        }
        if self.compress {
            // With 512-byte alignment, compression can save a sector even on small blocks.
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
            "--managed" | "--compress" | "--init" | "--first-start" => {
                drop(options.insert(word, String::new()))
            }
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
        init: options.contains_key("--init"),
        first_start: options.contains_key("--first-start"),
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
