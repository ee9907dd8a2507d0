//! Compiles the Rust code in the manual's pages as doctests.

#[cfg(feature = "object-store")]
#[doc = include_str!("../../../docs/operate/archiving.md")]
mod operate_archiving {}
