//! Loads the module trees of crates by following their `mod` declarations, and resolves paths.
//!
//! Macros are not expanded, so a public item must not be declared by one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use syn::{Attribute, Expr, Ident, Item, ItemMod, UseTree, Visibility};

use super::attributes::{Cfg, Marks, string_value};

pub type ModuleId = usize;

/// The definition that a name refers to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    Module(ModuleId),
    /// The module, and the item's index in it.
    Item(ModuleId, usize),
    /// A path into a crate that is not loaded, or a name from the prelude.
    External(String),
}

/// The result of a lookup, with the properties of the whole chain of imports.
#[derive(Clone)]
pub struct Resolved {
    pub target: Target,
    pub public: bool,
    pub marks: Marks,
}

enum Source {
    Defined(Target),
    /// An absolute path starts with an empty segment.
    Imported(Vec<String>),
    Glob(Vec<String>),
}

/// A name that a module defines or imports.
struct Binding {
    name: String,
    public: bool,
    marks: Marks,
    source: Source,
}

struct Module {
    root: ModuleId,
    parent: Option<ModuleId>,
    cfg: Cfg,
    items: Vec<Item>,
    bindings: Vec<Binding>,
}

/// The bindings that are being resolved. Skipping them ends cycles such as `pub use seawall;`.
type InProgress = Vec<(ModuleId, usize)>;

#[derive(Default)]
pub struct Crates {
    roots: BTreeMap<String, ModuleId>,
    modules: Vec<Module>,
}

impl Crates {
    /// Loads a crate from its root file. Other loaded crates can refer to it by `name`.
    pub fn load(&mut self, name: &str, root_file: &Path) {
        let dir = root_file.parent().unwrap();
        let id = self.add(None, Cfg::new(), parse(root_file).items, dir, dir);
        self.roots.insert(name.to_owned(), id);
    }

    pub fn roots(&self) -> &BTreeMap<String, ModuleId> {
        &self.roots
    }

    pub fn root_of(&self, module: ModuleId) -> ModuleId {
        self.modules[module].root
    }

    pub fn item(&self, module: ModuleId, index: usize) -> &Item {
        &self.modules[module].items[index]
    }

    /// All items of a crate, each with its module and that module's conditions.
    pub fn items(&self, root: ModuleId) -> impl Iterator<Item = (ModuleId, &Cfg, &Item)> {
        let modules = self.modules.iter().enumerate().filter(move |(_, module)| module.root == root);
        modules.flat_map(|(id, module)| module.items.iter().map(move |item| (id, &module.cfg, item)))
    }

    /// The names that other crates can import from a module.
    pub fn exports(&self, module: ModuleId) -> Vec<(String, Resolved)> {
        let mut names = BTreeSet::new();
        self.collect_names(module, &mut BTreeSet::new(), &mut names);
        let mut exports = Vec::new();
        for name in names {
            let found = self.lookup(module, &name, &mut Vec::new());
            exports.extend(found.into_iter().filter(|f| f.public).map(|f| (name.clone(), f)));
        }
        exports
    }

    /// Resolves the path of a type or trait, as written in `module`.
    pub fn resolve_type(&self, module: ModuleId, path: &[String]) -> Option<Target> {
        let found = self.resolve(module, path, &mut Vec::new());
        found.into_iter().map(|f| f.target).find(|target| match *target {
            Target::Module(_) => false,
            Target::Item(module, index) => {
                !matches!(self.item(module, index), Item::Fn(_) | Item::Const(_) | Item::Static(_))
            }
            Target::External(_) => true,
        })
    }

    /// Finds the module and the value of a constant.
    pub fn resolve_constant(&self, module: ModuleId, path: &[String]) -> Option<(ModuleId, &Expr)> {
        self.resolve(module, path, &mut Vec::new()).iter().find_map(|found| {
            let Target::Item(module, index) = found.target else { return None };
            let Item::Const(constant) = self.item(module, index) else { return None };
            Some((module, &*constant.expr))
        })
    }

    /// `dir` holds the files of child modules; `#[path]` is relative to `path_base`.
    fn add(
        &mut self,
        parent: Option<ModuleId>,
        cfg: Cfg,
        items: Vec<Item>,
        dir: &Path,
        path_base: &Path,
    ) -> ModuleId {
        let id = self.modules.len();
        let root = parent.map_or(id, |parent| self.root_of(parent));
        self.modules.push(Module { root, parent, cfg: cfg.clone(), items: Vec::new(), bindings: Vec::new() });
        let mut bindings = Vec::new();
        for (index, item) in items.iter().enumerate() {
            let Some((attributes, visibility, name)) = declaration(item) else { continue };
            let Some(mut marks) = Marks::of(attributes) else { continue };
            marks.cfg.extend(cfg.iter().cloned());
            let mut sources = Vec::new();
            match (item, name.map(Ident::to_string)) {
                (Item::Use(import), _) => {
                    let prefix = import.leading_colon.iter().map(|_| String::new()).collect();
                    flatten(&import.tree, prefix, &mut sources);
                }
                (Item::Mod(child), Some(name)) => {
                    let child = self.add_child(id, marks.cfg.clone(), child, dir, path_base);
                    sources.push((name, Source::Defined(Target::Module(child))));
                }
                (_, name) => sources.push((name.unwrap(), Source::Defined(Target::Item(id, index)))),
            }
            let public = is_public(visibility);
            for (name, source) in sources {
                bindings.push(Binding { name, public, marks: marks.clone(), source });
            }
        }
        self.modules[id].items = items;
        self.modules[id].bindings = bindings;
        id
    }

    fn add_child(
        &mut self,
        parent: ModuleId,
        cfg: Cfg,
        child: &ItemMod,
        dir: &Path,
        path_base: &Path,
    ) -> ModuleId {
        let explicit = child.attrs.iter().find(|a| a.path().is_ident("path"));
        let explicit = explicit.map(|a| path_base.join(string_value(&a.meta)));
        let own_dir = dir.join(child.ident.to_string());
        if let Some((_, items)) = &child.content {
            let dir = explicit.unwrap_or(own_dir);
            return self.add(Some(parent), cfg, items.clone(), &dir, &dir);
        }
        let beside = own_dir.with_extension("rs");
        let (file, dir) = match explicit {
            Some(file) => (file.clone(), file.parent().unwrap().to_owned()),
            None if beside.exists() => (beside, own_dir),
            None => (own_dir.join("mod.rs"), own_dir),
        };
        let parsed = parse(&file);
        let (cfg, items) = match Marks::of(&parsed.attrs) {
            Some(inner) => (&cfg | &inner.cfg, parsed.items),
            None => (cfg, Vec::new()),
        };
        self.add(Some(parent), cfg, items, &dir, file.parent().unwrap())
    }

    fn collect_names(&self, module: ModuleId, seen: &mut BTreeSet<ModuleId>, names: &mut BTreeSet<String>) {
        if !seen.insert(module) {
            return;
        }
        for binding in self.modules[module].bindings.iter().filter(|b| b.public) {
            let Source::Glob(path) = &binding.source else {
                names.insert(binding.name.clone());
                continue;
            };
            let from = self.resolve_module(module, path, &mut Vec::new());
            let from = from.unwrap_or_else(|| panic!("cannot list `pub use {}::*`", path.join("::")));
            self.collect_names(from, seen, names);
        }
    }

    /// Everything that `name` means in a module: there can be one definition for each namespace
    /// and each `cfg`.
    fn lookup(&self, module: ModuleId, name: &str, in_progress: &mut InProgress) -> Vec<Resolved> {
        let mut found = Vec::new();
        // Explicit names shadow glob imports.
        for wanted in [name, "*"] {
            for (index, binding) in self.modules[module].bindings.iter().enumerate() {
                if binding.name != wanted || in_progress.contains(&(module, index)) {
                    continue;
                }
                in_progress.push((module, index));
                let results = match &binding.source {
                    Source::Defined(target) => vec![unmarked(target.clone())],
                    Source::Imported(path) => self.resolve(module, path, in_progress),
                    Source::Glob(path) => match self.resolve_module(module, path, in_progress) {
                        Some(from) => self.lookup(from, name, in_progress),
                        None => Vec::new(),
                    },
                };
                in_progress.pop();
                found.extend(results.into_iter().map(|result| Resolved {
                    public: result.public && binding.public,
                    marks: result.marks.and(&binding.marks),
                    target: result.target,
                }));
            }
            if !found.is_empty() {
                break;
            }
        }
        found
    }

    fn resolve_module(
        &self,
        module: ModuleId,
        path: &[String],
        in_progress: &mut InProgress,
    ) -> Option<ModuleId> {
        self.resolve(module, path, in_progress).iter().find_map(|found| match found.target {
            Target::Module(id) => Some(id),
            _ => None,
        })
    }

    fn resolve(&self, module: ModuleId, path: &[String], in_progress: &mut InProgress) -> Vec<Resolved> {
        let extern_crate = |name: &String| {
            let target = self.roots.get(name).map(|&root| Target::Module(root));
            vec![unmarked(target.unwrap_or_else(|| Target::External(name.clone())))]
        };
        let parent = |id: ModuleId| vec![unmarked(Target::Module(self.modules[id].parent.unwrap()))];
        let (mut found, rest) = match path[0].as_str() {
            "" => (extern_crate(&path[1]), &path[2..]),
            "crate" => (vec![unmarked(Target::Module(self.root_of(module)))], &path[1..]),
            "self" => (vec![unmarked(Target::Module(module))], &path[1..]),
            "super" => (parent(module), &path[1..]),
            name => {
                let local = self.lookup(module, name, in_progress);
                (if local.is_empty() { extern_crate(&path[0]) } else { local }, &path[1..])
            }
        };
        for name in rest {
            let mut next = Vec::new();
            for scope in found {
                next.extend(match scope.target {
                    Target::Module(id) if name == "super" => parent(id),
                    Target::Module(id) => self.lookup(id, name, in_progress),
                    Target::External(path) => vec![unmarked(Target::External(format!("{path}::{name}")))],
                    Target::Item(..) => Vec::new(),
                });
            }
            found = next;
        }
        found
    }
}

pub fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

/// The attributes, visibility and name of an item that binds names. A `use` has no single name.
pub fn declaration(item: &Item) -> Option<(&[Attribute], &Visibility, Option<&Ident>)> {
    Some(match item {
        Item::Const(i) => (&i.attrs, &i.vis, Some(&i.ident)),
        Item::Enum(i) => (&i.attrs, &i.vis, Some(&i.ident)),
        Item::Fn(i) => (&i.attrs, &i.vis, Some(&i.sig.ident)),
        Item::Mod(i) => (&i.attrs, &i.vis, Some(&i.ident)),
        Item::Static(i) => (&i.attrs, &i.vis, Some(&i.ident)),
        Item::Struct(i) => (&i.attrs, &i.vis, Some(&i.ident)),
        Item::Trait(i) => (&i.attrs, &i.vis, Some(&i.ident)),
        Item::Type(i) => (&i.attrs, &i.vis, Some(&i.ident)),
        Item::Union(i) => (&i.attrs, &i.vis, Some(&i.ident)),
        Item::Use(i) => (&i.attrs, &i.vis, None),
        _ => return None,
    })
}

fn unmarked(target: Target) -> Resolved {
    Resolved { target, public: true, marks: Marks::default() }
}

fn parse(file: &Path) -> syn::File {
    let text = std::fs::read_to_string(file).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
    syn::parse_file(&text).unwrap_or_else(|e| panic!("{}: {e}", file.display()))
}

/// Turns a `use` tree into the names that it binds.
fn flatten(tree: &UseTree, mut path: Vec<String>, into: &mut Vec<(String, Source)>) {
    let (name, rename) = match tree {
        UseTree::Path(inner) => {
            path.push(inner.ident.to_string());
            return flatten(&inner.tree, path, into);
        }
        UseTree::Group(group) => {
            return group.items.iter().for_each(|tree| flatten(tree, path.clone(), into));
        }
        UseTree::Glob(_) => return into.push(("*".to_owned(), Source::Glob(path))),
        UseTree::Name(leaf) => (&leaf.ident, None),
        UseTree::Rename(leaf) => (&leaf.ident, Some(leaf.rename.to_string())),
    };
    if name != "self" {
        path.push(name.to_string());
    }
    into.push((rename.unwrap_or_else(|| path.last().unwrap().clone()), Source::Imported(path)));
}
