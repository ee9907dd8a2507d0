//! A program written for the release 895034d, which must compile and work with every later version.
//!
//! It uses the whole public API of the five libraries, as listed in `tests/api/895034d`. Do not
//! edit it to make it pass: a failure here means that applications break too.
#![allow(deprecated)] // Deprecated names are promised too.

#[macro_use]
mod checks;

mod api;
mod archive_works;
mod replica_works;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The key under which the check of a line of an API list is recorded.
fn key(path: &str, declaration: &str) -> String {
    let Some(header) = declaration.strip_prefix("impl") else { return path.to_owned() };
    let of_trait = if header.starts_with('<') { header.split_once("> ").unwrap().1 } else { header };
    format!("{path}::{}", checks::impl_key(of_trait.split_once(" for ").unwrap().0))
}

#[test]
fn the_program_uses_the_whole_released_api() {
    api::check();
    let lists = Path::new(env!("CARGO_MANIFEST_DIR")).join("../api/895034d");
    let mut listed = BTreeMap::<String, usize>::new();
    for package in ["", "-archive", "-openraft", "-openraft-09", "-replica"] {
        let text = std::fs::read_to_string(lists.join(format!("seawall{package}.txt"))).unwrap();
        // Without the tags, the definitions for different platforms become one line.
        let lines: BTreeSet<&str> =
            text.lines().skip(1).map(|line| line.split(" #[").next().unwrap()).collect();
        assert!(lines.len() > 50, "the list of seawall{package} is incomplete");
        for (path, declaration) in lines.iter().map(|line| line.split_once(": ").unwrap()) {
            // The crate root has no name to check.
            if path.contains("::") {
                *listed.entry(key(path, declaration)).or_default() += 1;
            }
        }
    }
    let checked = checks::checked();
    let missing: Vec<_> = listed.iter().filter(|&(key, count)| checked.get(key) < Some(count)).collect();
    assert!(missing.is_empty(), "the program does not use these released items: {missing:#?}");
}

/// The lists leave out implementations that a macro generates, and those of hidden traits.
#[test]
fn unlisted_implementations_exist() {
    use seawall_archive::Archiver;
    use seawall_replica::Data;

    fn round_trip<T: Data + PartialEq + std::fmt::Debug>(value: T) {
        assert_eq!(T::decode(&value.encode().unwrap()).unwrap(), value);
    }
    macro_rules! integers {
        ($($integer:ty),*) => { $( round_trip(<$integer>::MAX - 1); )* };
    }
    integers!(u8, i8, u16, i16, u32, i32, u64, i64, u128, i128);
    let _: fn(&seawall::Wal, _) -> Archiver = Archiver::new;
    let _: fn(&seawall::raft::RaftLog, _) -> Archiver = Archiver::new;
}
