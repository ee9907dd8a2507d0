//! Reads the repository's Rust sources for the checks in this package.

use std::path::{Path, PathBuf};

use crate::root;

/// The source directories of the published packages that build on the library.
pub const PACKAGES: [&str; 5] = [
    "crates/cli/src",
    "crates/replica/src",
    "crates/archive/src",
    "crates/openraft/src",
    "crates/openraft-09/src",
];

/// Every Rust file below `directory`, with its text.
pub fn sources_in(directory: &str) -> Vec<(PathBuf, String)> {
    fn walk(dir: &Path, into: &mut Vec<(PathBuf, String)>) {
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() && !path.ends_with("target") {
                walk(&path, into);
            } else if path.extension().is_some_and(|e| e == "rs") {
                let text = std::fs::read_to_string(&path).unwrap();
                into.push((path, text));
            }
        }
    }
    let mut all = Vec::new();
    walk(&root().join(directory), &mut all);
    assert!(!all.is_empty(), "{directory} has no sources");
    all
}

/// The sources of the published packages other than the library.
pub fn package_sources() -> Vec<(PathBuf, String)> {
    PACKAGES.map(sources_in).concat()
}

/// The sources of all published packages.
pub fn published_sources() -> Vec<(PathBuf, String)> {
    [sources_in("src"), package_sources()].concat()
}

/// The code before a file's unit tests.
pub fn without_tests(text: &str) -> &str {
    text.split("#[cfg(test)]\nmod tests {").next().unwrap_or(text)
}
