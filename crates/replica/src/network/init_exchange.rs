//! Carries the requests of [`init`](crate::init) to other hosts, and to this one.

use std::sync::OnceLock;

use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::network::Network;
use super::pending_answers::{HostAnswer, PendingAnswers, PendingQuestion};
use crate::wire::frame::{Body, Frame};
use crate::wire::init::{InitAnswer, InitMessage, InitRequest};
use crate::wire::stamp::Stamp;

/// Further requests are dropped. Their senders repeat them.
const MAX_REQUESTS: usize = 4096;

#[derive(Default)]
pub(super) struct InitExchange {
    pending: PendingAnswers<InitAnswer>,
    requests: OnceLock<mpsc::Sender<IncomingInit>>,
}

pub(crate) struct IncomingInit {
    pub(crate) group: u64,
    pub(crate) request: InitRequest,
    pub(crate) sender: u64,
    /// The same for all copies of one question.
    pub(crate) number: u64,
}

/// One request to some hosts, which may be sent repeatedly.
pub(crate) struct InitQuestion<'a> {
    network: &'a Network,
    group: u64,
    request: InitRequest,
    pending: PendingQuestion<'a, InitAnswer>,
}

impl IncomingInit {
    pub(crate) fn answer(&self, network: &Network, answer: InitAnswer) {
        send(network, self.sender, self.group, InitMessage::Answer { number: self.number, answer });
    }
}

impl<'a> InitQuestion<'a> {
    pub(crate) fn new(network: &'a Network, group: u64, request: InitRequest) -> InitQuestion<'a> {
        let pending = network.init_exchange().pending.begin(2 * (network.peer_ids().len() + 1));
        InitQuestion { network, group, request, pending }
    }

    pub(crate) fn number(&self) -> u64 {
        self.pending.number()
    }

    pub(crate) fn send_to(&self, host: u64) {
        let request = InitMessage::Request { number: self.pending.number(), request: self.request.clone() };
        send(self.network, host, self.group, request);
    }

    /// The next host that answers before the deadline, with its answer.
    pub(crate) async fn next_answer(&mut self, deadline: Instant) -> Option<(u64, InitAnswer)> {
        let HostAnswer { host, content } = timeout_at(deadline, self.pending.next_answer()).await.ok()??;
        Some((host, content))
    }
}

/// Returns the requests that this host gets from now on.
pub(crate) fn subscribe_to_inits(network: &Network) -> mpsc::Receiver<IncomingInit> {
    let (sender, requests) = mpsc::channel(MAX_REQUESTS);
    network.init_exchange().requests.get_or_init(|| sender);
    requests
}

fn send(network: &Network, host: u64, group: u64, message: InitMessage) {
    if host == network.context().id {
        return receive(network, host, group, message);
    }
    network.send(host, Frame { group, stamp: Stamp::default(), body: Body::Init(message) });
}

/// Handles a message of this host, or of a listed one that has passed the handshake.
pub(super) fn receive(network: &Network, sender: u64, group: u64, message: InitMessage) {
    let InitExchange { pending, requests } = network.init_exchange();
    match (message, requests.get()) {
        (InitMessage::Answer { number, answer }, _) => pending.record_answer(number, sender, answer),
        (InitMessage::Request { number, request }, Some(requests)) => {
            requests.try_send(IncomingInit { group, request, sender, number }).ok();
        }
        (InitMessage::Request { .. }, None) => {}
    }
}
