//! Floods one node with more writes than it admits, and checks that a refused write has no effect.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use crate::client::Client;
use crate::network::Network;
use crate::wire::{Answer, Request};

/// The nodes' `--max-pending-bytes`. A flood offers four times as much at any moment.
pub(crate) const MAX_PENDING_BYTES: usize = 128 << 10;
const CONNECTIONS: usize = 32;
/// A swap carries two values.
const VALUE_BYTES: usize = 2 * MAX_PENDING_BYTES / CONNECTIONS;

const DURATION: Duration = Duration::from_secs(2);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const BACKOFF: Duration = Duration::from_millis(10);

/// Counts of the outcomes of a flood's writes.
#[derive(Default)]
pub(crate) struct Flood {
    pub(crate) answered: AtomicUsize,
    pub(crate) refused: AtomicUsize,
    /// Swaps that did not find the last acknowledged value.
    pub(crate) wrong: AtomicUsize,
}

impl Flood {
    /// Floods a node. No key that starts with `prefix` may exist yet.
    pub(crate) fn run(network: &Network, node: u64, prefix: &str) -> Flood {
        let flood = Flood::default();
        let end = Instant::now() + DURATION;
        thread::scope(|scope| {
            for id in 0..CONNECTIONS {
                let flood = &flood;
                scope.spawn(move || flood.swap_until(end, network, node, &format!("{prefix} {id}")));
            }
        });
        flood
    }

    /// Replaces the value of a key again and again. If a refused swap takes effect, the next fails.
    fn swap_until(&self, end: Instant, network: &Network, node: u64, key: &str) {
        let mut client = Client::new(network.nodes());
        let mut current = Vec::new();
        for number in (0_u64..).take_while(|_| Instant::now() < end) {
            let value = number.to_le_bytes().repeat(VALUE_BYTES / 8);
            let swap = Request::Swap { key: key.to_owned(), old: current.clone(), value: value.clone() };
            match client.ask(node, &swap, ANSWER_WITHIN) {
                Ok(Answer::Done) => {
                    self.answered.fetch_add(1, Relaxed);
                    current = value;
                }
                Ok(Answer::GoTo { .. }) => {
                    self.refused.fetch_add(1, Relaxed);
                    thread::sleep(BACKOFF);
                }
                Ok(Answer::Refused) => {
                    self.wrong.fetch_add(1, Relaxed);
                    return;
                }
                // The outcome is unknown, and so is the value.
                _ => return,
            }
        }
    }
}
