//! A durable state machine is consistent with its log after every crash.

use std::assert_matches;
use std::io::{self, Read, Write};
use std::sync::Arc;

use parking_lot::Mutex;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_replica::{Durable, Error, StateMachine};

use crate::cluster::{GROUP, Journal, Note, found, host};
use crate::mesh::Mesh;

/// A stand-in for a database: the committed journal and its position.
type Tables = Arc<Mutex<(Journal, Option<Vec<u8>>)>>;

struct Database {
    tables: Tables,
    /// The journal in the open transaction.
    journal: Journal,
}

impl StateMachine for Database {
    type Command = Note;
    type Answer = u64;

    fn apply(&mut self, command: Note) -> u64 {
        self.journal.apply(command)
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        self.journal.save(to)
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        self.journal.load(from)
    }

    fn durable(&mut self) -> Option<&mut dyn Durable> {
        Some(self)
    }
}

impl Durable for Database {
    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        Ok(self.tables.lock().1.clone())
    }

    fn begin(&mut self) -> io::Result<()> {
        self.journal = self.tables.lock().0.clone();
        Ok(())
    }

    fn commit(&mut self, position: &[u8]) -> io::Result<()> {
        *self.tables.lock() = (self.journal.clone(), Some(position.to_vec()));
        Ok(())
    }
}

/// State machines of two groups in one database, which allows one transaction at a time.
struct Shared {
    journal: Journal,
    is_locked: Arc<Mutex<bool>>,
    is_mine: bool,
}

impl StateMachine for Shared {
    type Command = Note;
    type Answer = u64;

    fn apply(&mut self, command: Note) -> u64 {
        self.journal.apply(command)
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        self.journal.save(to)
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        self.journal.load(from)
    }

    fn durable(&mut self) -> Option<&mut dyn Durable> {
        Some(self)
    }
}

impl Durable for Shared {
    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    fn begin(&mut self) -> io::Result<()> {
        for _ in 0..100 {
            if !std::mem::replace(&mut *self.is_locked.lock(), true) {
                self.is_mine = true;
                return Ok(());
            }
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
        Err(io::Error::other("the database is locked"))
    }

    fn commit(&mut self, _: &[u8]) -> io::Result<()> {
        self.is_mine = false;
        *self.is_locked.lock() = false;
        Ok(())
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        if self.is_mine {
            *self.is_locked.lock() = false;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_transaction_does_not_block_another_group() {
    let (host, _syncing) = host(&Mesh::default(), 1, &SimDisk::new()).await;
    let is_locked = Arc::default();
    let machine =
        || Shared { journal: Journal::default(), is_locked: Arc::clone(&is_locked), is_mine: false };
    let broken = found(&host, GROUP, [1], machine()).await;
    let other = found(&host, GROUP + 1, [1], machine()).await;
    assert_matches!(broken.propose(Note(u64::MAX, 0)).await, Err(Error::Failed { .. }));
    assert_eq!(other.propose(Note(1, 0)).await.unwrap(), 1);
    assert_matches!(broken.ended().await, Error::Failed { .. });
}

#[tokio::test(start_paused = true)]
async fn a_database_resumes_from_its_last_transaction() {
    let mut disk = SimDisk::new();
    let tables = Tables::default();
    for run in 0..30 {
        let (host, _syncing) = host(&Mesh::default(), 1, &disk).await;
        let database = Database { tables: Arc::clone(&tables), journal: Journal::default() };
        let replica = match run {
            0 => found(&host, GROUP, [1], database).await,
            _ => host.open(GROUP, database).await.unwrap(),
        };
        for command in run * 10..run * 10 + 10 {
            assert_eq!(replica.propose(Note(command, 0)).await.unwrap(), 1);
        }
        // An abandoned command, which may end up in the log, in the database, or nowhere.
        drop(replica.submit(Note(1000 + run, 0)).unwrap());
        disk = disk.crash(CrashStyle::Chaos(run));
    }
    let journal = tables.lock().0.0.clone();
    let answered: Vec<_> = journal.iter().copied().filter(|command| *command < 1000).collect();
    assert_eq!(answered, (0..300).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn a_database_that_restarts_often_still_saves_snapshots() {
    let mut disk = SimDisk::new();
    let tables = Tables::default();
    let mut snapshot = None;
    for run in 0..12 {
        let (host, _syncing) = host(&Mesh::default(), 1, &disk).await;
        let database = Database { tables: Arc::clone(&tables), journal: Journal::default() };
        let replica = match run {
            0 => found(&host, GROUP, [1], database).await,
            _ => host.open(GROUP, database).await.unwrap(),
        };
        for command in run * 5..run * 5 + 5 {
            replica.propose(Note(command, 100 << 10)).await.unwrap();
        }
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        snapshot = host.log().unwrap().group(GROUP).unwrap().recovered().snapshot;
        disk = disk.crash(CrashStyle::KeepAll);
    }
    assert!(snapshot.is_some_and(|(index, _)| index > 30), "{snapshot:?}");
}

/// A database that commits each statement by itself outside a transaction, as SQLite does. It lacks
/// `StateMachine::durable`.
struct Undeclared(Tables);

impl StateMachine for Undeclared {
    type Command = Note;
    type Answer = u64;

    fn apply(&mut self, command: Note) -> u64 {
        self.0.lock().0.apply(command)
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        self.0.lock().0.save(to)
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        self.0.lock().0.load(from)
    }
}

impl Durable for Undeclared {
    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        Ok(self.0.lock().1.clone())
    }

    fn begin(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn commit(&mut self, position: &[u8]) -> io::Result<()> {
        self.0.lock().1 = Some(position.to_vec());
        Ok(())
    }
}

/// Taken for a state in memory, it would get all its commands again at each start.
#[tokio::test(start_paused = true)]
async fn a_database_that_does_not_override_durable_is_refused() {
    let (host, _syncing) = host(&Mesh::default(), 1, &SimDisk::new()).await;
    let refused = host.open(GROUP, Undeclared(Tables::default())).await.map(drop).unwrap_err();
    assert!(refused.to_string().contains("override `StateMachine::durable`"), "{refused}");

    let database = Database { tables: Tables::default(), journal: Journal::default() };
    host.open(GROUP, database).await.unwrap();
}
