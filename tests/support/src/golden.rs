//! Golden logs: directories written by a released version, which every later version must open
//! without losing data.
//!
//! In a name such as `tests/golden/v1-log-killed`, `v1` is the format version and `log` is the
//! layer that wrote it. `v1-log-killed.txt` lists the contents that an open must find.
//! `written.txt` holds the checksum of each golden file, so that none changes unnoticed. A golden
//! log is never rewritten: [`write`] refuses a name that exists or is in `written.txt`, and writes
//! only the current format.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use seawall::format::{VERSION, crc32};
use tempfile::TempDir;

/// Files by their path below the log's directory.
pub type Files = BTreeMap<String, Vec<u8>>;

/// The path of a golden log or file.
pub fn golden_file(name: &str) -> PathBuf {
    // At run time, `CARGO_MANIFEST_DIR` is the directory of the package under test. A published
    // package keeps its golden files in its own `tests`; those of the library are in the
    // repository's `tests`.
    let package = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let own = package.map(|package| package.join("tests/golden")).filter(|dir| dir.is_dir());
    own.unwrap_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden")).join(name)
}

/// The names of the golden logs that this layer wrote, in any format.
pub fn logs_of(layer: &str) -> Vec<String> {
    let all = std::fs::read_dir(golden_file("")).unwrap().map(|entry| entry.unwrap().file_name());
    let all = all.map(|name| name.into_string().unwrap());
    let is_of = |name: &str| name.split('-').nth(1) == Some(layer) && golden_file(name).is_dir();
    let mut names: Vec<String> = all.filter(|name| is_of(name)).collect();
    names.sort();
    assert!(!names.is_empty(), "there is no golden log of {layer}");
    names
}

/// All files below a directory.
pub fn files_in(dir: &Path) -> Files {
    fn walk(dir: &Path, below: &str, into: &mut Files) -> std::io::Result<()> {
        for entry in std::fs::read_dir(dir)? {
            let entry = entry?;
            let name = format!("{below}{}", entry.file_name().to_str().unwrap());
            match entry.path().is_dir() {
                true => walk(&entry.path(), &format!("{name}/"), into)?,
                false => drop(into.insert(name, std::fs::read(entry.path())?)),
            }
        }
        Ok(())
    }
    // The threads of an open log remove and rename files. Skipping one could miss its new name.
    for _ in 0..100 {
        let mut files = Files::new();
        match walk(dir, "", &mut files) {
            Ok(()) => return files,
            Err(e) => assert_eq!(e.kind(), std::io::ErrorKind::NotFound, "{}: {e}", dir.display()),
        }
    }
    panic!("{} is missing, or its files keep disappearing", dir.display());
}

pub fn put(dir: &Path, files: &Files) {
    for (name, bytes) in files {
        let path = dir.join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, bytes).unwrap();
    }
}

/// A copy of a golden log, which a test may open and change.
pub fn copy_of(name: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    put(dir.path(), &files_in(&golden_file(name)));
    dir
}

/// Compares `found` with the recorded contents of the golden log `name`.
///
/// # Panics
/// At the first line that differs.
pub fn check(name: &str, found: &str) {
    let path = golden_file(&format!("{name}.txt"));
    let expected = std::fs::read_to_string(&path).unwrap();
    let mut found = found.lines();
    let mut expected = expected.lines();
    for line in 1.. {
        match (found.next(), expected.next()) {
            (None, None) => return,
            (now, then) => {
                assert_eq!(now, then, "{} line {line}: what is found, what must be", path.display())
            }
        }
    }
}

/// Formats bytes as text, abbreviating repetition: `700 of "ab"` stands for 700 bytes.
pub fn quote(bytes: &[u8]) -> String {
    let repeats = |unit: &usize| bytes.iter().skip(*unit).eq(&bytes[..bytes.len() - unit]);
    match (1..=bytes.len() / 2).find(repeats) {
        Some(unit) => format!("{} of \"{}\"", bytes.len(), bytes[..unit].escape_ascii()),
        None => format!("\"{}\"", bytes.escape_ascii()),
    }
}

/// The name of a golden log in the present format.
pub fn name(layer: &str, history: &str) -> String {
    format!("v{VERSION}-{layer}-{history}")
}

pub fn is_there(name: &str) -> bool {
    golden_file(name).exists()
}

/// Writes a golden log. This is done once, when a format version is introduced.
///
/// # Panics
/// If a golden log of this name exists or ever existed.
pub fn write(name: &str, files: &Files, contents: Option<&str>) {
    let list = golden_file("written.txt");
    let mut written = std::fs::read_to_string(&list).unwrap_or_default();
    let was_written = is_there(name) || written.contains(&format!(" {name}/"));
    assert!(!was_written, "{name} was written before: a golden log is never written again");
    put(&golden_file(name), files);
    for (file, bytes) in files {
        writeln!(written, "{:08x} {name}/{file}", crc32(bytes)).unwrap();
    }
    if let Some(contents) = contents {
        std::fs::write(golden_file(&format!("{name}.txt")), contents).unwrap();
        writeln!(written, "{:08x} {name}.txt", crc32(contents.as_bytes())).unwrap();
    }
    std::fs::write(list, written).unwrap();
}

/// # Panics
/// If a golden file was changed, added or removed.
pub fn check_that_none_changed() {
    let list = std::fs::read_to_string(golden_file("written.txt")).unwrap();
    let line = |(name, bytes): (&String, &Vec<u8>)| format!("{:08x} {name}", crc32(bytes));
    let mut files = files_in(&golden_file(""));
    files.remove("written.txt");
    let mut now: Vec<String> = files.iter().map(line).collect();
    let mut then: Vec<&str> = list.lines().collect();
    now.sort_unstable();
    then.sort_unstable();
    let differ =
        |a: &[String], b: &[String]| a.iter().filter(|line| !b.contains(line)).cloned().collect::<Vec<_>>();
    let then: Vec<String> = then.into_iter().map(str::to_owned).collect();
    assert!(
        now == then,
        "golden files are what a released version wrote, and never change. Now: {:#?}, as written: {:#?}",
        differ(&now, &then),
        differ(&then, &now)
    );
}
