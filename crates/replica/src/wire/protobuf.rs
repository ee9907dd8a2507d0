//! The protobuf encoding of Raft messages, as `eraftpb.proto` defines it.
//!
//! The generated parsers do not limit repeated fields, so a small message can make them allocate
//! much memory. This parser limits those fields, follows the fixed nesting of the schema, and
//! rejects protobuf's deprecated "group" wire type. It also makes the wire format independent of
//! the codec that the raft crate was built with.

// Byte and repeated fields have different types under the raft crate's two protobuf libraries.
#![allow(clippy::useless_conversion)]

use seawall::raft::raft::eraftpb::{
    ConfChangeType, ConfState, Entry, EntryType, Message, MessageType, Snapshot,
};

use crate::wire::cursor::Cursor;

/// The maximum number of entries in a message. An append has at most 1 MiB of entries, and an entry
/// takes at least four bytes. Without this limit, two bytes on the wire would allocate a whole
/// `Entry`.
const MAX_ENTRIES: usize = 1 << 18;

/// The maximum number of member ids in one list of a configuration.
const MAX_MEMBERS: usize = 1 << 16;

/// The Raft message types, indexed by their numbers in `eraftpb.proto`.
const MESSAGE_TYPES: [MessageType; 19] = [
    MessageType::MsgHup,
    MessageType::MsgBeat,
    MessageType::MsgPropose,
    MessageType::MsgAppend,
    MessageType::MsgAppendResponse,
    MessageType::MsgRequestVote,
    MessageType::MsgRequestVoteResponse,
    MessageType::MsgSnapshot,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgUnreachable,
    MessageType::MsgSnapStatus,
    MessageType::MsgCheckQuorum,
    MessageType::MsgTransferLeader,
    MessageType::MsgTimeoutNow,
    MessageType::MsgReadIndex,
    MessageType::MsgReadIndexResp,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
];
const ENTRY_TYPES: [EntryType; 3] =
    [EntryType::EntryNormal, EntryType::EntryConfChange, EntryType::EntryConfChangeV2];

fn put_varint(to: &mut Vec<u8>, mut value: u64) {
    loop {
        let [low, ..] = value.to_le_bytes();
        value >>= 7;
        if value == 0 {
            return to.push(low);
        }
        to.push(low | 0x80);
    }
}

/// Appends numeric fields, omitting those with the default value.
fn put_numbers<const N: usize>(to: &mut Vec<u8>, fields: [(u64, u64); N]) {
    for (field, value) in fields.into_iter().filter(|(_, value)| *value != 0) {
        put_varint(to, field << 3);
        put_varint(to, value);
    }
}

/// Appends a length-delimited field, even if it is empty.
fn put_delimited(to: &mut Vec<u8>, field: u64, bytes: &[u8]) {
    put_varint(to, field << 3 | 2);
    put_varint(to, bytes.len() as u64);
    to.extend_from_slice(bytes);
}

fn put_bytes(to: &mut Vec<u8>, field: u64, bytes: &[u8]) {
    if !bytes.is_empty() {
        put_delimited(to, field, bytes);
    }
}

/// The bytes that `put_numbers` appends for this value, in a field below 16.
fn number_length(value: u64) -> u64 {
    match value.checked_ilog2() {
        Some(highest_bit) => 2 + u64::from(highest_bit / 7),
        None => 0,
    }
}

/// Appends an entry of a message. Its length is computed first, so that its data is copied once.
fn put_entry(to: &mut Vec<u8>, entry: &Entry) {
    let kind = entry.get_entry_type() as u64;
    let sync_log = u64::from(entry.sync_log);
    let data = entry.data.len() as u64;
    let context = entry.context.len() as u64;
    let numbers = [kind, entry.term, entry.index, data, context, sync_log];
    let length = numbers.into_iter().map(number_length).sum::<u64>() + data + context;
    put_varint(to, 7 << 3 | 2);
    put_varint(to, length);
    let start = to.len();
    put_numbers(to, [(1, kind), (2, entry.term), (3, entry.index)]);
    put_bytes(to, 4, &entry.data);
    put_bytes(to, 6, &entry.context);
    put_numbers(to, [(5, sync_log)]);
    debug_assert_eq!((to.len() - start) as u64, length);
}

pub(crate) fn encode(m: &Message, to: &mut Vec<u8>) {
    let kind = m.get_msg_type() as u64;
    put_numbers(to, [(1, kind), (2, m.to), (3, m.from), (4, m.term), (5, m.log_term), (6, m.index)]);
    for entry in m.entries.iter() {
        put_entry(to, entry);
    }
    put_numbers(to, [(8, m.commit), (15, m.commit_term)]);
    if m.has_snapshot() {
        put_delimited(to, 9, &encode_snapshot(m.get_snapshot()));
    }
    put_numbers(to, [(13, m.request_snapshot), (10, m.reject.into()), (11, m.reject_hint)]);
    put_bytes(to, 12, &m.context);
    put_numbers(to, [(14, m.deprecated_priority), (16, m.priority.cast_unsigned())]);
}

/// A `ConfChangeV2` with this context, which adds a member that is a voter already.
pub(crate) fn encode_registry_change(voter: u64, context: &[u8]) -> Vec<u8> {
    let mut single = Vec::new();
    put_numbers(&mut single, [(1, ConfChangeType::AddNode as u64), (2, voter)]);
    let mut to = Vec::new();
    put_delimited(&mut to, 2, &single);
    put_bytes(&mut to, 3, context);
    to
}

fn encode_snapshot(snapshot: &Snapshot) -> Vec<u8> {
    let mut to = Vec::new();
    let mut metadata = Vec::new();
    let mut members = Vec::new();
    put_bytes(&mut to, 1, &snapshot.data);
    if !snapshot.has_metadata() {
        return to;
    }
    let meta = snapshot.get_metadata();
    if meta.has_conf_state() {
        let conf = meta.get_conf_state();
        for (field, ids) in
            (1..).zip([&conf.voters, &conf.learners, &conf.voters_outgoing, &conf.learners_next])
        {
            for id in ids {
                put_varint(&mut members, field << 3);
                put_varint(&mut members, *id);
            }
        }
        put_numbers(&mut members, [(5, conf.auto_leave.into())]);
        put_delimited(&mut metadata, 1, &members);
    }
    put_numbers(&mut metadata, [(2, meta.index), (3, meta.term)]);
    put_delimited(&mut to, 2, &metadata);
    to
}

enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

use Value::{Bytes, Number};

fn varint(from: &mut Cursor<'_>) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = from.u8()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// Calls `visit` with the number and value of each field. Fixed-width fields, which the schema does
/// not have, are skipped like other unknown fields.
fn fields<'a>(bytes: &'a [u8], mut visit: impl FnMut(u64, Value<'a>) -> Option<()>) -> Option<()> {
    let from = &mut Cursor::new(bytes);
    while !from.is_empty() {
        let key = varint(from)?;
        match key & 7 {
            // The generated parser would truncate a key of more than 32 bits, and read it as
            // another field.
            _ if key > u32::MAX.into() => return None,
            0 => visit(key >> 3, Number(varint(from)?))?,
            2 => {
                let length = varint(from)?;
                visit(key >> 3, Bytes(from.bytes(length)?))?;
            }
            1 => from.bytes(8).map(drop)?,
            5 => from.bytes(4).map(drop)?,
            _ => return None,
        }
    }
    Some(())
}

pub(crate) fn decode(bytes: &[u8]) -> Option<Message> {
    let mut m = Message::default();
    fields(bytes, |field, value| {
        match (field, value) {
            (1, Number(n)) => m.set_msg_type(*MESSAGE_TYPES.get(usize::try_from(n).ok()?)?),
            (2, Number(n)) => m.to = n,
            (3, Number(n)) => m.from = n,
            (4, Number(n)) => m.term = n,
            (5, Number(n)) => m.log_term = n,
            (6, Number(n)) => m.index = n,
            (7, Bytes(_)) if m.entries.len() >= MAX_ENTRIES => return None,
            (7, Bytes(entry)) => m.entries.push(decode_entry(entry)?),
            (8, Number(n)) => m.commit = n,
            (9, Bytes(snapshot)) => m.set_snapshot(decode_snapshot(snapshot)?),
            (10, Number(n)) => m.reject = n != 0,
            (11, Number(n)) => m.reject_hint = n,
            (12, Bytes(context)) => m.context = context.to_vec().into(),
            (13, Number(n)) => m.request_snapshot = n,
            (14, Number(n)) => m.deprecated_priority = n,
            (15, Number(n)) => m.commit_term = n,
            (16, Number(n)) => m.priority = n.cast_signed(),
            _ => {}
        }
        Some(())
    })?;
    Some(m)
}

/// The parts of a `ConfChangeV2` that concern the registry.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ConfChange<'a> {
    pub(crate) voters: Vec<u64>,
    pub(crate) learners: Vec<u64>,
    pub(crate) removed: Vec<u64>,
    pub(crate) context: &'a [u8],
}

pub(crate) fn decode_conf_change(bytes: &[u8]) -> Option<ConfChange<'_>> {
    let mut change = ConfChange::default();
    fields(bytes, |field, value| {
        match (field, value) {
            (2, Bytes(single)) => {
                let mut kind = ConfChangeType::AddNode as u64;
                let mut member = 0;
                fields(single, |field, value| {
                    match (field, value) {
                        (1, Number(number)) => kind = number,
                        (2, Number(id)) => member = id,
                        _ => {}
                    }
                    Some(())
                })?;
                let member_if = |wanted: ConfChangeType| (kind == wanted as u64).then_some(member);
                change.voters.extend(member_if(ConfChangeType::AddNode));
                change.learners.extend(member_if(ConfChangeType::AddLearnerNode));
                change.removed.extend(member_if(ConfChangeType::RemoveNode));
            }
            (3, Bytes(context)) => change.context = context,
            _ => {}
        }
        Some(())
    })?;
    Some(change)
}

fn decode_entry(bytes: &[u8]) -> Option<Entry> {
    let mut entry = Entry::default();
    fields(bytes, |field, value| {
        match (field, value) {
            (1, Number(n)) => entry.set_entry_type(*ENTRY_TYPES.get(usize::try_from(n).ok()?)?),
            (2, Number(n)) => entry.term = n,
            (3, Number(n)) => entry.index = n,
            (4, Bytes(data)) => entry.data = data.to_vec().into(),
            (5, Number(n)) => entry.sync_log = n != 0,
            (6, Bytes(context)) => entry.context = context.to_vec().into(),
            _ => {}
        }
        Some(())
    })?;
    // The node decodes a membership change with the generated parser, so its bytes must not contain
    // protobuf groups either. The only nested message is field 2 of a `ConfChangeV2`.
    let is_v2 = entry.get_entry_type() == EntryType::EntryConfChangeV2;
    if entry.get_entry_type() != EntryType::EntryNormal {
        fields(&entry.data, |field, value| match (field, value) {
            (2, Bytes(single)) if is_v2 => fields(single, |_, _| Some(())),
            _ => Some(()),
        })?;
    }
    Some(entry)
}

fn decode_snapshot(bytes: &[u8]) -> Option<Snapshot> {
    let mut snapshot = Snapshot::default();
    fields(bytes, |field, value| {
        match (field, value) {
            (1, Bytes(data)) => snapshot.data = data.to_vec().into(),
            (2, Bytes(bytes)) => {
                let metadata = snapshot.mut_metadata();
                fields(bytes, |field, value| {
                    match (field, value) {
                        (1, Bytes(conf)) => metadata.set_conf_state(decode_conf_state(conf)?),
                        (2, Number(n)) => metadata.index = n,
                        (3, Number(n)) => metadata.term = n,
                        _ => {}
                    }
                    Some(())
                })?;
            }
            _ => {}
        }
        Some(())
    })?;
    Some(snapshot)
}

fn decode_conf_state(bytes: &[u8]) -> Option<ConfState> {
    let mut conf = ConfState::default();
    fields(bytes, |field, value| {
        let ids = match field {
            1 => &mut conf.voters,
            2 => &mut conf.learners,
            3 => &mut conf.voters_outgoing,
            4 => &mut conf.learners_next,
            5 => {
                conf.auto_leave = matches!(value, Number(1..));
                return Some(());
            }
            _ => return Some(()),
        };
        let mut push = |id| (ids.len() < MAX_MEMBERS).then(|| ids.push(id));
        match value {
            Number(id) => push(id),
            Bytes(packed) => {
                let packed = &mut Cursor::new(packed);
                while !packed.is_empty() {
                    push(varint(packed)?)?;
                }
                Some(())
            }
        }
    })?;
    Some(conf)
}

#[cfg(test)]
mod tests {
    use seawall::raft::protobuf::Message as _;

    use super::*;

    fn random_message(seed: u64) -> Message {
        let mut state = seed;
        let mut next = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            // Numbers of every length, and many zeros.
            state.checked_shr(u32::try_from((state >> 40) % 80).unwrap()).unwrap_or(0)
        };
        let bytes = |n: u64| vec![7; usize::try_from(n % 200).unwrap()];
        let mut m = Message::default();
        m.set_msg_type(MESSAGE_TYPES[usize::try_from(seed % 19).unwrap()]);
        m.to = next();
        m.from = next();
        m.term = next();
        m.log_term = next();
        m.index = next();
        m.commit = next();
        m.commit_term = next();
        m.request_snapshot = next();
        m.reject_hint = next();
        m.reject = next() % 2 == 1;
        m.deprecated_priority = next();
        m.priority = next().cast_signed();
        m.context = bytes(next()).into();
        for kind in ENTRY_TYPES.into_iter().take(usize::try_from(next() % 4).unwrap()) {
            let mut entry = Entry::default();
            entry.set_entry_type(kind);
            entry.term = next();
            entry.index = next();
            entry.sync_log = next() % 2 == 1;
            let data =
                if kind == EntryType::EntryNormal { bytes(next()) } else { vec![2 << 3 | 2, 2, 2 << 3, 4] };
            entry.data = data.into();
            entry.context = bytes(next()).into();
            m.entries.push(entry);
        }
        if next() % 2 == 1 {
            m.mut_snapshot().data = bytes(next()).into();
            let metadata = m.mut_snapshot().mut_metadata();
            metadata.index = next();
            metadata.term = next();
            let conf = metadata.mut_conf_state();
            conf.voters = vec![next(), next()];
            conf.learners = vec![next()];
            conf.voters_outgoing = vec![next()];
            conf.learners_next = vec![next()];
            conf.auto_leave = next() % 2 == 1;
        }
        m
    }

    #[test]
    fn the_encoding_is_that_of_the_generated_code() {
        for seed in 0..2000 {
            let message = random_message(seed);
            let mut ours = Vec::new();
            encode(&message, &mut ours);
            assert_eq!(Message::parse_from_bytes(&ours).unwrap(), message, "seed {seed}");
            assert_eq!(decode(&ours).as_ref(), Some(&message), "seed {seed}");
            assert_eq!(decode(&message.write_to_bytes().unwrap()), Some(message), "seed {seed}");
        }
    }

    #[test]
    fn nested_groups_and_floods_of_entries_are_rejected() {
        // Each pair of bytes opens a protobuf group in the unknown field 20.
        assert_eq!(decode(&[0xa3, 0x01].repeat(1 << 20)), None);
        assert_eq!(decode(&[7 << 3 | 2, 0].repeat(MAX_ENTRIES + 1)), None);
        assert_eq!(decode(&[0xff; 20]), None);
        for data in [vec![0xa3, 0x01], vec![2 << 3 | 2, 2, 0xa3, 0x01]] {
            let mut change = Entry::default();
            let mut message = Message::default();
            let mut bytes = Vec::new();
            change.set_entry_type(EntryType::EntryConfChangeV2);
            change.data = data.into();
            message.entries.push(change);
            encode(&message, &mut bytes);
            assert_eq!(decode(&bytes), None);
        }
    }
}
