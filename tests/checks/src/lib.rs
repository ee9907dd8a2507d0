//! The parts of the check programs that `tests/project` also uses.
#![allow(missing_docs)]

pub mod mutants;
pub mod plots;
