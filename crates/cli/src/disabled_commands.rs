//! Stand-ins for commands that this build leaves out, so that they say how to get them.
#![allow(dead_code, reason = "unused in a build with every feature")]

use std::ffi::OsString;

use crate::failure::Failure;

/// Accepts any arguments, including `--help`.
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Args {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    rest: Vec<OsString>,
}

pub(crate) fn hint(missing: &str, feature: &str) -> String {
    format!(
        "this build lacks {missing}: build the tool with the feature `{feature}`, for example with \
         `cargo install --path crates/cli --features {feature}`"
    )
}

pub(crate) fn command(name: &str, feature: &str) -> Failure {
    Failure::Undone(hint(&format!("the command `{name}`"), feature))
}
