//! The checkable parts of the style in CONTRIBUTING.md: comment width, vocabulary, and types that
//! own their state.

use std::path::PathBuf;

use crate::root;
use crate::sources::sources_in;

/// Words that were once used in place of the field's terms, with the term to use.
const RETIRED: &[(&str, &str)] = &[
    ("also if", "even if"),
    ("courtesy", "yielding"),
    ("deliberate fault", "mutant"),
    ("foreign code", "user callbacks"),
    ("gets its place", "is assigned its LSN"),
    ("heir", "next leader"),
    ("mended", "fixed"),
    ("rented disk", "cloud volume"),
    ("the forge", "CI"),
    ("the pen", "the write lock"),
    ("upkeep", "the segment manager"),
    ("waits for room", "backpressure"),
];

/// All Rust sources except this file.
fn editable_sources() -> Vec<(PathBuf, String)> {
    let all = ["src", "crates", "tests", "examples", "benches", "fuzz"].map(sources_in).concat();
    let exempt = root().join("tests/project/style.rs");
    all.into_iter().filter(|(path, _)| *path != exempt).collect()
}

/// Line numbers of prose comments over 100 columns. Tables, code blocks, link definitions and
/// unbreakable words are exempt.
fn wide_comments(text: &str) -> Vec<usize> {
    let mut in_code_block = false;
    let mut wide = Vec::new();
    for (n, line) in text.lines().enumerate() {
        let Some(comment) = line.trim_start().strip_prefix("//") else { continue };
        let comment = comment.trim_start_matches(['/', '!']).trim_start();
        in_code_block ^= comment.starts_with("```");
        let is_prose = !in_code_block && !comment.starts_with('|') && !comment.contains("]: ");
        if is_prose && line.chars().count() > 100 && comment.contains(' ') {
            wide.push(n + 1);
        }
    }
    wide
}

#[test]
fn comments_wrap_at_100_columns() {
    assert_eq!(wide_comments(&format!("fn a() {{}}\n/// {}", "word ".repeat(20))), [2]);
    let mut wide = Vec::new();
    for (path, text) in editable_sources() {
        wide.extend(wide_comments(&text).iter().map(|line| format!("{}:{line}", path.display())));
    }
    assert!(wide.is_empty(), "{wide:#?}");
}

fn retired_words(text: &str) -> Vec<&'static (&'static str, &'static str)> {
    let words: Vec<&str> =
        text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let words = format!(" {} ", words.join(" ").to_lowercase());
    RETIRED.iter().filter(|(old, _)| words.contains(&format!(" {old} "))).collect()
}

#[test]
fn retired_words_stay_retired() {
    assert_eq!(retired_words("// It works also\n// if their heir waits.").len(), 2);
    let mut found = Vec::new();
    for (path, text) in editable_sources() {
        let advice = |(old, new): &(&str, &str)| format!("{}: for \"{old}\" write \"{new}\"", path.display());
        // That is a method of the Prometheus exporter.
        let text = text.replace("run_upkeep", "");
        found.extend(retired_words(&text).into_iter().map(advice));
    }
    assert!(found.is_empty(), "{found:#?}");
}

/// These types hold the log's concurrent state. Their invariants can be checked by reading one file
/// only while no other file can reach their fields.
#[test]
fn concurrent_state_has_private_fields() {
    let mut unseen = [
        "State",
        "Staging",
        "Rotation",
        "Leader",
        "IdleMarker",
        "WaitQueue",
        "Subscribers",
        "Status",
        "SegmentManager",
        "Preallocator",
        "Recycler",
        "Reserve",
        "Standby",
        "Jobs",
        "SharedSuperblock",
        "SegmentTable",
    ]
    .to_vec();
    for (path, text) in ["src/wal/commit", "src/wal/manager"].map(sources_in).concat() {
        for item in syn::parse_file(&text).unwrap().items {
            let syn::Item::Struct(item) = item else { continue };
            let Some(at) = unseen.iter().position(|name| item.ident == name) else { continue };
            unseen.remove(at);
            let is_private = item.fields.iter().all(|field| matches!(field.vis, syn::Visibility::Inherited));
            assert!(
                is_private,
                "{} in {} has a field that other files can reach",
                item.ident,
                path.display()
            );
        }
    }
    assert!(unseen.is_empty(), "these types no longer exist: {unseen:?}");
}
