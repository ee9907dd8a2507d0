//! Reads the attributes that affect an item's place in the API: `cfg`, `doc(hidden)`, `deprecated`
//! and `derive`.

use std::collections::BTreeSet;

use syn::punctuated::Punctuated;
use syn::{Attribute, Expr, Lit, Meta, MetaList, Path, Token};

/// The conditions under which an item exists. All of them must hold.
pub type Cfg = BTreeSet<String>;

/// Flags that are never set when an application builds the library.
const INTERNAL_FLAGS: [&str; 7] = ["test", "doc", "doctest", "docsrs", "shuttle", "mutation", "fuzzing"];

/// The properties that an item inherits from each declaration on the way to it.
#[derive(Clone, Default)]
pub struct Marks {
    pub cfg: Cfg,
    pub hidden: bool,
    pub deprecated: bool,
}

impl Marks {
    /// Returns `None` if the item is in no application's build.
    pub fn of(attributes: &[Attribute]) -> Option<Marks> {
        let mut cfg = Cfg::new();
        for attribute in attributes.iter().filter(|a| a.path().is_ident("cfg")) {
            cfg.extend(evaluate(&attribute.parse_args().unwrap())?);
        }
        let deprecated = has(attributes, "deprecated");
        let hides = |a: &Attribute| {
            a.path().is_ident("doc") && a.parse_args::<Path>().is_ok_and(|p| p.is_ident("hidden"))
        };
        // A deprecated alias is hidden to keep the documentation short, but it is still promised.
        Some(Marks { cfg, hidden: !deprecated && attributes.iter().any(hides), deprecated })
    }

    pub fn and(&self, other: &Marks) -> Marks {
        Marks {
            cfg: &self.cfg | &other.cfg,
            hidden: self.hidden || other.hidden,
            deprecated: self.deprecated || other.deprecated,
        }
    }
}

pub fn has(attributes: &[Attribute], name: &str) -> bool {
    attributes.iter().any(|a| a.path().is_ident(name))
}

/// The string of a `name = "value"` attribute.
pub fn string_value(meta: &Meta) -> String {
    match &meta.require_name_value().unwrap().value {
        Expr::Lit(syn::ExprLit { lit: Lit::Str(text), .. }) => text.value(),
        _ => panic!("expected a string literal"),
    }
}

/// The derived traits, each with the condition of its `cfg_attr`.
pub fn derives(attributes: &[Attribute]) -> Vec<(Path, Cfg)> {
    fn collect(meta: &Meta, cfg: &Cfg, into: &mut Vec<(Path, Cfg)>) {
        let Meta::List(list) = meta else { return };
        if list.path.is_ident("derive") {
            into.extend(arguments(list).iter().map(|name| (name.path().clone(), cfg.clone())));
        } else if list.path.is_ident("cfg_attr") {
            let arguments = arguments(list);
            if let Some(condition) = evaluate(&arguments[0]) {
                arguments[1..].iter().for_each(|meta| collect(meta, &(cfg | &condition), into));
            }
        }
    }
    let mut found = Vec::new();
    attributes.iter().for_each(|a| collect(&a.meta, &Cfg::new(), &mut found));
    found
}

pub fn join(parts: impl IntoIterator<Item = String>, separator: &str) -> String {
    parts.into_iter().collect::<Vec<_>>().join(separator)
}

/// Several conditions as one `cfg` predicate.
pub fn predicate(cfg: &Cfg) -> String {
    let list = join(cfg.iter().cloned(), ", ");
    if cfg.len() == 1 { list } else { format!("all({list})") }
}

fn arguments(list: &MetaList) -> Vec<Meta> {
    list.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated).unwrap().into_iter().collect()
}

/// Simplifies a predicate, given that the internal flags are off. `None` is false, and the empty
/// set is true.
fn evaluate(meta: &Meta) -> Option<Cfg> {
    let name = meta.path().require_ident().unwrap().to_string();
    let list = match meta {
        Meta::Path(_) if INTERNAL_FLAGS.contains(&name.as_str()) => return None,
        Meta::Path(_) => return Some([name].into()),
        Meta::NameValue(_) => return Some([format!("{name} = {:?}", string_value(meta))].into()),
        Meta::List(list) => list,
    };
    let mut parts = arguments(list).iter().map(evaluate).collect::<Vec<_>>().into_iter();
    match name.as_str() {
        "all" => parts.try_fold(Cfg::new(), |all, part| Some(&all | &part?)),
        "not" => match parts.next().unwrap() {
            None => Some(Cfg::new()),
            Some(cfg) if cfg.is_empty() => None,
            Some(cfg) => Some([format!("not({})", predicate(&cfg))].into()),
        },
        "any" => {
            let possible: BTreeSet<Cfg> = parts.flatten().collect();
            // The empty set sorts first.
            match possible.first()? {
                first if first.is_empty() || possible.len() == 1 => Some(first.clone()),
                _ => Some([format!("any({})", join(possible.iter().map(predicate), ", "))].into()),
            }
        }
        _ => panic!("unknown cfg operator `{name}`"),
    }
}
