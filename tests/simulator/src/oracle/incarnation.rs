//! One lifetime of a group, from its creation to its deletion on all hosts.

use std::collections::BTreeSet;
use std::fmt;

use parking_lot::{Mutex, MutexGuard};

use super::{Acknowledgements, History, Membership, Retention};

static INCARNATIONS: Mutex<Vec<&'static Incarnation>> = Mutex::new(Vec::new());

pub struct Incarnation {
    pub group: u64,
    /// Unique among the incarnations of all groups and clusters.
    pub number: usize,
    /// The voters that the group is created with.
    pub founders: BTreeSet<u64>,
    history: Mutex<History>,
    membership: Mutex<Membership>,
    placement: Mutex<Placement>,
    acknowledgements: Mutex<Acknowledgements>,
    retention: Mutex<Retention>,
}

/// The operator's intentions for a group.
#[derive(Default)]
pub struct Placement {
    /// The hosts that are to run it.
    pub hosts: BTreeSet<u64>,
    /// The founders that have yet to start their empty replicas.
    pub unstarted: BTreeSet<u64>,
    /// Whether any replica has been seen with the group's members.
    pub is_founded: bool,
    /// Whether a call of `init` has promised that every founder has the group.
    pub has_init_finished: bool,
    /// Whether `Partitions::init_new` founds the group.
    pub is_founded_by_majority: bool,
    /// The number of calls of `init` that have begun, and have not said that they founded nothing.
    pub init_calls: u64,
    /// The hosts that keep their data while a call of `init` may be at work. If every host that it
    /// asks had lost the group, no system could tell that the group exists.
    pub init_witnesses: Vec<u64>,
    /// The group is being deleted everywhere, and no promise holds for it any more.
    pub is_retired: bool,
    /// A step `FormerOnlyVoter` is shrinking or growing the group.
    pub is_being_regrown: bool,
    /// A command was proposed on which every state machine panics.
    pub is_poisoned: bool,
    /// The member whose state machine is to get a command wrong.
    pub diverged: Option<u64>,
    /// The members that have had its wrong state.
    pub tainted: BTreeSet<u64>,
    /// The members that an operator has asked to lead, which may therefore stay leaders.
    pub transferred_to: BTreeSet<u64>,
}

impl Incarnation {
    pub fn new(group: u64, founders: BTreeSet<u64>) -> &'static Incarnation {
        let mut all = INCARNATIONS.lock();
        let placement =
            Placement { hosts: founders.clone(), unstarted: founders.clone(), ..Placement::default() };
        let incarnation = Box::leak(Box::new(Incarnation {
            group,
            number: all.len(),
            history: Mutex::new(History::new(format!("group {group}"))),
            membership: Mutex::new(Membership::new(founders.clone())),
            placement: Mutex::new(placement),
            acknowledgements: Mutex::default(),
            retention: Mutex::default(),
            founders,
        }));
        all.push(incarnation);
        incarnation
    }

    pub fn numbered(number: usize) -> &'static Incarnation {
        INCARNATIONS.lock()[number]
    }

    pub fn first_of(group: u64) -> &'static Incarnation {
        INCARNATIONS.lock().iter().find(|it| it.group == group).expect("only planned groups have leaders")
    }

    pub fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }

    /// The history, for the checks that end when the group is retired.
    pub fn live_history(&self) -> Option<MutexGuard<'_, History>> {
        (!self.is_retired()).then(|| self.history())
    }

    pub fn membership(&self) -> MutexGuard<'_, Membership> {
        self.membership.lock()
    }

    pub fn placement(&self) -> MutexGuard<'_, Placement> {
        self.placement.lock()
    }

    pub fn acknowledgements(&self) -> MutexGuard<'_, Acknowledgements> {
        self.acknowledgements.lock()
    }

    pub fn retention(&self) -> MutexGuard<'_, Retention> {
        self.retention.lock()
    }

    /// The highest index that a member is known to have applied.
    pub fn applied_index(&self) -> u64 {
        let of_commands = self.history().last_index();
        of_commands.max(self.membership().newest().index())
    }

    pub fn is_retired(&self) -> bool {
        self.placement().is_retired
    }

    pub fn is_placed_on(&self, host: u64) -> bool {
        self.placement().hosts.contains(&host)
    }

    pub fn unplace(&self, host: u64) {
        let mut placement = self.placement();
        placement.hosts.remove(&host);
        placement.unstarted.remove(&host);
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "group {}", self.group)
    }
}
