//! Appends an entry of openraft 0.9, and finds it after a reopen.

use std::io::Cursor;

use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use openraft::{CommittedLeaderId, Entry, EntryPayload, LogId};
use seawall_openraft::{Log, LogOptions};

openraft::declare_raft_types!(pub Types: D = String, R = String);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let log = LogOptions::new().node_id(1).first_start(true).open_async("log").await?;
    let log_id = LogId::new(CommittedLeaderId::new(1, 1), 0);
    let entry = Entry { log_id, payload: EntryPayload::Normal("hello".to_owned()) };
    log.group::<Types>(7).await?.blocking_append([entry]).await?;
    log.close().await?;

    let mut store = Log::open_async("log").await?.group::<Types>(7).await?;
    assert_eq!(store.get_log_state().await?.last_log_id, Some(log_id));
    Ok(())
}
