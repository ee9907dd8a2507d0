//! Command-line parsing.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use seawall_example_kv::Fallible;
use seawall_example_kv::args::{NodeArgs, address, peer};
use seawall_example_kv::fault::Fault;
use seawall_example_kv::replica::host_args::HostArgs;

pub(crate) const USAGE: &str = "\
usage:
  kv_cluster [--input DIR] [--data DIR] [--quick]
      run the crash test: three processes under load, with kills
        --input DIR     the files to store (default: the directory it is run in)
        --data DIR      where the nodes keep their logs; kept afterwards (default: a temporary directory)
        --quick         fewer files
  kv_cluster --id N --listen ADDR --peers 1=ADDR,2=ADDR,3=ADDR --data DIR [--members 1,2,3] [--init] [--snapshot-every N] [--fault FAULT]
      one node; use the same arguments on every node, except for --id, --listen, --data and --init
        --peers         the address of every current or future member
        --members       the initial members (default: all of --peers); any other node waits to be added
        --init          found the groups: only at the first start of the member with the lowest id
        --fault FAULT   inject a bug, to check that a test detects it: stale-reads or early-answers
  kv_cluster client ADDR,ADDR,... status | get KEY | put KEY VALUE | learner ID | voter ID | remove ID | lead ID
      a client; list the nodes in id order. The last four commands change the membership or the leader
        put             if VALUE is the name of a file, its content is stored";

/// The requested command.
pub(crate) enum Command {
    Help,
    Trial(Trial),
    Node {
        node: NodeArgs,
        host: HostArgs,
        /// The number of entries after which a group takes a snapshot and compacts its log.
        snapshot_every: u64,
    },
    Client(ClientArgs),
}

/// The arguments of the crash test.
pub(crate) struct Trial {
    pub(crate) input: PathBuf,
    pub(crate) data: Option<PathBuf>,
    pub(crate) quick: bool,
}

/// A client's request.
pub(crate) struct ClientArgs {
    pub(crate) nodes: Vec<SocketAddr>,
    pub(crate) words: Vec<String>,
}

/// Reads the command line.
pub(crate) fn parse(words: impl Iterator<Item = String>) -> Fallible<Command> {
    let mut words = words.peekable();
    if words.next_if(|word| word == "client").is_some() {
        let nodes = words.next().ok_or("client: nodes are missing")?;
        let nodes = nodes.split(',').map(address).collect::<Fallible<_>>()?;
        return Ok(Command::Client(ClientArgs { nodes, words: words.collect() }));
    }
    let (host, words) = HostArgs::extract(words)?;
    let mut words = words.into_iter();
    let mut options: BTreeMap<String, String> = BTreeMap::new();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--help" | "-h" => return Ok(Command::Help),
            "--quick" | "--managed" | "--init" => drop(options.insert(word, String::new())),
            "--input" | "--data" | "--id" | "--listen" | "--peers" | "--members" | "--snapshot-every"
            | "--fault" => {
                let value = words.next().ok_or_else(|| format!("{word} needs a value\n{USAGE}"))?;
                options.insert(word, value);
            }
            _ => return Err(format!("unknown argument {word:?}\n{USAGE}").into()),
        }
    }
    let fault = options.get("--fault").map(|name| Fault::parse(name)).transpose()?;
    if !options.contains_key("--id") {
        if fault.is_some() {
            return Err("--fault applies only to a node (--id): use `durable_kv --fault` or `torture` to see it detected".into());
        }
        return Ok(Command::Trial(Trial {
            input: options.remove("--input").map_or_else(|| PathBuf::from("."), PathBuf::from),
            data: options.remove("--data").map(PathBuf::from),
            quick: options.contains_key("--quick"),
        }));
    }
    let need = |name: &str| options.get(name).ok_or_else(|| format!("a node needs {name}\n{USAGE}"));
    let peers = need("--peers")?.split(',').map(peer).collect::<Fallible<BTreeMap<_, _>>>()?;
    let id = need("--id")?.parse()?;
    if !peers.contains_key(&id) {
        return Err(format!("--peers does not name node {id} itself").into());
    }
    let members = match options.get("--members") {
        Some(ids) => ids.split(',').map(str::parse).collect::<Result<_, _>>()?,
        None => peers.keys().copied().collect(),
    };
    let node = NodeArgs {
        id,
        listen: address(need("--listen")?)?,
        peers,
        members,
        init: options.contains_key("--init"),
        first_start: false,
        data: need("--data")?.into(),
        standby: None,
        compress: false,
        fault,
        managed: options.contains_key("--managed"),
    };
    let snapshot_every = options.get("--snapshot-every").map_or(Ok(1000), |n| n.parse())?;
    Ok(Command::Node { node, host, snapshot_every })
}
