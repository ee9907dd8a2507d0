//! The reasons why a connection fails or is refused, and why a frame is dropped.

use std::io;
use std::time::Duration;

use seawall::raft::NodeError;
use tokio::task::JoinError;

use crate::reason::TroubleReason;
use crate::wire::cluster_id::ClusterId;
use crate::wire::envelope::UnloadableSnapshot;
use crate::wire::introduction::PROTOCOL;

/// The reason why this host, `own`, does not talk to a peer, or ignores one of its frames.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the caller is not a member: its hello is invalid")]
    InvalidHello,
    #[error("the introduction of member {peer} is invalid")]
    InvalidIntroduction { peer: u64 },
    #[error("this is member {own}, not member {wanted}: check the addresses of member {peer}")]
    WrongMember { own: u64, wanted: u64, peer: u64 },
    #[error("two processes are member {peer}: give each an id of its own")]
    DuplicateMember { peer: u64 },
    #[error(
        "member {own} has no address of member {peer}: if that host belongs to the cluster, add it to the addresses \
         with which host {own} is started, or call `Host::set_address` there"
    )]
    UnknownMember { own: u64, peer: u64 },
    #[error(
        "member {peer} speaks protocol {spoken}, and member {own} only protocol {PROTOCOL}. Restart member {peer} \
         with the build of member {own}"
    )]
    OlderProtocol { own: u64, peer: u64, spoken: u8 },
    #[error(
        "member {peer} needs protocol {needed}, and member {own} speaks {PROTOCOL}: upgrade member {own}"
    )]
    NewerProtocol { own: u64, peer: u64, needed: u8 },
    #[error(
        "member {peer} belongs to another cluster, {theirs:?}, than member {own}, {ours:?}: check the addresses"
    )]
    OtherClusterName { own: u64, ours: String, peer: u64, theirs: String },
    #[error(
        "member {named} belongs to the cluster {name:?}, and member {unnamed} has no cluster name: check the \
         addresses. If these are right, give both hosts the same `HostOptions::cluster_name`"
    )]
    NoClusterName { named: u64, name: String, unnamed: u64 },
    #[error(
        "member {peer} belongs to another cluster than member {own}: they know different directories under the same \
         member ids. Check the addresses. If these are right, members were started again with empty directories and \
         have formed a new cluster, or were restored from backups. Stop the hosts whose data you do not want, move \
         their directories and databases away, and start them again"
    )]
    OtherDirectories { own: u64, peer: u64 },
    #[error(
        "member {own} knows member {peer} with another directory, and accepts the new one only by calling member \
         {peer} at its address. If this persists, two processes are member {peer}: check ids and addresses"
    )]
    UnverifiedDirectory { own: u64, peer: u64 },
    #[error(
        "the directory of member {peer} lacks a start that member {own} has seen: it was rolled back or cloned"
    )]
    RolledBack { own: u64, peer: u64 },
    #[error("the directory of member {peer} changed during the handshake")]
    DirectoryChanged { peer: u64 },
    #[error(
        "group {group} of member {peer} belongs to another cluster: its cluster id is {theirs}, not {ours}. If \
         the group was deleted and created again, reset the replicas of the earlier one: see \
         docs/recover/failed-replica.md. Otherwise check the addresses"
    )]
    OtherClusterId { group: u64, peer: u64, ours: ClusterId, theirs: ClusterId },
    #[error("member {own} cannot store the id of its new directory: check its disk")]
    UnstoredDirectory { own: u64 },
    #[cfg(feature = "tls")]
    #[error(transparent)]
    Certificate(#[from] super::tls::CertificateError),
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionError {
    /// The transport could not open the connection.
    #[error(transparent)]
    Open(io::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[cfg(feature = "tls")]
    #[error("TLS handshake failed: {0}")]
    Tls(io::Error),
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The peer's own words.
    #[error("{0}")]
    RefusedByPeer(String),
    #[error("the listener there is not a member")]
    NotAMember,
    #[error("no connection within {} s", .0.as_secs())]
    ConnectTimeout(Duration),
    #[error("a caller did not complete its handshake within {} s", .0.as_secs())]
    HandshakeTimeout(Duration),
    #[error("the peer closed the connection")]
    Closed,
    #[error("no sign of life for {} s", .0.as_secs())]
    Silent(Duration),
}

#[derive(Debug, thiserror::Error)]
#[error("{address}: {source}")]
pub(crate) struct UnreachablePeer {
    pub(crate) address: String,
    pub(crate) source: ConnectionError,
}

/// The reason why a snapshot was not transferred.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransferError {
    #[error("its address is not known")]
    NoAddress,
    #[error("{0}")]
    Disconnected(String),
    #[error("the member did not accept it. {0}")]
    NotAccepted(String),
    #[error("this member no longer leads the group")]
    NotLeading,
    #[error("group {0} does not run here")]
    NotRunning(u64),
    #[error("the replica has stopped, or is not the one that the snapshot is meant for")]
    Stopped,
    #[error("its first frame does not announce a snapshot of that member")]
    NotAnnounced,
    #[error("its length is not the announced one")]
    WrongLength,
    #[error(transparent)]
    Unreachable(#[from] UnreachablePeer),
    #[error(transparent)]
    Unloadable(#[from] UnloadableSnapshot),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Task(#[from] JoinError),
}

/// The reason why a connection from a peer ended badly.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallerError {
    #[error("refused a connection: {0}")]
    Handshake(ConnectionError),
    #[error("cannot receive a snapshot from member {peer}: {source}")]
    Snapshot { peer: u64, source: TransferError },
    #[error("member {peer}: {source}")]
    InvalidFrame { peer: u64, source: io::Error },
}

impl Refusal {
    pub(super) fn reason(&self) -> TroubleReason {
        match self {
            Refusal::InvalidHello | Refusal::InvalidIntroduction { .. } => TroubleReason::Connection,
            Refusal::WrongMember { .. } | Refusal::DuplicateMember { .. } | Refusal::UnknownMember { .. } => {
                TroubleReason::WrongAddress
            }
            Refusal::OlderProtocol { .. } | Refusal::NewerProtocol { .. } => TroubleReason::OldProtocol,
            Refusal::OtherClusterName { .. }
            | Refusal::NoClusterName { .. }
            | Refusal::OtherDirectories { .. }
            | Refusal::OtherClusterId { .. } => TroubleReason::OtherCluster,
            Refusal::UnverifiedDirectory { .. }
            | Refusal::RolledBack { .. }
            | Refusal::DirectoryChanged { .. } => TroubleReason::PeerLostData,
            Refusal::UnstoredDirectory { .. } => TroubleReason::Storage,
            #[cfg(feature = "tls")]
            Refusal::Certificate(_) => TroubleReason::Certificate,
        }
    }
}

impl TransferError {
    pub(super) fn reason(&self) -> TroubleReason {
        match self {
            TransferError::Unloadable(UnloadableSnapshot::Application { .. }) => {
                TroubleReason::OldApplication
            }
            TransferError::Refused(refusal) => refusal.reason(),
            _ => TroubleReason::SnapshotTransfer,
        }
    }
}

impl CallerError {
    pub(super) fn reason(&self) -> TroubleReason {
        match self {
            CallerError::Handshake(ConnectionError::Refused(refusal)) => refusal.reason(),
            CallerError::Handshake(_) | CallerError::InvalidFrame { .. } => TroubleReason::Connection,
            CallerError::Snapshot { source, .. } => source.reason(),
        }
    }
}
