//! Tests of the listing and of the compatibility rules, on small crates.

use std::collections::BTreeSet;

use super::line::{self, List, breaking_changes};
use super::listing;
use super::modules::Crates;
use super::paths::PublicPaths;

/// Lists the crate `c`, which consists of these files.
fn list_files(files: &[(&str, &str)], released: &[&str]) -> List {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = dir.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let mut crates = Crates::default();
    crates.load("c", &dir.path().join("lib.rs"));
    let released: BTreeSet<String> = released.iter().map(|path| (*path).to_owned()).collect();
    listing::list(&crates, &PublicPaths::find(&crates, &released), "c")
}

fn list(source: &str) -> List {
    list_files(&[("lib.rs", source)], &[])
}

fn text(list: &List) -> Vec<String> {
    list.iter().map(ToString::to_string).collect()
}

#[test]
fn private_layout_and_spelling_do_not_change_the_list() {
    let flat = list(
        "#[derive(Debug)] pub struct Log(u8); pub struct Error(u8);
         impl Log { pub fn open<P: AsRef<std::path::Path>>(dir: P) -> Result<Log, Error> {} }",
    );
    let nested = list_files(
        &[
            ("lib.rs", "mod a; #[path = \"x/y.rs\"] mod e; pub use a::*; pub use e::Failure as Error;"),
            ("a.rs", "mod b; mod open; pub use self::b::{Log};"),
            ("a/b/mod.rs", "use core::fmt::{self}; pub struct Log { n: u8 } impl fmt::Debug for Log {}"),
            (
                "a/open.rs",
                "use std::path::Path; use crate::e::Result;
                 impl super::Log { pub fn open<P>(path: P) -> Result<Self> where P: AsRef<Path> {} }",
            ),
            (
                "x/y.rs",
                "mod z; pub use z::Failure; pub type Result<T, E = Failure> = std::result::Result<T, E>;",
            ),
            ("x/z.rs", "pub struct Failure(u8);"),
        ],
        &[],
    );
    assert_eq!(text(&flat), text(&nested));
    let open = "c::Log::open: fn<P>(P) -> Result<c::Log, c::Error> where P: AsRef<std::path::Path>";
    assert!(text(&flat).contains(&open.to_owned()), "{:#?}", text(&flat));
}

#[test]
fn hidden_items_are_listed_only_if_deprecated() {
    let listed = list(
        r#"mod inner { pub fn unexported() {} pub struct Internal; #[doc(hidden)] pub fn hidden() {} }
           pub use inner::hidden;
           #[doc(hidden)] pub use inner::Internal;
           impl Internal { pub fn method() {} }
           pub(crate) fn private() {}
           #[cfg(test)] pub fn only_in_tests() {}
           #[cfg(any(test, feature = "sim"))] pub mod new { pub const fn f() {} }
           #[doc(hidden)] #[deprecated] pub mod old { pub use super::new::*; }"#,
    );
    let expected = [
        "c: mod",
        r#"c::new: mod #[cfg(feature = "sim")]"#,
        r#"c::new::f: fn() #[cfg(feature = "sim")] #[const]"#,
        "c::old: mod #[deprecated]",
        r#"c::old::f: use c::new::f #[cfg(feature = "sim")] #[deprecated]"#,
    ];
    assert_eq!(text(&listed), expected);
    assert!(line::parse(&expected.join("\n")) == listed);
}

#[test]
fn a_shorter_path_does_not_replace_a_released_one() {
    let old = "pub mod m { pub struct S; pub fn f(_: S) {} }";
    let new = list_files(&[("lib.rs", &format!("{old} pub use m::S;"))], &["c::m::S"]);
    assert_eq!(breaking_changes(&list(old), &new), [""; 0]);
}

#[test]
fn breaking_changes_are_reported() {
    for (old, new) in [
        ("pub fn f() {}", ""),
        ("pub fn f() {}", "#[doc(hidden)] pub fn f() {}"),
        ("pub fn f() {}", "#[cfg(unix)] pub fn f() {}"),
        ("pub fn f(_: u8) {}", "pub fn f(_: u16) {}"),
        ("pub fn f<T>(_: T) {}", "pub fn f<T: Send>(_: T) {}"),
        ("pub const fn f() {}", "pub fn f() {}"),
        ("#[derive(Clone)] pub struct S;", "pub struct S;"),
        ("pub enum E { A }", "pub enum E { A, B }"),
        ("pub enum E { A }", "pub enum E { A, #[doc(hidden)] B }"),
        ("pub enum E { A }", "#[non_exhaustive] pub enum E { A }"),
        ("pub enum E { A { x: u8 } }", "pub enum E { A { x: u8, y: u8 } }"),
        ("pub struct S { pub x: u8 }", "pub struct S { pub x: u8, pub y: u8 }"),
        ("pub struct S { pub x: u8 }", "pub struct S { pub x: u8, y: u8 }"),
        ("pub trait T {}", "pub trait T { fn f(); }"),
        ("pub trait T {}", "pub trait T { #[doc(hidden)] fn f(); }"),
        ("pub trait T {}", "pub trait T: Send {}"),
        ("pub trait T { fn f() {} }", "pub trait T { fn f(); }"),
    ] {
        assert!(!breaking_changes(&list(old), &list(new)).is_empty(), "{old} -> {new}");
    }
}

#[test]
fn compatible_changes_are_accepted() {
    for (old, new) in [
        ("", "pub trait T { fn f(); } pub enum E { A }"),
        ("pub fn f(a: u8) {}", "#[deprecated] #[doc(hidden)] pub const fn f(b: u8) {}"),
        ("#[cfg(unix)] pub fn f() {}", "pub fn f() {}"),
        ("pub enum E { A }", "#[derive(Clone)] pub enum E { A } impl E { pub fn f() {} }"),
        ("#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { A, B { x: u8 } }"),
        ("pub struct S { x: u8 }", "pub struct S { x: u8, pub y: u8 }"),
        ("pub trait T { fn f(); }", "pub trait T { fn f() {} fn g() {} }"),
    ] {
        assert_eq!(breaking_changes(&list(old), &list(new)), [""; 0], "{old} -> {new}");
    }
}
