//! Watches how far a founding has come, by asking the hosts again and again.

use std::collections::BTreeMap;

use tokio::time::Instant;

use super::INIT_RESEND_TICKS;
use crate::network::{InitQuestion, Network};
use crate::util::deadline::after;
use crate::wire::init::{InitAnswer, InitRequest, KnownGroup};

/// By host, the latest answer of those that have the group.
pub(super) type Holders = BTreeMap<u64, KnownGroup>;

/// After each so many rounds, a round lasts one tick longer. Hosts that found hundreds of groups at
/// once would otherwise be slowed down by the questions about them.
const ROUNDS_PER_TICK_OF_BACKOFF: u64 = 3;

pub(super) struct GroupPoll<'a> {
    network: &'a Network,
    hosts: Vec<u64>,
    /// One question for all rounds, because an answer may take longer than a round.
    question: InitQuestion<'a>,
    holders: Holders,
    rounds: u64,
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
            rounds: 0,
        }
    }

    pub(super) fn holders(&self) -> &Holders {
        &self.holders
    }

    /// Returns whether the condition has come to hold before the deadline.
    pub(super) async fn wait_for(&mut self, deadline: Instant, condition: impl Fn(&Holders) -> bool) -> bool {
        while Instant::now() < deadline {
            let ticks = INIT_RESEND_TICKS.min(1 + self.rounds / ROUNDS_PER_TICK_OF_BACKOFF);
            let next_round = deadline.min(after(self.network.context().settings.ticks(ticks)));
            self.rounds += 1;
            if self.ask_once(next_round, &condition).await {
                return true;
            }
        }
        false
    }

    /// Like [`GroupPoll::wait_for`], without repeating the question.
    pub(super) async fn ask_once(&mut self, deadline: Instant, condition: impl Fn(&Holders) -> bool) -> bool {
        self.hosts.iter().for_each(|host| self.question.send_to(*host));
        while let Some((host, answer)) = self.question.next_answer(deadline).await {
            if let InitAnswer::Exists(known) = answer {
                self.holders.insert(host, known);
            }
            if condition(&self.holders) {
                return true;
            }
        }
        false
    }
}
