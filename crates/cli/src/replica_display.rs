//! Decodes the entries of `seawall-replica`, for `dump` and `tail`.

use std::path::Path;

use seawall::Label;

/// An entry without its envelope.
pub(crate) struct ReplicaEntry<'a> {
    pub(crate) text: String,
    /// The application's bytes, if the entry is a command.
    pub(crate) command: Option<&'a [u8]>,
}

/// Whether a host has run in this directory. A backup lacks the host's files.
pub(crate) fn is_of_host(dir: &Path) -> bool {
    dir.join("replica").join("identity").exists()
}

#[cfg(feature = "cluster")]
pub(crate) fn decode(label: Label, payload: &[u8]) -> Option<ReplicaEntry<'_>> {
    use seawall_replica::admin::{describe_conf_change, describe_entry};

    // Records other than entries have no data here.
    let (about, data) = seawall::raft::inspect::RaftView::describe(label, payload)?;
    let describe = if about.ends_with("a change of members") { describe_conf_change } else { describe_entry };
    describe(data).map(|entry| ReplicaEntry { text: entry.text, command: entry.command })
}

#[cfg(not(feature = "cluster"))]
pub(crate) fn decode(_: Label, _: &[u8]) -> Option<ReplicaEntry<'_>> {
    None
}
