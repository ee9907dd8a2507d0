//! The identity of a log that was set aside, and that an operator may put back.
//!
//! Its replicas have kept their promises, so they return under their own ids. If their successors
//! were registered meanwhile, they are unregistered replicas like any other.
//!
//! Peers remember one start for each member, so the successor's start erases their evidence that
//! the dormant directory was rolled back. The successor is shown that evidence first, and checks it
//! on the dormant directory's behalf.

use std::io;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use seawall::io::Disk;

use super::error::IdentityError;
use super::identity_file::IdentityFile;
use super::incarnations::renew_if_rolled_back;
use super::incarnations_file::IncarnationsFile;
use super::stored_file::{copy, read, store};
use crate::wire::starts::Start;

pub(crate) struct DormantIdentity {
    /// The host's directory. No handle of the subdirectory is kept, so that it can be removed.
    parent: Weak<dyn Disk>,
    name: String,
    path: String,
    /// The log that the identity belongs to.
    log: Option<u64>,
    incarnations: Mutex<Option<IncarnationsFile>>,
}

/// The log that member `id`'s identity file in this directory belongs to, if the file is readable.
pub(crate) fn log_of_identity(disk: &dyn Disk, id: u64) -> Option<u64> {
    let file: IdentityFile = read(disk).ok()??;
    file.roster.get(&id).map(|own| own.log)
}

impl DormantIdentity {
    /// Copies the identity files into the directory of the log that is set aside. Blocks.
    pub(crate) fn save(from: &dyn Disk, to: &dyn Disk) -> Result<(), IdentityError> {
        let failed = |e| IdentityError::Write {
            path: to.path().display().to_string(),
            source: std::io::Error::other(e),
        };
        if seawall::LostData::awaits_host(from).map_err(failed)? {
            seawall::LostData::set(to).map_err(failed)?;
        }
        copy::<IdentityFile>(from, to)?;
        copy::<IncarnationsFile>(from, to)
    }

    /// Reads the identity in the subdirectory `name`, if that exists. An unreadable file counts as
    /// missing, because the running host does not depend on it. Blocks.
    pub(crate) fn load(parent: &Arc<dyn Disk>, name: String, id: u64) -> Option<DormantIdentity> {
        let disk = parent.open_dir(&name).ok()?;
        Some(DormantIdentity {
            parent: Arc::downgrade(parent),
            path: parent.path_of(&name).display().to_string(),
            name,
            log: log_of_identity(&*disk, id),
            incarnations: Mutex::new(read(&*disk).ok().flatten()),
        })
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    pub(crate) fn belongs_to(&self, log: u64) -> bool {
        self.log == Some(log)
    }

    /// Takes a start of this member that a peer remembers. If the directory has forgotten it, gives
    /// its replicas new ids. Blocks only then, which happens at most once.
    pub(crate) fn check_rollback(&self, remembered: Start) -> Result<(), IdentityError> {
        let mut incarnations = self.incarnations.lock();
        let Some(contents) = incarnations.as_mut() else { return Ok(()) };
        let Some(parent) = self.parent.upgrade() else { return Ok(()) };
        if !renew_if_rolled_back(contents, remembered, |_| true) {
            return Ok(());
        }
        match parent.open_dir(&self.name) {
            Ok(disk) => store(&*disk, contents),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(source) => Err(IdentityError::Write { path: self.path.clone(), source }),
        }
    }
}
