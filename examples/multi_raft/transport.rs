//! Carries the messages of all groups, over one TCP connection to each peer.

use std::collections::HashMap;
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Sender, SyncSender, sync_channel};

use protobuf::{CodedInputStream, Message as _};
use raft::eraftpb::Message;

use crate::Fallible;
use crate::server::Event;

#[derive(Default)]
pub(crate) struct Transport {
    connections: HashMap<u64, SyncSender<Vec<u8>>>,
    unsent: HashMap<u64, Vec<u8>>,
}

impl Transport {
    /// Replaces the connection to a peer. A real transport would reconnect by itself.
    pub(crate) fn connect(&mut self, peer: u64, address: &str) -> Fallible<()> {
        let mut stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        let (sender, queue) = sync_channel::<Vec<u8>>(1024);
        std::thread::spawn(move || queue.iter().try_for_each(|bytes| stream.write_all(&bytes)));
        self.connections.insert(peer, sender);
        Ok(())
    }

    /// Raft's messages do not name their group, so each is sent after its group's id.
    pub(crate) fn send(&mut self, group: u64, message: &Message) -> Fallible<()> {
        let unsent = self.unsent.entry(message.to).or_default();
        unsent.extend(group.to_le_bytes());
        Ok(message.write_length_delimited_to_vec(unsent)?)
    }

    /// Never blocks. Messages for a peer that is down or slow are lost, which raft tolerates.
    pub(crate) fn flush(&mut self) {
        for (peer, bytes) in self.unsent.drain() {
            if let Some(connection) = self.connections.get(&peer) {
                drop(connection.try_send(bytes));
            }
        }
    }
}

/// Turns incoming messages into events. A real server must authenticate its peers.
pub(crate) fn receive(listener: &TcpListener, events: &Sender<Event>) {
    for mut stream in listener.incoming().flatten() {
        let events = events.clone();
        std::thread::spawn(move || {
            let mut input = CodedInputStream::new(&mut stream);
            while let Ok(group) = input.read_fixed64()
                && let Ok(message) = input.read_message()
                && events.send(Event::Message { group, message: Box::new(message) }).is_ok()
            {}
        });
    }
}
