//! The platform-specific steps of creating a file that holds keys.

use std::fs::OpenOptions;
use std::io;
use std::path::Path;

/// Makes a new file accessible only to its owner. On Windows it inherits its directory's ACL.
#[cfg_attr(not(unix), allow(unused_variables))]
pub(crate) fn restrict_to_owner(options: &mut OpenOptions) {
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(options, 0o600);
}

/// Makes the directory entry of a new file durable. On Windows, syncing the file has done so.
pub(crate) fn sync_name(path: &Path) -> io::Result<()> {
    if cfg!(windows) {
        return Ok(());
    }
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    std::fs::File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}
