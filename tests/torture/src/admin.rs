//! Sends admin commands: transfer leadership, and add or remove members.

use std::thread;
use std::time::{Duration, Instant};

use crate::Fallible;
use crate::client::Client;
use crate::cluster::Members;
use crate::kind::Kind;
use crate::network::Network;
use crate::wire::{Answer, Request};

const ANSWER_WITHIN: Duration = Duration::from_secs(6);
const STEP_WITHIN: Duration = Duration::from_secs(4);
const PAUSE: Duration = Duration::from_millis(20);

pub(crate) struct Operator {
    client: Client,
    kind: Kind,
    members: Members,
}

impl Operator {
    pub(crate) fn new(kind: Kind, network: &Network, members: &Members) -> Self {
        Operator { client: Client::new(network.nodes()), kind, members: members.clone() }
    }

    /// Retries an admin command on every group until its leader confirms it. The error includes the
    /// last answer.
    pub(crate) fn order(&mut self, words: &str, within: Duration) -> Fallible<()> {
        let end = Instant::now() + within;
        self.kind.groups().iter().try_for_each(|group| self.order_one(*group, words, end))
    }

    /// Like [`Operator::order`], but asks only this node.
    pub(crate) fn order_at(&mut self, node: u64, words: &str, within: Duration) -> Fallible<()> {
        for &group in self.kind.groups() {
            let answer = self.client.ask(node, &Request::Order { group, words: words.to_owned() }, within);
            if answer != Ok(Answer::Done) {
                thread::sleep(PAUSE);
                return Err(format!("group {group}: node {node} answered {words:?} with {answer:?}").into());
            }
        }
        Ok(())
    }

    /// Succeeds if every group has its cluster id on every member.
    pub(crate) fn check_cluster_ids(&mut self) -> Fallible<()> {
        for node in self.members.all() {
            let answer = self.client.ask(node, &Request::Status, ANSWER_WITHIN);
            let has_ids = |text: &str| {
                text.matches(" cluster=").count() == self.kind.groups().len()
                    && !text.contains(" cluster=none")
            };
            if !matches!(&answer, Ok(Answer::Text { text }) if has_ids(text)) {
                thread::sleep(PAUSE);
                return Err(format!("node {node} lacks a cluster id: {answer:?}").into());
            }
        }
        Ok(())
    }

    /// Removes a node from every group. A leader cannot be removed, so leadership is first
    /// transferred to `other`, repeatedly if it moves back.
    pub(crate) fn remove(&mut self, id: u64, other: u64, within: Duration) -> Fallible<()> {
        let end = Instant::now() + within;
        for group in self.kind.groups() {
            loop {
                let soon = end.min(Instant::now() + STEP_WITHIN);
                let step = self.order_one(*group, &format!("lead {other}"), soon);
                match step.and_then(|()| self.order_one(*group, &format!("remove {id}"), soon)) {
                    Ok(()) => break,
                    Err(e) if Instant::now() >= end => return Err(e),
                    Err(_) => {}
                }
            }
        }
        Ok(())
    }

    fn order_one(&mut self, group: u64, words: &str, end: Instant) -> Fallible<()> {
        let request = Request::Order { group, words: words.to_owned() };
        let mut at = self.members.next(0);
        let mut last = String::new();
        while Instant::now() < end {
            let answer = self.client.ask(at, &request, ANSWER_WITHIN);
            match answer {
                Ok(Answer::Done) => return Ok(()),
                Ok(Answer::GoTo { leader }) if leader != 0 && leader != at => at = leader,
                _ => {
                    last = format!("node {at}: {answer:?}");
                    thread::sleep(PAUSE);
                    at = self.members.next(at);
                }
            }
        }
        Err(format!("group {group}: {words:?} was not carried out in time; last, {last}").into())
    }
}
