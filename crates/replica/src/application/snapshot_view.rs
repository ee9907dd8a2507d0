//! `SnapshotView`: a state machine's state at one point in time, to be written later.

use std::fmt;
use std::io::{self, Write};

type Save = dyn FnOnce(&mut dyn Write) -> io::Result<()> + Send;

/// A point-in-time view of a state machine, which is written as a snapshot while commands are
/// applied: see [`StateMachine::snapshot_view`](crate::StateMachine::snapshot_view).
///
/// | during the write | result |
/// |---|---|
/// | the view returns an error or panics | the replica keeps running, reports it in `Status::troubles`, and saves the next snapshot when it is due |
/// | the replica stops or is removed | writes fail, and the file is discarded. `shutdown`, `stop_group` and `delete_group` wait until the view has returned |
/// | the replica receives a snapshot | that snapshot is loaded at once, and the view's writes fail |
#[must_use = "a view does nothing until it is saved"]
pub struct SnapshotView(Box<Save>);

impl SnapshotView {
    /// Takes a function that owns the view, and writes the bytes that
    /// [`StateMachine::save`](crate::StateMachine::save) would write now.
    ///
    /// The function runs at most once, on a thread that may block. An error or a panic costs only
    /// this snapshot, and appears in the replica's status. Writes start to fail when the replica
    /// ends or installs a newer snapshot; the function should then return, because stopping waits
    /// for it.
    pub fn new(save: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static) -> Self {
        SnapshotView(Box::new(save))
    }

    /// Writes the view.
    ///
    /// # Errors
    /// Those of the view's function.
    pub fn save(self, to: &mut dyn Write) -> io::Result<()> {
        (self.0)(to)
    }
}

impl fmt::Debug for SnapshotView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotView").finish_non_exhaustive()
    }
}
