//! Compiles the Rust code in the manual's pages as doctests.

#[doc = include_str!("../../../docs/embed/openraft.md")]
mod embed_openraft {}
