//! The application's side of a member, which is the same under every way in.

use std::collections::BTreeMap;

use raft::eraftpb::{Entry, EntryType, Message, Snapshot, SnapshotMetadata};
use seawall::raft::GroupStorage;
use seawall_test_support::node::{decode, encode};

use super::{Database, Outcome};

/// A state machine: the commands, by index.
pub type Commands = BTreeMap<u64, Vec<u8>>;

/// Sees each command before it is applied. An error fails the apply.
pub type Hook = Box<dyn FnMut(&Entry) -> Outcome>;

/// Sees the state machine after each snapshot that it has restored.
pub type RestoreHook = Box<dyn FnMut(&Commands)>;

/// Sees the commit index that an applied entry, or a list of outgoing messages, reveals.
pub type CommitHook = Box<dyn FnMut(u64)>;

pub struct App {
    pub id: u64,
    pub commands: Commands,
    /// The index of the last entry or snapshot that the state machine has.
    pub applied: u64,
    /// How many snapshots it has restored, including its own at the start.
    pub restores: u64,
    pub outbox: Vec<Message>,
    /// Whether the way in has said that this member was removed.
    pub is_removed: bool,
    /// The contexts of the linearizable reads that were answered.
    pub reads: Vec<Vec<u8>>,
    /// Whether it takes the checkpoints that the way in asks for.
    pub saves_checkpoints: bool,
    /// The index of the last checkpoint that a driver has asked for.
    pub wanted_checkpoint: Option<u64>,
    /// Where the state machine is durable. `None` if it is only in memory.
    pub(super) database: Option<Database>,
    /// Whether a snapshot for the database waits in `deferred`.
    pub defers_installs: bool,
    pub deferred: Option<(SnapshotMetadata, Vec<u8>)>,
    pub on_commit: Option<CommitHook>,
    pub before_apply: Option<Hook>,
    pub after_restore: Option<RestoreHook>,
}

impl App {
    pub(super) fn new(id: u64) -> App {
        App {
            id,
            commands: Commands::new(),
            applied: 0,
            restores: 0,
            outbox: Vec::new(),
            is_removed: false,
            reads: Vec::new(),
            saves_checkpoints: true,
            wanted_checkpoint: None,
            database: None,
            defers_installs: false,
            deferred: None,
            on_commit: None,
            before_apply: None,
            after_restore: None,
        }
    }

    pub(super) fn on_database(id: u64, database: Database) -> App {
        let commands = database.contents().commands.clone();
        let applied = database.contents().position.index;
        App { commands, applied, database: Some(database), ..App::new(id) }
    }

    pub fn has(&self, command: &str) -> bool {
        self.commands.values().any(|applied| applied == command.as_bytes())
    }

    pub(super) fn send(&mut self, messages: Vec<Message>) {
        if let Some(hook) = &mut self.on_commit {
            hook(messages.iter().map(|message| message.commit).max().unwrap_or(0));
        }
        self.outbox.extend(messages);
    }

    pub(super) fn apply(&mut self, entry: &Entry) -> Outcome {
        assert_eq!(entry.index, self.applied + 1, "member {} skips or repeats an entry", self.id);
        if let Some(hook) = &mut self.on_commit {
            hook(entry.index);
        }
        if entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty() {
            if let Some(hook) = &mut self.before_apply {
                hook(entry)?;
            }
            self.commands.insert(entry.index, entry.data.to_vec());
        }
        self.applied = entry.index;
        if let Some(database) = &self.database {
            let mut contents = database.contents();
            contents.commands.clone_from(&self.commands);
            contents.position.index = entry.index;
            contents.position.term = entry.term;
        }
        Ok(())
    }

    pub(super) fn restore(&mut self, index: u64, data: &[u8]) {
        self.commands = decode(data);
        self.applied = index;
        self.restores += 1;
        if let Some(hook) = &mut self.after_restore {
            hook(&self.commands);
        }
    }

    /// The data of a streamed snapshot is in the group's file.
    pub(super) fn restore_from(&mut self, storage: &GroupStorage, snapshot: &Snapshot) -> Outcome {
        let mut data = snapshot.data.to_vec();
        if data.is_empty() {
            data = storage.snapshot_data()?.ok_or("the group has no snapshot")?.data.to_vec();
        }
        self.install(snapshot.get_metadata(), data);
        Ok(())
    }

    pub(super) fn install(&mut self, metadata: &SnapshotMetadata, data: Vec<u8>) {
        self.deferred = Some((metadata.clone(), data));
        if !self.defers_installs {
            self.install_deferred();
        }
    }

    pub fn install_deferred(&mut self) {
        let (metadata, data) = self.deferred.take().unwrap();
        self.restore(metadata.index, &data);
        if let Some(database) = &self.database {
            let mut contents = database.contents();
            contents.commands.clone_from(&self.commands);
            contents.position = metadata;
        }
    }

    pub fn state(&self) -> Vec<u8> {
        encode(&self.commands)
    }
}
