//! The drivers, which write raft's Readys to the store and hand out what they release.
//!
//! | module | contents |
//! |---|---|
//! | `ready_loop` | `ReadyLoop`, the core, which has every rule for driving a `RawNode` |
//! | `node` | `Node`, a face on the core that owns the `RawNode`, and never takes a Ready |

pub mod node;
pub(super) mod ready_loop;
