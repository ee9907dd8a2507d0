//! Restores a whole cluster from copies of its members' logs, as `seawall restore` does.
//!
//! A [`Plan`] reads the backups, or the restored archives, of all members. It takes each group from
//! its most advanced copy, and writes one member's log with the groups that this member belongs to.
//!
//! **Invariant.** The plan depends only on the contents of the copies. All members of a group
//! therefore get the same entries, even if each machine makes its own plan, and none can be elected
//! without an entry that another has. That holds only if no member of the original cluster ever
//! runs again, and no member is restored a second time after it has run.
//!
//! ```no_run
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use seawall::raft::restore::{Member, Plan};
//!
//! let options = seawall::Options::new(); // with the log's codec and keys
//! let mut copies = Vec::new();
//! for dir in ["/backup/node-1", "/backup/node-2", "/backup/node-3"] {
//!     copies.push(seawall::open_log(dir.as_ref())?);
//! }
//! let plan = Plan::new(&copies, &options, |_| {})?;
//! plan.write(Member::Node(2), options.disk("/var/lib/node-2".as_ref())?)?;
//! # Ok(())
//! # }
//! ```

mod choice;
mod error;
mod log_copy;
mod new_log;

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use self::log_copy::LogCopy;
use self::new_log::NewLog;
use crate::Options;
use crate::io::Disk;

pub use choice::Choice;
pub use error::{Loss, RestoreError};

type Result<T> = std::result::Result<T, RestoreError>;

/// The member whose log is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Member {
    /// A node of `ReadyLoop`, `Node` or a `RawNode`. It votes at once.
    Node(u64),
    /// A host of `seawall-replica`. Its replicas get new ids, so each group's first leader must be
    /// [recovered](crate::raft::lost_quorum), in the directory on which its host will run.
    Host(u64),
}

impl Member {
    /// The id of the node or host.
    #[must_use]
    pub fn id(self) -> u64 {
        let (Member::Node(id) | Member::Host(id)) = self;
        id
    }
}

/// The copy from which each group continues. Making a plan changes nothing.
#[derive(Debug)]
pub struct Plan {
    copies: Vec<LogCopy>,
    options: Options,
    choices: Vec<Choice>,
    losses: Vec<Loss>,
    accepts_loss: bool,
}

impl Plan {
    /// Reads the copies with the codecs and keys of `options`, and checks each chosen entry and
    /// snapshot. If one is corrupt, the group is taken from its next copy. `progress` gets the
    /// fraction of the entries that is checked.
    ///
    /// # Errors
    /// As [`Survey::of`](crate::raft::lost_quorum::Survey::of); [`RestoreError::SeveralMembers`].
    pub fn new(copies: &[Arc<dyn Disk>], options: &Options, progress: impl FnMut(f64)) -> Result<Plan> {
        let copies = copies.iter().map(|disk| LogCopy::read(disk, options)).collect::<Result<Vec<_>>>()?;
        let mut losses = Vec::new();
        let choices = Choice::of_all(&copies, &mut losses, progress)?;
        let mut plan = Plan { copies, options: options.clone(), choices, losses, accepts_loss: false };
        // No member can be given the keys of a log that names none.
        for copy in plan.copies.iter().filter(|copy| copy.member().is_none()) {
            if copy.log_keys().next().is_some() {
                plan.losses.push(Loss::LogKeys { copy: copy.path().to_owned() });
            }
        }
        let members = plan.members_without_copy();
        if !members.is_empty() {
            plan.losses.insert(0, Loss::Members { members });
        }
        Ok(plan)
    }

    fn members_without_copy(&self) -> Vec<u64> {
        let mut members = self.members();
        members.retain(|id| self.copies.iter().all(|copy| copy.member() != Some(*id)));
        // An older release stored the member's id only if the application named it.
        let unnamed = self.copies.iter().filter(|copy| copy.member().is_none());
        let unnamed: HashSet<_> = unnamed.map(|copy| copy.view().uuid()).collect();
        if members.len() <= unnamed.len() { Vec::new() } else { members }
    }

    /// When each copy was last written, in the order of the copies, and in seconds since 1970. A
    /// group that was founded later on a copy's member is not in it.
    pub fn last_writes(&self) -> impl Iterator<Item = Option<u64>> {
        self.copies.iter().map(LogCopy::last_write)
    }

    /// The groups that are restored, ascending.
    #[must_use]
    pub fn choices(&self) -> &[Choice] {
        &self.choices
    }

    /// The members of all those groups, ascending. Each needs its log.
    #[must_use]
    pub fn members(&self) -> Vec<u64> {
        let members: BTreeSet<u64> = self.choices.iter().flat_map(Choice::members).collect();
        members.into_iter().collect()
    }

    /// The data that the copies know of, and that the restored cluster may lack.
    #[must_use]
    pub fn losses(&self) -> &[Loss] {
        &self.losses
    }

    /// Lets [`Plan::write`] proceed despite the [losses](Plan::losses).
    #[must_use]
    pub fn accept_loss(mut self) -> Plan {
        self.accepts_loss = true;
        self
    }

    /// Writes the log of `member` into an empty directory, and returns its groups. The log is
    /// encrypted if any copy is. It has the keys of each chosen replica, and the keys of
    /// [`KeyScope::Log`](crate::raft::KeyScope::Log) from the member's own copy.
    ///
    /// After a failure or a crash, the unfinished log does not open. Empty the directory, and call
    /// this again.
    ///
    /// # Errors
    /// [`RestoreError::Losses`], [`RestoreError::NoGroups`] and [`RestoreError::NotEmpty`] before
    /// anything is written; otherwise the errors of reading and writing a log.
    pub fn write(&self, member: Member, disk: Arc<dyn Disk>) -> Result<Vec<u64>> {
        if !self.losses.is_empty() && !self.accepts_loss {
            return Err(RestoreError::Losses(self.losses.clone()));
        }
        let choices: Vec<&Choice> = self.choices.iter().filter(|choice| choice.is_for(member)).collect();
        if choices.is_empty() {
            return Err(RestoreError::NoGroups { member: member.id(), members: self.members() });
        }
        let largest_entry = choices.iter().map(|choice| choice.largest_entry()).max().unwrap_or(0);
        let mut log = NewLog::create(disk, self.options_for(member), member, largest_entry)?;
        for (number, copy) in self.copies.iter().enumerate() {
            let of_copy: Vec<&Choice> =
                choices.iter().copied().filter(|it| it.copy_number() == number).collect();
            log.copy_groups(&of_copy, copy)?;
        }
        if let Some(own) = self.copy_of(member) {
            log.copy_log_keys(own)?;
        }
        log.finish()?;
        Ok(choices.iter().map(|choice| choice.group()).collect())
    }

    fn copy_of(&self, member: Member) -> Option<&LogCopy> {
        let own = self.copies.iter().filter(|copy| copy.member() == Some(member.id()));
        own.max_by_key(|copy| copy.view().end_lsn())
    }

    /// Members may have different keys, so the member's own copy decides if it is encrypted.
    fn options_for(&self, member: Member) -> Options {
        let mut copies = self.copy_of(member).into_iter().chain(&self.copies);
        match copies.find(|copy| copy.view().is_encrypted()).or(self.copies.first()) {
            Some(copy) => copy.view().keeping_encryption(self.options.clone()),
            None => self.options.clone(),
        }
    }
}
