//! Prints types and signatures in a normal form that does not depend on their spelling.
//!
//! Paths become canonical, type aliases and `Self` are expanded, bounds move to a sorted `where`
//! clause, and the names of function parameters are dropped.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use syn::{
    Expr, FnArg, GenericArgument, GenericParam, Generics, Item, ItemType, Path, PathArguments, ReturnType,
    Signature, TraitBoundModifier, Type, TypeParamBound, WherePredicate, parse_quote,
};

use super::attributes::join;
use super::modules::{Crates, ModuleId, Target, declaration};
use super::paths::PublicPaths;

/// Names from the prelude are printed without their modules.
const PRELUDE: &str = "borrow::ToOwned boxed::Box clone::Clone cmp::Eq cmp::Ord cmp::PartialEq cmp::PartialOrd \
    convert::AsMut convert::AsRef convert::From convert::Into convert::TryFrom convert::TryInto default::Default \
    future::Future future::IntoFuture iter::DoubleEndedIterator iter::ExactSizeIterator iter::Extend \
    iter::FromIterator iter::IntoIterator iter::Iterator marker::Copy marker::Send marker::Sized marker::Sync \
    marker::Unpin ops::Drop ops::Fn ops::FnMut ops::FnOnce option::Option result::Result string::String vec::Vec";

/// Prints the types that are written in one module.
#[derive(Clone)]
pub struct Printer<'a> {
    crates: &'a Crates,
    paths: &'a PublicPaths,
    module: ModuleId,
    /// The text for `Self` and for each generic parameter in scope.
    parameters: BTreeMap<String, String>,
    /// The items of loaded crates that were printed.
    mentioned: RefCell<Vec<Target>>,
}

impl<'a> Printer<'a> {
    pub fn new(crates: &'a Crates, paths: &'a PublicPaths, module: ModuleId) -> Self {
        Printer { crates, paths, module, parameters: BTreeMap::new(), mentioned: RefCell::default() }
    }

    pub fn with_generics(&self, generics: &Generics) -> Self {
        let mut inner = self.clone();
        inner.parameters.extend(generics.params.iter().map(|p| (parameter_name(p), parameter_name(p))));
        inner
    }

    pub fn with_self(&self, self_type: &str) -> Self {
        let mut inner = self.clone();
        inner.parameters.insert("Self".to_owned(), self_type.to_owned());
        inner
    }

    pub fn mentioned(&self) -> Vec<Target> {
        self.mentioned.borrow().clone()
    }

    /// The parameter list, such as `<'a, T, E = Error>`.
    pub fn parameters(&self, generics: &Generics) -> String {
        angled(generics.params.iter().map(|parameter| match parameter {
            GenericParam::Type(syn::TypeParam { ident, default: Some(default), .. }) => {
                format!("{ident} = {}", self.ty(default))
            }
            GenericParam::Const(c) => format!("const {}: {}", c.ident, self.ty(&c.ty)),
            _ => parameter_name(parameter),
        }))
    }

    /// All bounds, as a `where` clause. `derived` is a trait that bounds every type parameter.
    pub fn where_clause(&self, generics: &Generics, derived: Option<&str>) -> String {
        let mut bounds = BTreeMap::<String, BTreeSet<String>>::new();
        let mut add = |of: String, more: Vec<String>| bounds.entry(of).or_default().extend(more);
        for p in generics.lifetimes() {
            add(p.lifetime.to_string(), p.bounds.iter().map(|b| b.to_string()).collect());
        }
        for p in generics.type_params() {
            let own = p.bounds.iter().map(|b| self.bound(b));
            add(p.ident.to_string(), own.chain(derived.map(str::to_owned)).collect());
        }
        for predicate in generics.where_clause.iter().flat_map(|clause| &clause.predicates) {
            match predicate {
                WherePredicate::Type(p) => add(
                    binder(p.lifetimes.as_ref()) + &self.ty(&p.bounded_ty),
                    p.bounds.iter().map(|b| self.bound(b)).collect(),
                ),
                WherePredicate::Lifetime(p) => {
                    add(p.lifetime.to_string(), p.bounds.iter().map(|b| b.to_string()).collect());
                }
                _ => panic!("unsupported predicate"),
            }
        }
        bounds.retain(|_, bounds| !bounds.is_empty());
        let clause =
            join(bounds.into_iter().map(|(of, bounds)| format!("{of}: {}", join(bounds, " + "))), ", ");
        if clause.is_empty() { clause } else { format!(" where {clause}") }
    }

    pub fn function(&self, signature: &Signature) -> String {
        let inner = self.with_generics(&signature.generics);
        let inputs = signature.inputs.iter().map(|input| match input {
            FnArg::Typed(typed) => inner.ty(&typed.ty),
            FnArg::Receiver(r) if r.colon_token.is_some() => format!("self: {}", inner.ty(&r.ty)),
            FnArg::Receiver(r) => inner.with_self("self").ty(&r.ty),
        });
        format!(
            "{}{}fn{}({}){}{}",
            signature.asyncness.map_or("", |_| "async "),
            signature.unsafety.map_or("", |_| "unsafe "),
            inner.parameters(&signature.generics),
            join(inputs, ", "),
            inner.output(&signature.output),
            inner.where_clause(&signature.generics, None),
        )
    }

    pub fn ty(&self, ty: &Type) -> String {
        match ty {
            Type::Array(t) => format!("[{}; {}]", self.ty(&t.elem), self.length(&t.len)),
            Type::BareFn(t) => {
                let inputs = join(t.inputs.iter().map(|input| self.ty(&input.ty)), ", ");
                format!("{}fn({inputs}){}", binder(t.lifetimes.as_ref()), self.output(&t.output))
            }
            Type::ImplTrait(t) => format!("impl {}", self.bounds(&t.bounds)),
            Type::Never(_) => "!".to_owned(),
            Type::Paren(t) => format!("({})", self.ty(&t.elem)),
            Type::Path(syn::TypePath { qself: None, path }) => self.path(path),
            Type::Path(syn::TypePath { qself: Some(qself), path }) => {
                let mut of_trait = path.clone();
                of_trait.segments = path.segments.iter().take(qself.position).cloned().collect();
                let name = join(path.segments.iter().skip(qself.position).map(|s| s.ident.to_string()), "::");
                format!("<{} as {}>::{name}", self.ty(&qself.ty), self.path(&of_trait))
            }
            Type::Ptr(t) => format!("*{} {}", t.mutability.map_or("const", |_| "mut"), self.ty(&t.elem)),
            Type::Reference(t) => {
                let lifetime =
                    t.lifetime.as_ref().map_or(String::new(), |l| format!("{} ", self.lifetime(l)));
                format!("&{lifetime}{}{}", t.mutability.map_or("", |_| "mut "), self.ty(&t.elem))
            }
            Type::Slice(t) => format!("[{}]", self.ty(&t.elem)),
            Type::TraitObject(t) => format!("dyn {}", self.bounds(&t.bounds)),
            Type::Tuple(t) if t.elems.len() == 1 => format!("({},)", self.ty(&t.elems[0])),
            Type::Tuple(t) => format!("({})", join(t.elems.iter().map(|t| self.ty(t)), ", ")),
            _ => panic!("unsupported type in a public signature"),
        }
    }

    /// The bounds in sorted order, with lifetimes last.
    pub fn bounds<'b>(&self, bounds: impl IntoIterator<Item = &'b TypeParamBound>) -> String {
        let mut bounds: Vec<String> = bounds.into_iter().map(|bound| self.bound(bound)).collect();
        bounds.sort_by_key(|bound| (bound.starts_with('\''), bound.clone()));
        bounds.join(" + ")
    }

    pub fn path(&self, path: &Path) -> String {
        let names = segments(path);
        let (arguments, suffix) = match &path.segments.last().unwrap().arguments {
            PathArguments::None => (Vec::new(), String::new()),
            PathArguments::AngleBracketed(list) => {
                let arguments: Vec<String> = list.args.iter().map(|a| self.argument(a)).collect();
                (arguments.clone(), angled(arguments))
            }
            PathArguments::Parenthesized(call) => {
                let inputs = join(call.inputs.iter().map(|t| self.ty(t)), ", ");
                (Vec::new(), format!("({inputs}){}", self.output(&call.output)))
            }
        };
        if let Some(parameter) = self.parameters.get(&names[0]) {
            return match &names[1..] {
                [] => parameter.clone(),
                associated => format!("{}::{}{suffix}", names[0], associated.join("::")),
            };
        }
        let target = self.crates.resolve_type(self.module, &names);
        let name = match target.unwrap_or_else(|| panic!("cannot resolve `{}`", names.join("::"))) {
            Target::External(path) => external(&path),
            Target::Module(_) => unreachable!("a module is not a type"),
            target @ Target::Item(module, index) => {
                let item = self.crates.item(module, index);
                if let Item::Type(alias) = item {
                    return self.expand(module, alias, arguments);
                }
                let name = match self.paths.canonical(&target) {
                    Some(export) => export.path.clone(),
                    None => format!("private::{}", declaration(item).unwrap().2.unwrap()),
                };
                self.mentioned.borrow_mut().push(target);
                name
            }
        };
        name + &suffix
    }

    /// The length of an array, with a constant replaced by its value.
    fn length(&self, length: &Expr) -> String {
        match length {
            Expr::Cast(cast) => self.length(&cast.expr),
            Expr::Path(name) => match self.crates.resolve_constant(self.module, &segments(&name.path)) {
                Some((module, value)) => Printer::new(self.crates, self.paths, module).length(value),
                None => expression(length),
            },
            _ => expression(length),
        }
    }

    fn expand(&self, module: ModuleId, alias: &ItemType, arguments: Vec<String>) -> String {
        let mut inner = Printer::new(self.crates, self.paths, module);
        let (lifetimes, types): (Vec<_>, Vec<_>) = arguments.into_iter().partition(|a| a.starts_with('\''));
        let mut lifetimes = lifetimes.into_iter();
        let mut types = types.into_iter();
        for parameter in &alias.generics.params {
            let value = match parameter {
                GenericParam::Lifetime(_) => lifetimes.next().unwrap_or_else(|| "'_".to_owned()),
                GenericParam::Type(p) => {
                    types.next().unwrap_or_else(|| inner.ty(p.default.as_ref().unwrap()))
                }
                GenericParam::Const(_) => types.next().unwrap(),
            };
            inner.parameters.insert(parameter_name(parameter), value);
        }
        let text = inner.ty(&alias.ty);
        self.mentioned.borrow_mut().extend(inner.mentioned());
        text
    }

    fn argument(&self, argument: &GenericArgument) -> String {
        match argument {
            GenericArgument::Lifetime(lifetime) => self.lifetime(lifetime),
            GenericArgument::Type(ty) => self.ty(ty),
            GenericArgument::Const(value) => expression(value),
            GenericArgument::AssocType(a) => format!("{} = {}", a.ident, self.ty(&a.ty)),
            GenericArgument::Constraint(c) => format!("{}: {}", c.ident, self.bounds(&c.bounds)),
            _ => panic!("unsupported generic argument in a public signature"),
        }
    }

    fn bound(&self, bound: &TypeParamBound) -> String {
        match bound {
            TypeParamBound::Trait(t) => {
                let maybe = if matches!(t.modifier, TraitBoundModifier::Maybe(_)) { "?" } else { "" };
                format!("{}{maybe}{}", binder(t.lifetimes.as_ref()), self.path(&t.path))
            }
            TypeParamBound::Lifetime(lifetime) => self.lifetime(lifetime),
            TypeParamBound::PreciseCapture(captures) => {
                let names = captures.params.iter().map(|captured| match captured {
                    syn::CapturedParam::Lifetime(lifetime) => lifetime.to_string(),
                    syn::CapturedParam::Ident(ident) => ident.to_string(),
                    _ => panic!("unsupported capture"),
                });
                format!("use<{}>", join(names, ", "))
            }
            _ => panic!("unsupported bound in a public signature"),
        }
    }

    fn lifetime(&self, lifetime: &syn::Lifetime) -> String {
        let name = lifetime.to_string();
        self.parameters.get(&name).cloned().unwrap_or(name)
    }

    fn output(&self, output: &ReturnType) -> String {
        match output {
            ReturnType::Default => String::new(),
            ReturnType::Type(_, ty) => format!(" -> {}", self.ty(ty)),
        }
    }
}

/// The parameters as the arguments of their own type, such as `<'a, T>`.
pub fn as_arguments(generics: &Generics) -> String {
    angled(generics.params.iter().map(parameter_name))
}

pub fn expression(value: &Expr) -> String {
    let text = prettyplease::unparse(&parse_quote!(const _: () = #value;));
    text.trim_start_matches("const _: () = ").trim_end().trim_end_matches(';').to_owned()
}

fn segments(path: &Path) -> Vec<String> {
    let absolute = path.leading_colon.map(|_| String::new());
    absolute.into_iter().chain(path.segments.iter().map(|s| s.ident.to_string())).collect()
}

fn parameter_name(parameter: &GenericParam) -> String {
    match parameter {
        GenericParam::Lifetime(p) => p.lifetime.to_string(),
        GenericParam::Type(p) => p.ident.to_string(),
        GenericParam::Const(p) => p.ident.to_string(),
    }
}

fn binder(lifetimes: Option<&syn::BoundLifetimes>) -> String {
    lifetimes.map_or(String::new(), |l| format!("for{} ", angled(l.lifetimes.iter().map(parameter_name))))
}

fn angled(parts: impl IntoIterator<Item = String>) -> String {
    let list = join(parts, ", ");
    if list.is_empty() { list } else { format!("<{list}>") }
}

fn external(path: &str) -> String {
    match path.split_once("::") {
        Some(("std" | "core" | "alloc", rest)) if PRELUDE.split(' ').any(|name| name == rest) => {
            rest.rsplit("::").next().unwrap().to_owned()
        }
        Some(("core" | "alloc", rest)) => format!("std::{rest}"),
        _ => path.to_owned(),
    }
}
