//! The handshake: authenticates the peer, and checks its protocol and its identity.
//!
//! ```text
//!   caller                                callee
//!     hello ──────────────────────────────>      member ids, purpose
//!           <──────────────────────────────      0 | introduction,  or  1 | reason
//!     introduction ───────────────────────>
//!           <──────────────────────────────      verdict
//! ```
//!
//! Anyone can call and claim a member id. A caller that is refused, or that cannot show its
//! directory, must therefore not change how this host treats the real member with that id.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::address_lookup::look_up;
use super::error::{ConnectionError, Refusal, UnreachablePeer};
use super::network::Network;
use super::peer::{Dialed, Peer};
use crate::context::telemetry::event;
use crate::network::transport::Connection;
use crate::reason::TroubleReason;
use crate::wire::frame::{MAX_FRAME, read_frame, write_frame};
use crate::wire::introduction::{HandshakeVerdict, Hello, Introduction, MAX_TEXT, PROTOCOL, Purpose};
use crate::wire::starts::Start;

/// The timeout for connecting and the handshake together. It exceeds the five seconds that a DNS
/// resolver usually takes to fail over to its next server.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The time that a handshake waits for its records to become durable.
const SYNC_PATIENCE: Duration = Duration::from_secs(1);

/// The time for which only the preferred one of a peer's two addresses is tried.
const HEAD_START: Duration = Duration::from_millis(250);

/// The maximum length in bytes of all handshake messages but the caller's introduction.
const MAX_GREETING: u32 = 4096;

async fn send(stream: &mut Connection, body: &[u8]) -> io::Result<()> {
    write_frame(stream, body, TIMEOUT).await
}

async fn receive(stream: &mut Connection, max_length: u32) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    read_frame(stream, max_length, &mut body, TIMEOUT).await?;
    Ok(body)
}

/// A full or stalled disk must not disconnect this member, so the write may also fail or come
/// later.
async fn try_to_sync(network: &Network) {
    drop(timeout(SYNC_PATIENCE, network.context().sync_identity()).await);
}

/// Peers must not record an id that a restart would replace, or they would conclude that this
/// member has lost its data. A host that has entries to serve connects even so.
async fn check_stored_id(network: &Network) -> Result<(), Refusal> {
    let context = network.context();
    if context.directories.has_stored_id() || !network.is_blank() {
        return Ok(());
    }
    try_to_sync(network).await;
    context.directories.has_stored_id().then_some(()).ok_or(Refusal::UnstoredDirectory { own: context.id })
}

fn introduce(network: &Network, peer: u64) -> Introduction {
    let context = network.context();
    Introduction {
        application_version: context.settings.application_version,
        is_blank: network.is_blank(),
        cluster_name: context.settings.cluster_name.clone(),
        address: network.address(context.id).filter(|own| own.len() <= MAX_TEXT).unwrap_or_default(),
        roster: context.directories.roster_for(peer),
        starts: context.incarnations.starts(),
        remembered: context.incarnations.remembered(peer),
        histories: network.histories_with(peer),
    }
}

fn decode_introduction(own: u64, peer: u64, bytes: &[u8]) -> Result<Introduction, Refusal> {
    let protocols = Introduction::protocols(bytes);
    if *protocols.end() < PROTOCOL {
        return Err(Refusal::OlderProtocol { own, peer, spoken: *protocols.end() });
    }
    if *protocols.start() > PROTOCOL {
        return Err(Refusal::NewerProtocol { own, peer, needed: *protocols.start() });
    }
    Introduction::decode(bytes).ok_or(Refusal::InvalidIntroduction { peer })
}

/// Checks that two hosts are of one cluster. Both ends reach the same conclusion.
fn check_cluster(id: u64, ours: &Introduction, peer: u64, theirs: &Introduction) -> Result<(), Refusal> {
    let our_name = &ours.cluster_name;
    let their_name = &theirs.cluster_name;
    if !our_name.is_empty() && !their_name.is_empty() && our_name != their_name {
        return Err(Refusal::OtherClusterName {
            own: id,
            ours: our_name.clone(),
            peer,
            theirs: their_name.clone(),
        });
    }
    // A running cluster gets its name host by host, so its own members may differ in having one.
    if our_name != their_name && !ours.party(id).is_acquainted_with(theirs.party(peer)) {
        return Err(if our_name.is_empty() {
            Refusal::NoClusterName { named: peer, name: their_name.clone(), unnamed: id }
        } else {
            Refusal::NoClusterName { named: id, name: our_name.clone(), unnamed: peer }
        });
    }
    let is_same_cluster = ours.shares_history(theirs) || ours.party(id).is_same_cluster(theirs.party(peer));
    if !is_same_cluster {
        return Err(Refusal::OtherDirectories { own: id, peer });
    }
    Ok(())
}

/// Whether the rosters conflict, and this host has no history that ties it to its own. The
/// directories that it has met may have stood in for missing volumes. It then follows its
/// addresses, as it would have if it had met nobody before.
fn may_forget_roster(ours: &Introduction, refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::OtherDirectories { .. }) && ours.is_blank
}

/// A connection that this host has opened.
pub(super) struct Outgoing {
    pub(super) stream: Connection,
    pub(super) dialed: Dialed,
}

/// Connects to a peer. If it has two addresses, the second is tried too unless the first answers
/// soon, because an outdated address may stay silent.
pub(super) async fn connect(
    network: &Network,
    peer: &Peer,
    purpose: Purpose,
) -> Result<Outgoing, UnreachablePeer> {
    let (preferred, alternative) = peer.addresses();
    let Some(alternative) = alternative else { return connect_at(network, peer, purpose, preferred).await };
    let failed_addresses = AtomicUsize::new(0);
    // One address may refuse until the peer is up, while the other never answers.
    let keep_trying = |address: String, delay: Duration| {
        let failed_addresses = &failed_addresses;
        async move {
            sleep(delay).await;
            let mut result = connect_at(network, peer, purpose, address.clone()).await;
            failed_addresses.fetch_add(1, Ordering::Relaxed);
            while result.is_err() && failed_addresses.load(Ordering::Relaxed) < 2 {
                sleep(2 * HEAD_START).await;
                result = connect_at(network, peer, purpose, address.clone()).await;
            }
            result
        }
    };
    tokio::select! {
        biased;
        result = keep_trying(preferred, Duration::ZERO) => result,
        result = keep_trying(alternative, HEAD_START) => result,
    }
}

async fn connect_at(
    network: &Network,
    peer: &Peer,
    purpose: Purpose,
    address: String,
) -> Result<Outgoing, UnreachablePeer> {
    let connecting = async {
        let mut stream = network.transport().open(&address).await.map_err(ConnectionError::Open)?;
        peer.record_accepted_connection();
        #[cfg(feature = "tls")]
        if let Some(tls) = network.tls() {
            stream = tls.connect(peer.id(), stream).await.map_err(ConnectionError::Tls)?;
        }
        let theirs = call(network, peer.id(), purpose, &mut stream).await?;
        peer.set_application_version(theirs.application_version);
        peer.address_answered(&address);
        let dialed = Dialed {
            address: address.clone(),
            is_advertised: theirs.address == address,
            start: theirs.starts.latest(),
        };
        Ok(Outgoing { stream, dialed })
    };
    let connected =
        timeout(TIMEOUT, connecting).await.unwrap_or(Err(ConnectionError::ConnectTimeout(TIMEOUT)));
    connected.map_err(|source| UnreachablePeer { address, source })
}

/// Tells each end's directory whether it was rolled back. Fails if the peer's was, because its
/// replicas have their old ids until it has read this host's introduction.
fn check_starts(network: &Network, peer: u64, theirs: &Introduction) -> Result<(), Refusal> {
    let context = network.context();
    if let Some(remembered) = theirs.remembered {
        network.check_rollback(peer, remembered);
    }
    if context.incarnations.remembered(peer).is_some_and(|start| theirs.starts.has_forgotten(start)) {
        return Err(Refusal::RolledBack { own: context.id, peer });
    }
    Ok(())
}

/// Returns the callee's introduction.
async fn call(
    network: &Network,
    peer: u64,
    purpose: Purpose,
    stream: &mut Connection,
) -> Result<Introduction, ConnectionError> {
    let context = network.context();
    let invalid = || ConnectionError::NotAMember;
    send(stream, &Hello { purpose, from: context.id, to: peer, run: 0 }.encode()).await?;
    let theirs = match receive(stream, MAX_GREETING).await?.split_first() {
        Some((0, rest)) => decode_introduction(context.id, peer, rest),
        Some((_, why)) => {
            return Err(ConnectionError::RefusedByPeer(String::from_utf8_lossy(why).into_owned()));
        }
        None => return Err(invalid()),
    };
    let ours = introduce(network, peer);
    check_stored_id(network).await?;
    // The introduction is sent even to a host that is refused, so that the refused host's status
    // shows the problem too.
    send(stream, &ours.encode()).await?;
    let theirs = theirs?;
    check_cluster(context.id, &ours, peer, &theirs).inspect_err(|refusal| {
        if may_forget_roster(&ours, refusal) {
            context.directories.forget_others();
        }
    })?;
    let starts_checked = check_starts(network, peer, &theirs);
    let verdict = HandshakeVerdict::decode(&receive(stream, MAX_GREETING).await?).ok_or_else(invalid)?;
    let outcome = match verdict {
        HandshakeVerdict::Refused(why) => return Err(ConnectionError::RefusedByPeer(why)),
        HandshakeVerdict::Unverified(why) => Err(ConnectionError::RefusedByPeer(why)),
        HandshakeVerdict::Accepted | HandshakeVerdict::Provisional => Ok(()),
    };
    starts_checked?;
    let is_replaced = theirs.party(peer).is_replaced_for(ours.party(context.id));
    if !context.directories.record(peer, &theirs.roster, is_replaced) {
        return Err(Refusal::DirectoryChanged { peer }.into());
    }
    context.incarnations.remember(peer, theirs.starts.latest());
    if is_replaced {
        event!(warn, "a member has a new directory", member = context.id, peer = peer);
        context.troubles.record(TroubleReason::PeerLostData, format!(
            "member {peer} has a new directory, so it has lost its data; it does not vote until it has caught up"
        ));
    }
    try_to_sync(network).await;
    outcome.map(|()| theirs)
}

/// A connection whose handshake has succeeded.
pub(super) struct Incoming {
    pub(super) stream: Connection,
    pub(super) caller: Caller,
    pub(super) purpose: Purpose,
}

pub(super) struct Caller {
    pub(super) id: u64,
    /// Set if the verdict was [`HandshakeVerdict::Provisional`]: the address that the caller
    /// advertises.
    pub(super) unconfirmed_address: Option<String>,
}

/// Answers a handshake. The caller is told the reason for a refusal.
pub(super) async fn accept(network: &Network, stream: Connection) -> Result<Incoming, ConnectionError> {
    let timed_out = |_| ConnectionError::HandshakeTimeout(TIMEOUT);
    timeout(TIMEOUT, answer(network, stream)).await.map_err(timed_out)?
}

async fn answer(network: &Network, mut stream: Connection) -> Result<Incoming, ConnectionError> {
    #[cfg(feature = "tls")]
    let mut certificate = None;
    #[cfg(feature = "tls")]
    if let Some(tls) = network.tls() {
        let (encrypted, theirs) = tls.accept(stream).await.map_err(ConnectionError::Tls)?;
        stream = encrypted;
        certificate = Some(theirs);
    }
    let hello = Hello::decode(&receive(&mut stream, MAX_GREETING).await?);
    let hello = hello.ok_or(Refusal::InvalidHello);
    #[cfg(feature = "tls")]
    let hello = hello.and_then(|hello| {
        certificate.map_or(Ok(()), |theirs| theirs.check(hello.from)).map(|()| hello).map_err(Refusal::from)
    });
    if let Ok(Hello { from, to, .. }) = hello
        && to == network.context().id
    {
        look_up(network, from).await;
    }
    let hello = check_stored_id(network).await.and(hello);
    let Hello { from, purpose, .. } = match hello.and_then(|hello| check_hello(network, hello)) {
        Ok(hello) => hello,
        Err(why) => {
            send(&mut stream, &[&[1], why.to_string().as_bytes()].concat()).await.ok();
            return Err(why.into());
        }
    };
    let ours = introduce(network, from);
    send(&mut stream, &[vec![0], ours.encode()].concat()).await?;
    let frame = receive(&mut stream, MAX_FRAME).await?;
    let admitted = admit(network, &ours, from, &frame).await;
    let verdict = match &admitted {
        Ok(Caller { unconfirmed_address: None, .. }) => HandshakeVerdict::Accepted,
        Ok(_) => HandshakeVerdict::Provisional,
        Err(why @ (Refusal::UnverifiedDirectory { .. } | Refusal::DuplicateMember { .. })) => {
            HandshakeVerdict::Unverified(why.to_string())
        }
        Err(why) => HandshakeVerdict::Refused(why.to_string()),
    };
    let sent = send(&mut stream, &verdict.encode()).await;
    let caller = admitted?;
    sent?;
    Ok(Incoming { stream, caller, purpose })
}

fn check_hello(network: &Network, hello: Hello) -> Result<Hello, Refusal> {
    let Hello { from, to, .. } = hello;
    let id = network.context().id;
    if to != id {
        return Err(Refusal::WrongMember { own: id, wanted: to, peer: from });
    }
    if from == id {
        return Err(Refusal::DuplicateMember { peer: from });
    }
    // An unknown caller may have been added while this host was down. It can prove its membership
    // only by sending frames with the cluster id of a group here.
    let is_known = network.peer(from).is_some();
    if is_known || network.has_cluster_id() {
        Ok(hello)
    } else {
        Err(Refusal::UnknownMember { own: id, peer: from })
    }
}

/// Decides from the caller's introduction whether to accept the connection. For an accepted caller
/// whose address is known, records its data directory and application version.
async fn admit(network: &Network, ours: &Introduction, from: u64, frame: &[u8]) -> Result<Caller, Refusal> {
    let context = network.context();
    let theirs = decode_introduction(context.id, from, frame)?;
    check_cluster(context.id, ours, from, &theirs).inspect_err(|refusal| {
        // Only a call of its own shows this host which cluster is at its addresses.
        if let Some(peer) = network.peer(from).filter(|_| may_forget_roster(ours, refusal)) {
            peer.retry_now();
        }
    })?;
    check_starts(network, from, &theirs)?;
    let Some(peer) = network.peer(from) else {
        return Ok(Caller { id: from, unconfirmed_address: Some(theirs.address) });
    };
    // The peer is up, so there is no reason to wait for a backoff before calling it.
    peer.retry_now();
    let is_recorded = context.directories.record(from, &theirs.roster, false);
    if !is_recorded {
        return Err(Refusal::UnverifiedDirectory { own: context.id, peer: from });
    }
    check_process(network, &peer, theirs.starts.latest())?;
    try_to_sync(network).await;
    peer.set_application_version(theirs.application_version);
    Ok(Caller { id: from, unconfirmed_address: None })
}

/// Checks that a caller is the process at its member's address, as far as this host knows. A clone
/// elsewhere is then refused for as long as the real member answers, and leaves no trace.
fn check_process(network: &Network, peer: &Peer, start: Start) -> Result<(), Refusal> {
    let context = network.context();
    let is_other_incarnation = |known: Start| known.incarnation != start.incarnation;
    if context.incarnations.remembered(peer.id()).is_some_and(is_other_incarnation) {
        Err(Refusal::UnverifiedDirectory { own: context.id, peer: peer.id() })
    } else if peer.connected_start().is_some_and(|connected| connected != start) {
        Err(Refusal::DuplicateMember { peer: peer.id() })
    } else {
        Ok(())
    }
}
