//! Commits a Raft entry, and reads it after a reopen. The CLI then inspects this log.

use seawall::raft::{RaftLog, RaftOptions};
use seawall::raft::raft::eraftpb::Entry;
use seawall::raft::raft::{GetEntriesContext, Storage as _};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut entry = Entry::default();
    entry.index = 1;
    entry.term = 1;
    entry.data = b"hello".to_vec().into();
    let log = RaftOptions::new().create_by_default().open("log")?;
    log.create_group(7, (vec![1], vec![]).into())?;
    let mut batch = log.batch();
    batch.append(7, &[entry.clone()])?;
    log.commit(batch)?;
    log.close()?;

    let group = RaftLog::open("log")?.group(7).ok_or("the group is missing")?;
    assert_eq!(group.entries(1, 2, None, GetEntriesContext::empty(false))?, [entry]);
    Ok(())
}
