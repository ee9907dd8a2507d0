//! Finds the public paths of every item, and chooses the canonical one.

use std::collections::{BTreeMap, BTreeSet};

use super::attributes::Marks;
use super::modules::{Crates, ModuleId, Target};

/// One path under which other crates can name an item.
pub struct Export {
    pub path: String,
    pub target: Target,
    pub marks: Marks,
}

pub struct PublicPaths {
    exports: Vec<Export>,
    /// Indexes into `exports`.
    canonical: BTreeMap<Target, usize>,
}

impl PublicPaths {
    /// An item's canonical path is the shortest documented one. A path in `released` wins over a
    /// shorter one, so that a new re-export does not change the signatures that name the item.
    pub fn find(crates: &Crates, released: &BTreeSet<String>) -> PublicPaths {
        let mut exports = Vec::new();
        for (name, &root) in crates.roots() {
            exports.push(Export {
                path: name.clone(),
                target: Target::Module(root),
                marks: Marks::default(),
            });
            walk(crates, &mut vec![root], name, &Marks::default(), &mut exports);
        }
        exports.sort_by_cached_key(|Export { path, marks, .. }| {
            (
                marks.hidden,
                !released.contains(path),
                marks.deprecated,
                path.matches("::").count(),
                path.clone(),
            )
        });
        let mut canonical = BTreeMap::new();
        for (index, export) in exports.iter().enumerate() {
            let owner = match export.target {
                Target::Module(module) | Target::Item(module, _) => crates.root_of(module),
                Target::External(_) => continue,
            };
            // A re-export by another crate is never canonical.
            if crates.roots()[crate_of(&export.path)] == owner {
                canonical.entry(export.target.clone()).or_insert(index);
            }
        }
        PublicPaths { exports, canonical }
    }

    pub fn documented<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Export> {
        self.exports.iter().filter(move |export| !export.marks.hidden && crate_of(&export.path) == name)
    }

    /// The properties of a path. If it has one definition for each platform, only the conditions
    /// that they share apply.
    pub fn marks(&self, export: &Export) -> Marks {
        let mut marks = export.marks.clone();
        for other in self.exports.iter().filter(|other| other.path == export.path) {
            marks.cfg = &marks.cfg & &other.marks.cfg;
        }
        marks
    }

    pub fn canonical(&self, target: &Target) -> Option<&Export> {
        self.canonical.get(target).map(|&index| &self.exports[index])
    }
}

fn crate_of(path: &str) -> &str {
    path.split("::").next().unwrap()
}

/// `stack` holds the modules that `path` passes through.
fn walk(crates: &Crates, stack: &mut Vec<ModuleId>, path: &str, marks: &Marks, into: &mut Vec<Export>) {
    for (name, found) in crates.exports(*stack.last().unwrap()) {
        let path = format!("{path}::{name}");
        let marks = marks.and(&found.marks);
        if let Target::Module(child) = found.target
            && crates.root_of(child) == stack[0]
            && !stack.contains(&child)
        {
            stack.push(child);
            walk(crates, stack, &path, &marks, into);
            stack.pop();
        }
        into.push(Export { path, target: found.target, marks });
    }
}
