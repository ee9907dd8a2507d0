//! [`Factory`], the application's source of state machines for [`Partitions`](crate::Partitions).

use std::io;

use crate::application::state_machine::StateMachine;

/// Supplies the state machine of each group that starts on a host. Any `Fn(u64) -> M` is one.
///
/// Its methods may block, and run concurrently for different groups.
pub trait Factory: Send + Sync + 'static {
    /// The state machine.
    type Machine: StateMachine;

    /// Returns the state before the group's first command, or opens its [durable](crate::Durable)
    /// state.
    ///
    /// # Errors
    /// An error fails this replica, and no other.
    fn open(&self, group: u64) -> io::Result<Self::Machine>;

    /// Deletes the durable state of a group whose replica here has been deleted. It is called again
    /// before the group returns to this host, in case a crash came between, so it must succeed if
    /// there is nothing to delete.
    ///
    /// # Errors
    /// An error keeps the group from returning.
    fn discard(&self, group: u64) -> io::Result<()> {
        let _ = group;
        Ok(())
    }
}

impl<M: StateMachine, F: Fn(u64) -> M + Send + Sync + 'static> Factory for F {
    type Machine = M;

    fn open(&self, group: u64) -> io::Result<M> {
        Ok(self(group))
    }
}
