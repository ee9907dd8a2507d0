//! A client that follows redirects to the leader and retries until it gets an answer.

use std::collections::BTreeMap;
use std::io::{BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use crate::Fallible;
use crate::report::NodeReport;
use crate::wire::Frame;

const CONNECT_WITHIN: Duration = Duration::from_millis(300);
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(15);

/// Connections to the nodes, opened when needed.
pub struct Client {
    nodes: BTreeMap<u64, SocketAddr>,
    links: BTreeMap<u64, BufReader<TcpStream>>,
}

impl Client {
    pub fn new(nodes: &BTreeMap<u64, SocketAddr>) -> Self {
        Client { nodes: nodes.clone(), links: BTreeMap::new() }
    }

    fn link(&mut self, node: u64) -> Fallible<&mut BufReader<TcpStream>> {
        if !self.links.contains_key(&node) {
            let address = self.nodes.get(&node).ok_or_else(|| format!("there is no node {node}"))?;
            let stream = TcpStream::connect_timeout(address, CONNECT_WITHIN)?;
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(ANSWER_WITHIN))?;
            stream.set_write_timeout(Some(ANSWER_WITHIN))?;
            self.links.insert(node, BufReader::new(stream));
        }
        Ok(self.links.get_mut(&node).ok_or("no connection")?)
    }

    /// Sends a request to this node, and returns its first answer.
    pub fn ask(&mut self, node: u64, request: &Frame) -> Fallible<Frame> {
        let answer = self.link(node).and_then(|link| {
            request.write(link.get_mut())?;
            link.get_mut().flush()?;
            Frame::read(link)?.ok_or_else(|| "the node hung up".into())
        });
        if answer.is_err() {
            // Drop the connection, or a late reply would be taken for the next request's.
            self.links.remove(&node);
        }
        answer
    }

    fn next(&self, after: u64) -> u64 {
        let later = self.nodes.range(after + 1..).next();
        later.or_else(|| self.nodes.first_key_value()).map_or(after, |(id, _)| *id)
    }

    /// Stores a value, starting at any node. Returns when it is acknowledged.
    pub fn put(&mut self, at: u64, key: &str, value: &[u8], within: Duration) -> Fallible<()> {
        let request = Frame::Put { key: key.to_owned(), value: value.to_vec() };
        let done = self.repeat(at, &request, within);
        done.map_err(|e| format!("{key:?} was not acknowledged within {within:?}; last: {e}").into())
    }

    /// Sends an admin command to a group's leader and waits until it has taken effect.
    pub fn order(&mut self, group: u64, words: &str, within: Duration) -> Fallible<()> {
        let done = self.repeat(self.next(0), &Frame::Order { group, words: words.to_owned() }, within);
        done.map_err(|e| {
            format!("group {group}: {words:?} was not carried out within {within:?}; last: {e}").into()
        })
    }

    /// Retries an idempotent request on one node after another until it succeeds or times out.
    fn repeat(&mut self, at: u64, request: &Frame, within: Duration) -> Fallible<()> {
        let begun = Instant::now();
        let mut node = at;
        let mut last = String::new();
        while begun.elapsed() < within {
            match self.ask(node, request) {
                Ok(Frame::Done) => return Ok(()),
                Ok(Frame::GoTo { leader }) if leader != 0 && leader != node => {
                    node = leader;
                    continue;
                }
                Ok(Frame::GoTo { .. }) => last = format!("node {node} does not know a leader"),
                Ok(Frame::Again { why }) => last = format!("node {node}: {why}"),
                Ok(_) => return Err(format!("node {node} sent an unexpected response").into()),
                Err(e) => last = format!("node {node}: {e}"),
            }
            node = self.next(node);
            thread::sleep(PAUSE);
        }
        Err(last.into())
    }

    /// Reads a key at `node`. The result reflects every write acknowledged before the call.
    pub fn get(&mut self, node: u64, key: &str) -> Fallible<Option<Vec<u8>>> {
        match self.ask(node, &Frame::Get { key: key.to_owned() })? {
            Frame::Value { value } => Ok(Some(value)),
            Frame::Nothing => Ok(None),
            _ => Err(format!("node {node} gave no answer to a get").into()),
        }
    }

    /// Fetches a node's status report.
    pub fn status(&mut self, node: u64) -> Fallible<NodeReport> {
        match self.ask(node, &Frame::Status)? {
            Frame::Text { text } => NodeReport::parse(&text),
            _ => Err(format!("node {node} gave no status").into()),
        }
    }

    /// Fetches the full contents of a node's local state machines.
    pub fn dump(&mut self, node: u64) -> Fallible<BTreeMap<String, Vec<u8>>> {
        let mut all = BTreeMap::new();
        let mut frame = self.ask(node, &Frame::Dump)?;
        loop {
            match frame {
                Frame::Pair { key, value } => drop(all.insert(key, value)),
                Frame::End => return Ok(all),
                _ => return Err(format!("node {node} gave no dump").into()),
            }
            frame = Frame::read(self.link(node)?)?.ok_or("the node hung up")?;
        }
    }
}
