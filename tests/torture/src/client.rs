//! A client's connections to the nodes.

use std::collections::BTreeMap;
use std::io::BufReader;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::wire::{self, Answer, Request};

const CONNECT_WITHIN: Duration = Duration::from_millis(300);

pub(crate) struct Client {
    nodes: BTreeMap<u64, SocketAddr>,
    links: BTreeMap<u64, BufReader<TcpStream>>,
}

/// Why a request got no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoAnswer {
    /// The request was never sent.
    NotSent,
    /// It may have arrived, or may still arrive.
    Unknown,
}

impl Client {
    pub(crate) fn new(nodes: &BTreeMap<u64, SocketAddr>) -> Self {
        Client { nodes: nodes.clone(), links: BTreeMap::new() }
    }

    fn link(&mut self, node: u64) -> Option<&mut BufReader<TcpStream>> {
        if !self.links.contains_key(&node) {
            let stream = TcpStream::connect_timeout(self.nodes.get(&node)?, CONNECT_WITHIN).ok()?;
            stream.set_nodelay(true).ok()?;
            self.links.insert(node, BufReader::new(stream));
        }
        self.links.get_mut(&node)
    }

    /// Sends a request to this node, and returns its answer.
    pub(crate) fn ask(&mut self, node: u64, request: &Request, within: Duration) -> Result<Answer, NoAnswer> {
        let link = self.link(node).ok_or(NoAnswer::NotSent)?;
        let limits = link.get_ref().set_read_timeout(Some(within));
        let limits = limits.and_then(|()| link.get_ref().set_write_timeout(Some(within)));
        let answer =
            limits.and_then(|()| wire::send(request, link.get_mut())).and_then(|()| wire::receive(link));
        answer.map_err(|_| {
            // Drop the connection, or a late reply would be taken for the next request's.
            self.links.remove(&node);
            NoAnswer::Unknown
        })
    }

    /// Fetches the node's full local contents; `None` if it does not answer.
    pub(crate) fn contents(&mut self, node: u64, within: Duration) -> Option<BTreeMap<String, Vec<u8>>> {
        let mut all = BTreeMap::new();
        let mut answer = self.ask(node, &Request::Dump, within).ok()?;
        while let Answer::Pair { key, value } = answer {
            all.insert(key, value);
            answer = match wire::receive(self.links.get_mut(&node)?) {
                Ok(next) => next,
                Err(_) => {
                    self.links.remove(&node);
                    return None;
                }
            };
        }
        (answer == Answer::End).then_some(all)
    }
}
