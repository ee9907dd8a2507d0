//! A log with snapshot files and the records that refer to them, as a `RaftLog` writes them. These
//! tests are built without the Raft layer; those of the CLI use the real one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use seawall::io::sim::SimDisk;
use seawall::io::{Access, Disk as _, File};
use seawall::{Capture, FilesBeside, Label, Source, Wal};

#[derive(Clone, Debug)]
pub struct WithSnapshots {
    wal: Wal,
    files: SimDisk,
    names: Arc<Mutex<BTreeMap<u64, String>>>,
}

#[derive(Debug)]
struct Snapshots {
    files: SimDisk,
    names: Vec<String>,
}

impl WithSnapshots {
    pub fn new(wal: Wal) -> WithSnapshots {
        WithSnapshots { wal, files: SimDisk::new(), names: Arc::default() }
    }

    pub fn save_snapshot(&self, group: u64, index: u64) {
        let name = format!("{group:016x}-{index:016x}-{:016x}-{index:016x}.snap", 1);
        self.files.put(&name, &name);
        let mut batch = self.wal.batch();
        batch.push_labelled(
            Label { kind: 0xc8, stream: group, sequence: index, extra: 1 },
            &[&index.to_le_bytes()],
        );
        self.wal.commit(batch).unwrap();
        self.names.lock().unwrap().insert(group, name);
    }

    /// The names of the snapshots that the log refers to, sorted.
    pub fn names(&self) -> Vec<String> {
        self.names.lock().unwrap().values().cloned().collect()
    }

    pub fn lose_snapshot(&self, group: u64) {
        self.files.take(&self.names.lock().unwrap()[&group]).unwrap();
    }
}

impl Source for WithSnapshots {
    fn wal(&self) -> &Wal {
        &self.wal
    }

    fn moment(&self) -> seawall::Result<(Capture, Option<Box<dyn FilesBeside>>)> {
        let names = self.names();
        Ok((self.wal.capture()?, Some(Box::new(Snapshots { files: self.files.clone(), names }))))
    }
}

impl FilesBeside for Snapshots {
    fn directory(&self) -> &'static str {
        "snapshots"
    }

    fn names(&self) -> &[String] {
        &self.names
    }

    fn earlier(&self) -> &[String] {
        &[]
    }

    fn open(&self, name: &str) -> seawall::Result<(Arc<dyn File>, u64)> {
        let failed = |e| seawall::Error::io("open", name, e);
        Ok((self.files.open(name, Access::Read).map_err(failed)?, name.len() as u64))
    }

    fn verify(&self, name: &str) -> seawall::Result<()> {
        self.open(name).map(drop)
    }

    fn complete_since(&self) -> seawall::Lsn {
        seawall::Lsn::new(u64::MAX)
    }

    fn kept_bytes(&self) -> u64 {
        0
    }
}
