//! Imports between the library's modules go one way, as docs/internals/architecture.md describes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::root;
use crate::sources::{sources_in, without_tests};

/// The layers, lowest first. A module may import only from itself and from lower layers.
const LAYERS: &[&[&str]] = &[
    &["util", "lsn"],
    &["error"],
    &["format", "io"],
    &["wal::parallel", "wal::observe", "wal::codec"],
    &["wal::options"],
    &["wal::reentrancy"],
    &["wal::stall_detector"],
    &["wal::segment"],
    &["wal::commit", "wal::recovery", "wal::manager"],
    &["wal::inner"],
    &["wal::reader"],
    &["wal"],
    &["inspect"],
    &["repair"],
    &["groups"],
    &["raft", "streams", "manual"],
];

/// Files that only add methods to `Wal`, and so count as the module `wal` itself.
const PARTS_OF_WAL: &[&str] = &[
    "mod",
    "open",
    "append",
    "backlog",
    "backup",
    "by_time",
    "checkpoint",
    "key_usage",
    "leftovers",
    "read",
    "release",
    "reserve",
    "segment_list",
    "shrink",
    "split_block",
    "state_copy",
    "status",
];

/// The entry of `LAYERS` that a path from the crate root belongs to, and its level.
fn layer_of(path: &str) -> Option<(&'static str, usize)> {
    let levels =
        LAYERS.iter().enumerate().flat_map(|(level, names)| names.iter().map(move |name| (*name, level)));
    let contains =
        |name: &str| path.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"));
    levels.filter(|(name, _)| contains(name)).max_by_key(|(name, _)| name.len())
}

/// The paths that `text` starts with: one, or those of a list such as `a::{b, c}`.
fn leading_paths(text: &str) -> Vec<String> {
    let in_path = |c: &char| c.is_alphanumeric() || matches!(c, '_' | ':');
    let prefix: String = text.chars().take_while(in_path).collect();
    match text[prefix.len()..].strip_prefix('{') {
        Some(list) => {
            let items = list.split(';').next().unwrap().split(',');
            items
                .map(|item| prefix.clone() + &item.trim().chars().take_while(in_path).collect::<String>())
                .collect()
        }
        None => vec![prefix],
    }
}

/// The paths, from the crate root, that a module's code names through `crate::` or `super::`.
fn imports(module: &str, text: &str) -> Vec<String> {
    let lines = without_tests(text).lines().filter(|line| !line.trim_start().starts_with("//"));
    let code = lines.collect::<Vec<_>>().join("\n").replace("pub(in crate::", "");
    let parent = module.rsplit_once("::").map_or(String::new(), |(parent, _)| format!("{parent}::"));
    let after = |word: &str| code.split(word).skip(1).flat_map(leading_paths).collect::<Vec<_>>();
    after("crate::")
        .into_iter()
        .chain(after("super::").iter().map(|path| format!("{parent}{path}")))
        .collect()
}

/// The imports of a module that go up or sideways.
fn violations(module: &str, text: &str, exports: &[String]) -> Vec<String> {
    let (own, level) = layer_of(module).unwrap_or_else(|| panic!("{module} has no layer"));
    let defined_in = |path: &str| {
        let name = path.split("::").next().unwrap();
        layer_of(path)
            .or_else(|| layer_of(exports.iter().find(|export| export.ends_with(&format!("::{name}")))?))
    };
    let wrong =
        |path: &String| defined_in(path).is_some_and(|(other, theirs)| other != own && theirs >= level);
    imports(module, text).into_iter().filter(wrong).map(|path| format!("{module} imports {path}")).collect()
}

fn module_of(file: &Path) -> String {
    let below = file.strip_prefix(root().join("src")).unwrap().with_extension("");
    let parts: Vec<&str> = below.iter().map(|part| part.to_str().unwrap()).collect();
    if let ["wal", file] = parts[..] {
        let has_layer = layer_of(&format!("wal::{file}")).is_some_and(|(name, _)| name != "wal");
        assert!(has_layer || PARTS_OF_WAL.contains(&file), "wal::{file} has no layer");
    }
    parts.join("::").trim_end_matches("::mod").to_owned()
}

fn root_exports() -> Vec<String> {
    let lib = std::fs::read_to_string(root().join("src/lib.rs")).unwrap();
    lib.split("\npub use ").skip(1).flat_map(leading_paths).collect()
}

#[test]
fn imports_go_one_way() {
    let exports = root_exports();
    let is_library = |file: &Path| !file.ends_with("src/lib.rs") && !file.ends_with("tests.rs");
    // The model checker's scenarios are tests, and assemble whole logs.
    let is_model = |file: &Path| file.iter().any(|part| part == "model" || part == "model.rs");
    let files = sources_in("src").into_iter().filter(|(file, _)| is_library(file) && !is_model(file));
    let wrong: BTreeSet<String> =
        files.flat_map(|(file, text)| violations(&module_of(&file), &text, &exports)).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn upward_and_sideways_imports_are_detected() {
    for (module, code, expected) in [
        ("io::real", "use crate::format::block::Header;", 1),
        ("wal::commit::flush", "use crate::wal::{manager::Hold, segment::Segment};", 1),
        ("wal::options", "use super::commit::Batch;", 1),
        ("wal::segment", "use crate::{Lsn, Wal};", 1),
        ("groups::log", "use crate::{Lsn, Wal};", 0),
    ] {
        assert_eq!(violations(module, code, &root_exports()).len(), expected, "{module}: {code}");
    }
}

/// The modules of `groups`, lowest first, from the table in its documentation.
fn order_of_groups() -> Vec<String> {
    let text = std::fs::read_to_string(root().join("src/groups/mod.rs")).unwrap();
    let table = text.split_once("//! # Modules").unwrap().1;
    let cells = table.lines().filter_map(|line| line.strip_prefix("//! | ")?.split('|').next());
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).map(str::to_owned).collect()
}

/// For each file below `src/groups`, the other files there that it imports. A re-exported name
/// counts as an import of `groups` itself.
fn imports_within_groups() -> BTreeMap<String, BTreeSet<String>> {
    let files = sources_in("src/groups").into_iter().filter(|(file, _)| !file.ends_with("tests.rs"));
    let files: BTreeMap<String, String> = files.map(|(file, text)| (module_of(&file), text)).collect();
    let file_of = |path: String| {
        let path = format!("{path}::");
        let parents = files.keys().filter(|module| path.starts_with(&format!("{module}::")));
        parents.max_by_key(|module| module.len()).cloned()
    };
    let mut graph = BTreeMap::new();
    for (module, text) in files.iter().filter(|(module, _)| *module != "groups") {
        let children = without_tests(text).split("use ").skip(1).flat_map(leading_paths);
        let paths = imports(module, text).into_iter().chain(children.map(|path| format!("{module}::{path}")));
        graph.insert(module.clone(), paths.filter_map(file_of).filter(|other| other != module).collect());
    }
    graph
}

/// The files that are part of an import cycle, or import one that is.
fn files_in_cycles(mut graph: BTreeMap<String, BTreeSet<String>>) -> Vec<String> {
    let is_leaf = |graph: &BTreeMap<_, BTreeSet<_>>, file: &String| {
        graph[file].iter().all(|other| !graph.contains_key(other))
    };
    while let Some(leaf) = graph.keys().find(|file| is_leaf(&graph, file)).cloned() {
        graph.remove(&leaf);
    }
    graph.into_keys().collect()
}

#[test]
fn modules_of_groups_import_in_the_documented_order() {
    let order = order_of_groups();
    let rank = |file: &str| order.iter().position(|name| file.split("::").nth(1) == Some(name));
    let mut wrong = Vec::new();
    for (file, imported) in imports_within_groups() {
        let own = rank(&file).unwrap_or_else(|| panic!("add {file} to the table in src/groups/mod.rs"));
        let upward = imported.iter().filter(|other| rank(other).is_none_or(|theirs| theirs > own));
        wrong.extend(upward.map(|other| format!("{file} imports {other}")));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn files_of_groups_have_no_import_cycle() {
    let mut graph = imports_within_groups();
    assert_eq!(files_in_cycles(graph.clone()), [""; 0]);
    // `purge` imports its child `relocate`, so the opposite import closes a cycle.
    graph.get_mut("groups::purge::relocate").unwrap().insert("groups::purge".to_owned());
    assert!(files_in_cycles(graph).contains(&"groups::purge".to_owned()));
}

/// The modules of the replica, highest first.
const REPLICA_ORDER: &[&str] = &[
    "host_options",
    "partitions",
    "admin",
    "api",
    "driver",
    "member",
    "leader",
    "apply",
    "stream",
    "init",
    "health",
    "network",
    "mailbox",
    "context",
    "balance",
    "rebuild",
    "identity",
    "wire",
    "application",
    "error",
    "reason",
    "util",
];

#[test]
fn folders_of_the_replica_import_only_lower_ones() {
    let rank = |path: &str| REPLICA_ORDER.iter().position(|name| path.split("::").next() == Some(name));
    let mut wrong = Vec::new();
    for (file, text) in sources_in("crates/replica/src") {
        let below = file.strip_prefix(root().join("crates/replica/src")).unwrap().with_extension("");
        let module = below.iter().map(|part| part.to_str().unwrap()).collect::<Vec<_>>().join("::");
        // The entry points of the fuzz targets call into every layer.
        if ["lib", "fuzzing", "manual"].contains(&module.as_str()) || module.ends_with("tests") {
            continue;
        }
        let own = rank(&module).unwrap_or_else(|| panic!("add {module} to REPLICA_ORDER"));
        let is_upward = |path: &String| rank(path).is_some_and(|theirs| theirs < own);
        let imported = imports(module.trim_end_matches("::mod"), &text).into_iter();
        wrong.extend(imported.filter(is_upward).map(|path| format!("{module} imports {path}")));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
