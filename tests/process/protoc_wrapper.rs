//! `.ci/protoc`, the wrapper through which raft's build script accepts a current `protoc`.

use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

fn wrapper_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../.ci")
}

/// A directory with the programs that the wrapper needs, and no `protoc`.
fn tools() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for name in ["grep", "sed"] {
        let path = std::env::var_os("PATH").unwrap();
        let found = std::env::split_paths(&path).map(|dir| dir.join(name)).find(|path| path.exists());
        symlink(found.unwrap(), dir.path().join(name)).unwrap();
    }
    dir
}

fn run(path: &[&Path], argument: &str) -> Output {
    let mut command = Command::new(wrapper_dir().join("protoc"));
    command.arg(argument).env("PATH", std::env::join_paths(path).unwrap()).output().unwrap()
}

/// The build script unwraps the version, and shows only the errors of the call after it.
#[test]
fn a_missing_protoc_is_reported_by_the_call_whose_errors_are_shown() {
    let tools = tools();
    assert_eq!(run(&[tools.path()], "--version").stdout, b"libprotoc 3.1.0\n");
    let compiled = run(&[tools.path()], "eraftpb.proto");
    assert_eq!(compiled.status.code(), Some(127));
    assert!(String::from_utf8(compiled.stderr).unwrap().contains("protoc is not installed"));
}

#[test]
fn the_wrapper_and_its_copies_are_skipped_in_the_path() {
    let tools = tools();
    let copy = tempfile::tempdir().unwrap();
    std::fs::copy(wrapper_dir().join("protoc"), copy.path().join("protoc")).unwrap();
    // A link to `echo` stands in for protoc: a script that was just written may still be open in a
    // process that another test has forked, and could then not be executed.
    symlink("/bin/echo", tools.path().join("protoc")).unwrap();
    assert!(copy.path().join("protoc").metadata().unwrap().permissions().mode() & 0o100 != 0);
    let path = [&wrapper_dir(), copy.path(), tools.path()];
    assert_eq!(run(&path, "eraftpb.proto").stdout, b"eraftpb.proto\n");
}
