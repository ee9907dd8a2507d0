//! The output of `restore`.

use std::path::PathBuf;

use seawall::format::crc32;
use seawall::raft::restore::{Choice, Member, Plan};
use serde::Serialize;
use serde_json::{Value, json};

use super::Args;
use super::copies::Copies;
use crate::output::say;
use crate::phrases::list;
use crate::{style, time};

/// Text output shows at most this many groups.
const SHOWN_GROUPS: usize = 20;

pub(super) struct Report {
    dir: PathBuf,
    member: Member,
    members: Vec<u64>,
    copies: Vec<Source>,
    groups: Vec<Group>,
    losses: Vec<String>,
    /// Equal on all machines that have chosen the same replicas.
    checksum: String,
}

#[derive(Serialize)]
struct Source {
    copy: String,
    last_write: Option<u64>,
}

#[derive(Serialize)]
struct Group {
    group: u64,
    copy: String,
    /// The host that the group waits for.
    first_leader: Option<u64>,
    first: u64,
    last: u64,
    last_term: u64,
    voters: Vec<u64>,
    /// The log has no snapshot of it, because its state machine has a database.
    needs_database: bool,
    is_written: bool,
}

impl Report {
    /// `written` is ascending.
    pub(super) fn of(args: &Args, plan: &Plan, copies: &Copies, written: Vec<u64>) -> Report {
        let describe = |choice: &Choice| {
            let replica = choice.replica();
            let mut voters = replica.members.voters.clone();
            voters.sort_unstable();
            Group {
                group: choice.group(),
                copy: copies.name_of(choice.copy()).to_owned(),
                first_leader: args.host.and(choice.first_leader()),
                first: replica.state.first_index,
                last: replica.state.last_index,
                last_term: replica.state.last_term,
                voters,
                needs_database: replica.state.snapshot.is_none() && replica.state.first_index > 1,
                is_written: written.binary_search(&choice.group()).is_ok(),
            }
        };
        let identify = |choice: &Choice| (choice.group(), choice.replica().progress(), choice.first_leader());
        let chosen: Vec<_> = plan.choices().iter().map(identify).collect();
        Report {
            dir: args.dir.clone(),
            member: args.member(),
            members: plan.members(),
            copies: copies
                .names()
                .zip(plan.last_writes())
                .map(|(copy, last_write)| Source { copy: copy.to_owned(), last_write })
                .collect(),
            groups: plan.choices().iter().map(describe).collect(),
            losses: plan.losses().iter().map(|loss| copies.named(loss.to_string())).collect(),
            checksum: format!("{:08x}", crc32(json!([args.host.is_some(), chosen]).to_string().as_bytes())),
        }
    }

    pub(super) fn to_json(&self) -> Value {
        json!({ "plan": self.checksum, "members": self.members, "copies": self.copies, "groups": self.groups, "losses": self.losses })
    }

    pub(super) fn print(&self) {
        for Source { copy, last_write } in &self.copies {
            say!(
                "{copy}: last written {}",
                last_write.map_or_else(|| "at an unknown time".to_owned(), time::utc)
            );
        }
        let written: Vec<&Group> = self.groups.iter().filter(|group| group.is_written).collect();
        for Group { group, copy, last, last_term, voters, first_leader, .. } in
            written.iter().take(SHOWN_GROUPS)
        {
            let leader = first_leader.map_or_else(String::new, |host| format!(", first leader {host}"));
            say!(
                "group {group}: up to entry {last} of term {last_term} from {copy}, voters {voters:?}{leader}"
            );
        }
        if written.len() > SHOWN_GROUPS {
            say!("{} more groups, which --json lists", written.len() - SHOWN_GROUPS);
        }
        for loss in &self.losses {
            say!("{}", style::wrong(&format!("loss: {loss}")));
        }
        for Source { copy, .. } in &self.copies {
            let needing = written.iter().filter(|group| group.needs_database && group.copy == *copy);
            let groups: Vec<u64> = needing.map(|group| group.group).collect();
            if !groups.is_empty() {
                say!(
                    "the log has no snapshot of {}: use the database that belongs to {copy}",
                    list("group", &groups)
                );
            }
        }
        say!("{}: done; it has {} of the {} groups", self.dir.display(), written.len(), self.groups.len());
        let kind = match self.member {
            Member::Host(_) => "host",
            Member::Node(_) => "node",
        };
        let members: Vec<String> = self.members.iter().map(u64::to_string).collect();
        say!(
            "plan {}: the restore of each {kind} ({}) must print this plan",
            self.checksum,
            members.join(", ")
        );
    }
}
