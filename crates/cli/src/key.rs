//! `seawall key`: creates key files, and lists the keys that a log needs.

use std::path::{Path, PathBuf};

use seawall::LogView;
use seawall::encryption::{KeyFile, KeyId, KeyUsage};
use serde_json::json;

use crate::exit_status::Health;
use crate::failure::Failure;
use crate::open_log_view;
use crate::output::{Format, say, warn};

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Create a key file with one random key; an existing file is never overwritten
    New {
        /// The file to create, on another volume than the log
        file: PathBuf,
    },
    /// Add a random key to a key file; it encrypts new data once the application reloads the file
    Add {
        /// The key file
        file: PathBuf,
    },
    /// List the ids of the keys that a log or a backup needs; this needs no key
    Needed {
        /// The log's directory
        dir: PathBuf,
    },
}

pub(crate) fn run(command: &Command, format: Format) -> Result<Health, Failure> {
    match command {
        Command::New { file } => {
            let advice = "Back the file up separately from the log: the data cannot be recovered without it";
            print_new_key(file, KeyFile::new(file).create()?, advice, format);
        }
        Command::Add { file } => {
            let advice =
                "Back the file up again. New data uses this key once the application reloads the file";
            print_new_key(file, KeyFile::new(file).add_key()?, advice, format);
        }
        Command::Needed { dir } => print_needs(&needs(dir)?, format),
    }
    Ok(Health::Good)
}

fn print_new_key(file: &Path, key: KeyId, advice: &str, format: Format) {
    if format == Format::Json {
        say!("{:#}", json!({ "file": file.display().to_string(), "key": key }));
    } else {
        say!("wrote key {key} to {}\n{advice}", file.display());
    }
}

struct Needs {
    usage: KeyUsage,
    /// Whether the log opens only with a key, even if none of its data is encrypted yet.
    requires_key: bool,
    /// False if the records that refer to snapshots could not be decoded.
    has_checked_snapshots: bool,
}

/// A writer may replace a snapshot during the scan, so a problem counts only if it persists.
const ATTEMPTS: usize = 3;

/// A writer may release segments during the scan, so the log is read until it has not changed.
fn needs(dir: &Path) -> Result<Needs, Failure> {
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
    use seawall::groups::GroupView;
    use seawall::raft::RaftView;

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
    if format == Format::Json {
        let document = json!({ "keys": usage.keys, "has_plain_text": usage.has_plain_text, "requires_key": requires_key });
        say!("{document:#}");
        return;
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
