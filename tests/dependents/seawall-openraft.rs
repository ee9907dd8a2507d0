//! Appends an entry of openraft 0.10, and finds it after a reopen.

use openraft::entry::RaftEntry as _;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use openraft::{Entry, LogId};
use seawall_openraft::{Log, LogOptions};

openraft::declare_raft_types!(pub Types: D = String, R = String);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let log = LogOptions::new().node_id(1).first_start(true).open_async("log").await?;
    let id = LogId::new(LeaderId { term: 1, node_id: 1 }, 0);
    log.group::<Types>(7).await?.blocking_append([Entry::new_normal(id, "hello".to_owned())]).await?;
    log.close().await?;

    let mut store = Log::open_async("log").await?.group::<Types>(7).await?;
    assert_eq!(store.get_log_state().await?.last_log_id, Some(id));
    Ok(())
}
