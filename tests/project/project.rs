//! The project itself: sources, documents, and what others are compiled against. Each file says what it shows.

mod circles;
mod copies;
mod deliberate_faults;
mod documents;
mod house_rules;
mod public_api;

use std::path::Path;

/// The top of the repository.
fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}
