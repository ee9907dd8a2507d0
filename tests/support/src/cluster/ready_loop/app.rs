//! The application under a `ReadyLoop`: a state machine and a network, which record what they are
//! given for the checks.

use std::io::Read as _;
use std::sync::Arc;

use raft::eraftpb::{Entry, Message, MessageType, Snapshot, SnapshotMetadata};
use seawall::io::sim::Rng;
use seawall::raft::{GroupStorage, SnapshotProvider};

use crate::cluster::database::{Database, Databases};
use crate::cluster::driver::{Handout, Item};
use crate::cluster::machine::Machine;
use crate::cluster::network::Envelope;
use crate::cluster::read_faults::ReadFaults;

pub struct App {
    state: Database,
    /// Set if the state machine is a database.
    databases: Option<Databases>,
    storage: GroupStorage,
    read_faults: Arc<ReadFaults>,
    streams_snapshots: bool,
    /// The members for which a streamed snapshot was out of date before it was sent.
    unsent: Vec<u64>,
    /// Whether a restore has failed, so that the state must not be saved.
    is_broken: bool,
    restores: u64,
    handout: Handout,
}

impl App {
    pub fn new(state: Database, storage: &GroupStorage, read_faults: &Arc<ReadFaults>) -> App {
        App {
            state,
            databases: None,
            storage: storage.clone(),
            read_faults: Arc::clone(read_faults),
            streams_snapshots: false,
            unsent: Vec::new(),
            is_broken: false,
            restores: 0,
            handout: Handout::of(storage.id()),
        }
    }

    pub fn in_database(self, databases: &Databases) -> App {
        App { databases: Some(databases.clone()), ..self }
    }

    pub fn stream_snapshots(&mut self) {
        self.storage.stream_snapshots();
        self.streams_snapshots = true;
    }

    pub fn streams_snapshots(&self) -> bool {
        self.streams_snapshots
    }

    pub fn is_database(&self) -> bool {
        self.databases.is_some()
    }

    pub fn machine(&self) -> Machine {
        self.state.machine
    }

    pub fn restores(&self) -> u64 {
        self.restores
    }

    pub fn stored_snapshot_size(&self) -> u64 {
        self.read_faults
            .without(|| self.storage.snapshot_source().ok().flatten().map_or(0, |file| file.len()))
    }

    pub fn handout(&mut self) -> &mut Handout {
        &mut self.handout
    }

    pub fn take_unsent(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.unsent)
    }

    /// Puts the data of a streamed snapshot into it.
    pub fn load(&self, snapshot: &mut Snapshot) {
        if !self.streams_snapshots || !snapshot.data.is_empty() {
            return;
        }
        let read_file = || {
            let mut data = Vec::new();
            self.storage.snapshot_source().ok()??.read_to_end(&mut data).ok()?;
            Some(data)
        };
        let data = self.read_faults.without(read_file);
        #[allow(clippy::useless_conversion)] // `Bytes` under one codec, `Vec<u8>` under the other
        snapshot.set_data(data.unwrap_or_default().into());
    }
}

/// The calls that the guide's code makes.
impl App {
    pub fn send(&mut self, messages: Vec<Message>) {
        for message in messages {
            let mut envelope = Envelope::of(self.storage.id(), message);
            let message = &mut envelope.message;
            if self.streams_snapshots && message.get_msg_type() == MessageType::MsgSnapshot {
                let data = self.storage.take_snapshot(message);
                envelope.streamed = data.and_then(|mut data| data.read_rest().ok());
                if envelope.streamed.is_none() {
                    self.unsent.push(message.to);
                    continue;
                }
            }
            self.handout.messages.push(envelope);
        }
    }

    pub fn apply(&mut self, entries: &[Entry]) -> std::io::Result<()> {
        entries.iter().for_each(|entry| self.state.machine.apply(entry));
        self.handout.items.push(Item::Entries(entries.to_vec()));
        // A database may sync at any time.
        if self.state.machine.hash.is_multiple_of(4) {
            self.sync();
        }
        Ok(())
    }

    pub fn restore(&mut self, snapshot: &Snapshot) -> std::io::Result<()> {
        self.restores += 1;
        let mut snapshot = snapshot.clone();
        self.load(&mut snapshot);
        let metadata = snapshot.get_metadata().clone();
        match Machine::restored((metadata.index, metadata.term), &snapshot.data) {
            Some(machine) => self.state = Database { machine, members: metadata.get_conf_state().clone() },
            None => self.is_broken = true,
        }
        self.handout.items.push(Item::Snapshot { metadata, data: snapshot.data.to_vec() });
        if self.state.machine.hash.is_multiple_of(2) {
            self.sync();
        }
        Ok(())
    }

    #[allow(clippy::wrong_self_convention)] // the guide's name; here it also counts
    pub fn to_bytes(&mut self) -> Vec<u8> {
        self.handout.checkpoints += 1;
        self.state.machine.encode(&mut Rng::new(self.state.machine.hash))
    }

    pub fn sync(&mut self) {
        if let Some(databases) = self.databases.as_ref().filter(|_| !self.is_broken) {
            databases.sync(self.storage.id(), self.state.clone());
        }
    }

    pub fn position(&self) -> SnapshotMetadata {
        self.state.position()
    }

    pub fn snapshot_provider(&self) -> Arc<dyn SnapshotProvider> {
        self.databases.as_ref().unwrap().slow_provider()
    }
}
