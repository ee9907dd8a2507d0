//! The streams of a log, by name.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use parking_lot::RwLock;

use super::error::{Error, Result};
use super::stream::Stream;
use crate::groups::{Error as GroupError, Field, Group, GroupLog, Position, State};

/// The longest name, in bytes. It is kept in memory, and written again when its segment is freed.
const LONGEST: usize = 1024;

/// Where a stream has its name: the field of a group's state that nobody else changes.
fn name_field() -> Field {
    let [.., last] = Field::ALL;
    last
}

/// Named streams in one log. A clone is another handle on the same ones.
#[derive(Clone, Debug)]
pub struct Streams {
    log: GroupLog,
    by_name: Arc<RwLock<HashMap<Arc<str>, Stream>>>,
}

impl Streams {
    /// Opens the streams in this directory with the default options, creating it if it is missing.
    ///
    /// # Errors
    /// [`Error::Groups`]: as for [`GroupLog::open`].
    pub fn open(dir: impl AsRef<Path>) -> Result<Self> {
        Self::of(GroupLog::open(dir)?)
    }

    /// The streams in a log that was opened with options of the program's. Groups without a name
    /// are left alone.
    ///
    /// # Errors
    /// [`Error::Groups`].
    pub fn of(log: GroupLog) -> Result<Self> {
        let mut by_name = HashMap::new();
        for group in log.groups().into_iter().filter_map(|id| log.group(id)) {
            if let Some(name) = name_of(&group)? {
                by_name.insert(Arc::clone(&name), Stream::new(name, group));
            }
        }
        Ok(Streams { log, by_name: Arc::new(RwLock::new(by_name)) })
    }

    /// The stream with this name. If it is missing it is made: both the stream and its name are
    /// durable when this returns, or neither is.
    ///
    /// # Errors
    /// [`Error::Name`]; [`Error::Groups`].
    pub fn stream(&self, name: &str) -> Result<Stream> {
        if let Some(found) = self.find(name) {
            return Ok(found);
        }
        if name.is_empty() || name.len() > LONGEST {
            return Err(Error::Name { len: name.len(), max: LONGEST });
        }
        let mut by_name = self.by_name.write();
        if let Some(found) = by_name.get(name) {
            return Ok(found.clone());
        }
        let state = State::new().with(name_field(), Position::default(), name.as_bytes());
        let mut id = self.log.groups().last().map_or(1, |last| last.wrapping_add(1));
        let group = loop {
            match self.log.create_group_with(id, None, state.clone()) {
                Ok(group) => break group,
                // The program uses groups of its own, too, perhaps with the highest of all numbers.
                Err(GroupError::GroupExists { .. }) => id = id.wrapping_add(1),
                Err(e) => return Err(e.into()),
            }
        };
        let name: Arc<str> = name.into();
        let stream = Stream::new(Arc::clone(&name), group);
        by_name.insert(name, stream.clone());
        Ok(stream)
    }

    /// The stream with this name, if there is one.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<Stream> {
        self.by_name.read().get(name).cloned()
    }

    /// All streams, by name.
    #[must_use]
    pub fn all(&self) -> Vec<Stream> {
        let mut all: Vec<Stream> = self.by_name.read().values().cloned().collect();
        all.sort_unstable_by(|a, b| a.name().cmp(b.name()));
        all
    }

    /// Durably removes a stream and everything in it. `false` if there is none of this name.
    ///
    /// # Errors
    /// [`Error::Groups`].
    pub fn remove(&self, name: &str) -> Result<bool> {
        let mut by_name = self.by_name.write();
        let Some(stream) = by_name.get(name) else { return Ok(false) };
        self.log.remove_group(stream.group().id())?;
        by_name.remove(name);
        Ok(true)
    }

    /// The log that holds them: for batches over several streams, its state, a backup, and to close
    /// it.
    #[must_use]
    pub fn log(&self) -> &GroupLog {
        &self.log
    }
}

/// The name of the stream that a group is; `None` if it is none.
fn name_of(group: &Group) -> Result<Option<Arc<str>>> {
    let state = group.state()?;
    let name = state.get(name_field()).and_then(|(_, name)| std::str::from_utf8(name).ok());
    Ok(name.map(Arc::from))
}
