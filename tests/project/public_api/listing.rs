//! Lists a crate's API: one line for each item, method, field, variant and trait implementation.

use syn::{
    Attribute, Fields, Generics, ImplItem, Item, ItemEnum, ItemImpl, ItemStruct, ItemTrait, TraitItem,
};

use super::attributes::{Cfg, Marks, derives, has, join};
use super::line::{CONST, DEPRECATED, EXHAUSTIVE, Line, List, REQUIRED};
use super::modules::{Crates, ModuleId, Target, is_public};
use super::paths::{Export, PublicPaths};
use super::signature::{Printer, as_arguments, expression};

pub fn list(crates: &Crates, paths: &PublicPaths, name: &str) -> List {
    let mut lister = Lister { crates, paths, lines: List::new() };
    paths.documented(name).for_each(|export| lister.export(export));
    for (module, cfg, item) in crates.items(crates.roots()[name]) {
        match item {
            Item::Impl(block) => lister.impl_block(module, cfg, block),
            Item::Macro(definition) => {
                assert!(!has(&definition.attrs, "macro_export"), "exported macros cannot be listed");
            }
            _ => {}
        }
    }
    lister.lines
}

struct Lister<'a> {
    crates: &'a Crates,
    paths: &'a PublicPaths,
    lines: List,
}

/// A path with the properties of the item at that path.
struct Place {
    path: String,
    marks: Marks,
}

impl Place {
    /// The place of a field, variant or associated item, unless no application's build has it.
    fn member(&self, name: impl std::fmt::Display, attributes: &[Attribute]) -> Option<Place> {
        Some(Place { path: format!("{}::{name}", self.path), marks: self.marks.and(&Marks::of(attributes)?) })
    }
}

impl Lister<'_> {
    /// Adds a line with the tags that are set. A hidden item is left out, unless it is required.
    fn add(&mut self, place: &Place, declaration: String, tags: &[(&str, bool)]) {
        if place.marks.hidden && !tags.contains(&(REQUIRED, true)) {
            return;
        }
        let deprecated = [(DEPRECATED, place.marks.deprecated)];
        let set = tags.iter().chain(&deprecated).filter(|(_, set)| *set).map(|(tag, _)| (*tag).to_owned());
        let tags = set.chain(place.marks.cfg.iter().map(|condition| format!("cfg({condition})"))).collect();
        self.lines.insert(Line { path: place.path.clone(), declaration, tags });
    }

    fn export(&mut self, export: &Export) {
        let place = Place { path: export.path.clone(), marks: export.marks.clone() };
        let canonical = self.paths.canonical(&export.target).map(|canonical| &canonical.path);
        match (&export.target, canonical) {
            (Target::External(path), _) => self.add(&place, format!("use {path}"), &[]),
            (_, Some(path)) if *path != export.path => self.add(&place, format!("use {path}"), &[]),
            // An empty module is a page of the guide.
            (&Target::Module(module), _) if self.crates.exports(module).is_empty() => {}
            (Target::Module(_), _) => self.add(&place, "mod".to_owned(), &[]),
            (&Target::Item(module, index), _) => {
                let printer = Printer::new(self.crates, self.paths, module);
                self.definition(&place, &printer, self.crates.item(module, index));
            }
        }
    }

    fn definition(&mut self, place: &Place, printer: &Printer<'_>, item: &Item) {
        match item {
            Item::Fn(f) => self.add(place, printer.function(&f.sig), &[(CONST, f.sig.constness.is_some())]),
            Item::Const(c) => self.add(place, format!("const {}", printer.ty(&c.ty)), &[]),
            Item::Static(s) => self.add(place, format!("static {}", printer.ty(&s.ty)), &[]),
            Item::Type(alias) => {
                let printer = printer.with_generics(&alias.generics);
                let parameters = printer.parameters(&alias.generics);
                self.add(place, format!("type{parameters} = {}", printer.ty(&alias.ty)), &[]);
            }
            Item::Struct(s) => self.structure(place, &inside(place, printer, &s.generics), s),
            Item::Enum(e) => self.enumeration(place, &inside(place, printer, &e.generics), e),
            Item::Trait(t) => {
                self.trait_definition(place, &printer.with_generics(&t.generics).with_self("Self"), t)
            }
            _ => panic!("{}: this kind of item cannot be listed", place.path),
        }
    }

    fn structure(&mut self, place: &Place, printer: &Printer<'_>, item: &ItemStruct) {
        let all_public = self.fields(place, printer, &item.fields, false);
        let exhaustive = all_public && !has(&item.attrs, "non_exhaustive");
        // Only a constructor reveals whether the fields are named.
        let shape = if exhaustive { shape(&item.fields) } else { "" };
        let parameters = printer.parameters(&item.generics);
        let bounds = printer.where_clause(&item.generics, None);
        self.add(place, format!("struct{parameters}{shape}{bounds}"), &[(EXHAUSTIVE, exhaustive)]);
        self.derived(place, printer, &item.attrs, &item.generics, item.fields.iter().collect());
    }

    fn enumeration(&mut self, place: &Place, printer: &Printer<'_>, item: &ItemEnum) {
        let parameters = printer.parameters(&item.generics);
        let bounds = printer.where_clause(&item.generics, None);
        let exhaustive = !has(&item.attrs, "non_exhaustive");
        self.add(place, format!("enum{parameters}{bounds}"), &[(EXHAUSTIVE, exhaustive)]);
        for variant in &item.variants {
            let Some(mut place) = place.member(&variant.ident, &variant.attrs) else { continue };
            // A match without a wildcard must name hidden variants too.
            place.marks.hidden &= !exhaustive;
            self.fields(&place, printer, &variant.fields, true);
            let value =
                variant.discriminant.as_ref().map_or(String::new(), |(_, v)| format!(" = {}", expression(v)));
            let tags = [(EXHAUSTIVE, !has(&variant.attrs, "non_exhaustive"))];
            self.add(&place, format!("variant{}{value}", shape(&variant.fields)), &tags);
        }
        let fields = item.variants.iter().flat_map(|variant| &variant.fields).collect();
        self.derived(place, printer, &item.attrs, &item.generics, fields);
    }

    /// Lists the public fields, and returns whether there are no others.
    fn fields(&mut self, place: &Place, printer: &Printer<'_>, fields: &Fields, of_variant: bool) -> bool {
        let mut all_public = true;
        for (index, field) in fields.iter().enumerate() {
            let name = field.ident.as_ref().map_or(index.to_string(), ToString::to_string);
            let Some(place) = place.member(name, &field.attrs) else { continue };
            if (of_variant || is_public(&field.vis)) && !place.marks.hidden {
                self.add(&place, format!("field {}", printer.ty(&field.ty)), &[]);
            } else {
                all_public = false;
            }
        }
        all_public
    }

    /// Lists derived implementations in the same form as handwritten ones.
    fn derived(
        &mut self,
        place: &Place,
        printer: &Printer<'_>,
        attributes: &[Attribute],
        generics: &Generics,
        fields: Vec<&syn::Field>,
    ) {
        for (path, cfg) in derives(attributes) {
            let name = path.segments.last().unwrap().ident.to_string();
            let traits = match name.as_str() {
                "Debug" => vec!["std::fmt::Debug".to_owned()],
                "Hash" => vec!["std::hash::Hash".to_owned()],
                "Serialize" | "Deserialize" => vec![format!("serde::{name}")],
                // The macro of `thiserror`.
                "Error" => {
                    let sources = fields.iter().filter(|field| has(&field.attrs, "from"));
                    let conversions = sources.map(|field| format!("From<{}>", printer.ty(&field.ty)));
                    conversions.chain(["std::error::Error", "std::fmt::Display"].map(str::to_owned)).collect()
                }
                _ => vec![name.clone()],
            };
            let place = Place {
                path: place.path.clone(),
                marks: place.marks.and(&Marks { cfg, ..Marks::default() }),
            };
            let arguments = as_arguments(generics);
            for of in traits.iter().filter(|of| !of.contains("private::")) {
                let bounds = printer.where_clause(generics, (name != "Error").then_some(of));
                self.add(&place, format!("impl{arguments} {of} for {}{arguments}{bounds}", place.path), &[]);
            }
        }
    }

    fn trait_definition(&mut self, place: &Place, printer: &Printer<'_>, item: &ItemTrait) {
        let bounded = |bounds: String| if bounds.is_empty() { bounds } else { format!(": {bounds}") };
        let declaration = format!(
            "{}trait{}{}{}",
            item.unsafety.map_or("", |_| "unsafe "),
            printer.parameters(&item.generics),
            bounded(printer.bounds(&item.supertraits)),
            printer.where_clause(&item.generics, None),
        );
        self.add(place, declaration, &[]);
        for member in &item.items {
            let (name, attributes, declaration, required) = match member {
                TraitItem::Fn(f) => (&f.sig.ident, &f.attrs, printer.function(&f.sig), f.default.is_none()),
                TraitItem::Const(c) => {
                    (&c.ident, &c.attrs, format!("const {}", printer.ty(&c.ty)), c.default.is_none())
                }
                TraitItem::Type(t) => {
                    let bounds = bounded(printer.bounds(&t.bounds));
                    (&t.ident, &t.attrs, format!("type{}{bounds}", printer.parameters(&t.generics)), true)
                }
                _ => panic!("{}: this kind of member cannot be listed", place.path),
            };
            if let Some(place) = place.member(name, attributes) {
                self.add(&place, declaration, &[(REQUIRED, required)]);
            }
        }
    }

    /// Lists an `impl` block under the first public item that its header names. A block is left out
    /// if its header names a hidden or private item.
    fn impl_block(&mut self, module: ModuleId, cfg: &Cfg, block: &ItemImpl) {
        let Some(mut marks) = Marks::of(&block.attrs) else { return };
        marks.cfg.extend(cfg.iter().cloned());
        let printer = Printer::new(self.crates, self.paths, module).with_generics(&block.generics);
        let self_type = printer.ty(&block.self_ty);
        let printer = printer.with_self(&self_type);
        let of_trait = block.trait_.as_ref().map(|(_, path, _)| printer.path(path));
        let mut owner = None;
        for target in printer.mentioned() {
            let Some(export) = self.paths.canonical(&target).filter(|export| !export.marks.hidden) else {
                return;
            };
            if matches!(target, Target::Item(at, _) if self.crates.root_of(at) == self.crates.root_of(module))
            {
                marks = marks.and(&self.paths.marks(export));
                owner.get_or_insert(&export.path);
            }
        }
        let Some(path) = owner else { return };
        let place = Place { path: path.clone(), marks };
        let parameters = printer.parameters(&block.generics);
        let bounds = printer.where_clause(&block.generics, None);
        match of_trait {
            // Applications cannot call it, so it may come and go.
            Some(name) if name == "Drop" => {}
            Some(name) => {
                let types = block.items.iter().filter_map(|member| match member {
                    ImplItem::Type(t) => Some(format!("type {} = {};", t.ident, printer.ty(&t.ty))),
                    _ => None,
                });
                let types = join(types.collect::<std::collections::BTreeSet<_>>(), " ");
                let body = if types.is_empty() { types } else { format!(" {{ {types} }}") };
                self.add(&place, format!("impl{parameters} {name} for {self_type}{bounds}{body}"), &[]);
            }
            None if self_type == *path => self.inherent(&place, &printer, block, ""),
            None => {
                self.inherent(&place, &printer, block, &format!(" in impl{parameters} {self_type}{bounds}"))
            }
        }
    }

    /// `header` describes the block if it is generic.
    fn inherent(&mut self, place: &Place, printer: &Printer<'_>, block: &ItemImpl, header: &str) {
        for member in &block.items {
            match member {
                ImplItem::Fn(f) if is_public(&f.vis) => {
                    let Some(place) = place.member(&f.sig.ident, &f.attrs) else { continue };
                    self.add(
                        &place,
                        printer.function(&f.sig) + header,
                        &[(CONST, f.sig.constness.is_some())],
                    );
                }
                ImplItem::Const(c) if is_public(&c.vis) => {
                    let Some(place) = place.member(&c.ident, &c.attrs) else { continue };
                    self.add(&place, format!("const {}{header}", printer.ty(&c.ty)), &[]);
                }
                _ => {}
            }
        }
    }
}

/// The printer for the inside of a struct or enum.
fn inside<'a>(place: &Place, printer: &Printer<'a>, generics: &Generics) -> Printer<'a> {
    printer.with_generics(generics).with_self(&format!("{}{}", place.path, as_arguments(generics)))
}

fn shape(fields: &Fields) -> &'static str {
    match fields {
        Fields::Named(_) => " {..}",
        Fields::Unnamed(_) => "(..)",
        Fields::Unit => "",
    }
}
