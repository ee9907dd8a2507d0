//! Golden files for the unit tests of the encodings.

use std::path::Path;

/// Asserts that `bytes` equal the golden file `name`, and returns the file's content. With
/// `SEAWALL_GOLDEN=add` a missing file is created; an existing one is never changed.
pub(crate) fn check(name: &str, bytes: &[u8]) -> Vec<u8> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(format!("{name}.bin"));
    if !path.exists() && std::env::var_os("SEAWALL_GOLDEN").is_some_and(|mode| mode == "add") {
        std::fs::write(&path, bytes).unwrap();
    }
    let golden = std::fs::read(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    assert_eq!(bytes, golden, "{name}");
    golden
}
