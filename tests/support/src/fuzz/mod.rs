//! The bodies of the fuzz targets.
//!
//! A body takes bytes, derives actions from them, and panics if the engine breaks a guarantee. The
//! targets in `fuzz/fuzz_targets/` pass libFuzzer's inputs. `tests/fuzz_corpus.rs` passes the
//! committed seeds and pseudo-random bytes, on stable Rust.
//!
//! ```text
//!   input ── Cursor ──> directory (forged, or a real log with damage) ── open ──> refused: not one byte changed
//!                       operations                                          └──> opened: what is seen is compared
//! ```
//!
//! A fuzzer cannot guess checksums, so `forge` writes files with valid checksums and with fields
//! from the input.

pub mod cursor;
pub mod damage;
pub mod decode;
pub mod directory;
#[cfg(feature = "encryption")]
pub mod encrypted;
pub mod forge;
pub mod open_arbitrary;
pub mod open_mutated;
#[cfg(feature = "raft")]
pub mod raft_arbitrary;
#[cfg(feature = "raft")]
pub mod raft_ops;
pub mod read_back;
pub mod real_log;
#[cfg(feature = "raft")]
pub mod repair_mutated;
pub mod replay_ops;
pub mod seeds;
pub mod verify_tool;

/// A target: its name and its body.
pub type Target = (&'static str, fn(&[u8]));

/// Every target.
pub const TARGETS: &[Target] = &[
    ("open_arbitrary", open_arbitrary::run),
    ("open_mutated", open_mutated::run),
    ("decode", decode::run),
    #[cfg(feature = "encryption")]
    ("encrypted", encrypted::run),
    ("verify_tool", verify_tool::run),
    ("replay_ops", replay_ops::run),
    #[cfg(feature = "raft")]
    ("raft_ops", raft_ops::run),
    #[cfg(feature = "raft")]
    ("raft_arbitrary", raft_arbitrary::run),
    #[cfg(feature = "raft")]
    ("repair_mutated", repair_mutated::run),
];
