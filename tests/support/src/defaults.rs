//! Checks the defaults of options.

use std::fmt::Debug;

/// The options have no getters, so this reads their `Debug` output. If a private field is renamed,
/// rename it in `expected` too, and keep its value.
pub fn assert_defaults(options: impl Debug, expected: &[&str]) {
    let shown = format!("{options:#?}");
    let fields: Vec<&str> = shown.lines().map(|line| line.trim().trim_end_matches(',')).collect();
    let changed: Vec<_> = expected.iter().filter(|field| !fields.contains(field)).collect();
    assert!(changed.is_empty(), "these defaults have changed: {changed:?}\n{shown}");
}
