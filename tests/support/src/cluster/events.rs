//! The simulation's event log, violations and counters. Events are hashed into a digest for
//! comparing runs, and the latest are kept for reports.

use std::collections::VecDeque;
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::AddAssign;

use raft::eraftpb::Message;

/// Number of events printed with a finding.
const KEPT: usize = 80;

/// The fields of a message that appear in the event log.
#[derive(Clone, Debug, Hash)]
pub struct MessageSummary {
    group: u64,
    from: u64,
    to: u64,
    kind: i32,
    term: u64,
    index: u64,
    entries: usize,
    reject: bool,
}

impl MessageSummary {
    pub fn of(group: u64, m: &Message) -> Self {
        MessageSummary {
            group,
            from: m.from,
            to: m.to,
            kind: m.get_msg_type() as i32,
            term: m.term,
            index: m.index,
            entries: m.entries.len(),
            reject: m.reject,
        }
    }
}

/// One event. Values that differ from run to run for external reasons (contexts of entries, salts)
/// are left out.
#[derive(Clone, Debug, Hash)]
pub enum Event {
    Tick { node: u64 },
    Delivered(MessageSummary),
    NotTaken { group: u64, to: u64, why: &'static str },
    Sent(MessageSummary),
    Lost(MessageSummary),
    Drove { node: u64, waited: bool },
    Leads { group: u64, node: u64, term: u64 },
    Committed { group: u64, node: u64, index: u64, term: u64 },
    Proposed { group: u64, node: u64, index: u64, bytes: usize },
    ChangesConf { group: u64, node: u64, what: String },
    Transfers { group: u64, from: u64, to: u64 },
    Applied { group: u64, node: u64, index: u64 },
    Restored { group: u64, node: u64, index: u64 },
    SavedSnapshot { group: u64, node: u64, index: u64 },
    Compacted { group: u64, node: u64, index: u64 },
    Purged { node: u64, freed: usize, relocated: usize },
    Armed { node: u64, what: String },
    Broken { node: u64, poisoned: bool },
    Down { node: u64, how: String, calls: u64 },
    Up { node: u64 },
    Hangs { node: u64, until: u64 },
    Ails { node: u64, group: u64, what: String },
    Replaced { node: u64, group: u64 },
    Wiped { node: u64 },
    Split { node: u64 },
    DiskFull { node: u64 },
    Isolated { node: u64 },
    Reads { group: u64, node: u64 },
    Partition,
    Heal,
}

/// The last events, and a digest of all.
#[derive(Debug, Default)]
pub struct Events {
    hasher: DefaultHasher,
    last: VecDeque<(u64, Event)>,
}

impl Events {
    pub fn note(&mut self, step: u64, event: Event) {
        match &event {
            // A log has timers on the real clock, so a slow run can make a few more I/O calls.
            Event::Down { node, how, .. } => (step, node, how).hash(&mut self.hasher),
            event => (step, event).hash(&mut self.hasher),
        }
        if self.last.len() == KEPT {
            self.last.pop_front();
        }
        self.last.push_back((step, event));
    }

    pub fn digest(&self) -> u64 {
        self.hasher.finish()
    }

    pub fn last(&self) -> Vec<String> {
        self.last.iter().map(|(step, event)| format!("{step}: {event:?}")).collect()
    }
}

/// The guarantees that can be broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Two leaders in one term of a group.
    ElectionSafety,
    /// Two entries with the same index and term differ, or their predecessors do.
    LogMatching,
    /// A leader without an entry that was committed in a term before its own.
    LeaderCompleteness,
    /// Two nodes that disagree about a committed or applied entry.
    StateMachineSafety,
    /// A message, or a leader's own match index, claimed data that was not yet durable.
    SentBeforeDurable,
    /// Data that was promised before a restart is missing after it.
    Forgotten,
    /// A log has a state that no prefix of raft's Readys leaves.
    ReorderedWrites,
    /// A node that lost acknowledged data took part in an election.
    VoteAfterDataLoss,
    /// A read was answered with a state older than its request.
    StaleRead,
    /// The outcome reported for a proposal differs from what happened to it.
    WrongOutcome,
    /// A read fault in one group stopped another group's node, or the log.
    FaultNotIsolated,
    /// A call did not do what its documentation says.
    BrokenPromise,
    /// A call that promises not to block has waited for a stalled disk, or a waker was not woken.
    Blocked,
    /// A driver has used too many syncs, or too much disk space.
    Waste,
    /// An error that no fault explains.
    Unexplained,
    /// All faults are over, but the groups make no progress.
    NotLive,
    /// A panic in the engine or in raft.
    Panic,
}

impl Kind {
    pub const ALL: [Kind; 17] = [
        Kind::ElectionSafety,
        Kind::LogMatching,
        Kind::LeaderCompleteness,
        Kind::StateMachineSafety,
        Kind::SentBeforeDurable,
        Kind::Forgotten,
        Kind::ReorderedWrites,
        Kind::VoteAfterDataLoss,
        Kind::StaleRead,
        Kind::WrongOutcome,
        Kind::FaultNotIsolated,
        Kind::BrokenPromise,
        Kind::Blocked,
        Kind::Waste,
        Kind::Unexplained,
        Kind::NotLive,
        Kind::Panic,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Kind::ElectionSafety => "election safety",
            Kind::LogMatching => "log matching",
            Kind::LeaderCompleteness => "leader completeness",
            Kind::StateMachineSafety => "state-machine safety",
            Kind::SentBeforeDurable => "sent before it was durable",
            Kind::Forgotten => "data lost at a restart",
            Kind::ReorderedWrites => "order of writes",
            Kind::VoteAfterDataLoss => "vote after data loss",
            Kind::StaleRead => "stale read",
            Kind::WrongOutcome => "wrong outcome of a proposal",
            Kind::FaultNotIsolated => "fault not isolated to group",
            Kind::BrokenPromise => "broken promise of a call",
            Kind::Blocked => "blocked call or lost wake-up",
            Kind::Waste => "too many syncs or bytes",
            Kind::Unexplained => "unexplained error",
            Kind::NotLive => "no progress",
            Kind::Panic => "panic",
        }
    }
}

/// A violated guarantee.
#[derive(Debug)]
pub struct Violation {
    pub kind: Kind,
    pub what: String,
}

impl Violation {
    pub fn new(kind: Kind, what: impl Into<String>) -> Self {
        Violation { kind, what: what.into() }
    }
}

pub type Checked<T = ()> = Result<T, Violation>;

/// A violation, and everything needed to reproduce it.
#[derive(Debug)]
pub struct Finding {
    pub seed: u64,
    pub step: u64,
    pub violation: Violation,
    pub events: Vec<String>,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Finding { seed, step, violation, events } = self;
        writeln!(
            f,
            "seed {seed}, step {step}: {:?}: {}; the events before:",
            violation.kind, violation.what
        )?;
        events.iter().try_for_each(|event| writeln!(f, "  {event}"))
    }
}

macro_rules! tally {
    ($($(#[doc = $doc:expr])* $name:ident,)*) => {
        /// Counters of what happened during a run.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
        pub struct Tally { $($(#[doc = $doc])* pub $name: u64,)* }

        impl AddAssign for Tally {
            fn add_assign(&mut self, o: Self) { $(self.$name += o.$name;)* }
        }

        impl Tally {
            /// Each counter with its name.
            pub fn lines(&self) -> Vec<(&'static str, u64)> { vec![$((stringify!($name), self.$name),)*] }
        }
    };
}

tally! {
    episodes,
    steps,
    /// Leaders: one for each group and term that had one.
    elections,
    /// Entries with a command, counted per node that applied them.
    commands_applied,
    /// Committed entries of all groups.
    entries_committed,
    crashes,
    /// Crashes while a log was being opened.
    crashes_in_recovery,
    kills,
    clean_stops,
    /// Logs poisoned by a failed write or sync.
    poisonings,
    /// Other failures: a full disk, a snapshot file that cannot be written.
    failures,
    /// Temporary disk stalls.
    hangs,
    /// Ticks of leaders whose log was stuck.
    stuck_leaders,
    /// Entries and snapshots that could not be read for a while.
    read_faults,
    /// Entries and snapshots that bit rot has corrupted.
    bits_flipped,
    /// Corrupt entries that were replaced by the copy of a peer.
    entries_repaired,
    /// Nodes that a read fault stopped, and that were restarted while the others kept running.
    nodes_replaced,
    /// Disks that were wiped.
    wipes,
    /// Messages that proved to a node that it had lost data.
    losses_proved,
    /// Syncs of durable state machines.
    databases_synced,
    /// Snapshot installations that a durable state machine finished before a crash, and that the
    /// log completed at the next start.
    installations_completed,
    /// Splits that a process applied, for the first time or again.
    splits,
    full_disks,
    checkpoints_spoiled,
    /// Mistakes of the application that a driver has refused.
    mistakes,
    /// Outcomes of configuration changes that were compared with a raft of the oracle's own.
    outcomes_checked,
    /// Episodes that ended with a measurement of space and syncs.
    measured,
    /// Episodes that ended with all drills.
    drills,
    snapshots_saved,
    snapshots_sent,
    snapshots_restored,
    conf_changes,
    transfers,
    purges_that_freed,
    reads_answered,
    partitions,
    messages_delivered,
    messages_lost,
    messages_duplicated,
    /// Outputs whose promises were compared with what the log reports as durable.
    promises_checked,
    /// Outputs that were compared with the disk after a crash that loses everything unsynced.
    promises_checked_by_crash,
}
