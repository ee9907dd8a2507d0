//! Checks the documentation: links resolve, and the plots match their figures.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use seawall_checks::plots;

use crate::root;
use crate::sources::sources_in;

/// Every document, excluding build output.
fn documents() -> Vec<PathBuf> {
    fn walk(dir: &Path, into: &mut Vec<PathBuf>) {
        for entry in std::fs::read_dir(dir).unwrap().map(|e| e.unwrap()) {
            let path = entry.path();
            let name = entry.file_name();
            let is_real_dir = entry.file_type().unwrap().is_dir();
            if is_real_dir && name != "target" && name != ".git" {
                walk(&path, into);
            } else if path.extension().is_some_and(|e| e == "md") {
                into.push(path);
            }
        }
    }
    let mut all = Vec::new();
    walk(root(), &mut all);
    all
}

/// A document's link targets, and the anchors that it defines.
#[derive(Debug, Default, PartialEq)]
struct Linked {
    links: Vec<String>,
    anchors: BTreeSet<String>,
}

impl Linked {
    fn read(text: &str) -> Self {
        let mut linked = Linked::default();
        let mut heading = None::<String>;
        for event in Parser::new_ext(text, Options::ENABLE_TABLES) {
            match event {
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                    linked.links.push(dest_url.into_string());
                }
                Event::Start(Tag::Heading { .. }) => heading = Some(String::new()),
                Event::Text(text) | Event::Code(text) => {
                    if let Some(heading) = &mut heading {
                        heading.push_str(&text);
                    }
                }
                Event::End(TagEnd::Heading(_)) => linked.anchors.extend(heading.take().map(|h| anchor(&h))),
                _ => {}
            }
        }
        linked
    }
}

/// The anchor that GitHub and rustdoc derive from a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.to_lowercase().replace(' ', "-");
    kept.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
}

/// Whether the link is external.
fn leads_elsewhere(link: &str) -> bool {
    link.contains("://")
}

/// The internal links that do not resolve.
fn broken(documents: &BTreeMap<PathBuf, Linked>) -> Vec<String> {
    let mut broken = Vec::new();
    for (path, linked) in documents {
        let within = linked.links.iter().filter(|link| !leads_elsewhere(link));
        for link in within {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = match file {
                "" => path.clone(),
                file => path.parent().unwrap().join(file),
            };
            let Ok(target) = target.canonicalize() else {
                broken.push(format!("{}: {link}", path.display()));
                continue;
            };
            let has_anchor = documents.get(&target).is_some_and(|d| d.anchors.contains(anchor));
            if !anchor.is_empty() && !has_anchor {
                broken.push(format!("{}: {link}", path.display()));
            }
        }
    }
    broken
}

#[test]
fn links_between_documents_lead_somewhere() {
    let read = |path: PathBuf| {
        let linked = Linked::read(&std::fs::read_to_string(&path).unwrap());
        (path.canonicalize().unwrap(), linked)
    };
    let mut documents: BTreeMap<PathBuf, Linked> = documents().into_iter().map(read).collect();
    assert!(documents.len() > 20, "{}", documents.len());
    assert_eq!(broken(&documents), Vec::<String>::new());

    let wrong = "[a](README.md#no-such) [b](missing.md) ![c](#gone)";
    documents.insert(root().canonicalize().unwrap().join("made-up.md"), Linked::read(wrong));
    assert_eq!(broken(&documents).len(), 3, "a broken link is not noticed");
}

/// The manual's pages below its folders, by their paths from `docs`.
fn pages() -> Vec<String> {
    let docs = root().join("docs");
    let below = |path: PathBuf| Some(path.strip_prefix(&docs).ok()?.to_str()?.replace('\\', "/"));
    documents().into_iter().filter_map(below).filter(|page| page.contains('/')).collect()
}

#[test]
fn every_page_is_in_the_book() {
    let book = Linked::read(&std::fs::read_to_string(root().join("docs/SUMMARY.md")).unwrap()).links;
    assert!(pages().len() > 50);
    for page in pages() {
        assert!(book.contains(&page), "add {page} to docs/SUMMARY.md");
    }
}

#[test]
fn the_rust_code_of_every_page_is_compiled() {
    let packages = [".", "crates/archive", "crates/openraft", "crates/openraft-09", "crates/replica"];
    let lists =
        packages.map(|package| std::fs::read_to_string(root().join(package).join("src/manual.rs")).unwrap());
    for page in pages() {
        let text = std::fs::read_to_string(root().join("docs").join(&page)).unwrap();
        let has_code = text.lines().any(|line| ["```rust", "```rust,no_run"].contains(&line.trim()));
        let is_listed = lists.iter().any(|list| list.contains(&format!("/docs/{page}\"")));
        assert!(is_listed || !has_code, "add {page} to the file src/manual.rs of a package");
    }
}

#[test]
fn the_pages_that_sources_name_exist() {
    for (file, text) in ["src", "crates", "examples"].into_iter().flat_map(sources_in) {
        let named = text.split("`docs/").skip(1).filter_map(|rest| rest.split('`').next());
        for page in named.filter(|page| page.ends_with(".md")) {
            assert!(root().join("docs").join(page).exists(), "{} names docs/{page}", file.display());
        }
    }
}

/// Resolves a reference such as `tests/wal/corruption.rs`, `wal::corruption`, or a test in that
/// module, to a file.
fn test_file(code: &str) -> Option<String> {
    let (program, within) = code.split_once("::").unwrap_or((code, ""));
    // `Wal::open` is not a test, although a case-insensitive file system would match it to
    // `tests/wal`.
    let is_type = program.starts_with(|c: char| c.is_ascii_uppercase());
    if !within.is_empty() && !is_type && root().join("tests").join(program).join("main.rs").exists() {
        let module = within.split("::").next().unwrap_or(within);
        return Some(format!("tests/{program}/{module}.rs"));
    }
    (code.starts_with("tests/") && code.ends_with(".rs")).then(|| code.to_owned())
}

#[test]
fn the_tests_that_documents_name_exist() {
    let mut named = BTreeSet::new();
    // The packages in `crates` have tests of their own.
    for path in documents().into_iter().filter(|path| !path.starts_with(root().join("crates"))) {
        let text = std::fs::read_to_string(&path).unwrap();
        let codes = Parser::new_ext(&text, Options::ENABLE_TABLES).filter_map(|event| match event {
            Event::Code(code) => test_file(&code),
            _ => None,
        });
        named.extend(codes);
    }
    assert!(named.len() > 30, "{named:?}");
    let gone: Vec<_> = named.into_iter().filter(|file| !root().join(file).exists()).collect();
    assert!(gone.is_empty(), "{gone:?}");
}

#[test]
fn the_plots_show_the_figures() {
    let dir = root().join("docs/pictures");
    for (name, picture) in plots::pictures(&dir).unwrap() {
        let drawn = std::fs::read_to_string(dir.join(name)).unwrap();
        assert!(drawn == picture, "{name} shows other figures: cargo run -p seawall-checks --bin plots");
    }
}

/// The guide tells its readers to run this example, so the two must match.
#[test]
fn the_program_in_the_guide_is_the_example() {
    let read = |file: &str| std::fs::read_to_string(root().join(file)).unwrap();
    let guide = read("docs/start/service.md");
    let (_, program) = guide.split_once("```rust,no_run\n").unwrap();
    let (program, _) = program.split_once("```\n").unwrap();
    let example = read("crates/replica/examples/counter.rs");
    let (_, example) = example.split_once("\n\n").unwrap();
    assert_eq!(program, example);
}

/// The builders whose methods are options, with the sources that define each.
const BUILDERS: [(&str, &str); 7] = [
    ("Options", "src"),
    ("GroupOptions", "src"),
    ("RaftOptions", "src"),
    ("NodeConfig", "src"),
    ("HostOptions", "crates/replica/src"),
    ("LogOptions", "crates/openraft/src"),
    ("Archiver", "crates/archive/src"),
];

/// The methods that the table of options lists for a builder. A row in bold names the builders of
/// the rows after it.
fn documented_options<'a>(page: &'a str, builder: &str) -> BTreeSet<&'a str> {
    let mut options = BTreeSet::new();
    let mut applies = false;
    for first_cell in page.lines().filter_map(|row| row.strip_prefix("| ")?.split('|').next()) {
        let mut names = first_cell.split('`').skip(1).step_by(2);
        if first_cell.starts_with("**") {
            applies = names.any(|name| name == builder);
        } else if applies {
            options.extend(names);
        }
    }
    options
}

/// Whether a method is an option: it is documented, not deprecated, and consumes the builder. The
/// methods that open a log or start a host are none, nor is `wal`, which passes on another builder.
fn is_option(method: &syn::ImplItemFn) -> bool {
    let is_unlisted = |attribute: &syn::Attribute| match &attribute.meta {
        syn::Meta::List(list) if list.path.is_ident("doc") => list.tokens.to_string() == "hidden",
        meta => meta.path().is_ident("deprecated"),
    };
    let name = method.sig.ident.to_string();
    matches!(method.vis, syn::Visibility::Public(_))
        && method
            .sig
            .receiver()
            .is_some_and(|receiver| !matches!(receiver.kind, syn::ReceiverKind::Reference(..)))
        && !method.attrs.iter().any(is_unlisted)
        && !name.starts_with("open")
        && !["migrate", "migrate_on", "start", "start_in", "start_on", "wal"].contains(&name.as_str())
}

fn options_in_sources(directory: &str, builder: &str) -> BTreeSet<String> {
    let mut options = BTreeSet::new();
    for (_, text) in sources_in(directory).iter().filter(|(_, text)| text.contains(builder)) {
        for item in syn::parse_file(text).unwrap().items {
            let syn::Item::Impl(block) = item else { continue };
            if !matches!(&*block.self_ty, syn::Type::Path(of) if of.path.is_ident(builder)) {
                continue;
            }
            options.extend(block.items.iter().filter_map(|item| match item {
                syn::ImplItem::Fn(method) if is_option(method) => Some(method.sig.ident.to_string()),
                _ => None,
            }));
        }
    }
    options
}

#[test]
fn the_table_of_options_has_every_option() {
    let page = std::fs::read_to_string(root().join("docs/reference/options.md")).unwrap();
    for (builder, directory) in BUILDERS {
        let options = options_in_sources(directory, builder);
        assert!(options.len() > 2, "{directory} has no options of {builder}");
        let options = options.iter().map(String::as_str).collect();
        assert_eq!(
            documented_options(&page, builder),
            options,
            "docs/reference/options.md differs for {builder}"
        );
    }
}
