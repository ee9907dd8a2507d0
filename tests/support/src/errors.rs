//! Helpers for testing error messages: check each error's text, and that every variant is covered.

use std::collections::BTreeSet;
use std::fmt::{Debug, Display};
use std::mem::discriminant;
use std::path::Path;

use seawall::io::Disk as _;
use seawall::io::sim::{Fault, FaultPlan, SimDisk, Trigger};

/// The variant names of the enum `name`, parsed from `source`. If a macro declares the enum in
/// several parts, they must be in order.
pub fn variants(source: &str, name: &str) -> Vec<String> {
    let opening = format!("pub enum {name} {{");
    let mut names = Vec::new();
    let mut lines = source.lines();
    while let Some(indent) = lines.find_map(|line| line.strip_suffix(&opening)) {
        let body = lines.by_ref().map(|line| line.strip_prefix(indent).unwrap_or(line));
        let items = body.take_while(|line| *line != "}").filter_map(|line| line.strip_prefix("    "));
        names.extend(items.filter(|item| item.starts_with(|c: char| c.is_ascii_uppercase())).map(word));
    }
    assert!(!names.is_empty(), "the source has no enum {name}");
    names
}

fn word(text: &str) -> String {
    text.chars().take_while(char::is_ascii_alphanumeric).collect()
}

/// Normalizes `text`: replaces `dir` with DIR and uses Linux path separators.
pub fn placed(dir: &Path, text: &str) -> String {
    let text = text.replace(dir.to_str().unwrap(), "DIR");
    if cfg!(windows) { text.replace('\\', "/") } else { text }
}

/// This OS's message for the error that has the given errno on Linux.
pub fn words(number: i32) -> String {
    let disk = SimDisk::new();
    disk.plan(FaultPlan::none().with(Trigger::At(0), Fault::Os(number)));
    disk.list().unwrap_err().to_string()
}

/// An error that a test provoked, and its expected text.
pub struct Met {
    /// The variant's index in the enum.
    variant: usize,
    said: String,
    expected: String,
}

/// Records an error whose message contains no path.
pub fn met<E: Debug + Display>(e: E, expected: impl Into<String>) -> Met {
    assert_eq!(format!("{e:?}"), e.to_string(), "`main` and `unwrap` print the other form");
    // Without explicit discriminants, an enum numbers its variants from 0.
    let number = format!("{:?}", discriminant(&e));
    let variant = number.trim_matches(|c: char| !c.is_ascii_digit()).parse().unwrap();
    Met { variant, said: e.to_string(), expected: expected.into() }
}

/// Records an error about a file in `dir`, which the expected text writes as DIR.
pub fn met_in<E: Debug + Display>(dir: &Path, e: E, expected: impl Into<String>) -> Met {
    let mut met = met(e, expected);
    met.said = placed(dir, &met.said);
    met
}

/// Asserts that every error has its expected text, and that every variant occurred except those
/// that `unreached` lists with a reason.
pub fn check(source: &str, name: &str, all: &[Met], unreached: &[(&str, &str)]) {
    let there = variants(source, name);
    let differ = all.iter().filter(|met| met.said != met.expected);
    let differ: Vec<String> = differ
        .map(|met| {
            format!("{name}::{} says\n  {}\nand not\n  {}\n", there[met.variant], met.said, met.expected)
        })
        .collect();
    assert!(differ.is_empty(), "{}", differ.join("\n"));
    let met: BTreeSet<&str> = all.iter().map(|met| there[met.variant].as_str()).collect();
    let excused: BTreeSet<&str> = unreached.iter().map(|(variant, _)| *variant).collect();
    let missed: Vec<&String> =
        there.iter().filter(|v| !met.contains(v.as_str()) && !excused.contains(v.as_str())).collect();
    assert!(missed.is_empty(), "no situation leads to {name}::{missed:?}");
    assert!(met.is_disjoint(&excused), "reached after all: {:?}", met.intersection(&excused));
    assert!(excused.iter().all(|variant| there.iter().any(|v| v == variant)), "{excused:?}");
}
