//! The admin calls that work on a host's whole log: backups and key rotation.

use std::sync::Arc;
use std::time::Duration;

use seawall::raft::{GroupStorage, RaftLog};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::api::running_host::RunningHost;
use crate::error::Error;

const MAX_BACKUP_NAME: usize = 64;

/// A completed backup of one host.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct HostBackup {
    /// On the host's machine.
    pub path: String,
    pub bytes: u64,
}

/// The keys of one host's log after a rotation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeyRotation {
    /// The key that encrypts new data.
    pub current: String,
    /// Whether the log had data under another key, or in plain text.
    pub was_rewritten: bool,
    /// The keys that the log needed before, and needs no longer.
    pub retired: Vec<String>,
    /// The other keys that the log still needs.
    pub still_needed: Vec<String>,
    /// The directories that were not read, and may need other keys.
    pub unchecked: Vec<String>,
}

/// Runs one blocking job at a time on the host's log. It continues if the caller stops waiting.
async fn run_on_log<T: Send + 'static>(
    host: Arc<RunningHost>,
    limit: Duration,
    job: impl FnOnce(&RaftLog) -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let log = host.log(0)?;
    let context = Arc::clone(host.context());
    let Some(lock) = host.try_lock_maintenance() else {
        return Err(Error::invalid("an earlier backup or key rotation is still under way on this host"));
    };
    // The job may take long, and must not keep a host running whose handles are all dropped.
    drop(host);
    let running = context.tasks.block(move || {
        let result = job(&log);
        drop(lock);
        result
    });
    let unfinished = |_| Error::invalid("the host has not finished in time, and continues: raise --timeout");
    timeout(limit, running).await.map_err(unfinished)?.map_err(Error::invalid)?
}

/// A name is one component of a path on every system.
fn check_backup_name(name: &str) -> Result<(), Error> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if (1..=MAX_BACKUP_NAME).contains(&name.len()) && name.chars().all(is_allowed) && !name.starts_with('.') {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "a backup's name has 1 to {MAX_BACKUP_NAME} letters, digits, `-`, `_` and `.`, and does not begin with `.`"
    )))
}

/// Fails if a copy of the log would not restore one of its groups.
///
/// # Errors
/// [`Error::Invalid`], which names the group.
pub fn check_restorable(log: &RaftLog) -> Result<(), Error> {
    // A group that has just returned to snapshot files has yet to save one.
    let lacks_state = |storage: &GroupStorage| {
        let stored = storage.recovered();
        stored.durably_applied.is_some() || (stored.snapshot.is_none() && stored.first_index > 1)
    };
    let mut groups = log.groups().into_iter().filter_map(|group| log.group(group));
    let Some(storage) = groups.find(lacks_state) else {
        return Ok(());
    };
    Err(Error::invalid(format!(
        "group {} has its state only in the application's database, which this backup would lack. Take the backup \
         from a host without `HostOptions::snapshots_on_demand`, or stop the host and copy its log and its database. \
         If you have just turned that option off, retry when the host has saved its snapshots",
        storage.id()
    )))
}

pub(super) async fn back_up(
    host: Arc<RunningHost>,
    name: &str,
    limit: Duration,
) -> Result<HostBackup, Error> {
    check_backup_name(name)?;
    let context = host.context();
    let Some(dir) = &context.settings.backup_dir else {
        return Err(Error::invalid("the host has no directory for backups: set `HostOptions::backup_dir`"));
    };
    // The hosts may share the directory.
    let path = dir.join(name).join(format!("host-{}", context.id));
    let copy = move |log: &RaftLog| {
        check_restorable(log)?;
        let report = log.backup(&path).map_err(Error::invalid)?;
        Ok(HostBackup { path: path.display().to_string(), bytes: report.bytes })
    };
    run_on_log(host, limit, copy).await
}

pub(super) async fn rotate_key(host: Arc<RunningHost>, limit: Duration) -> Result<KeyRotation, Error> {
    run_on_log(host, limit, rotate).await
}

/// Blocks.
fn rotate(log: &RaftLog) -> Result<KeyRotation, Error> {
    let reloaded = log.wal().reload_keys().map_err(Error::invalid)?;
    let current =
        reloaded.ok_or_else(|| Error::invalid("the log was opened without `Options::encryption`"))?;
    let before = log.key_usage().map_err(Error::invalid)?;
    let was_rewritten = before.has_plain_text || before.keys.iter().any(|key| *key != current);
    let after = log.reencrypt().map_err(Error::invalid)?;
    Ok(KeyRotation {
        current: current.to_string(),
        was_rewritten,
        retired: before.keys.difference(&after.keys).map(ToString::to_string).collect(),
        still_needed: after.keys.iter().filter(|key| **key != current).map(ToString::to_string).collect(),
        unchecked: after.unchecked.iter().map(|path| path.display().to_string()).collect(),
    })
}
