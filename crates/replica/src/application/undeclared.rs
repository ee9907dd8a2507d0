//! Refuses a state machine that implements [`Durable`], but does not override
//! [`StateMachine::durable`](crate::StateMachine::durable). Taken for a state in memory, its
//! database would get the commands of the log again at each start.

use std::io;
use std::iter::FusedIterator;
use std::marker::PhantomData;

use super::state_machine::Durable;

/// The default of `StateMachine::durable`. If `M` implements [`Durable`], this is a database that
/// fails the start, with a message that names the missing method.
pub(super) fn default_durable<'a, M: ?Sized>() -> Option<&'a mut dyn Durable> {
    // A box of a zero-sized type allocates nothing.
    if implements_durable::<M>() { Some(Box::leak(Box::new(Undeclared))) } else { None }
}

/// Generic code cannot ask for a trait until `std::any::try_as_dyn` is stable. But `fuse` leaves a
/// [`FusedIterator`] as it is, and [`Probe`] is one only if `M` implements [`Durable`]. If `fuse`
/// ever stops doing so, the answer is `false`, so no correct state machine is refused.
fn implements_durable<M: ?Sized>() -> bool {
    let mut probe = Probe::<M> { has_ended: false, machine: PhantomData }.fuse();
    probe.next().is_none() && probe.next().is_some()
}

/// An iterator that ends at once, and then resumes.
struct Probe<M: ?Sized> {
    has_ended: bool,
    machine: PhantomData<M>,
}

impl<M: ?Sized> Iterator for Probe<M> {
    type Item = ();

    fn next(&mut self) -> Option<()> {
        if self.has_ended {
            return Some(());
        }
        self.has_ended = true;
        None
    }
}

impl<M: Durable + ?Sized> FusedIterator for Probe<M> {}

#[derive(Debug, thiserror::Error)]
#[error(
    "the state machine implements `Durable`, so it must override `StateMachine::durable` to return `Some(self)`. \
     If it has run without that, its database may have applied commands twice: start it on an empty database"
)]
struct Undeclared;

impl Durable for Undeclared {
    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        Err(io::Error::other(Undeclared))
    }

    fn begin(&mut self) -> io::Result<()> {
        Err(io::Error::other(Undeclared))
    }

    fn commit(&mut self, _: &[u8]) -> io::Result<()> {
        Err(io::Error::other(Undeclared))
    }
}
