//! Length-prefixed frames, and the encoding of those that follow the handshake.
//! `docs/internals/format-replica.md` specifies them. An empty frame is a keepalive.

use std::io;
use std::time::Duration;

use seawall::raft::RepairMessage;
use seawall::raft::raft::eraftpb::Message;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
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
use crate::wire::registration::Registration;
use crate::wire::stamp::Stamp;

/// The maximum length of a frame. A command may have 16 MiB, and an append has either one entry or
/// at most 1 MiB of entries.
pub(crate) const MAX_FRAME: u32 = 17 << 20;

/// The size of a snapshot chunk, and roughly the bytes of queued frames that are written together.
/// A connection's buffers are shrunk to twice this size after use.
pub(crate) const CHUNK: usize = 256 << 10;

/// An idle connection gets a keepalive after this time. The callee sends them too.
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
#[allow(clippy::large_enum_variant)] // Most frames are Raft's, and none is stored.
pub(crate) enum Body {
    Raft(Message),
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

/// The first frame in these bytes, without its length prefix, if it is complete.
pub(crate) fn first_frame(bytes: &[u8]) -> Option<&[u8]> {
    let from = &mut Cursor::new(bytes);
    let length = from.u32()?;
    from.bytes(length.into())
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

    /// Appends the frame with its length prefix, or nothing if it is too large.
    pub(crate) fn encode(&self, to: &mut Vec<u8>) -> io::Result<()> {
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
        self.stamp.encode(to);
        self.body.encode(to);
        let prefix = length_prefix(to.len() - start - 4).inspect_err(|_| to.truncate(start))?;
        to.iter_mut().skip(start).zip(prefix).for_each(|(slot, byte)| *slot = byte);
        Ok(())
    }

    /// Decodes a frame without its length prefix.
    pub(crate) fn decode(bytes: &[u8]) -> io::Result<Frame> {
        let from = &mut Cursor::new(bytes);
        let mut decode = || {
            let kind = from.u8()?;
            let group = from.u64()?;
            let stamp = Stamp::decode(from)?;
            Some(Frame { group, stamp, body: Body::decode(kind, from)? })
        };
        decode().ok_or_else(|| invalid("received an invalid frame".to_owned()))
    }
}

impl Body {
    fn encode(&self, to: &mut Vec<u8>) {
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
                request.encode(to);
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
            Body::Registration(message) => message.encode(to),
            Body::HostReport(report) => report.encode(to),
            Body::AddressLookup(lookup) => lookup.encode(to),
            Body::GroupLookup(lookup) => lookup.encode(to),
            Body::ShortOfSpace => {}
            Body::Init(message) => message.encode(to),
            Body::Heartbeats { number, heartbeats } => {
                put_u64(to, *number);
                put_u64(to, heartbeats.len() as u64);
                heartbeats.iter().for_each(|heartbeat| heartbeat.encode(to));
            }
        }
    }

    fn decode(kind: u8, from: &mut Cursor<'_>) -> Option<Body> {
        Some(match kind {
            1 => Body::Raft(protobuf::decode(from.rest())?),
            2 => Body::Command(from.rest().to_vec()),
            3 => {
                let session = from.u128()?;
                let number = from.u64()?;
                let is_final = from.bool()?;
                let refusal = is_final.then(|| String::from_utf8_lossy(from.rest()).into_owned());
                Body::Rejected { session, number, refusal }
            }
            4 => Body::AdminRequest { number: from.u64()?, request: Request::decode(from)? },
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
            21 => Body::Init(InitMessage::decode(from)?),
            22 => Body::Trimmed { index: from.u64()? },
            14 => {
                let number = from.u64()?;
                let count = from.u64().filter(|count| *count <= MAX_HEARTBEATS as u64)?;
                let heartbeats = (0..count).map(|_| Heartbeat::decode(from)).collect::<Option<_>>()?;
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
    use crate::wire::registration::{Announcement, ForkEvidence, HistoryPoint};
    use crate::wire::registry::HistoryId;
    use crate::wire::stamp::{Addressee, ReplicaId};

    const PATIENCE: Duration = Duration::from_secs(10);

    fn stamp() -> Stamp {
        let to = Addressee::Replica(ReplicaId::from_hash(22));
        Stamp { cluster_id: ClusterId::new(9), sender: ReplicaId::new(11), to }
    }

    fn of_replica(body: Body) -> Frame {
        Frame { group: 1, stamp: stamp(), body }
    }

    fn of_host(group: u64, body: Body) -> Frame {
        Frame { group, stamp: Stamp::default(), body }
    }

    fn registration(to: Addressee, message: Registration) -> Frame {
        Frame { group: 1, stamp: Stamp { to, ..stamp() }, body: Body::Registration(message) }
    }

    fn init_request(request: InitRequest) -> Frame {
        of_host(1, Body::Init(InitMessage::Request { number: 8, request }))
    }

    fn init_answer(answer: InitAnswer) -> Frame {
        of_host(1, Body::Init(InitMessage::Answer { number: 8, answer }))
    }

    fn disowning(term: u64) -> Frame {
        let evidence = ForkEvidence::Term { term, point: HistoryPoint { committed: 12, members: 5 } };
        of_replica(Body::Registration(Registration::NotAMember(evidence)))
    }

    /// In the order of `frames-5` and `frames-6`.
    fn frames() -> Vec<Frame> {
        let mut message = Box::new(Message::default());
        message.to = 2;
        message.term = 7;
        let address = "10.0.0.4:7001".to_owned();
        let set_address = Request {
            is_forced: true,
            address: Some(address.clone()),
            ..Request::new(Operation::SetAddress, 4)
        };
        let report = HostReport { availability: Availability::Drained, leaders: 2, share: 280 };
        let announcement = Announcement { history: Some(HistoryId(6)), restored_index: Some(7) };
        let whereabouts =
            Whereabouts { leader: Some(2), voters: vec![1, 2, 3], learners: vec![4], is_protected: true };
        vec![
            of_replica(Body::Raft(*message.clone())),
            of_replica(Body::Command(b"add".to_vec())),
            of_replica(Body::Rejected { session: 1 << 90, number: 2, refusal: None }),
            of_replica(Body::Rejected { session: 1 << 90, number: 2, refusal: Some("too long".to_owned()) }),
            of_replica(Body::AdminRequest { number: 3, request: Request::new(Operation::Promote, 4) }),
            of_replica(Body::AdminReply { number: 3, reply: Reply::Retry("not yet".to_owned()) }),
            of_replica(Body::Snapshot { length: 5, message }),
            of_replica(Body::AdminRequest { number: 4, request: set_address }),
            of_replica(Body::Load(Load { lag: Duration::from_secs(1), cost: Duration::from_millis(2) })),
            of_replica(Body::Digest { index: 10, digest: 11 }),
            of_replica(Body::AdminRequest { number: 5, request: Request::new(Operation::PreferLeader, 4) }),
            of_host(0, Body::HostReport(report)),
            of_host(0, Body::AddressLookup(AddressLookup::Question { member: 4 })),
            of_host(0, Body::AddressLookup(AddressLookup::Answer { member: 4, address })),
            of_replica(Body::Outvoted { index: 10 }),
            registration(Addressee::Unspecified, Registration::AskMembership),
            registration(Addressee::Restored, Registration::Announce(announcement)),
            registration(Addressee::Nobody, Registration::NotAMember(ForkEvidence::None)),
            registration(Addressee::Nobody, Registration::OtherHistory),
            of_host(1, Body::GroupLookup(GroupLookup::Question { number: 8 })),
            of_host(1, Body::GroupLookup(GroupLookup::Answer { number: 8, whereabouts })),
            of_host(0, Body::ShortOfSpace),
            init_request(InitRequest::Inspect),
            init_request(InitRequest::Reserve { key: 5 }),
            init_answer(InitAnswer::Absent),
            init_answer(InitAnswer::Empty),
            init_answer(InitAnswer::Busy),
            init_answer(InitAnswer::Reserved(ReplicaId::from_hash(22))),
            init_answer(InitAnswer::Founded),
            init_answer(InitAnswer::Failed("full".to_owned())),
            init_answer(InitAnswer::Remembered),
            of_replica(Body::Trimmed { index: 10 }),
            init_request(InitRequest::Found { voters: vec![1, 2, 3], scope: InitScope::Majority }),
            init_answer(InitAnswer::Exists(KnownGroup { cluster_id: ClusterId::new(9), is_tentative: true })),
            disowning(0),
            disowning((2 << 32) + 7),
        ]
    }

    /// `frames-6` has only the kinds of frames that differ from those in `frames-5`.
    #[tokio::test]
    async fn frames_match_the_golden_files() {
        const REPLACED_FRAMES: [usize; 3] = [24, 28, 34];
        let golden = [golden::read("frames-5"), golden::read("frames-6")].concat();
        let mut from = &golden[..];
        let mut expected = frames().into_iter();
        for position in 0..expected.len() + REPLACED_FRAMES.len() {
            let mut body = Vec::new();
            read_frame(&mut from, MAX_FRAME, &mut body, PATIENCE).await.unwrap();
            if REPLACED_FRAMES.contains(&position) {
                assert!(Frame::decode(&body).is_err(), "{position}");
                continue;
            }
            let frame = expected.next().unwrap();
            let mut encoded = Vec::new();
            frame.encode(&mut encoded).unwrap();
            assert_eq!(encoded[4..], body, "{frame:?}");
            assert_eq!(Frame::decode(&body).unwrap(), frame);
            assert!((0..9).all(|length| Frame::decode(&body[..length]).is_err()));
        }
        assert!(from.is_empty());
    }

    #[test]
    fn merged_heartbeats_match_the_golden_file() {
        use crate::wire::heartbeat::HeartbeatKind::*;

        let frame = |heartbeats| of_host(0, Body::Heartbeats { number: 3, heartbeats });
        let heartbeat = |kind| Heartbeat { group: 1, stamp: stamp(), kind, term: 7, commit: 12 };
        let merged = frame([Request, Response, Quiesce, Quiesced, Wake].map(heartbeat).to_vec());
        let mut bytes = Vec::new();
        merged.encode(&mut bytes).unwrap();
        let golden = golden::check("heartbeats-3", &bytes);
        assert_eq!(Frame::decode(&golden[4..]).unwrap(), merged);
        assert!((4..golden.len()).all(|length| Frame::decode(&golden[4..length]).is_err()));
        bytes.clear();
        frame(vec![heartbeat(Wake); MAX_HEARTBEATS + 1]).encode(&mut bytes).unwrap();
        assert!(Frame::decode(&bytes[4..]).is_err());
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
        assert!(Frame::decode(&[99; 30]).is_err());
        assert!(length_prefix(MAX_FRAME as usize + 1).is_err());
    }
}
