//! The handshake: authenticates the peer, negotiates the protocol version, and checks identities.
//!
//! ```text
//!   caller                                callee
//!     hello ──────────────────────────────>      member ids, purpose
//!           <──────────────────────────────      0 | introduction,  or  1 | reason
//!     introduction ───────────────────────>      protocol 2 only
//!           <──────────────────────────────      verdict
//! ```
//!
//! A caller of protocol 1 ignores the bytes after the 0 and continues with regular frames. A callee
//! of protocol 1 sends only the 0. So both ends learn the other's version on a single connection.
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
use super::peer::{Dialed, Peer, Versions};
use super::runs::RunConnection;
use crate::context::telemetry::event;
use crate::network::transport::Connection;
use crate::reason::TroubleReason;
use crate::wire::frame::{MAX_FRAME, read_frame, write_frame};
use crate::wire::introduction::{HandshakeVerdict, Hello, Introduction, MAX_TEXT, Purpose};
use crate::wire::protocol::Protocol;
use crate::wire::starts::{Start, Starts};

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
    let has_starts = context.settings.max_protocol.includes(Protocol::V3);
    Introduction {
        min_protocol: Protocol::V1,
        max_protocol: context.settings.max_protocol,
        application_version: context.settings.application_version,
        is_blank: network.is_blank(),
        cluster_name: context.settings.cluster_name.clone(),
        address: network.address(context.id).filter(|own| own.len() <= MAX_TEXT).unwrap_or_default(),
        roster: context.directories.roster_for(peer),
        lost_groups: Vec::new(),
        starts: has_starts.then(|| context.incarnations.starts()),
        remembered: context.incarnations.remembered(peer).filter(|_| has_starts),
        histories: if has_starts { network.histories_with(peer) } else { Vec::new() },
    }
}

/// Returns the protocol version of the connection and the peer's application version, or why the
/// two hosts must not talk. Both ends reach the same conclusion.
fn negotiate(
    network: &Network,
    ours: &Introduction,
    peer: u64,
    theirs: &Introduction,
) -> Result<Versions, Refusal> {
    let context = network.context();
    let id = context.id;
    let protocol = ours.max_protocol.min(theirs.max_protocol);
    if protocol < theirs.min_protocol.max(Protocol::V2) {
        let Introduction { min_protocol: min, max_protocol: max, .. } = *theirs;
        return Err(Refusal::NoCommonProtocol { own: id, own_max: ours.max_protocol, peer, min, max });
    }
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
    let is_same_cluster = ours.shares_history(theirs) || ours.party(id).is_same_cluster(theirs.party(peer));
    if !is_same_cluster {
        return Err(Refusal::OtherDirectories { own: id, peer });
    }
    context.directories.compare_own(&theirs.roster);
    Ok(Versions { protocol, application: theirs.application_version })
}

/// Whether the rosters conflict, and this host has no history that ties it to its own. The
/// directories that it has met may have stood in for missing volumes. It then follows its
/// addresses, as it would have if it had met nobody before.
fn may_forget_roster(ours: &Introduction, theirs: &Introduction, refusal: &Refusal) -> bool {
    // Before protocol 3 a restored host counts as blank for ever.
    let has_registries = ours.starts.is_some() && theirs.starts.is_some();
    matches!(refusal, Refusal::OtherDirectories { .. }) && ours.is_blank && has_registries
}

/// A connection that this host has opened.
pub(super) struct Outgoing {
    pub(super) stream: Connection,
    pub(super) versions: Versions,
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
        let (versions, theirs) = call(network, peer.id(), purpose, &mut stream).await?;
        peer.set_versions(versions);
        peer.address_answered(&address);
        let dialed = Dialed {
            address: address.clone(),
            is_advertised: theirs.as_ref().is_some_and(|theirs| theirs.address == address),
            start: theirs.and_then(|theirs| theirs.starts).map(|starts| starts.latest()),
        };
        Ok(Outgoing { stream, versions, dialed })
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
    let both = theirs.starts.as_ref().zip(context.incarnations.remembered(peer));
    if both.is_some_and(|(starts, start)| starts.has_forgotten(start)) {
        return Err(Refusal::RolledBack { own: context.id, peer });
    }
    Ok(())
}

/// Returns the versions of the connection, and the callee's introduction if it has sent one.
async fn call(
    network: &Network,
    peer: u64,
    purpose: Purpose,
    stream: &mut Connection,
) -> Result<(Versions, Option<Introduction>), ConnectionError> {
    let context = network.context();
    let invalid = || ConnectionError::NotAMember;
    send(stream, &Hello { purpose, from: context.id, to: peer, run: network.run() }.encode()).await?;
    let theirs = match receive(stream, MAX_GREETING).await?.split_first() {
        Some((0, rest)) if rest.is_empty() || !context.settings.max_protocol.includes(Protocol::V2) => {
            return Ok((Versions::LEGACY, None));
        }
        Some((0, rest)) => Introduction::decode(rest).ok_or_else(invalid)?,
        Some((_, why)) => {
            return Err(ConnectionError::RefusedByPeer(String::from_utf8_lossy(why).into_owned()));
        }
        None => return Err(invalid()),
    };
    let mut ours = introduce(network, peer);
    let negotiated = negotiate(network, &ours, peer, &theirs);
    let is_replaced = negotiated.is_ok() && theirs.party(peer).is_replaced_for(ours.party(context.id));
    if is_replaced {
        ours.lost_groups = network.unprotected_groups_with(peer);
    }
    check_stored_id(network).await?;
    // The introduction is sent even to a host that is refused, so that the refused host's status
    // shows the problem too.
    send(stream, &ours.encode()).await?;
    let versions = negotiated.inspect_err(|refusal| {
        if may_forget_roster(&ours, &theirs, refusal) {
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
    if !context.directories.record(peer, &theirs.roster, is_replaced) {
        return Err(Refusal::DirectoryChanged { peer }.into());
    }
    if let Some(starts) = &theirs.starts {
        context.incarnations.remember(peer, starts.latest());
    }
    if is_replaced {
        event!(warn, "a member has a new directory", member = context.id, peer = peer);
        context.troubles.record(TroubleReason::PeerLostData, format!(
            "member {peer} has a new directory, so it has lost its data; it does not vote until it has caught up"
        ));
    }
    try_to_sync(network).await;
    outcome.map(|()| (versions, Some(theirs)))
}

/// A connection whose handshake has succeeded.
pub(super) struct Incoming {
    pub(super) stream: Connection,
    pub(super) caller: Caller,
    pub(super) purpose: Purpose,
    /// The first regular frame of a caller of protocol 1, which the handshake has consumed.
    pub(super) first_frame: Option<Vec<u8>>,
}

pub(super) struct Caller {
    pub(super) id: u64,
    pub(super) versions: Versions,
    /// Set if the verdict was [`HandshakeVerdict::Provisional`]: the address that the caller
    /// advertises.
    pub(super) unconfirmed_address: Option<String>,
    /// Set before protocol 3.
    _run: Option<RunConnection>,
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
    let Hello { from, purpose, run, .. } = match hello.and_then(|hello| check_hello(network, hello)) {
        Ok(hello) => hello,
        Err(why) => {
            send(&mut stream, &[&[1], why.to_string().as_bytes()].concat()).await.ok();
            return Err(why.into());
        }
    };
    let ours =
        network.context().settings.max_protocol.includes(Protocol::V2).then(|| introduce(network, from));
    send(&mut stream, &[vec![0], ours.as_ref().map(Introduction::encode).unwrap_or_default()].concat())
        .await?;
    let frame = receive(&mut stream, MAX_FRAME).await?;
    let Some(ours) = ours.filter(|_| Introduction::is_one(&frame)) else {
        let peer = network.peer(from).ok_or_else(|| unknown(network, from))?;
        let run = network.runs().record(from, run, None);
        // Call the peer back now. Its versions are recorded from that outgoing connection, because
        // this caller has not identified its data directory.
        peer.retry_now();
        let caller =
            Caller { id: from, versions: Versions::LEGACY, unconfirmed_address: None, _run: Some(run) };
        return Ok(Incoming { stream, caller, purpose, first_frame: Some(frame) });
    };
    let admitted = admit(network, &ours, (from, run), &frame).await;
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
    Ok(Incoming { stream, caller, purpose, first_frame: None })
}

fn unknown(network: &Network, peer: u64) -> Refusal {
    Refusal::UnknownMember { own: network.context().id, peer }
}

fn check_hello(network: &Network, hello: Hello) -> Result<Hello, Refusal> {
    let Hello { from, to, run, .. } = hello;
    let id = network.context().id;
    if to != id {
        return Err(Refusal::WrongMember { own: id, wanted: to, peer: from });
    }
    if from == id || network.runs().is_superseded(from, run) {
        return Err(Refusal::DuplicateMember { peer: from });
    }
    // An unknown caller may have been added while this host was down. It can prove its membership
    // only by sending frames with the cluster id of a group here.
    let is_known = network.peer(from).is_some();
    if is_known || network.has_cluster_id() { Ok(hello) } else { Err(unknown(network, from)) }
}

/// Decides from the caller's introduction whether to accept the connection. For an accepted caller
/// whose address is known, records its data directory and versions.
async fn admit(
    network: &Network,
    ours: &Introduction,
    (from, run): (u64, u64),
    frame: &[u8],
) -> Result<Caller, Refusal> {
    let context = network.context();
    let theirs = Introduction::decode(frame).ok_or(Refusal::InvalidIntroduction { peer: from })?;
    let versions = negotiate(network, ours, from, &theirs).inspect_err(|refusal| {
        // Only a call of its own shows this host which cluster is at its addresses.
        if let Some(peer) = network.peer(from).filter(|_| may_forget_roster(ours, &theirs, refusal)) {
            peer.retry_now();
        }
    })?;
    check_starts(network, from, &theirs)?;
    if ours.party(context.id).is_replaced_for(theirs.party(from)) && !theirs.lost_groups.is_empty() {
        context.directories.mark_lost(&theirs.lost_groups);
        context.sync_identity().await?;
    }
    let Some(peer) = network.peer(from) else {
        return Ok(Caller { id: from, versions, unconfirmed_address: Some(theirs.address), _run: None });
    };
    // The peer is up, so there is no reason to wait for a backoff before calling it.
    peer.retry_now();
    let is_recorded = context.directories.record(from, &theirs.roster, false);
    if !is_recorded {
        return Err(Refusal::UnverifiedDirectory { own: context.id, peer: from });
    }
    let run = match theirs.starts.as_ref().map(Starts::latest) {
        Some(start) => check_process(network, &peer, start).map(|()| None)?,
        None => Some(network.runs().record(from, run, theirs.roster.get(&from).copied())),
    };
    try_to_sync(network).await;
    peer.set_versions(versions);
    Ok(Caller { id: from, versions, unconfirmed_address: None, _run: run })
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
