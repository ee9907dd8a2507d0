//! The state machines of all groups: a redb database with the pairs of each, and its position in the log.
//!
//! ```text
//!   pairs       (group, key) -> value
//!   positions   group -> what `Durable::commit` was given
//! ```
//!
//! Both change in **one** transaction, so that after a crash the database knows which commands are in it. A commit of redb is durable when
//! it returns (`Durability::Immediate`, the default).

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use redb::{ReadableTable as _, TableDefinition, WriteTransaction};
use seawall::io::{Disk as _, RealDisk};
use seawall_example_kv::Fallible;
use seawall_example_kv::replica::listen::Pairs;
use seawall_example_kv::replica::writes::after;
use seawall_example_kv::wire::Frame;
use seawall_replica::{Durable, StateMachine};

const PAIRS: TableDefinition<'_, (u64, &str), &[u8]> = TableDefinition::new("pairs");
const POSITIONS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("positions");

/// The state machine of one group.
pub(crate) struct Database {
    database: Arc<redb::Database>,
    group: u64,
    /// The open transaction, and what went wrong in it first.
    open: Option<WriteTransaction>,
    failed: Fallible<()>,
}

/// Opens the database, which repairs itself after a crash.
pub(crate) fn open(path: &Path) -> Fallible<Arc<redb::Database>> {
    if !path.exists() {
        // A file whose creation was interrupted cannot be opened: it gets its name when it is complete.
        let new = path.with_extension("new");
        if new.exists() {
            fs::remove_file(&new)?;
        }
        let database = redb::Database::create(&new)?;
        let tables = database.begin_write()?;
        tables.open_table(PAIRS)?;
        tables.open_table(POSITIONS)?;
        tables.commit()?;
        drop(database);
        fs::rename(&new, path)?;
        // Windows opens no directory as a file.
        RealDisk::open(path.parent().ok_or("a database without a directory")?)?.sync()?;
    }
    Ok(redb::Database::open(path)?.into())
}

impl Database {
    pub(crate) fn new(database: &Arc<redb::Database>, group: u64) -> Self {
        Database { database: Arc::clone(database), group, open: None, failed: Ok(()) }
    }

    /// All keys of this group.
    fn range(&self) -> Range<(u64, &'static str)> {
        (self.group, "")..(self.group + 1, "")
    }

    fn transaction(&self) -> Fallible<&WriteTransaction> {
        Ok(self.open.as_ref().ok_or("no transaction is open")?)
    }

    fn write(&self, write: Frame) -> Fallible<bool> {
        let Some(key) = write.writes_to().map(str::to_owned) else { return Ok(false) };
        let mut pairs = self.transaction()?.open_table(PAIRS)?;
        let value = after(write, pairs.get((self.group, &*key))?.as_ref().map(|value| value.value()));
        Ok(match value {
            Some(value) => pairs.insert((self.group, &*key), &*value).map(|_| true)?,
            None => false,
        })
    }

    /// Writes the pairs one by one: they need not fit into memory.
    fn write_all(&self, to: &mut dyn Write) -> Fallible<()> {
        for pair in self.database.begin_read()?.open_table(PAIRS)?.range(self.range())? {
            let (key, value) = pair?;
            Frame::pair(key.value().1, value.value()).write(to)?;
        }
        Ok(())
    }

    fn replace_all(&self, from: &mut dyn Read) -> Fallible<()> {
        let mut pairs = self.transaction()?.open_table(PAIRS)?;
        pairs.retain_in(self.range(), |_, _| false)?;
        while let Some(Frame::Pair { key, value }) = Frame::read(from)? {
            pairs.insert((self.group, &*key), &*value)?;
        }
        Ok(())
    }

    fn stored_position(&self) -> Fallible<Option<Vec<u8>>> {
        let positions = self.database.begin_read()?.open_table(POSITIONS)?;
        Ok(positions.get(self.group)?.map(|position| position.value().to_vec()))
    }

    fn end(&mut self, position: &[u8]) -> Fallible<()> {
        let open = self.open.take().ok_or("no transaction is open")?;
        std::mem::replace(&mut self.failed, Ok(()))?;
        open.open_table(POSITIONS)?.insert(self.group, position)?;
        Ok(open.commit()?)
    }
}

impl StateMachine for Database {
    type Command = Frame;
    /// Whether the write was not refused.
    type Answer = bool;

    fn apply(&mut self, write: Frame) -> bool {
        match self.write(write) {
            Ok(answer) => answer,
            // Then the transaction is not committed, and nobody gets this answer.
            Err(e) => {
                self.failed = std::mem::replace(&mut self.failed, Ok(())).and(Err(e));
                false
            }
        }
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        self.write_all(to).map_err(io::Error::other)
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        self.replace_all(from).map_err(io::Error::other)
    }

    fn durable(&mut self) -> Option<&mut dyn Durable> {
        Some(self)
    }
}

impl Durable for Database {
    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        self.stored_position().map_err(io::Error::other)
    }

    fn begin(&mut self) -> io::Result<()> {
        self.open = Some(self.database.begin_write().map_err(io::Error::other)?);
        Ok(())
    }

    fn commit(&mut self, position: &[u8]) -> io::Result<()> {
        self.end(position).map_err(io::Error::other)
    }
}

impl Pairs for Database {
    fn get(&self, key: &str) -> Fallible<Option<Arc<[u8]>>> {
        // A value does not keep its transaction open: without the table, redb would use the page again while it is read.
        let pairs = self.database.begin_read()?.open_table(PAIRS)?;
        Ok(pairs.get((self.group, key))?.map(|value| value.value().into()))
    }

    fn all(&self) -> Fallible<BTreeMap<String, Arc<[u8]>>> {
        let pairs = self.database.begin_read()?.open_table(PAIRS)?;
        let pairs = pairs
            .range(self.range())?
            .map(|pair| pair.map(|(key, value)| (key.value().1.to_owned(), value.value().into())));
        Ok(pairs.collect::<Result<_, _>>()?)
    }
}
