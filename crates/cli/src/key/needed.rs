//! `seawall key needed`: the keys that a log needs.

use std::path::{Path, PathBuf};

use seawall::LogView;
use seawall::encryption::KeyUsage;
use serde_json::json;

use crate::failure::Failure;
use crate::open_log_view;
use crate::output::{Format, say, warn};

pub(super) fn run(dir: &Path, format: Format) -> Result<(), Failure> {
    print_needs(&needs(dir)?, format);
    Ok(())
}

pub(super) struct Needs {
    pub(super) usage: KeyUsage,
    /// Whether the log opens only with a key, even if none of its data is encrypted yet.
    requires_key: bool,
    /// False if the records that refer to snapshots could not be decoded.
    pub(super) has_checked_snapshots: bool,
}

/// A writer may replace a snapshot during the scan, so a problem counts only if it persists.
const ATTEMPTS: usize = 3;

/// A writer may release segments during the scan, so the log is read until it has not changed.
pub(super) fn needs(dir: &Path) -> Result<Needs, Failure> {
    let read = || open_log_view::read(dir, |log| needs_of(dir, log), |_| true);
    let is_corrupt = |found: &Result<Needs, Failure>| matches!(found, Err(Failure::Damaged(_)));
    let found = (1..ATTEMPTS).map(|_| read()).find(|found| !is_corrupt(found)).unwrap_or_else(read);
    // No partial list is printed, because an operator may destroy the keys that it omits.
    found.map_err(|failure| match failure {
        Failure::Damaged(why) => Failure::Damaged(format!(
            "cannot tell which keys the log needs: {why}. Keep every key until the log is repaired; \
             `seawall verify` lists all problems"
        )),
        other @ Failure::Undone(_) => other,
    })
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn needs_of(dir: &Path, log: &LogView) -> Result<Needs, Failure> {
    use seawall::groups::inspect::GroupView;
    use seawall::raft::inspect::RaftView;

    use crate::space_usage::{Kind, kind};

    let disk = seawall::open_log(dir)?;
    let usage = RaftView::key_usage(&disk, log)?;
    let mut has_checked_snapshots = true;
    if kind(dir, log) == Kind::Raft {
        let groups = GroupView::readable(log)?;
        has_checked_snapshots = groups.missing.is_none();
        if has_checked_snapshots {
            let (view, _) = RaftView::of_salvaged(groups.view, groups.problems);
            if let Some((_, lost)) = view.lost_snapshots(&disk, log.uuid())?.into_iter().next() {
                return Err(lost.into());
            }
        }
    }
    Ok(Needs { usage, requires_key: log.is_encrypted(), has_checked_snapshots })
}

#[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
fn needs_of(dir: &Path, log: &LogView) -> Result<Needs, Failure> {
    // An answer without the snapshots' keys could make the operator destroy one of them.
    if dir.join("snapshots").is_dir() {
        return Err(Failure::Undone(crate::disabled_commands::hint("the Raft layer", "raft-protobuf")));
    }
    Ok(Needs { usage: log.key_usage()?, requires_key: log.is_encrypted(), has_checked_snapshots: true })
}

fn print_needs(Needs { usage, requires_key, has_checked_snapshots }: &Needs, format: Format) {
    if !has_checked_snapshots {
        warn(
            &"not checked: whether a snapshot is missing, and its key with it. That needs --key-file and the log's codecs",
        );
    }
    for path in &usage.unchecked {
        warn(&format!("not checked: {}, which may need other keys, or hold plain text", path.display()));
    }
    if format == Format::Json {
        let texts =
            |paths: &[PathBuf]| paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>();
        let document = json!({
            "keys": usage.keys, "has_plain_text": usage.has_plain_text, "requires_key": requires_key,
            "complete": *has_checked_snapshots && usage.unchecked.is_empty(),
            "unchecked": texts(&usage.unchecked), "stale": texts(&usage.stale),
        });
        say!("{document:#}");
        return;
    }
    if let Some(first) = usage.stale.first().filter(|_| *requires_key) {
        warn(&format!(
            "not checked: leftover bytes in {} files, such as {}. They need no key, but may be in plain text or \
             under an earlier key",
            usage.stale.len(),
            first.display()
        ));
    }
    usage.keys.iter().for_each(|key| say!("{key}"));
    if usage.keys.is_empty() && *requires_key {
        say!(
            "the log opens only with a key, but has no encrypted data yet: give it the application's key file"
        );
    } else if usage.keys.is_empty() {
        say!("the log has no encrypted data");
    } else if usage.has_plain_text {
        say!("some of the log's data is not encrypted");
    }
}
