//! The application's side of a member, which is the same under every way in.

use std::collections::BTreeMap;

use raft::eraftpb::{Entry, EntryType, Message, Snapshot};
use seawall::raft::GroupStorage;
use seawall_test_support::node::{decode, encode};

use super::Outcome;

/// A state machine: the commands, by index.
pub type Commands = BTreeMap<u64, Vec<u8>>;

/// Sees each command before it is applied. An error fails the apply.
pub type Hook = Box<dyn FnMut(&Entry) -> Outcome>;

/// Sees the state machine after each snapshot that it has restored.
pub type RestoreHook = Box<dyn FnMut(&Commands)>;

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
            before_apply: None,
            after_restore: None,
        }
    }

    pub fn has(&self, command: &str) -> bool {
        self.commands.values().any(|applied| applied == command.as_bytes())
    }

    pub(super) fn apply(&mut self, entry: &Entry) -> Outcome {
        assert_eq!(entry.index, self.applied + 1, "member {} skips or repeats an entry", self.id);
        if entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty() {
            if let Some(hook) = &mut self.before_apply {
                hook(entry)?;
            }
            self.commands.insert(entry.index, entry.data.to_vec());
        }
        self.applied = entry.index;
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
        self.restore(snapshot.get_metadata().index, &data);
        Ok(())
    }

    pub fn state(&self) -> Vec<u8> {
        encode(&self.commands)
    }
}
