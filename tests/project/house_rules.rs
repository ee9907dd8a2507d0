//! Structural rules for all published packages: where `unsafe` and platform-specific code may be,
//! which lints apply, and how long a function may get.

use std::path::Path;

use crate::root;
use crate::sources::{PACKAGES, package_sources, published_sources, sources_in, without_tests};

#[test]
fn unsafe_is_confined_to_two_files() {
    for (path, text) in published_sources() {
        let has = text.lines().any(|l| !l.trim_start().starts_with("//") && l.contains("unsafe {"));
        let allows = text.contains("allow(unsafe_code");
        let allowed = path.ends_with("io/mapping.rs") || path.ends_with("io/process/unix.rs");
        assert!(!(has || allows) || allowed, "{}", path.display());
    }
}

/// The exceptions outside `io` are the futex, the meaning of error numbers, and shell quoting.
#[test]
fn platform_specific_code_is_confined() {
    let places = ["src/io/", "src/util/sync.rs", "src/error/os_error_codes.rs", "src/error/shell_quoting.rs"]
        .map(|place| root().join(place));
    let markers = [
        "target_os",
        "target_vendor",
        "cfg(unix",
        "cfg(windows",
        "cfg!(unix",
        "cfg!(windows",
        "(not(unix",
        "(not(windows",
        "std::os::",
    ];
    for (path, text) in [sources_in("src"), sources_in("crates/archive/src")].concat() {
        let is_specific = markers.iter().any(|marker| without_tests(&text).contains(marker));
        assert!(!is_specific || places.iter().any(|place| path.starts_with(place)), "{}", path.display());
    }
}

#[test]
fn functions_have_at_most_70_lines() {
    for (path, text) in published_sources() {
        let mut start: Option<(usize, usize)> = None;
        for (n, line) in without_tests(&text).lines().enumerate() {
            let indent = line.len() - line.trim_start().len();
            let opens = line.contains("fn ")
                && !line.trim_start().starts_with("//")
                && !line.trim_end().ends_with(';');
            if opens && start.is_none() {
                start = Some((n, indent));
            }
            if let Some((from, at)) = start
                && indent == at
                && line.trim_start().starts_with('}')
            {
                assert!(n - from <= 70, "{}:{} has {} lines", path.display(), from + 1, n - from);
                start = None;
            }
        }
    }
}

/// The steps at the top of `commit/mod.rs` name the functions to read, and the files that have
/// them.
#[test]
fn the_path_of_a_record_can_be_followed() {
    let read = |file: &str| std::fs::read_to_string(root().join("src/wal/commit").join(file)).unwrap();
    let text = read("mod.rs").replace("\n//!   ", "");
    let way = text.split("**The path of a record**").nth(1).unwrap().split("**Invariants**").next().unwrap();
    let mut seen = 0;
    for step in way.split("\n//! ").filter(|line| line.starts_with(char::is_numeric)) {
        let words = step.split('`').skip(1).step_by(2);
        let (files, functions): (Vec<&str>, Vec<&str>) = words.partition(|word| word.ends_with(".rs"));
        let code: String = files.iter().map(|file| read(file)).collect();
        for function in functions {
            let name = function.rsplit("::").next().unwrap();
            let is_there = ["(", "<"].iter().any(|next| code.contains(&format!("fn {name}{next}")));
            assert!(is_there, "{function} is not in {files:?}");
            seen += 1;
        }
    }
    assert!(seen > 10, "the test reads nothing: {seen}");
}

/// Each crate root declares these lints itself, because tests, benchmarks and examples may panic.
#[test]
fn crate_roots_deny_what_may_panic() {
    for sources in PACKAGES.into_iter().chain(["src"]) {
        let file = root().join(sources).join(if sources.contains("cli") { "main.rs" } else { "lib.rs" });
        let text = std::fs::read_to_string(&file).unwrap();
        let attributes: String =
            text.lines().filter(|l| l.starts_with("#![deny") || l.starts_with("#![warn")).collect();
        for lint in ["unwrap_used", "expect_used", "panic", "indexing_slicing", "cast_possible_truncation"] {
            assert!(attributes.contains(&format!("clippy::{lint}")), "{} lacks {lint}", file.display());
        }
    }
}

/// A search for a name must lead to one definition.
#[test]
fn types_and_constants_of_the_replica_have_unique_names() {
    let mut files_by_name = std::collections::BTreeMap::new();
    for (path, text) in sources_in("crates/replica/src") {
        for item in syn::parse_file(&text).unwrap().items {
            let name = match item {
                syn::Item::Const(item) => item.ident,
                syn::Item::Enum(item) => item.ident,
                syn::Item::Struct(item) => item.ident,
                syn::Item::Trait(item) => item.ident,
                syn::Item::Type(item) => item.ident,
                _ => continue,
            };
            let other = files_by_name.insert(name.to_string(), path.clone());
            assert_eq!(other, None, "{name} is also in {}", path.display());
        }
    }
    assert!(files_by_name.len() > 100);
}

#[test]
fn packages_include_no_foreign_sources() {
    for (path, text) in package_sources() {
        assert!(!text.contains("#[path") && !text.contains("include!("), "{}", path.display());
    }
}

/// `cargo install` drops the dev-dependencies, and then fails on a feature that names one.
#[test]
fn features_of_the_cli_name_no_dev_dependency() {
    let manifest = std::fs::read_to_string(root().join("crates/cli/Cargo.toml")).unwrap();
    let (installed, _) = manifest.split_once("\n[dev-dependencies]").unwrap();
    let features = installed.split("\n[").find(|table| table.starts_with("features]")).unwrap();
    let named: Vec<_> =
        features.split('"').skip(1).step_by(2).filter_map(|item| item.split_once('/')).collect();
    assert!(!named.is_empty());
    for (package, _) in named {
        assert!(installed.contains(&format!("\n{} = ", package.trim_end_matches('?'))), "{package}");
    }
}

/// People copy examples, so examples handle errors as applications should.
#[test]
fn examples_propagate_errors() {
    let is_test = |path: &Path| path.iter().rev().take(3).any(|part| part == "tests");
    for (path, text) in sources_in("examples").into_iter().filter(|(path, _)| !is_test(path)) {
        assert!(!text.contains(".unwrap()") && !text.contains(".expect("), "{}", path.display());
    }
}

/// Only these files may name openraft, so that the stores for both versions can share the others.
#[test]
fn few_files_depend_on_openraft() {
    for (path, text) in package_sources() {
        let code = without_tests(&text).lines().filter(|line| !line.trim_start().starts_with("//"));
        let depends =
            code.filter(|line| line.contains("openraft::") && !line.contains("seawall_openraft::")).count();
        let in_store = ["openraft", "openraft-09"]
            .iter()
            .any(|package| path.starts_with(root().join("crates").join(package)));
        let names = ["src/version.rs", "src/traits.rs", "src/machine.rs", "src/adaptor.rs"];
        let may = in_store && names.iter().any(|name| path.ends_with(name));
        assert_eq!(depends > 0, may, "{}", path.display());
    }
}
