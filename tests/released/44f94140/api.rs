//! Type-checks the items that the release gained.

// The signatures mirror those of the libraries, and the functions only have to compile.
#![allow(dead_code, clippy::type_complexity)]

use std::fmt::Debug;

use seawall::raft::raft::RawNode;
use seawall::raft::raft::eraftpb::{Message, MessageType};

/// The future of a replica's call that can fail. It must stay `Send`.
trait Call<T>: Future<Output = Result<T, seawall_replica::Error>> + Send {}
impl<T, F: Future<Output = Result<T, seawall_replica::Error>> + Send> Call<T> for F {}

#[rustfmt::skip]
fn library() {
    names!(seawall::error { RepairProblem });
    names!(seawall::raft { Error, ReadyLoop, Refusal, SafeStorage, StartProblem });

    variants!(RepairProblem {
        NoSpace {},
        WrittenSince {},
    });
    variants!(Error {
        LostData { group: u64, from: u64 },
    });
    variants!(StartProblem {
        LostData {},
    });
    bounds!(Refusal: Send, Sync, Unpin, Clone, Debug, std::error::Error);
    variants!(Refusal {
        WrongNode { group: u64, to: u64, id: u64 },
        InvalidMessage { group: u64, from: u64, kind: MessageType, why: &'static str },
        UnknownType { group: u64, from: u64, kind: i32 },
        UnknownPeer { group: u64, peer: u64 },
        Diverged { group: u64, from: u64, index: u64 },
        EntryTooLarge { group: u64, size: u64, max: u64 },
        SnapshotWithoutData { group: u64, from: u64, index: u64 },
        ProposalDropped { group: u64 },
        NotNow { group: u64, why: &'static str },
        Stopped { 0: Error },
    });
    values!(ReadyLoop {
        campaign: fn(&mut ReadyLoop, &mut RawNode<SafeStorage>) -> Result<(), Refusal>,
        propose: fn(&mut ReadyLoop, &mut RawNode<SafeStorage>, Vec<u8>, Vec<u8>) -> Result<(), Refusal>,
        step: fn(&mut ReadyLoop, &mut RawNode<SafeStorage>, Message) -> Result<(), Refusal>,
    });
}

#[rustfmt::skip]
fn replica() {
    names!(seawall_replica { Partitions, StreamState });

    compiles! {
        fn init_new(a: &Partitions<StreamState>, b: u64, c: impl IntoIterator<Item = u64> + Send) -> impl Call<bool> {
            a.init_new(b, c)
        }
    }
}
