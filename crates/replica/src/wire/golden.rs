//! Golden files for the unit tests of the encodings.

use std::path::{Path, PathBuf};

fn path_of(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(format!("{name}.bin"))
}

pub(crate) fn read(name: &str) -> Vec<u8> {
    std::fs::read(path_of(name)).unwrap_or_else(|e| panic!("{}: {e}", path_of(name).display()))
}

/// Asserts that `bytes` equal the golden file `name`, and returns the file's content. With
/// `SEAWALL_GOLDEN=add` a missing file is created; an existing one is never changed.
pub(crate) fn check(name: &str, bytes: &[u8]) -> Vec<u8> {
    if !path_of(name).exists() && std::env::var_os("SEAWALL_GOLDEN").is_some_and(|mode| mode == "add") {
        std::fs::write(path_of(name), bytes).unwrap();
    }
    let golden = read(name);
    assert_eq!(bytes, golden, "{name}");
    golden
}
