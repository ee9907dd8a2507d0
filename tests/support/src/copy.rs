//! The directory of a log that is open, as a process killed now would leave it.

use std::path::Path;
use std::{fs, io};

/// Copies it to a directory that is empty or does not exist. The log may be making its next segment ready meanwhile.
pub fn copy_log(from: &Path, to: &Path) {
    for _ in 0..100 {
        match copy(from, to) {
            // A file has got another name since it was listed.
            Err(e) if e.kind() == io::ErrorKind::NotFound => fs::remove_dir_all(to).unwrap(),
            copied => return copied.unwrap(),
        }
    }
    panic!("{} does not hold still", from.display());
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    const SUPERBLOCK: &str = "superblock";
    fs::create_dir_all(to)?;
    // Before the others are even listed: the segments that it names are there by then.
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
