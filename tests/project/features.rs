//! Checks which features the packages enable in dependencies that they share with an application.

use std::process::Command;

use crate::root;

/// rustls panics in the application's own `ServerConfig::builder()` if it has two providers.
#[test]
fn the_feature_tls_turns_on_no_provider_of_rustls() {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--package=seawall-replica", "--features=tls", "--edges=normal"])
        .args(["--invert=rustls", "--depth=0", "--format={f}"])
        // `.ci/run` resolves the features of the whole workspace, and an application does not.
        .env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION")
        .current_dir(root())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), "std");
}
