//! The table of mutants: deliberate bugs, each with the tests that must detect it.
//!
//! The product's source has no hooks for them. A row names a text in a source file, and the wrong
//! text that takes its place:
//!
//! ```text
//! mutant("Payload", "a payload's checksum is not compared", &[DAMAGE], &[
//!     edit("src/wal/segment/record_types.rs", "crc32(payload) == header.payload_crc", "true"),
//! ]),
//! ```
//!
//! The text is one expression, and must occur exactly once in its file. White space does not count.
//! To make a short expression unique, add its context and mark it, as in `if «is_full» {`. Empty
//! marks, as in `«»drop(lock);`, insert the wrong text there as statements.
//!
//! The program `mutations` copies the working tree, and turns each edit into a switch that the
//! environment variable `SEAWALL_MUTATION` sets, so that one build serves all mutants.

mod archive;
mod checksums;
mod disk;
mod full_disk;
mod groups;
mod log;
mod raft;
mod replica;
pub mod suites;
pub mod switches;

use suites::Suite;

/// One deliberate bug.
#[derive(Clone, Copy, Debug)]
pub struct Mutant {
    pub name: &'static str,
    pub bug: &'static str,
    /// Each of these must detect the bug.
    pub suites: &'static [Suite],
    pub edits: &'static [Edit],
}

/// A wrong text for one place in the source.
#[derive(Clone, Copy, Debug)]
pub struct Edit {
    /// The path from the top of the repository.
    pub file: &'static str,
    pub text: &'static str,
    pub wrong: &'static str,
}

/// One mutant with one suite that must detect it.
#[derive(Clone, Debug)]
pub struct Trial {
    /// The value of `SEAWALL_MUTATION`.
    pub name: String,
    pub bug: String,
    pub suite: Suite,
}

/// An edit, with the name that switches it on.
#[derive(Clone, Copy, Debug)]
pub struct Switch {
    pub name: &'static str,
    pub edit: Edit,
}

const fn mutant(
    name: &'static str,
    bug: &'static str,
    suites: &'static [Suite],
    edits: &'static [Edit],
) -> Mutant {
    Mutant { name, bug, suites, edits }
}

const fn edit(file: &'static str, text: &'static str, wrong: &'static str) -> Edit {
    Edit { file, text, wrong }
}

/// All mutants except those of the checksums.
pub fn named() -> Vec<Mutant> {
    [
        disk::MUTANTS,
        log::MUTANTS,
        groups::MUTANTS,
        full_disk::MUTANTS,
        raft::MUTANTS,
        archive::MUTANTS,
        replica::MUTANTS,
    ]
    .concat()
}

/// The edits of all mutants.
pub fn all_switches() -> Vec<Switch> {
    let mut switches = Vec::new();
    for Mutant { name, edits, .. } in named() {
        switches.extend(edits.iter().map(|&edit| Switch { name, edit }));
    }
    for checksum in checksums::CHECKSUMS {
        switches.extend(checksum.edits.iter().map(|&edit| Switch { name: checksum.structure, edit }));
    }
    switches
}

/// Each mutant, with each of its suites.
pub fn all_trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    for Mutant { name, bug, suites, .. } in named() {
        trials.extend(suites.iter().map(|&suite| Trial {
            name: name.to_owned(),
            bug: bug.to_owned(),
            suite,
        }));
    }
    for checksums::Checksum { structure, fields, .. } in checksums::CHECKSUMS {
        trials.extend(fields.iter().map(|field| Trial {
            name: format!("{structure}:{:?}", field.bytes),
            bug: format!("the checksum of a {structure} omits its {}", field.name),
            suite: field.suite,
        }));
    }
    trials
}
