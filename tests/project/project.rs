//! Checks of the project itself: its sources and its documents.

mod advisories;
mod copies;
mod documents;
mod features;
mod house_rules;
mod layers;
mod mutants;
mod sources;
mod style;

use std::path::Path;

/// The top of the repository.
fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}
