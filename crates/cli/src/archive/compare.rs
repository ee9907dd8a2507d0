//! `seawall archive compare`: which member's archive reaches furthest.
//!
//! Times and LSNs do not show that: a lagging member may have been archived last, and have written
//! the most. As in a Raft election, the last entry's term decides, and then its index.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use seawall::groups::Position;
use seawall_archive::{Moment, Plan};
use serde_json::{Value, json};

use super::location::Location;
use super::restore::end_of;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{Format, say};
use crate::{style, time};

/// Text output shows at most this many groups, first those on which the archives differ.
const SHOWN_GROUPS: usize = 20;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The archives: directories or URLs, as for `status`
    #[arg(required = true, value_name = "ARCHIVE")]
    archives: Vec<PathBuf>,
    /// The URL of the buckets' server, such as http://127.0.0.1:9000
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// Compare the logs as they were at the end of this second, instead of the latest restore
    /// points
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    at: Option<u64>,
}

/// The last entry of each group.
type LastEntries = BTreeMap<u64, Position>;

struct Comparison {
    /// The archives that could be read, in the order given.
    read: Vec<Archive>,
    unread: Vec<(String, Failure)>,
    /// The furthest entry of each group in any archive.
    furthest: LastEntries,
}

struct Archive {
    name: String,
    last_entries: LastEntries,
}

pub(super) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    let comparison = Comparison::of(args);
    if let ([], [(name, why), ..]) = (&*comparison.read, &*comparison.unread) {
        return Err(Failure::Undone(format!("{name}: {why}")));
    }
    if format == Format::Json {
        say!("{:#}", comparison.to_json());
    } else {
        comparison.print();
    }
    Ok(if comparison.unread.is_empty() { Health::Good } else { Health::Damaged })
}

fn last_entries(location: &Location, moment: Moment) -> Result<LastEntries, Failure> {
    let store = &*location.open()?;
    Plan::new(store, moment).and_then(|plan| plan.last_entries()).map_err(|e| location.failed(store, e))
}

impl Comparison {
    fn of(args: &Args) -> Comparison {
        let mut comparison = Comparison { read: Vec::new(), unread: Vec::new(), furthest: BTreeMap::new() };
        for path in &args.archives {
            let name = path.display().to_string();
            let location = Location::new(path.clone(), args.endpoint.clone());
            match last_entries(&location, args.at.map_or(Moment::Latest, end_of)) {
                Ok(last_entries) => comparison.read.push(Archive { name, last_entries }),
                Err(why) => comparison.unread.push((name, why)),
            }
        }
        for (group, last) in comparison.read.iter().flat_map(|archive| &archive.last_entries) {
            let furthest = comparison.furthest.entry(*group).or_default();
            *furthest = std::cmp::max_by_key(*furthest, *last, |entry| (entry.term, entry.index));
        }
        comparison
    }

    /// The groups that another archive has more of.
    fn behind(&self, archive: &Archive) -> impl Iterator<Item = u64> {
        let behind = self
            .furthest
            .iter()
            .filter(|(group, furthest)| archive.last_entries.get(group) != Some(furthest));
        behind.map(|(group, _)| *group)
    }

    /// The first archive that is behind in the fewest groups.
    fn best(&self) -> Option<&Archive> {
        self.read
            .iter()
            .min_by_key(|archive| self.behind(archive).count())
            .filter(|_| !self.furthest.is_empty())
    }

    fn to_json(&self) -> Value {
        let describe = |archive: &Archive| {
            let entries = archive.last_entries.iter();
            let groups =
                entries.map(|(id, last)| json!({ "id": id, "term": last.term, "index": last.index }));
            json!({
                "archive": archive.name, "groups": groups.collect::<Vec<_>>(),
                "behind": self.behind(archive).collect::<Vec<_>>(),
            })
        };
        let unread =
            self.unread.iter().map(|(name, why)| json!({ "archive": name, "error": why.to_string() }));
        json!({
            "archives": self.read.iter().map(describe).collect::<Vec<_>>(),
            "unread": unread.collect::<Vec<_>>(), "best": self.best().map(|best| &best.name),
        })
    }

    fn print(&self) {
        let differing: BTreeSet<u64> = self.read.iter().flat_map(|archive| self.behind(archive)).collect();
        let equal = self.furthest.keys().filter(|group| !differing.contains(group));
        for group in differing.iter().chain(equal).take(SHOWN_GROUPS) {
            say!("group {group}");
            for Archive { name, last_entries } in &self.read {
                let last = last_entries.get(group);
                let mark = if last == self.furthest.get(group) { "" } else { "  behind" };
                match last {
                    Some(Position { index, term }) => say!("  {name}  term {term}, index {index}{mark}"),
                    None => say!("  {name}  does not have this group"),
                }
            }
        }
        if self.furthest.len() > SHOWN_GROUPS {
            say!("{} more groups, which --json lists", self.furthest.len() - SHOWN_GROUPS);
        }
        for (name, why) in &self.unread {
            say!("{}", style::wrong(&format!("{name} was not compared: {why}")));
        }
        match self.best().map(|best| (&best.name, self.behind(best).count())) {
            None => say!("these logs have no groups"),
            Some((name, 0)) => say!("{name} reaches furthest in every group"),
            Some((name, behind)) => say!(
                "no archive reaches furthest in every group. {name} is behind in the fewest: {behind} of {}",
                self.furthest.len()
            ),
        }
    }
}
