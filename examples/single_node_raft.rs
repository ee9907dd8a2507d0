//! A Raft group of one member, with a state machine: propose, apply, snapshot, compact, restart.
//!
//! `cargo run --release --example single_node_raft`

use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::time::Duration;

use raft::eraftpb::ConfState;
use seawall::raft::{Apply, Node, NodeConfig, RaftOptions};

const GROUP: u64 = 7;

/// The state machine: words and their counts. It is in memory, so after a restart the node hands
/// out the snapshot and the later entries again.
#[derive(Default, Debug, PartialEq, Eq)]
struct Words(BTreeMap<String, u64>);

impl Words {
    fn apply(&mut self, command: &[u8]) {
        *self.0.entry(String::from_utf8_lossy(command).into_owned()).or_default() += 1;
    }

    fn save(&self) -> Vec<u8> {
        self.0.iter().map(|(word, count)| format!("{count} {word}\n")).collect::<String>().into_bytes()
    }

    fn load(data: &[u8]) -> Words {
        let text = String::from_utf8_lossy(data);
        let pair = |line: &str| line.split_once(' ').and_then(|(n, w)| Some((w.to_owned(), n.parse().ok()?)));
        Words(text.lines().filter_map(pair).collect())
    }
}

struct Server {
    node: Node,
    words: Words,
    applied: u64,
}

impl Server {
    /// The operator declares the first start by passing the initial members.
    fn start(dir: &Path, initial_members: Option<ConfState>) -> Result<Server, Box<dyn Error>> {
        let storage = RaftOptions::new().open_group(dir, GROUP, initial_members)?;
        let mut node = Node::new(NodeConfig::new(1), storage)?;
        node.campaign()?;
        Ok(Server { node, words: Words::default(), applied: 0 })
    }

    /// One iteration of the event loop. A server with peers would also send `out.messages`, pass
    /// incoming messages to `Node::step`, and call `Node::tick` about every 100 ms.
    fn turn(&mut self) -> Result<(), Box<dyn Error>> {
        let out = self.node.wait_durable()?;
        for apply in out.apply {
            if let Apply::Snapshot(snapshot) = &apply {
                self.words = Words::load(&snapshot.data()?);
            }
            apply.commands().for_each(|entry| self.words.apply(&entry.data));
            self.applied = apply.last().0;
            self.node.report_applied(self.applied)?;
        }
        Ok(())
    }

    fn count(&mut self, word: &str) -> Result<(), Box<dyn Error>> {
        while !self.node.is_leader() {
            self.turn()?;
        }
        let proposal = self.node.propose(word.as_bytes().to_vec(), Duration::from_secs(5))?;
        while proposal.outcome().is_none() {
            self.turn()?;
        }
        proposal.wait()?; // fails if the entry will never be applied
        Ok(())
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let mut server = Server::start(dir.path(), Some(ConfState::from((vec![1], vec![]))))?;
    let text = "the sea the wall the log and the sea";
    for word in text.split(' ') {
        server.count(word)?;
    }
    println!("{:?}", server.words);

    // The snapshot covers all applied entries, so they can be compacted.
    server.node.save_snapshot(server.applied, server.words.save())?;
    server.node.compact(server.applied)?;
    server.count("afterwards")?;
    println!("applied up to {}, the snapshot and later entries are kept", server.applied);

    let before = server.words;
    drop(server.node);
    let mut server = Server::start(dir.path(), None)?;
    while server.words != before {
        server.turn()?;
    }
    println!("after a restart: the same {} words", server.words.0.len());
    assert_eq!(server.words.0.get("the"), Some(&4));
    Ok(())
}
