//! Judges a run by what its clients, state machines and operators saw. It reads none of the
//! product's internal state.

mod history;
mod incarnation;
mod membership;

pub use self::history::{CommandId, History, Position, Proposer};
pub use self::incarnation::Incarnation;
pub use self::membership::{Change, Configuration, Membership};
