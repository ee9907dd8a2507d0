//! Checks what the hosts send and commit against what their disks would keep in a power failure.
//!
//! A vote that is sent before it is synced loses a write in one run of a million, but is wrong in
//! every run. Reading a copy of a disk is slow, so each run examines only a sample.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use seawall::io::Disk;
use seawall::io::sim::CrashStyle;
use seawall::raft::Recovered;
use seawall::raft::lost_quorum::Survey;
use seawall::raft::raft::eraftpb::{Message, MessageType};
use seawall_replica::hooks::Commit;

use super::Boot;
use crate::kernel;
use crate::oracle::{Incarnation, Support};
use crate::random::mix;
use crate::report::{self, Property, fail};

/// The kinds of promises, each of which is sampled by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Promise {
    Vote,
    Acknowledgement,
    /// An acknowledgement that follows a snapshot.
    Installation,
    Commit,
}

/// About this many promises of a kind are examined before only every second one is, and so on.
const SAMPLE: u64 = 4;

/// Larger logs are examined less often.
const SMALL_SEGMENT: u64 = 1 << 20;

fn is_sampled(boot: &Boot, promise: Promise) -> bool {
    static COUNTS: Mutex<BTreeMap<Promise, u64>> = Mutex::new(BTreeMap::new());
    let count = *COUNTS.lock().entry(promise).and_modify(|count| *count += 1).or_insert(1);
    let sample = if boot.scenario.segment_size <= SMALL_SEGMENT { SAMPLE } else { 1 };
    mix(kernel::schedule_hash(), count) % count < sample
}

/// The state of a group that a power failure would leave now; `None` if this promise is not in the
/// sample, or the log is corrupt.
fn durable_state(boot: &Boot, group: u64, promise: Promise) -> Option<Recovered> {
    if !is_sampled(boot, promise) || boot.volume.lock().has_bit_rot {
        return None;
    }
    let disk: Arc<dyn Disk> = Arc::new(boot.volume.lock().disk.crash(CrashStyle::LoseAll));
    let survey = Survey::of(&disk, &boot.scenario.offline_options(boot.id))
        .unwrap_or_else(|e| fail(Property::DurableMessages, format!("{}: {e}", boot.site)));
    let Some(replica) = survey.replica(group) else {
        fail(Property::DurableMessages, format!("{} runs group {group}, which is not durable", boot.site));
    };
    report::reached(format_args!("a disk is examined: {promise:?}"));
    Some(replica.state.clone())
}

/// `follows_snapshot` says that the sender has just received a snapshot.
pub(super) fn check_message(boot: &Boot, group: &Incarnation, message: &Message, follows_snapshot: bool) {
    let term = message.term;
    let (promise, vote) = match message.get_msg_type() {
        _ if message.reject => return,
        MessageType::MsgRequestVote => (Promise::Vote, Some(message.from)),
        MessageType::MsgRequestVoteResponse => (Promise::Vote, Some(message.to)),
        MessageType::MsgAppendResponse if message.index > 0 => {
            group.acknowledgements().record(term, boot.id, message.index);
            (if follows_snapshot { Promise::Installation } else { Promise::Acknowledgement }, None)
        }
        _ => return,
    };
    let Some(durable) = durable_state(boot, group.group, promise) else { return };
    let is_kept = vote.map_or(durable.last_index >= message.index, |vote| durable.vote == vote);
    // A member that has moved on to a later term has no promise left in this one.
    if durable.term < term || (durable.term == term && !is_kept) {
        let what = format!("{}: {} sends {message:?}", group, boot.site);
        fail(Property::DurableMessages, format!("{what}, but a power failure would leave {durable:?}"));
    }
}

pub(super) fn check_commit(boot: &Boot, group: &Incarnation, commit: Commit<'_>) {
    let support = group.acknowledgements().support(boot.id, commit);
    let lacks_own =
        || durable_state(boot, group.group, Promise::Commit).is_some_and(|own| own.last_index < commit.index);
    if support == Support::TooLittle || (support == Support::WithLeader && lacks_own()) {
        let what = format!("{group}: {} commits without a majority of durable copies", boot.site);
        fail(Property::DurableCommit, format!("{what}: {commit:?}, {support:?}"));
    }
}
