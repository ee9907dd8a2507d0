//! Process helpers for tests: forked children, and new instances of the test binary.

#[cfg(unix)]
mod unix;
#[cfg(target_os = "linux")]
pub mod usage;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

/// Cargo, for a test that builds a program. The variables that Cargo has set for this test are
/// removed, because `ring`'s build script watches them, and the library would be built again.
pub fn cargo() -> std::process::Command {
    let mut cargo = std::process::Command::new(env!("CARGO"));
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&name);
        }
    }
    cargo
}

const ALONE: &str = "SEAWALL_TEST_ALONE";

/// Returns whether this process runs only the named test. If not, it runs the test in a new
/// process, which must succeed.
///
/// A test that forks or changes process-wide state cannot run alongside others. Their threads may
/// hold a lock at the time of the fork (in the standard library, for example) that the child needs
/// to open a log, and a hung child keeps their files open.
pub fn alone(test: &str) -> bool {
    if is_alone() {
        return true;
    }
    let out = process_for(test).arg("--include-ignored").output().unwrap();
    let said = String::from_utf8_lossy(&out.stdout);
    assert!(
        out.status.success() && said.contains("1 passed"),
        "{test}, alone: {}\n{said}\n{}",
        out.status,
        String::from_utf8_lossy(&out.stderr)
    );
    false
}

/// A command that runs only `test` from this test binary.
pub fn process_for(test: &str) -> std::process::Command {
    let mut process = std::process::Command::new(std::env::current_exe().unwrap());
    process.args(["--exact", test, "--nocapture", "--test-threads=1"]).env(ALONE, "1");
    process
}

fn is_alone() -> bool {
    std::env::var_os(ALONE).is_some()
}

/// Runs `work` with `handles` in a forked child, like a program that inherits them, and waits for
/// its end. The parent gets its handles back.
///
/// # Panics
/// If the child panicked, hung or was killed.
pub fn in_forked_child<H>(handles: H, work: impl FnOnce(H)) -> H {
    let (handles, child) = fork_and(handles, work);
    child.wait_for_success();
    handles
}
