//! fjall with its defaults: a write is in the page cache when it returns, and is synced on request.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};

use super::Syncing;
use crate::subject::Log;

struct Fjall {
    records: Keyspace,
    next: AtomicU64,
    _syncing: Syncing,
}

pub fn open_early(dir: &Path) -> Box<dyn Log> {
    let database = Database::builder(dir).open().expect("open");
    let records = database.keyspace("records", KeyspaceCreateOptions::default).expect("a keyspace");
    let syncing = Syncing::begin(move || database.persist(PersistMode::SyncData).expect("sync"));
    Box::new(Fjall { records, next: AtomicU64::new(0), _syncing: syncing })
}

impl Log for Fjall {
    fn append(&self, _: usize, record: &[u8]) {
        let key = self.next.fetch_add(1, Ordering::Relaxed);
        self.records.insert(key.to_be_bytes(), record).expect("insert");
    }

    fn append_many(&self, records: &[&[u8]]) {
        records.iter().for_each(|record| self.append(0, record));
    }
}
