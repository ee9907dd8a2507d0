//! Watches how far a founding has come, by asking the hosts again at every tick.

use std::collections::BTreeMap;

use tokio::time::Instant;

use crate::network::{InitQuestion, Network};
use crate::util::deadline::after;
use crate::wire::init::{InitAnswer, InitRequest, KnownGroup};

/// By host, the latest answer of those that have the group.
pub(super) type Holders = BTreeMap<u64, KnownGroup>;

pub(super) struct GroupPoll<'a> {
    network: &'a Network,
    hosts: Vec<u64>,
    /// One question for all rounds, because an answer may take longer than a round.
    question: InitQuestion<'a>,
    holders: Holders,
}

impl<'a> GroupPoll<'a> {
    pub(super) fn new(
        network: &'a Network,
        group: u64,
        hosts: impl IntoIterator<Item = u64>,
    ) -> GroupPoll<'a> {
        GroupPoll {
            network,
            hosts: hosts.into_iter().collect(),
            question: InitQuestion::new(network, group, InitRequest::Inspect),
            holders: Holders::new(),
        }
    }

    pub(super) fn holders(&self) -> &Holders {
        &self.holders
    }

    /// Returns whether the condition has come to hold before the deadline.
    pub(super) async fn wait_for(&mut self, deadline: Instant, condition: impl Fn(&Holders) -> bool) -> bool {
        while Instant::now() < deadline {
            self.hosts.iter().for_each(|host| self.question.send_to(*host));
            let next_round = deadline.min(after(self.network.context().settings.tick));
            while let Some((host, answer)) = self.question.next_answer(next_round).await {
                if let InitAnswer::Exists(known) = answer {
                    self.holders.insert(host, known);
                }
                if condition(&self.holders) {
                    return true;
                }
            }
        }
        false
    }
}
