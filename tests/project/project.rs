//! Checks of the project itself: its sources, its documents and its public API.

mod copies;
mod documents;
mod house_rules;
mod layers;
mod mutants;
mod public_api;
mod sources;
mod style;

use std::path::Path;

/// The top of the repository.
fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}
