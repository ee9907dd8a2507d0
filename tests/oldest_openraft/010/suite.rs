//! openraft's storage test suite passes with the oldest supported pre-release of 0.10, whose state
//! machine traits differ from the current ones.

use std::io::{self, Cursor};
use std::sync::{Arc, Mutex};

use futures_util::{Stream, TryStreamExt as _};
use openraft::StorageError;
use openraft::entry::{RaftEntry as _, RaftPayload as _};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use seawall::io::sim::SimDisk;
use seawall_openraft::{GroupStore, LogOptions};

openraft::declare_raft_types!(Types: D = String, R = ());

type Meta = SnapshotMetaOf<Types>;

/// A state machine without data: its current position, and that of its snapshot.
#[derive(Clone, Default)]
struct Machine(Arc<Mutex<(Meta, Option<Meta>)>>);

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Machine;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        let now = self.0.lock().unwrap().0.clone();
        Ok((now.last_log_id, now.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let now = &mut self.0.lock().unwrap().0;
            now.last_log_id = Some(entry.log_id());
            if let Some(members) = entry.get_membership() {
                now.last_membership = StoredMembershipOf::<Types>::new(now.last_log_id, members);
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Machine {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> io::Result<Cursor<Vec<u8>>> {
        Ok(Cursor::default())
    }

    async fn install_snapshot(&mut self, meta: &Meta, _: Cursor<Vec<u8>>) -> io::Result<()> {
        *self.0.lock().unwrap() = (meta.clone(), Some(meta.clone()));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types>>> {
        Ok(self.0.lock().unwrap().1.clone().map(|meta| Snapshot { meta, snapshot: Cursor::default() }))
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types>> {
        let (now, saved) = &mut *self.0.lock().unwrap();
        Ok(Snapshot { meta: saved.insert(now.clone()).clone(), snapshot: Cursor::default() })
    }
}

struct Builder;

impl StoreBuilder<Types, GroupStore<Types>, Machine> for Builder {
    async fn build(&self) -> Result<((), GroupStore<Types>, Machine), StorageError<Types>> {
        let log = LogOptions::new()
            .durable_state_machines(true)
            .first_start(true)
            .node_id(1)
            .open_on(Arc::new(SimDisk::new()))
            .unwrap();
        Ok(((), log.group(1).await.unwrap(), Machine::default()))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_suite_passes() {
    Suite::test_all(Builder).await.unwrap();
}
