//! The simulator's own side of a run: it injects the faults, and plays the operators.

mod actions;
mod assessment;
mod founding;
mod leader_placement;
mod membership_calls;
mod old_members;
mod recovery;
mod runbooks;
mod server;
mod steady_state;
mod verdict;
mod world;

pub use self::actions::{Action, perform_drill};
pub use self::recovery::check_recovery;
pub use self::steady_state::check_steady_state;
pub use self::world::World;
