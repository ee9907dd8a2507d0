//! A short history of problems that did not stop a replica, for [`Status`](crate::Status).

use std::collections::VecDeque;
use std::fmt::Display;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::context::telemetry::event;
use crate::reason::TroubleReason;

/// The number of distinct messages that are kept.
const CAPACITY: usize = 8;

/// Characters kept of a message, part of which may come from the network.
const MAX_MESSAGE_CHARS: usize = 1000;

#[derive(Debug, Default)]
pub(crate) struct Troubles(Mutex<VecDeque<Trouble>>);

#[derive(Debug)]
struct Trouble {
    reason: TroubleReason,
    message: String,
    /// The remote address of the last occurrence. Its port changes with every connection, so it is
    /// not part of the message by which repetitions are recognized.
    address: Option<String>,
    last: Instant,
    count: u64,
}

impl Troubles {
    pub(crate) fn record(&self, reason: TroubleReason, message: impl Display) {
        self.record_from(None, reason, message);
    }

    /// Records a problem with a connection from `address`. Repetitions of a message are counted in
    /// one entry.
    pub(crate) fn record_from(&self, address: Option<&str>, reason: TroubleReason, message: impl Display) {
        let printable = |c: char| if c.is_control() { ' ' } else { c };
        let message: String = message.to_string().chars().take(MAX_MESSAGE_CHARS).map(printable).collect();
        let mut troubles = self.0.lock();
        let repeated = troubles.iter().position(|trouble| trouble.message == message);
        let count = repeated.and_then(|at| troubles.remove(at)).map_or(0, |trouble| trouble.count) + 1;
        let trouble =
            Trouble { reason, message, address: address.map(str::to_owned), last: Instant::now(), count };
        let traced = count.is_power_of_two().then(|| trouble.message.clone());
        troubles.push_front(trouble);
        troubles.truncate(CAPACITY);
        drop(troubles);
        if let Some(problem) = traced {
            event!(warn, "trouble", problem = problem, address = address, count = count);
        }
    }

    /// The problems, the most recent first.
    pub(crate) fn recent(&self) -> Vec<ReportedTrouble> {
        let report = |trouble: &Trouble| {
            let from = trouble.address.as_ref().map(|at| format!(", from {at}")).unwrap_or_default();
            let times = if trouble.count > 1 { format!(", {} times", trouble.count) } else { String::new() };
            let line =
                format!("{} ({} s ago{times}{from})", trouble.message, trouble.last.elapsed().as_secs());
            ReportedTrouble { reason: trouble.reason, line }
        };
        self.0.lock().iter().map(report).collect()
    }
}

pub(crate) struct ReportedTrouble {
    pub(crate) reason: TroubleReason,
    /// The message, with its age and count.
    pub(crate) line: String,
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_repeated_problem_does_not_displace_the_others() {
        let troubles = Troubles::default();
        troubles.record(TroubleReason::Storage, "rare\nproblem");
        tokio::time::sleep(Duration::from_secs(5)).await;
        (0..100).for_each(|port| {
            troubles.record_from(Some(&format!("10.0.0.9:{port}")), TroubleReason::Connection, "frequent")
        });
        assert_eq!(
            troubles.recent().into_iter().map(|trouble| trouble.line).collect::<Vec<_>>(),
            ["frequent (0 s ago, 100 times, from 10.0.0.9:99)", "rare problem (5 s ago)"]
        );
        (0..100).for_each(|n| troubles.record(TroubleReason::Raft, n));
        assert_eq!(troubles.recent().len(), CAPACITY);
    }
}
