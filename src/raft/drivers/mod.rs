//! The drivers, which write raft's Readys to the store and hand out what they release.
//!
//! | module | contents |
//! |---|---|
//! | `driving` | the rules that both drivers share |
//! | `ready_loop` | `ReadyLoop`, which handles the Readys of the application's `RawNode` |
//! | `node` | `Node`, which owns a `RawNode` |

mod driving;
pub mod node;
pub(super) mod ready_loop;

pub use driving::refusal::Refusal;
