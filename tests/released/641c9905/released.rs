//! A program written for the release 641c9905, which must compile and work with every later
//! version.
//!
//! It uses the API that is new since 895034d, as listed in `tests/api/641c9905`. Do not edit it to
//! make it pass: a failure here means that applications break too.
#![allow(deprecated)] // Deprecated names are promised too.

#[allow(unused_macros)]
#[macro_use]
#[path = "../895034d/checks.rs"]
mod checks;

mod api;
mod works;

use std::collections::BTreeMap;
use std::path::Path;

/// The key under which the check of a line of an API list is recorded.
fn key(line: &str) -> String {
    let (path, declaration) = line.split_once(": ").unwrap();
    let Some(header) = declaration.strip_prefix("impl") else { return path.to_owned() };
    let of_trait = if header.starts_with('<') { header.split_once("> ").unwrap().1 } else { header };
    format!("{path}::{}", checks::impl_key(of_trait.split_once(" for ").unwrap().0))
}

#[test]
fn the_program_uses_the_whole_new_api() {
    api::check();
    let lists = Path::new(env!("CARGO_MANIFEST_DIR")).join("../api/641c9905");
    let mut listed = BTreeMap::<String, usize>::new();
    for package in ["", "-archive", "-openraft", "-openraft-09", "-replica"] {
        let text = std::fs::read_to_string(lists.join(format!("seawall{package}.txt"))).unwrap();
        assert!(text.lines().count() > 30, "the list of seawall{package} is incomplete");
        for line in text.lines().skip(1) {
            *listed.entry(key(line)).or_default() += 1;
        }
    }
    let checked = checks::checked();
    let missing: Vec<_> = listed.iter().filter(|&(key, count)| checked.get(key) < Some(count)).collect();
    assert!(missing.is_empty(), "the program does not use these released items: {missing:#?}");
}
