//! The state machine: an in-memory map, rebuilt from the snapshot and the log after a restart.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::sync::Arc;

use seawall_example_kv::Fallible;
use seawall_example_kv::replica::listen::Pairs;
use seawall_example_kv::replica::writes::after;
use seawall_example_kv::wire::Frame;
use seawall_replica::StateMachine;

/// The key-value pairs of one group.
#[derive(Default)]
pub(crate) struct Map(BTreeMap<String, Arc<[u8]>>);

impl StateMachine for Map {
    type Command = Frame;
    /// Whether the write was accepted. A compare-and-swap can be refused.
    type Answer = bool;

    fn apply(&mut self, write: Frame) -> bool {
        let Some(key) = write.writes_to().map(str::to_owned) else { return false };
        let value = after(write, self.0.get(&key).map(|value| &**value));
        value.map(|value| self.0.insert(key, value.into())).is_some()
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        let mut pairs = self.0.iter();
        pairs.try_for_each(|(key, value)| Frame::pair(key, value).write(to))
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        self.0.clear();
        while let Some(Frame::Pair { key, value }) = Frame::read(from)? {
            self.0.insert(key, value.into());
        }
        Ok(())
    }
}

impl Pairs for Map {
    fn get(&self, key: &str) -> Fallible<Option<Arc<[u8]>>> {
        Ok(self.0.get(key).cloned())
    }

    fn all(&self) -> Fallible<BTreeMap<String, Arc<[u8]>>> {
        Ok(self.0.clone())
    }
}
