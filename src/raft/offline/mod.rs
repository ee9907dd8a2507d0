//! Maintenance of a log that no driver uses.
//!
//! | module | contents |
//! |---|---|
//! | `inspect`, with `view` and `verify` | reading and checking a log without opening it |
//! | `repair`, `repair_rules` | repairs, and the rules that Raft adds to their plan |
//! | `lost_quorum` | forcing a new membership |
//! | `restore` | restoring a whole cluster from copies of its logs |
//! | `migration` | copying a node from another store, exactly once |

pub mod inspect;
pub mod lost_quorum;
pub mod migration;
pub mod repair;
mod repair_rules;
pub mod restore;
pub(super) mod verify;
pub(super) mod view;
