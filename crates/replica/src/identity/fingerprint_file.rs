//! The file `replica/fingerprint`, by which a host notices that it runs on a copy of a directory.
//!
//! The original may have made promises since, so a copy loses its identity file. Its replicas then
//! count as restored, like those of a backup, which never has that file.

use seawall::io::Disk;
use seawall::raft::lost_quorum::DirectoryFingerprint;

use super::error::IdentityError;
use super::identity_file::IdentityFile;
use super::stored_file::{self, FileFormat};
use crate::wire::cursor::{Cursor, put_u64};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FingerprintFile(DirectoryFingerprint);

impl FileFormat for FingerprintFile {
    const NAME: &str = "fingerprint";
    const MAGIC: [u8; 8] = *b"seawallF";

    fn encode_body(&self, to: &mut Vec<u8>) {
        put_u64(to, self.0.inode);
        put_u64(to, self.0.created);
    }

    fn decode_body(from: &mut Cursor<'_>) -> Option<FingerprintFile> {
        Some(FingerprintFile(DirectoryFingerprint { inode: from.u64()?, created: from.u64()? }))
    }
}

/// The result of [`check_for_copy`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CopyCheck {
    /// `None` if the disk's files have no identity.
    pub(crate) fingerprint: Option<DirectoryFingerprint>,
    pub(crate) is_copy: bool,
}

/// Removes the identity file of a copy, and then records the directory's fingerprint. A directory
/// without that file is taken for the original, and one with a corrupt file for a copy. Blocks.
pub(crate) fn check_for_copy(disk: &dyn Disk) -> Result<CopyCheck, IdentityError> {
    let unreadable = |source| IdentityError::Read { path: disk.path().display().to_string(), source };
    let Some(present) = DirectoryFingerprint::of(disk).map_err(unreadable)? else {
        return Ok(CopyCheck::default());
    };
    let stored: Option<FingerprintFile> = stored_file::read_unless_corrupt(disk)?;
    let is_copy = match stored {
        Some(FingerprintFile(original)) => !original.matches(present),
        None => stored_file::is_corrupt::<FingerprintFile>(disk),
    };
    if is_copy {
        stored_file::remove::<IdentityFile>(disk)?;
        stored_file::store(disk, &FingerprintFile(present))?;
    } else if stored.is_none() {
        match stored_file::store(disk, &FingerprintFile(present)) {
            // A host with a full disk must start, so that it can compact. The next start writes it.
            Err(e) if e.is_shortage() => {}
            stored => stored?,
        }
    }
    Ok(CopyCheck { fingerprint: Some(present), is_copy })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::golden;

    #[test]
    fn the_file_matches_the_golden_file() {
        let contents = FingerprintFile(DirectoryFingerprint { inode: 5, created: 6 });
        let stored = golden::check("fingerprint-1", &contents.encode());
        assert_eq!(FingerprintFile::decode(&stored), Ok(contents));
    }
}
