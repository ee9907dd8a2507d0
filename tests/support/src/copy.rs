//! Copies the directory of an open log, as a process killed at this instant would leave it.

use std::path::Path;
use std::{fs, io};

/// Copies the log to a directory that is empty or missing. The log may be preallocating its next
/// segment during the copy.
pub fn copy_log(from: &Path, to: &Path) {
    for _ in 0..100 {
        match copy(from, to) {
            // A file was renamed after it was listed, so start over.
            Err(e) if e.kind() == io::ErrorKind::NotFound => fs::remove_dir_all(to).unwrap(),
            copied => return copied.unwrap(),
        }
    }
    panic!("{} does not hold still", from.display());
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    const SUPERBLOCK: &str = "superblock";
    fs::create_dir_all(to)?;
    // Copy the superblock before listing the other files, so that every segment it records exists.
    if from.join(SUPERBLOCK).exists() {
        fs::copy(from.join(SUPERBLOCK), to.join(SUPERBLOCK))?;
    }
    for file in fs::read_dir(from)? {
        let file = file?;
        if file.file_type()?.is_dir() {
            copy(&file.path(), &to.join(file.file_name()))?;
        } else if file.file_name() != SUPERBLOCK {
            fs::copy(file.path(), to.join(file.file_name()))?;
        }
    }
    Ok(())
}
