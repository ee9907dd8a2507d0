//! Polls the nodes' status to track the leader of each group.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::client::Client;
use crate::network::Network;
use crate::wire::{Answer, Request};

const EVERY: Duration = Duration::from_millis(50);
const ANSWER_WITHIN: Duration = Duration::from_millis(100);

/// The last known state of one group.
#[derive(Clone, Copy, Debug)]
struct Group {
    term: u64,
    leader: u64,
    /// When a leader was last seen.
    led: Instant,
}

#[derive(Default)]
pub(crate) struct Watch(Mutex<Seen>);

#[derive(Default)]
struct Seen {
    groups: BTreeMap<u64, Group>,
    elections: u64,
    longest_without: Duration,
    /// The leader of each (group, term).
    terms: BTreeMap<(u64, u64), u64>,
    wrong: BTreeSet<String>,
    /// The last count of replaced entries by node and group, which a restart resets, and the total.
    repaired: (BTreeMap<(u64, u64), u64>, u64),
}

impl Watch {
    /// Polls all nodes until `is_over` returns true.
    pub(crate) fn run(&self, network: &Network, is_over: impl Fn() -> bool) {
        let mut client = Client::new(network.nodes());
        while !is_over() {
            for node in network.nodes().keys() {
                if let Ok(Answer::Text { text }) = client.ask(*node, &Request::Status, ANSWER_WITHIN) {
                    self.0.lock().note(*node, &text);
                }
            }
            thread::sleep(EVERY);
        }
    }

    /// The node that was last seen leading this group.
    pub(crate) fn leader(&self, group: u64) -> Option<u64> {
        self.0.lock().groups.get(&group).map(|group| group.leader)
    }

    /// The violations seen: two leaders in one term.
    pub(crate) fn wrong(&self) -> BTreeSet<String> {
        self.0.lock().wrong.clone()
    }

    /// The number of corrupt entries that the nodes were seen to replace.
    pub(crate) fn repaired(&self) -> u64 {
        self.0.lock().repaired.1
    }

    /// The number of elections, and the longest time that any group had no leader.
    pub(crate) fn elections(&self) -> (u64, Duration) {
        let seen = self.0.lock();
        (seen.elections, seen.longest_without)
    }
}

impl Seen {
    /// Parses the `group=1 role=leader term=7 ...` lines of a node's status.
    fn note(&mut self, node: u64, status: &str) {
        for line in status.lines() {
            let field = |name: &str| {
                let mut fields = line.split(' ').filter_map(|field| field.split_once('='));
                fields.find(|(key, _)| *key == name).map(|(_, value)| value)
            };
            let number = |name| field(name).and_then(|value| value.parse::<u64>().ok());
            if let Some((group, now)) = number("group").zip(number("repaired")) {
                let before = self.repaired.0.insert((node, group), now).unwrap_or(0);
                self.repaired.1 += now.checked_sub(before).unwrap_or(now);
            }
            let (Some(id), Some(term), Some("leader")) = (number("group"), number("term"), field("role"))
            else {
                continue;
            };
            let first = *self.terms.entry((id, term)).or_insert(node);
            if first != node {
                self.wrong.insert(format!("group {id}: nodes {first} and {node} both lead in term {term}"));
            }
            let now = Instant::now();
            let group = self.groups.entry(id).or_insert(Group { term: 0, leader: node, led: now });
            // A deposed leader may not know it yet.
            if term < group.term {
                continue;
            }
            if term > group.term {
                self.elections += 1;
            }
            self.longest_without = self.longest_without.max(now - group.led);
            *group = Group { term, leader: node, led: now };
        }
    }
}
