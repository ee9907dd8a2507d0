//! Tells the original replicas in a stopped host's directory from restored ones, for the CLI.

use std::collections::BTreeSet;

use seawall::io::Disk;

use super::error::IdentityError;
use super::fingerprint_file::is_copy;
use super::identity_file::IdentityFile;
use super::incarnations_file::IncarnationsFile;
use super::record::Standing;
use super::stored_file::read_unless_corrupt;
use super::truncation_mark;

/// The groups whose replicas would start under the ids with which they were registered. Blocks.
pub(crate) fn registered_groups(disk: &dyn Disk) -> Result<BTreeSet<u64>, IdentityError> {
    let identity: Option<IdentityFile> = read_unless_corrupt(disk)?;
    let incarnations: Option<IncarnationsFile> = read_unless_corrupt(disk)?;
    let (Some(identity), Some(incarnations)) = (identity, incarnations) else { return Ok(BTreeSet::new()) };
    let is_of_directory = identity.roster.values().any(|directory| directory.nonce == incarnations.directory);
    if !is_of_directory || is_copy(disk)? || truncation_mark::exists(disk)? {
        return Ok(BTreeSet::new());
    }
    let registered =
        incarnations.replicas.into_iter().filter(|(_, record)| record.standing == Standing::Registered);
    Ok(registered.map(|(group, _)| group).collect())
}
