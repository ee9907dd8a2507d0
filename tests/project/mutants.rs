//! The table of mutants matches the code, and the product's source knows nothing of it.

use std::collections::BTreeSet;

use seawall_checks::mutants::{self, Edit, Switch, switches};
use seawall_test_support::common::skip_sync::SkippedSync;

use crate::root;
use crate::sources::{published_sources, sources_in};

#[test]
fn each_edit_matches_exactly_once() {
    let mut mismatches = Vec::new();
    for switch in mutants::all_switches() {
        let source = std::fs::read_to_string(root().join(switch.edit.file)).unwrap_or_default();
        if let Err(mismatch) = switches::locate(&source, switch) {
            mismatches.push(mismatch.to_string());
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[test]
fn switches_nest_and_keep_the_line_numbers() {
    let switch = |name, text, wrong| Switch { name, edit: Edit { file: "a.rs", text, wrong } };
    let all = [switch("A", "«x» + y", "0"), switch("B", "x + y", "1"), switch("C", "«»x+y", "return 2")];
    let switched = switches::apply("a.rs", "{ x\n + y }", &all).unwrap();
    assert_eq!(
        switched.replace("crate::mutant::is_selected", ""),
        "{ if (\"C\") { return 2 } (if (\"B\") { 1 } else { (if (\"A\") { 0 } else { x })\n + y }) }"
    );
    assert!(switches::apply("a.rs", "x + y, x + y", &all).is_err());
    assert!(switches::apply("a.rs", "x - y", &all).is_err());
}

#[test]
fn names_are_unique() {
    let mut names = BTreeSet::new();
    for mutant in mutants::named() {
        assert!(names.insert(mutant.name), "{} is listed twice", mutant.name);
    }
}

#[test]
fn the_mutants_without_edits_are_those_of_the_disk() {
    let of_disk: BTreeSet<String> = SkippedSync::ALL.iter().map(|skipped| format!("{skipped:?}")).collect();
    let without_edits = mutants::named().into_iter().filter(|mutant| mutant.edits.is_empty());
    assert_eq!(of_disk, without_edits.map(|mutant| mutant.name.to_owned()).collect());
}

/// The searches of the archive and the simulator need to know which harm to look for.
#[test]
fn each_search_knows_its_mutants() {
    for (program, directory) in
        [("model", "crates/archive/tests/model"), ("searches", "tests/simulator/tests")]
    {
        let code: String = sources_in(directory).into_iter().map(|(_, text)| text).collect();
        let mut own = mutants::named();
        own.retain(|mutant| mutant.suites.iter().any(|suite| suite.program == program));
        assert!(!own.is_empty());
        for mutant in own {
            assert!(code.contains(&format!("\"{}\"", mutant.name)), "{directory} lacks {}", mutant.name);
        }
    }
}

#[test]
fn the_product_has_no_hooks() {
    for (path, text) in published_sources() {
        for hook in ["mutant!", "(mutation)", "SEAWALL_MUTATION"] {
            assert!(
                !text.contains(hook),
                "{} has `{hook}`; add a row to tests/checks/src/mutants",
                path.display()
            );
        }
    }
}
