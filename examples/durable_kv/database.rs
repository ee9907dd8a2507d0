//! The state machines of all groups, stored in one redb database: each group's key-value pairs and
//! its applied position.
//!
//! ```text
//!   pairs       (group, key) -> value
//!   positions   group -> what `Durable::commit` was given
//! ```
//!
//! Both tables change in **one** transaction, so after a crash the database knows exactly which
//! commands it contains. A redb commit is durable when it returns (`Durability::Immediate`, the
//! default).

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use redb::{ReadableDatabase as _, ReadableTable as _, TableDefinition, WriteTransaction};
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
    /// The open transaction. `failed` holds the first error that occurred in it.
    open: Option<WriteTransaction>,
    failed: Fallible<()>,
}

/// Opens the database, which repairs itself after a crash.
pub(crate) fn open(path: &Path) -> Fallible<Arc<redb::Database>> {
    if !path.exists() {
        // redb cannot open a file whose creation was interrupted, so create it under a temporary
        // name and then rename it.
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
        // Sync the directory through `RealDisk`, because Windows cannot open one as a file.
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

    /// Streams the pairs one at a time, so they need not fit in memory.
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
    /// Whether the write was accepted. A compare-and-swap can be refused.
    type Answer = bool;

    fn apply(&mut self, write: Frame) -> bool {
        match self.write(write) {
            Ok(answer) => answer,
            // The transaction will not commit, so no client receives this answer.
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
        // Keep the table alive while the value is read. A value does not hold its transaction open,
        // so redb could otherwise reuse the page.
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
