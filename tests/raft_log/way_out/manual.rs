//! The manual's code for a loop that a full disk has stopped, from the manual's own source.

use raft::eraftpb::{Entry, Message, Snapshot};

/// A state machine whose state is fixed.
pub struct App(pub Vec<u8>);

impl App {
    fn send(&mut self, messages: Vec<Message>) {
        panic!("a member without input sends {messages:?}");
    }

    fn apply(&mut self, _: &[Entry]) -> std::io::Result<()> {
        Ok(())
    }

    fn restore(&mut self, _: &Snapshot) -> std::io::Result<()> {
        Ok(())
    }

    fn to_bytes(&self) -> Vec<u8> {
        self.0.clone()
    }
}

include!("../../support/src/cluster/ready_loop/guide/member.rs");
include!("../../support/src/cluster/ready_loop/guide/in_memory.rs");
include!("../../support/src/cluster/ready_loop/guide/full_disk.rs");
