//! A ready-made state machine for a state that is small enough to encode in one piece.

use std::fmt;
use std::io::{self, Read, Write};

use crate::application::data::Data;
use crate::application::snapshot_view::SnapshotView;
use crate::application::state_machine::StateMachine;

/// The simplest [`StateMachine`]: a state in memory, and a function that applies a command to it.
///
/// The state is any [`Data`]. Every snapshot encodes all of it, which temporarily doubles its
/// memory. Commands wait for the encoding, but not for the disk. For upgrades, commands and the
/// state declare their [`Data::min_application_version`].
///
/// ```
/// use seawall_replica::InMemory;
///
/// let counter = InMemory::new(0, |sum: &mut u64, add: u64| {
///     *sum += add;
///     *sum
/// });
/// assert_eq!(counter.state, 0);
/// ```
#[derive(Clone)]
pub struct InMemory<S, C, A> {
    /// The state.
    pub state: S,
    // A function pointer rather than a closure, so that the type of a replica can be named.
    apply: fn(&mut S, C) -> A,
    digest: Option<fn(&S) -> u64>,
}

impl<S, C, A> InMemory<S, C, A> {
    /// Takes the initial state and the function, which must follow the rules of
    /// [`StateMachine::apply`].
    pub fn new(state: S, apply: fn(&mut S, C) -> A) -> Self {
        InMemory { state, apply, digest: None }
    }

    /// Makes the members compare their states by this function, which must follow the rules of
    /// [`StateMachine::digest`].
    #[must_use]
    pub fn with_digest(self, digest: fn(&S) -> u64) -> Self {
        InMemory { digest: Some(digest), ..self }
    }
}

impl<S: fmt::Debug, C, A> fmt::Debug for InMemory<S, C, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InMemory").field("state", &self.state).finish_non_exhaustive()
    }
}

impl<S: Data + Sync, C: Data, A: Data> StateMachine for InMemory<S, C, A> {
    type Command = C;
    type Answer = A;

    fn apply(&mut self, command: C) -> A {
        (self.apply)(&mut self.state, command)
    }

    fn required_version(command: &C) -> u32 {
        command.min_application_version()
    }

    fn snapshot_version(&self) -> u32 {
        self.state.min_application_version()
    }

    fn digest(&self) -> Option<u64> {
        self.digest.map(|digest| digest(&self.state))
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        to.write_all(&self.state.encode().map_err(io::Error::other)?)
    }

    fn snapshot_view(&self) -> io::Result<Option<SnapshotView>> {
        let bytes = self.state.encode().map_err(io::Error::other)?;
        Ok(Some(SnapshotView::new(move |to| to.write_all(&bytes))))
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        self.state = S::decode(&bytes).map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(feature = "json")]
    #[test]
    fn versions_come_from_the_values_and_the_digest_from_its_function() {
        #[derive(serde::Serialize, serde::Deserialize)]
        struct Versioned(u32);

        impl crate::Json for Versioned {
            fn min_application_version(&self) -> u32 {
                self.0
            }
        }

        let mut machine = InMemory::new(Versioned(0), |state: &mut Versioned, command| *state = command);
        assert_eq!(InMemory::<Versioned, Versioned, ()>::required_version(&Versioned(2)), 2);
        machine.apply(Versioned(3));
        assert_eq!((machine.snapshot_version(), machine.digest()), (3, None));
        assert_eq!(machine.with_digest(|state| state.0.into()).digest(), Some(3));
    }

    #[test]
    fn a_snapshot_restores_the_state() {
        let new = || {
            InMemory::new("a".to_owned(), |text: &mut String, more: String| {
                text.push_str(&more);
                text.len() as u64
            })
        };
        let mut one = new();
        let mut other = new();
        let mut snapshot = Vec::new();
        assert_eq!(one.apply("bc".to_owned()), 3);
        one.save(&mut snapshot).unwrap();
        let view = one.snapshot_view().unwrap().unwrap();
        let mut viewed = Vec::new();
        one.apply("d".to_owned());
        view.save(&mut viewed).unwrap();
        assert_eq!(viewed, snapshot);
        other.load(&mut &snapshot[..]).unwrap();
        assert_eq!(other.state, "abc");
        assert_eq!(other.load(&mut &[0xff][..]).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
