//! The table of mutants matches the code: every mutant has a row, and every row a mutant.

use std::collections::BTreeSet;

use crate::sources::sources_in;
use seawall_checks::mutants::{FIELDS, IN_THE_CODE, ON_THE_DISK, Suite};
use seawall_test_support::common::skip_sync::SkippedSync;

fn names(table: &[(&str, &str, Suite)]) -> BTreeSet<String> {
    let names: BTreeSet<String> = table.iter().map(|(name, ..)| (*name).to_owned()).collect();
    assert_eq!(names.len(), table.len(), "a name is listed twice");
    names
}

/// The concatenated sources below `directory`, without the definition of `mutant!`.
fn code_in(directory: &str) -> String {
    sources_in(directory)
        .into_iter()
        .filter(|(path, _)| !path.ends_with("mutant.rs"))
        .map(|(_, text)| text)
        .collect()
}

/// The text up to the parenthesis that closes the one just before `text`.
fn inside(text: &str) -> &str {
    let mut depth = 1;
    let end = text.find(|c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        depth == 0
    });
    &text[..end.unwrap()]
}

/// The names in `right, Name => wrong, Other => wrong`.
fn names_in(call: &str) -> BTreeSet<String> {
    let faults = call.split(" =>");
    let mut names: Vec<&str> =
        faults.filter_map(|before| before.rsplit(|c: char| !c.is_alphanumeric()).next()).collect();
    names.pop();
    assert!(!names.is_empty(), "{call}");
    names.into_iter().map(str::to_owned).collect()
}

fn mutants_in(directory: &str) -> BTreeSet<String> {
    let code = code_in(directory);
    code.split("mutant!(").skip(1).flat_map(|rest| names_in(inside(rest))).collect()
}

#[test]
fn each_code_mutant_has_a_row() {
    assert_eq!(mutants_in("src"), names(IN_THE_CODE));
}

/// The archive's controls are compiled only with `--cfg mutation`, so an ordinary build would not
/// notice a missing one.
#[test]
fn each_mutant_of_the_archive_has_a_negative_control() {
    let model = code_in("crates/archive/tests/model");
    let mutants = mutants_in("crates/archive/src");
    assert!(!mutants.is_empty());
    for name in mutants {
        assert!(model.contains(&format!("{name}, ")), "{name} is missing in crates/archive/tests/model");
    }
}

#[test]
fn each_mutant_of_the_replica_has_a_negative_control() {
    let searches = code_in("tests/simulator/tests");
    let mutants = mutants_in("crates/replica/src");
    assert!(!mutants.is_empty());
    for name in mutants {
        assert!(searches.contains(&format!("\"{name}\"")), "{name} is missing in tests/simulator/tests");
    }
}

#[test]
fn each_disk_mutant_has_a_row() {
    let found: BTreeSet<String> = SkippedSync::ALL.iter().map(|forgotten| format!("{forgotten:?}")).collect();
    assert_eq!(found, names(ON_THE_DISK));
    assert!(found.is_disjoint(&names(IN_THE_CODE)));
}

/// A checksum mutant takes effect only if the codec passes this name to the hook.
#[test]
fn each_checksum_mutant_has_a_hook() {
    let code = code_in("src/format");
    for (codec, ..) in FIELDS {
        assert!(code.contains(&format!("\"{codec}\"")), "{codec}");
    }
}
