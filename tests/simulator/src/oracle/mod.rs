//! Judges a run by what its clients, state machines and operators saw. Of the product's
//! internal state it sees only the messages and commits that the hooks show.

mod acknowledgements;
mod history;
mod incarnation;
mod membership;
mod retention;

pub use self::acknowledgements::{Acknowledgements, Support};
pub use self::history::{CommandId, History, Position, Proposer};
pub use self::incarnation::Incarnation;
pub use self::membership::{Change, Configuration, Membership};
pub use self::retention::{Retention, TrimRequest};
