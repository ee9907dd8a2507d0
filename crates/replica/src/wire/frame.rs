//! Length-prefixed frames, and the encoding of those that follow the handshake.
//! `docs/internals/format-replica.md` specifies them. An empty frame is a keepalive.

use std::io;
use std::time::Duration;

use seawall::raft::RepairMessage;
use seawall::raft::raft::eraftpb::Message;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::time::sleep;

use crate::wire::address_lookup::AddressLookup;
use crate::wire::admin_request::{Reply, Request};
use crate::wire::cursor::{Cursor, put_u64};
use crate::wire::group_lookup::GroupLookup;
use crate::wire::heartbeat::Heartbeat;
use crate::wire::host_report::HostReport;
use crate::wire::init::InitMessage;
use crate::wire::load::Load;
use crate::wire::protobuf;
use crate::wire::protocol::Protocol;
use crate::wire::registration::{ForkEvidence, Registration};
use crate::wire::stamp::Stamp;

/// The maximum length of a frame. A command may have 16 MiB, and an append has either one entry or
/// at most 1 MiB of entries.
pub(crate) const MAX_FRAME: u32 = 17 << 20;

/// The size of a snapshot chunk, and roughly the bytes of queued frames that are written together.
/// A connection's buffers are shrunk to twice this size after use.
pub(crate) const CHUNK: usize = 256 << 10;

/// An idle connection gets a keepalive after this time. From protocol 2 on, the callee sends them
/// too.
pub(crate) const KEEPALIVE: Duration = Duration::from_secs(2);

/// The most heartbeats in one frame.
pub(crate) const MAX_HEARTBEATS: usize = 4096;

#[derive(Debug, PartialEq)]
pub(crate) struct Frame {
    pub(crate) group: u64,
    pub(crate) stamp: Stamp,
    pub(crate) body: Body,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Body {
    Raft(Box<Message>),
    /// The data of an entry, forwarded to the leader.
    Command(Vec<u8>),
    /// A forwarded command was not appended. With a `refusal`, no leader will append it.
    Rejected {
        session: u128,
        number: u64,
        refusal: Option<String>,
    },
    AdminRequest {
        number: u64,
        request: Request,
    },
    AdminReply {
        number: u64,
        reply: Reply,
    },
    /// Announces a snapshot, whose `length` bytes follow in raw frames. With `u64::MAX`, an empty
    /// frame ends them.
    Snapshot {
        length: u64,
        message: Box<Message>,
    },
    Load(Load),
    Digest {
        index: u64,
        digest: u64,
    },
    /// The sender's digest at this index differs from that of a majority.
    Outvoted {
        index: u64,
    },
    Repair(RepairMessage),
    Registration(Registration),
    /// The heartbeats of any groups. The frame's own group is 0, and its stamp is empty.
    Heartbeats {
        number: u64,
        heartbeats: Vec<Heartbeat>,
    },
    /// The frame's group is 0, and its stamp is empty.
    HostReport(HostReport),
    /// The frame's group is 0, and its stamp is empty.
    AddressLookup(AddressLookup),
    /// The frame's stamp is empty.
    GroupLookup(GroupLookup),
    /// The sender's disk is nearly full. The frame's group is 0, and its stamp is empty.
    ShortOfSpace,
    /// The frame's stamp is empty.
    Init(InitMessage),
    /// The leader's stream has dropped its entries up to this index.
    Trimmed {
        index: u64,
    },
}

fn invalid(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

fn length_prefix(length: usize) -> io::Result<[u8; 4]> {
    let prefix = u32::try_from(length).ok().filter(|length| *length <= MAX_FRAME).map(u32::to_le_bytes);
    prefix.ok_or_else(|| invalid(format!("{length} bytes exceed the maximum frame size")))
}

/// Awaits one I/O call, which fails if it makes no progress for `limit`.
async fn progress<T>(limit: Duration, call: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::select! {
        biased;
        done = call => done,
        // The block reads the clock only if the call waits. Most reads are served from a buffer.
        () = async { sleep(limit).await } => {
            Err(io::Error::new(io::ErrorKind::TimedOut, format!("no progress for {} s", limit.as_secs())))
        }
    }
}

/// Writes and flushes bytes, however long that takes, unless the stream stalls for `stall`.
pub(crate) async fn write_bytes(
    to: &mut (impl AsyncWrite + Unpin),
    mut bytes: &[u8],
    stall: Duration,
) -> io::Result<()> {
    while !bytes.is_empty() {
        match progress(stall, to.write(bytes)).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => bytes = bytes.get(written..).unwrap_or_default(),
        }
    }
    progress(stall, to.flush()).await
}

pub(crate) async fn write_frame(
    to: &mut (impl AsyncWrite + Unpin),
    body: &[u8],
    stall: Duration,
) -> io::Result<()> {
    write_bytes(to, &[&length_prefix(body.len())?, body].concat(), stall).await
}

/// Reads the next frame into `body`, however long that takes, unless the stream stalls for `stall`.
/// Memory is allocated for the bytes that have arrived, not for the announced length.
pub(crate) async fn read_frame(
    from: &mut (impl AsyncRead + Unpin),
    max_length: u32,
    body: &mut Vec<u8>,
    stall: Duration,
) -> io::Result<()> {
    let closed = || io::Error::new(io::ErrorKind::UnexpectedEof, "the peer closed the connection");
    body.clear();
    body.shrink_to(2 * CHUNK);
    let length = match progress(stall, from.read_u32_le()).await {
        Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Err(closed()),
        length => length?,
    };
    if length > max_length {
        return Err(invalid(format!(
            "a frame of {length} bytes exceeds the limit of {max_length}: is that a member? If so, check that both \
             ends agree on TLS"
        )));
    }
    let mut rest = from.take(length.into());
    while rest.limit() > 0 {
        body.reserve(usize::try_from(rest.limit()).unwrap_or(usize::MAX).min(32 << 10));
        if progress(stall, rest.read_buf(body)).await? == 0 {
            return Err(closed());
        }
    }
    Ok(())
}

/// Like [`read_frame`], but needs no timer for a frame that is in the buffer already.
pub(crate) async fn read_buffered_frame(
    from: &mut BufReader<impl AsyncRead + Unpin>,
    body: &mut Vec<u8>,
    stall: Duration,
) -> io::Result<()> {
    let buffered = &mut Cursor::new(from.buffer());
    let Some(frame) = buffered.u32().and_then(|length| buffered.bytes(length.into())) else {
        return read_frame(from, MAX_FRAME, body, stall).await;
    };
    body.clear();
    body.extend_from_slice(frame);
    from.consume(4 + body.len());
    Ok(())
}

impl Frame {
    /// The approximate memory that the frame holds, in bytes.
    pub(crate) fn weight(&self) -> usize {
        256 + match &self.body {
            Body::Raft(message) => message.entries.iter().map(|entry| entry.data.len() + 128).sum(),
            Body::Command(entry) => entry.len(),
            Body::Repair(message) => message.payload_bytes(),
            Body::Heartbeats { heartbeats, .. } => size_of_val(heartbeats.as_slice()),
            _ => 0,
        }
    }

    /// The lowest protocol version that a peer must speak to be sent this frame.
    pub(crate) fn protocol(&self) -> Protocol {
        let of_body = match &self.body {
            Body::Init(_) | Body::Trimmed { .. } => Protocol::V5,
            Body::Registration(Registration::NotAMember(ForkEvidence::Count(_))) => Protocol::V5,
            Body::GroupLookup(_) | Body::ShortOfSpace => Protocol::V4,
            Body::Registration(_) | Body::HostReport(_) | Body::AddressLookup(_) => Protocol::V3,
            Body::Outvoted { .. } => Protocol::V3,
            Body::Load(_) | Body::Digest { .. } | Body::Repair(_) | Body::Heartbeats { .. } => Protocol::V2,
            Body::AdminRequest { request, .. } => request.protocol(),
            _ => Protocol::V1,
        };
        of_body.max(self.stamp.protocol())
    }

    /// Appends the frame with its length prefix.
    pub(crate) fn encode(&self, protocol: Protocol, to: &mut Vec<u8>) -> io::Result<()> {
        let start = to.len();
        to.extend([0; 4]);
        to.push(match self.body {
            Body::Raft(_) => 1,
            Body::Command(_) => 2,
            Body::Rejected { .. } => 3,
            Body::AdminRequest { .. } => 4,
            Body::AdminReply { .. } => 5,
            Body::Snapshot { .. } => 6,
            Body::Load(_) => 7,
            Body::Digest { .. } => 8,
            // The handshake uses the type bytes that are left out.
            Body::Repair(_) => 10,
            Body::Heartbeats { .. } => 14,
            Body::Registration(_) => 15,
            Body::HostReport(_) => 16,
            Body::AddressLookup(_) => 17,
            Body::Outvoted { .. } => 18,
            Body::GroupLookup(_) => 19,
            Body::ShortOfSpace => 20,
            Body::Init(_) => 21,
            Body::Trimmed { .. } => 22,
        });
        put_u64(to, self.group);
        self.stamp.encode(protocol, to);
        self.body.encode(protocol, to);
        let prefix = length_prefix(to.len() - start - 4)?;
        to.iter_mut().skip(start).zip(prefix).for_each(|(slot, byte)| *slot = byte);
        Ok(())
    }

    /// Decodes a frame without its length prefix.
    pub(crate) fn decode(protocol: Protocol, bytes: &[u8]) -> io::Result<Frame> {
        let from = &mut Cursor::new(bytes);
        let mut decode = || {
            let kind = from.u8()?;
            let group = from.u64()?;
            let stamp = Stamp::decode(protocol, from)?;
            Some(Frame { group, stamp, body: Body::decode(protocol, kind, from)? })
        };
        let frame = decode().filter(|frame| frame.protocol() <= protocol);
        frame.ok_or_else(|| invalid(format!("received a frame that is not valid in protocol {protocol}")))
    }
}

impl Body {
    fn encode(&self, protocol: Protocol, to: &mut Vec<u8>) {
        match self {
            Body::Raft(message) => protobuf::encode(message, to),
            Body::Command(entry) => to.extend_from_slice(entry),
            Body::Rejected { session, number, refusal } => {
                to.extend_from_slice(&session.to_le_bytes());
                put_u64(to, *number);
                to.push(u8::from(refusal.is_some()));
                to.extend_from_slice(refusal.as_deref().unwrap_or_default().as_bytes());
            }
            Body::AdminRequest { number, request } => {
                put_u64(to, *number);
                request.encode(protocol, to);
            }
            Body::AdminReply { number, reply } => {
                put_u64(to, *number);
                reply.encode(to);
            }
            Body::Snapshot { length, message } => {
                put_u64(to, *length);
                protobuf::encode(message, to);
            }
            Body::Load(load) => {
                for time in [load.lag, load.cost] {
                    put_u64(to, u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
                }
            }
            Body::Digest { index, digest } => [*index, *digest].into_iter().for_each(|n| put_u64(to, n)),
            Body::Outvoted { index } | Body::Trimmed { index } => put_u64(to, *index),
            Body::Repair(message) => to.extend(message.encode()),
            Body::Registration(message) => message.encode(protocol, to),
            Body::HostReport(report) => report.encode(to),
            Body::AddressLookup(lookup) => lookup.encode(to),
            Body::GroupLookup(lookup) => lookup.encode(to),
            Body::ShortOfSpace => {}
            Body::Init(message) => message.encode(protocol, to),
            Body::Heartbeats { number, heartbeats } => {
                let understood = || heartbeats.iter().filter(|it| protocol.includes(it.stamp.protocol()));
                put_u64(to, *number);
                put_u64(to, understood().count() as u64);
                understood().for_each(|heartbeat| heartbeat.encode(protocol, to));
            }
        }
    }

    fn decode(protocol: Protocol, kind: u8, from: &mut Cursor<'_>) -> Option<Body> {
        Some(match kind {
            1 => Body::Raft(Box::new(protobuf::decode(from.rest())?)),
            2 => Body::Command(from.rest().to_vec()),
            3 => {
                let session = from.u128()?;
                let number = from.u64()?;
                let is_final = from.bool()?;
                let refusal = is_final.then(|| String::from_utf8_lossy(from.rest()).into_owned());
                Body::Rejected { session, number, refusal }
            }
            4 => Body::AdminRequest { number: from.u64()?, request: Request::decode(protocol, from)? },
            5 => Body::AdminReply { number: from.u64()?, reply: Reply::decode(from)? },
            6 => Body::Snapshot { length: from.u64()?, message: Box::new(protobuf::decode(from.rest())?) },
            7 => Body::Load(Load {
                lag: Duration::from_nanos(from.u64()?),
                cost: Duration::from_nanos(from.u64()?),
            }),
            8 => Body::Digest { index: from.u64()?, digest: from.u64()? },
            10 => Body::Repair(RepairMessage::decode(from.rest()).ok()?),
            15 => Body::Registration(Registration::decode(from)?),
            16 => Body::HostReport(HostReport::decode(from)?),
            17 => Body::AddressLookup(AddressLookup::decode(from)?),
            18 => Body::Outvoted { index: from.u64()? },
            19 => Body::GroupLookup(GroupLookup::decode(from)?),
            20 => Body::ShortOfSpace,
            21 => Body::Init(InitMessage::decode(protocol, from)?),
            22 => Body::Trimmed { index: from.u64()? },
            14 => {
                let number = from.u64()?;
                let count = from.u64().filter(|count| *count <= MAX_HEARTBEATS as u64)?;
                let heartbeats =
                    (0..count).map(|_| Heartbeat::decode(protocol, from)).collect::<Option<_>>()?;
                Body::Heartbeats { number, heartbeats }
            }
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::admin_request::Operation;
    use crate::wire::cluster_id::ClusterId;
    use crate::wire::golden;
    use crate::wire::group_lookup::Whereabouts;
    use crate::wire::host_report::Availability;
    use crate::wire::init::{InitAnswer, InitRequest, InitScope, KnownGroup};
    use crate::wire::registration::Announcement;
    use crate::wire::registration::HistoryPoint;
    use crate::wire::registry::HistoryId;
    use crate::wire::stamp::{Addressee, ReplicaId};

    const PATIENCE: Duration = Duration::from_secs(10);

    fn stamp(protocol: Protocol) -> Stamp {
        let cluster_id = ClusterId::new(9);
        match protocol {
            Protocol::V1 => Stamp::default(),
            Protocol::V2 => Stamp { cluster_id, ..Stamp::default() },
            _ => Stamp {
                cluster_id,
                sender: ReplicaId::new(11),
                to: Addressee::Replica(ReplicaId::from_hash(22)),
                last_heard: None,
            },
        }
    }

    fn frames(protocol: Protocol) -> Vec<Frame> {
        // Only what has changed: the time to mutate a golden file is quadratic in its length.
        if protocol == Protocol::V6 {
            return frames_of_protocol_6().into();
        }
        let mut message = Box::new(Message::default());
        message.to = 2;
        message.term = 7;
        let mut bodies = vec![
            Body::Raft(message.clone()),
            Body::Command(b"add".to_vec()),
            Body::Rejected { session: 1 << 90, number: 2, refusal: None },
            Body::Rejected { session: 1 << 90, number: 2, refusal: Some("too long".to_owned()) },
            Body::AdminRequest { number: 3, request: Request::new(Operation::Promote, 4) },
            Body::AdminReply { number: 3, reply: Reply::Retry("not yet".to_owned()) },
            Body::Snapshot { length: 5, message },
        ];
        if protocol.includes(Protocol::V2) {
            let address = Some("10.0.0.4:7001".to_owned());
            let request = Request { is_forced: true, address, ..Request::new(Operation::SetAddress, 4) };
            bodies.push(Body::AdminRequest { number: 4, request });
            bodies.push(Body::Load(Load { lag: Duration::from_secs(1), cost: Duration::from_millis(2) }));
            bodies.push(Body::Digest { index: 10, digest: 11 });
        }
        let mut frames: Vec<_> =
            bodies.into_iter().map(|body| Frame { group: 1, stamp: stamp(protocol), body }).collect();
        if protocol.includes(Protocol::V3) {
            let request = Request::new(Operation::PreferLeader, 4);
            frames.push(Frame {
                group: 1,
                stamp: stamp(protocol),
                body: Body::AdminRequest { number: 5, request },
            });
            let report = HostReport { availability: Availability::Drained, leaders: 2, share: 280 };
            frames.push(Frame { group: 0, stamp: Stamp::default(), body: Body::HostReport(report) });
            let answer = AddressLookup::Answer { member: 4, address: "10.0.0.4:7001".to_owned() };
            for lookup in [AddressLookup::Question { member: 4 }, answer] {
                frames.push(Frame { group: 0, stamp: Stamp::default(), body: Body::AddressLookup(lookup) });
            }
            frames.push(Frame { group: 1, stamp: stamp(protocol), body: Body::Outvoted { index: 10 } });
            let announcement = Announcement { history: Some(HistoryId(6)), restored_index: Some(7) };
            for (to, message) in [
                (Addressee::Founder, Registration::AskMembership),
                (Addressee::Restored, Registration::Announce(announcement)),
                (Addressee::Nobody, Registration::NotAMember(ForkEvidence::None)),
                (Addressee::Nobody, Registration::OtherHistory),
            ] {
                frames.push(Frame {
                    group: 1,
                    stamp: Stamp { to, ..stamp(protocol) },
                    body: Body::Registration(message),
                });
            }
        }
        if protocol.includes(Protocol::V4) {
            frames.extend(frames_of_protocol_4());
        }
        if protocol.includes(Protocol::V5) {
            frames.extend(frames_of_protocol_5());
        }
        frames
    }

    fn frames_of_protocol_6() -> [Frame; 4] {
        let request = InitRequest::Found { voters: vec![1, 2, 3], scope: InitScope::Majority };
        let known = KnownGroup { cluster_id: ClusterId::new(9), is_tentative: true };
        let frame = |message| Frame { group: 1, stamp: Stamp::default(), body: Body::Init(message) };
        [
            frame(InitMessage::Request { number: 8, request }),
            frame(InitMessage::Answer { number: 8, answer: InitAnswer::Exists(known) }),
            disowning(evidence_of(0)),
            disowning(evidence_of((2 << 32) + 7)),
        ]
    }

    fn evidence_of(term: u64) -> ForkEvidence {
        ForkEvidence::Term { term, point: HistoryPoint { committed: 12, members: 5 } }
    }

    fn disowning(evidence: ForkEvidence) -> Frame {
        Frame {
            group: 1,
            stamp: stamp(Protocol::V3),
            body: Body::Registration(Registration::NotAMember(evidence)),
        }
    }

    #[test]
    fn the_term_of_a_removal_follows_the_bytes_that_earlier_releases_read() {
        let term = (2 << 32) + 7;
        for (protocol, earlier) in
            [(Protocol::V3, ForkEvidence::None), (Protocol::V5, ForkEvidence::Count(2))]
        {
            let mut bytes = Vec::new();
            disowning(evidence_of(term)).encode(protocol, &mut bytes).unwrap();
            assert_eq!(Frame::decode(protocol, &bytes[4..]).unwrap(), disowning(evidence_of(term)));
            assert_eq!(Frame::decode(protocol, &bytes[4..bytes.len() - 24]).unwrap(), disowning(earlier));
        }
    }

    fn frames_of_protocol_5() -> Vec<Frame> {
        use crate::wire::init::InitAnswer::*;
        use crate::wire::init::InitRequest::*;

        let requests =
            [Inspect, Reserve { key: 5 }, Found { voters: vec![1, 2, 3], scope: InitScope::AllHosts }];
        let requests = requests.map(|request| InitMessage::Request { number: 8, request });
        let reserved = Reserved(ReplicaId::from_hash(22));
        let exists = Exists(KnownGroup::default());
        let answers = [Absent, Empty, Busy, exists, reserved, Founded, Failed("full".to_owned()), Remembered];
        let answers = answers.map(|answer| InitMessage::Answer { number: 8, answer });
        let frame = |message| Frame { group: 1, stamp: Stamp::default(), body: Body::Init(message) };
        let trimmed = Frame { group: 1, stamp: stamp(Protocol::V5), body: Body::Trimmed { index: 10 } };
        let body = Body::Registration(Registration::NotAMember(ForkEvidence::Count(2)));
        let left_behind = Frame { group: 1, stamp: stamp(Protocol::V5), body };
        requests.into_iter().chain(answers).map(frame).chain([trimmed, left_behind]).collect()
    }

    fn frames_of_protocol_4() -> [Frame; 3] {
        let whereabouts =
            Whereabouts { leader: Some(2), voters: vec![1, 2, 3], learners: vec![4], is_protected: true };
        let lookup = |lookup| Frame { group: 1, stamp: Stamp::default(), body: Body::GroupLookup(lookup) };
        [
            lookup(GroupLookup::Question { number: 8 }),
            lookup(GroupLookup::Answer { number: 8, whereabouts }),
            Frame { group: 0, stamp: Stamp::default(), body: Body::ShortOfSpace },
        ]
    }

    #[tokio::test]
    async fn frames_match_the_golden_files() {
        for protocol in [Protocol::V1, Protocol::V2, Protocol::V3, Protocol::V4, Protocol::V5, Protocol::V6] {
            let mut bytes = Vec::new();
            frames(protocol).iter().for_each(|frame| frame.encode(protocol, &mut bytes).unwrap());
            let bytes = golden::check(&format!("frames-{protocol}"), &bytes);
            let mut from = &bytes[..];
            let mut body = Vec::new();
            for frame in frames(protocol) {
                read_frame(&mut from, MAX_FRAME, &mut body, PATIENCE).await.unwrap();
                assert_eq!(Frame::decode(protocol, &body).unwrap(), frame);
                assert!((0..9).all(|length| Frame::decode(protocol, &body[..length]).is_err()));
            }
            assert!(from.is_empty());
        }
    }

    #[test]
    fn merged_heartbeats_match_the_golden_files() {
        use crate::wire::heartbeat::HeartbeatKind::*;

        let frame = |heartbeats| Frame {
            group: 0,
            stamp: Stamp::default(),
            body: Body::Heartbeats { number: 3, heartbeats },
        };
        for protocol in [Protocol::V2, Protocol::V3] {
            let heartbeat = |kind| Heartbeat { group: 1, stamp: stamp(protocol), kind, term: 7, commit: 12 };
            let merged = frame([Request, Response, Quiesce, Quiesced, Wake].map(heartbeat).to_vec());
            let mut bytes = Vec::new();
            merged.encode(protocol, &mut bytes).unwrap();
            let golden = golden::check(&format!("heartbeats-{protocol}"), &bytes);
            assert_eq!(Frame::decode(protocol, &golden[4..]).unwrap(), merged);
            assert!((4..golden.len()).all(|length| Frame::decode(protocol, &golden[4..length]).is_err()));
            bytes.clear();
            frame(vec![heartbeat(Wake); MAX_HEARTBEATS + 1]).encode(protocol, &mut bytes).unwrap();
            assert!(Frame::decode(protocol, &bytes[4..]).is_err());
        }
    }

    #[tokio::test]
    async fn invalid_frames_are_rejected() {
        let mut body = Vec::new();
        let e =
            read_frame(&mut &b"GET / HTTP/1.1\r\n"[..], MAX_FRAME, &mut body, PATIENCE).await.unwrap_err();
        assert!(e.to_string().contains("is that a member?"));
        // An announced length alone allocates little.
        let e = read_frame(&mut &[0, 0, 0xff, 0, 1][..], MAX_FRAME, &mut body, PATIENCE).await.unwrap_err();
        assert_eq!(e.kind(), io::ErrorKind::UnexpectedEof);
        assert!(body.capacity() < 1 << 17);
        assert!(Frame::decode(Protocol::V2, &[99; 30]).is_err());
        assert!(Frame::decode(Protocol::V1, &[7; 30]).is_err(), "protocol 1 has no load reports");
        assert!(length_prefix(MAX_FRAME as usize + 1).is_err());
    }
}
