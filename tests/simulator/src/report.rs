//! The result of one run, and the recorder that collects it from all simulated processes.

use std::collections::BTreeSet;
use std::fmt::{self, Display};
use std::io::Write as _;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::kernel;
use crate::random::mix;

/// A promise of the product.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum)]
#[value(rename_all = "verbatim")]
pub enum Property {
    /// An acknowledged command is never replaced, unless the faults destroyed every copy.
    NoLostWrite,
    /// Members have equal states at equal indexes.
    EqualStates,
    /// A term has at most one leader.
    OneLeaderPerTerm,
    /// `init` founds no group that a host has, and says whether it has founded one.
    FoundedOnce,
    /// When `init` succeeds, a majority of the voters has the group durably, and could lead it.
    DurableFounding,
    /// A vote or an acknowledgement is durable before it is sent.
    DurableMessages,
    /// A leader commits only what a majority of the voters has durably.
    DurableCommit,
    /// A setting whose call has succeeded survives a restart.
    StoredSettings,
    /// A read is linearizable, or as fresh as it was asked to be.
    FreshReads,
    /// A command is applied at most once, and its answer is that of this application.
    ExactlyOnce,
    /// A stream's offsets are dense and equal on all members, and each can read its messages.
    StreamOffsets,
    /// A stream drops only the messages that a trim has named.
    StreamRetention,
    /// A call whose error says `had_no_effect` had none.
    NoEffect,
    /// A dropped proposal is not applied after a later one of the same replica.
    DroppedProposalOrder,
    /// A command is refused as overload only if it would miss its timeout or exceed the memory,
    /// and for lack of space only while a disk is limited.
    JustifiedRefusal,
    /// Under steady overload, a command is refused at once or succeeds within its timeout.
    TimelyRefusal,
    BoundedMemory,
    /// A membership change that is not forced leaves a majority that can do the work.
    SafeMembershipChange,
    /// A membership change that was confirmed has taken effect.
    ConfirmedChange,
    /// On a healthy cluster, a call of the guide has the outcome that the guide describes.
    HealthyProcedure,
    /// A host that `seawall cluster retire` or `replace` calls empty is a member of no group.
    HostIsEmptied,
    /// A replica ends as removed only after its removal, and then it does.
    Removal,
    /// A member that is named as diverged serves no client and does not pass its state on, and no
    /// other is named.
    DivergenceContained,
    /// A host, or a replica, fails or refuses to start only for a fault that is present.
    ExplainedFailure,
    /// A replica resumes by itself once a shortage, such as a full disk, has passed.
    ResumesAfterShortage,
    /// A member with corrupt files heals from its peers.
    CorruptionHeals,
    /// A group with a healthy majority elects a leader.
    ElectsLeader,
    /// A healthy member of a group with a leader catches up.
    CatchesUp,
    /// A healthy member serves commands, reads and leader transfers.
    Serves,
    /// Every healthy host can find the leader and the voters of a healthy group.
    Locates,
    /// While `seawall cluster status` says "healthy", any one host may be stopped.
    HealthyVerdict,
    /// A command whose proposal is kept gets an outcome once its member serves.
    CommandsFinish,
    /// A call returns within its timeout, and when its replica ends. So does a shutdown.
    CallsReturn,
    /// A broken minority does not cause elections.
    StableLeader,
    /// Each member of a healthy group says that the group has a registry.
    Protected,
    /// An idle group with healthy members becomes quiescent.
    Quiesces,
    /// Leaders leave a drained host, go to the preferred member, and are spread over the hosts.
    LeadersSpread,
    /// A running host takes new certificates, unless its peers would refuse them.
    CertificatesRenew,
    /// A partition that the application has deleted does not return.
    StaysDeleted,
    /// A host with `Partitions` ends without replicas of groups that it is no member of.
    StraysDeleted,
    /// No host deletes a replica that a forced recovery or a restore has left behind.
    LeftBehindIsKept,
    /// Every member saves snapshots and compacts its log.
    Compacts,
    /// A healthy member serves again soon after a restart.
    QuickRestart,
    /// Disk space is bounded by the live data.
    SpaceReturns,
    /// A leader says that a dead member is silent.
    SilenceIsReported,
    /// A member of a group that has lost its quorum says so.
    LossIsReported,
    NoPanic,
    /// The run ends in reasonable real time.
    Terminates,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    pub property: Property,
    pub detail: String,
}

impl Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.property, self.detail)
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub violation: Option<Violation>,
    /// A hash of the trace's lines without its details, the bytes on the network and the order of
    /// all threads.
    pub trace_hash: u64,
    pub simulated_seconds: u64,
    pub trace: Vec<String>,
    /// The actions that took effect, in order.
    pub actions: Vec<String>,
    /// The public calls that were made.
    pub calls: BTreeSet<String>,
    /// The rare states that occurred.
    pub states: BTreeSet<String>,
}

static REPORT: Mutex<Option<Report>> = Mutex::new(None);

fn update(change: impl FnOnce(&mut Report)) {
    kernel::unaccounted(|| change(REPORT.lock().get_or_insert_default()));
}

/// Adds a line to the trace.
pub fn note(event: impl Display) {
    kernel::observe(|| {
        let line = timed(event);
        hash(line.as_bytes());
        update(|report| report.trace.push(line));
    });
}

/// Adds a line that only some replays show, and that therefore does not count for the hash.
pub fn note_detail(event: impl Display) {
    kernel::observe(|| update(|report| report.trace.push(timed(event))));
}

fn timed(event: impl Display) -> String {
    format!("{:8.3}  {event}", kernel::now().as_secs_f64())
}

/// Adds bytes to the hash of the trace. Only the length and the first bytes count.
pub fn hash(bytes: &[u8]) {
    let words =
        bytes.chunks(8).take(32).map(|word| word.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte)));
    update(|report| report.trace_hash = words.fold(mix(report.trace_hash, bytes.len() as u64), mix));
}

pub fn acted(action: impl Display) {
    update(|report| report.actions.push(action.to_string()));
}

pub fn called(call: &str) {
    update(|report| _ = report.calls.insert(call.to_owned()));
}

pub fn reached(state: impl Display) {
    update(|report| _ = report.states.insert(state.to_string()));
}

/// Ends the run with a violation.
pub fn fail(property: Property, detail: impl Display) -> ! {
    let violation = Violation { property, detail: detail.to_string() };
    note(format_args!("VIOLATION of {violation}"));
    update(|report| report.violation = Some(violation));
    finish()
}

/// Ends the run, and prints its report for the process that started it.
pub fn finish() -> ! {
    let mut report = REPORT.lock().take().unwrap_or_default();
    report.trace_hash = mix(report.trace_hash, kernel::schedule_hash());
    report.simulated_seconds = kernel::now().as_secs();
    let json = serde_json::to_vec(&report).expect("a report has only strings and numbers");
    let mut out = std::io::stdout().lock();
    // Nobody is left to tell if the search has ended.
    drop(out.write_all(&json).and_then(|()| out.flush()));
    kernel::exit()
}
