//! Runs the crash test that the key-value examples share, with this example's groups and files.

use seawall_example_kv::trial::{self, Plan};
use seawall_example_kv::{Fallible, args};

use crate::args::Trial;
use crate::input;
use crate::node::{GROUPS, META_PREFIX, name_of};

/// Runs the crash test. Returns whether nothing was lost, wrong or stale.
pub(crate) fn run(trial: Trial) -> Fallible<bool> {
    let input = input::read(&trial.input, trial.quick.then_some(60))?;
    println!(
        "input    {} files, {:.1} MiB from {} ({} left out)",
        input.files.len(),
        input.bytes as f64 / 1_048_576.0,
        trial.input.display(),
        input.skipped
    );
    let snapshot_every = if trial.quick { "20" } else { "200" };
    let plan = Plan {
        groups: &GROUPS,
        name_of_group: name_of,
        key_of_counter,
        files: input.files,
        node_args: vec!["--snapshot-every".to_owned(), snapshot_every.to_owned()],
        max_terms: Some(5),
        leader_kills: if trial.quick { 1 } else { 3 },
        min_operations: if trial.quick { 300 } else { 3000 },
        replaces_a_member: false,
    };
    trial::run(&args::Trial { data: trial.data, fault: None }, &plan)
}

/// One counter in five is in the meta group. The slash at the end keeps a key from being a file's.
fn key_of_counter(n: usize) -> String {
    let prefix = if n.is_multiple_of(GROUPS.len()) { META_PREFIX } else { "" };
    format!("{prefix}counter/{n:04}/")
}
