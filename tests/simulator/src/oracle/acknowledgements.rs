//! The acknowledgements that a group's members have sent, against which each commit is checked.

use std::collections::BTreeMap;

use seawall_replica::hooks::Commit;

#[derive(Default)]
pub struct Acknowledgements {
    /// By term and member, the highest index that the member has acknowledged.
    highest: BTreeMap<[u64; 2], u64>,
    /// By term, the voters that its leader counts.
    electorates: BTreeMap<u64, Electorate>,
}

struct Electorate {
    voters: Vec<u64>,
    /// The entries up to this index may have been committed by other voters.
    since: u64,
}

/// The copies that make up the majority of a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    /// The followers alone are a majority, or the voters have just changed.
    Enough,
    /// They are a majority only together with the leader's own log.
    WithLeader,
    TooLittle,
}

impl Acknowledgements {
    pub fn record(&mut self, term: u64, member: u64, index: u64) {
        let highest = self.highest.entry([term, member]).or_default();
        *highest = index.max(*highest);
    }

    pub fn support(&mut self, leader: u64, commit: Commit<'_>) -> Support {
        let current = || Electorate { voters: commit.voters.to_vec(), since: commit.last_index };
        let electorate = self.electorates.entry(commit.term).or_insert_with(current);
        if electorate.voters != commit.voters {
            *electorate = current();
        }
        let has_entry = |voter: &&u64| {
            **voter != leader && self.highest.get(&[commit.term, **voter]) >= Some(&commit.index)
        };
        let followers = commit.voters.iter().filter(has_entry).count();
        let own = usize::from(commit.voters.contains(&leader));
        if commit.index <= electorate.since || 2 * followers > commit.voters.len() {
            Support::Enough
        } else if 2 * (followers + own) > commit.voters.len() {
            Support::WithLeader
        } else {
            Support::TooLittle
        }
    }
}
