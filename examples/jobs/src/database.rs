//! A durable state machine in SQLite. This file is generic; the application's logic is in `queue`.

use std::io::{self, Read, Write};

use parking_lot::Mutex;
use rusqlite::{Connection, Error, OptionalExtension as _, Result};
use seawall_replica::{Durable, SnapshotView, StateMachine};

use crate::queue;

const BEGIN: &str = "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; -- What is committed is durable.
    CREATE TABLE IF NOT EXISTS position (id INTEGER PRIMARY KEY, at BLOB NOT NULL)";

pub(crate) struct Database {
    path: String,
    pub(crate) connection: Mutex<Connection>,
    /// The first error of the open transaction, which must then not be committed.
    failed: Option<Error>,
}

impl Database {
    pub(crate) fn open(path: &str) -> Result<Self> {
        let connection = Connection::open(path)?;
        connection.execute_batch(BEGIN)?;
        connection.execute_batch(queue::TABLES)?;
        Ok(Database { path: path.to_owned(), connection: Mutex::new(connection), failed: None })
    }
}

impl StateMachine for Database {
    type Command = queue::Command;
    type Answer = Option<queue::Job>;

    fn apply(&mut self, command: queue::Command) -> Option<queue::Job> {
        let done = queue::execute(self.connection.get_mut(), command);
        done.unwrap_or_else(|e| {
            self.failed.get_or_insert(e);
            None
        })
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        queue::save(&self.connection.lock(), to)
    }

    /// A second connection keeps seeing the state at its first read, while commands continue.
    fn snapshot_view(&self) -> io::Result<Option<SnapshotView>> {
        let reader = Connection::open(&self.path).map_err(io::Error::other)?;
        reader.execute_batch("BEGIN").map_err(io::Error::other)?;
        reader.query_row("SELECT count(*) FROM position", [], |_| Ok(())).map_err(io::Error::other)?;
        Ok(Some(SnapshotView::new(move |to| queue::save(&reader, to))))
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        queue::load(self.connection.get_mut(), from)
    }

    fn durable(&mut self) -> Option<&mut dyn Durable> {
        Some(self)
    }
}

impl Durable for Database {
    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        let position = self.connection.get_mut().query_row("SELECT at FROM position", [], |row| row.get(0));
        position.optional().map_err(io::Error::other)
    }

    fn begin(&mut self) -> io::Result<()> {
        self.connection.get_mut().execute_batch("BEGIN").map_err(io::Error::other)
    }

    fn commit(&mut self, position: &[u8]) -> io::Result<()> {
        self.failed.take().map_or(Ok(()), Err).map_err(io::Error::other)?;
        let connection = self.connection.get_mut();
        connection.execute("REPLACE INTO position VALUES (1, ?)", [position]).map_err(io::Error::other)?;
        connection.execute_batch("COMMIT").map_err(io::Error::other)
    }

    /// With `synchronous = FULL`, SQLite has synced each commit.
    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }
}
