//! Strictly decodes the values under a group's keys. A value in another format can easily decode to
//! nonsense, and a wrong vote or term breaks Raft's safety.

use protobuf::wire_format::WireType;
use protobuf::{CodedInputStream, Message, ProtobufError};
use raft::eraftpb::{ConfState, HardState, Snapshot, SnapshotMetadata};

use super::args::{HardStateFormat, TruncatedStateFormat};
use crate::new_log::write_and_verify_groups::Boundary;

/// Why a value is not of the expected format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Invalid {
    /// The text of protobuf's error, which can be neither cloned nor compared.
    #[error("{0}")]
    Protobuf(String),
    #[error("a {message} has no field {number}")]
    NoSuchField { message: &'static str, number: u32 },
    #[error("it has a field {0}, or a value of it, that eraftpb does not have")]
    UnknownField(u32),
    #[error("field {0} is neither a number nor bytes")]
    WireType(u32),
    #[error("field {0} occurs twice")]
    Repeated(u32),
    #[error("it is not encoded like an eraftpb.HardState")]
    NotCanonical,
    #[error("index {index} with term {term}: either both or none must be 0")]
    HalfZero { index: u64, term: u64 },
    #[error("a snapshot needs an index and a term")]
    SnapshotWithoutPosition,
}

impl From<ProtobufError> for Invalid {
    fn from(error: ProtobufError) -> Invalid {
        Invalid::Protobuf(error.to_string())
    }
}

/// A HardState, and the last index stored with it, if any.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Stored {
    pub(super) hard: HardState,
    pub(super) last_index: Option<u64>,
}

pub(super) fn hard_state(format: HardStateFormat, bytes: &[u8]) -> Result<Stored, Invalid> {
    match format {
        HardStateFormat::Eraftpb => Ok(Stored { hard: eraftpb_hard_state(bytes)?, last_index: None }),
        HardStateFormat::RaftLocalState => {
            let fields = fields(bytes)?;
            let mut stored = Stored { hard: HardState::default(), last_index: Some(0) };
            for field in &fields {
                match field {
                    (1, Value::Bytes(hard)) => stored.hard = eraftpb_hard_state(hard)?,
                    (2, Value::Number(index)) => stored.last_index = Some(*index),
                    (number, _) => {
                        return Err(Invalid::NoSuchField { message: "RaftLocalState", number: *number });
                    }
                }
            }
            Ok(stored)
        }
    }
}

/// Decodes the position before the first entry, and the members stored with it, if any.
pub(super) fn truncated_state(
    format: TruncatedStateFormat,
    bytes: &[u8],
) -> Result<(Boundary, Option<ConfState>), Invalid> {
    let (boundary, members) = match format {
        TruncatedStateFormat::SnapshotMetadata => {
            let mut meta: SnapshotMetadata = message(bytes)?;
            let members = meta.conf_state.take();
            if let Some(members) = &members {
                known(members)?;
            }
            (Boundary { index: meta.index, term: meta.term }, members)
        }
        TruncatedStateFormat::RaftTruncatedState => {
            let mut boundary = Boundary::default();
            for field in &fields(bytes)? {
                match field {
                    (1, Value::Number(index)) => boundary.index = *index,
                    (2, Value::Number(term)) => boundary.term = *term,
                    (number, _) => {
                        return Err(Invalid::NoSuchField { message: "RaftTruncatedState", number: *number });
                    }
                }
            }
            (boundary, None)
        }
    };
    if (boundary.index == 0) != (boundary.term == 0) {
        return Err(Invalid::HalfZero { index: boundary.index, term: boundary.term });
    }
    Ok((boundary, members.filter(|m| *m != ConfState::default())))
}

/// Decodes a snapshot. `None` for the empty one that some applications store before their first.
pub(super) fn snapshot(bytes: &[u8]) -> Result<Option<Snapshot>, Invalid> {
    let snapshot: Snapshot = message(bytes)?;
    let metadata = snapshot.get_metadata();
    known(metadata)?;
    known(metadata.get_conf_state())?;
    match (metadata.index, metadata.term) {
        (0, 0) if snapshot.data.is_empty() => Ok(None),
        (0, _) | (_, 0) => Err(Invalid::SnapshotWithoutPosition),
        _ => Ok(Some(snapshot)),
    }
}

pub(super) fn conf_state(bytes: &[u8]) -> Result<ConfState, Invalid> {
    message(bytes)
}

/// A HardState has only one canonical encoding, so a value that does not round-trip must be another
/// type of message.
fn eraftpb_hard_state(bytes: &[u8]) -> Result<HardState, Invalid> {
    let hard: HardState = message(bytes)?;
    let again = hard.write_to_bytes()?;
    if again == bytes { Ok(hard) } else { Err(Invalid::NotCanonical) }
}

fn message<M: Message>(bytes: &[u8]) -> Result<M, Invalid> {
    let message = M::parse_from_bytes(bytes)?;
    known(&message)?;
    Ok(message)
}

/// Rejects unknown fields, which would be lost and which indicate another format.
pub(super) fn known(message: &impl Message) -> Result<(), Invalid> {
    let unknown = message.get_unknown_fields().fields.as_ref();
    match unknown.and_then(|fields| fields.keys().min()) {
        Some(number) => Err(Invalid::UnknownField(*number)),
        None => Ok(()),
    }
}

enum Value {
    Number(u64),
    Bytes(Vec<u8>),
}

/// The fields of a message, each at most once.
fn fields(bytes: &[u8]) -> Result<Vec<(u32, Value)>, Invalid> {
    let mut stream = CodedInputStream::from_bytes(bytes);
    let mut all: Vec<(u32, Value)> = Vec::new();
    while !stream.eof()? {
        let (number, kind) = stream.read_tag_unpack()?;
        let value = match kind {
            WireType::WireTypeVarint => stream.read_uint64().map(Value::Number),
            WireType::WireTypeLengthDelimited => stream.read_bytes().map(Value::Bytes),
            _ => return Err(Invalid::WireType(number)),
        };
        if all.iter().any(|(seen, _)| *seen == number) {
            return Err(Invalid::Repeated(number));
        }
        all.push((number, value?));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn hard(term: u64, vote: u64, commit: u64) -> HardState {
        let mut hs = HardState::default();
        hs.term = term;
        hs.vote = vote;
        hs.commit = commit;
        hs
    }

    /// A RaftLocalState, assembled by hand.
    fn local(hs: &HardState, last: u8) -> Vec<u8> {
        let inner = hs.write_to_bytes().unwrap();
        let mut bytes = vec![0x0a, u8::try_from(inner.len()).unwrap()];
        bytes.extend(inner);
        bytes.extend([0x10, last]);
        bytes
    }

    proptest! {
        #[test]
        fn a_hard_state_round_trips(term: u64, vote: u64, commit: u64) {
            let hs = hard(term, vote, commit);
            let stored = hard_state(HardStateFormat::Eraftpb, &hs.write_to_bytes().unwrap()).unwrap();
            prop_assert_eq!(stored, Stored { hard: hs.clone(), last_index: None });
            let stored = hard_state(HardStateFormat::RaftLocalState, &local(&hs, 100)).unwrap();
            prop_assert_eq!(stored, Stored { hard: hs, last_index: Some(100) });
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            for format in [HardStateFormat::Eraftpb, HardStateFormat::RaftLocalState] {
                drop(hard_state(format, &bytes));
            }
            for format in [TruncatedStateFormat::SnapshotMetadata, TruncatedStateFormat::RaftTruncatedState] {
                drop(truncated_state(format, &bytes));
            }
            drop(conf_state(&bytes));
        }
    }

    #[test]
    fn other_formats_are_refused() {
        let hs = hard(5, 1, 12).write_to_bytes().unwrap();
        let local = local(&hard(5, 1, 12), 12);
        let members = ConfState::from((vec![1, 2, 3], vec![])).write_to_bytes().unwrap();
        hard_state(HardStateFormat::Eraftpb, &local).unwrap_err();
        hard_state(HardStateFormat::Eraftpb, &members).unwrap_err();
        hard_state(HardStateFormat::RaftLocalState, &hs).unwrap_err();
        hard_state(HardStateFormat::RaftLocalState, &members).unwrap_err();
        // An unknown field.
        hard_state(HardStateFormat::Eraftpb, &[&hs[..], &[0x20, 7]].concat()).unwrap_err();
        hard_state(HardStateFormat::Eraftpb, &hs[..hs.len() - 1]).unwrap_err();
        truncated_state(TruncatedStateFormat::RaftTruncatedState, &hs).unwrap_err();
        truncated_state(TruncatedStateFormat::SnapshotMetadata, &hs).unwrap_err();
    }

    #[test]
    fn a_boundary_has_index_and_term() {
        let mut meta = SnapshotMetadata::default();
        meta.index = 9;
        meta.term = 4;
        let bytes = meta.write_to_bytes().unwrap();
        let at = Boundary { index: 9, term: 4 };
        let format = TruncatedStateFormat::SnapshotMetadata;
        assert_eq!(truncated_state(format, &bytes), Ok((at, None)));
        let members = ConfState::from((vec![1, 2], vec![3]));
        meta.set_conf_state(members.clone());
        assert_eq!(truncated_state(format, &meta.write_to_bytes().unwrap()), Ok((at, Some(members))));
        let format = TruncatedStateFormat::RaftTruncatedState;
        assert_eq!(truncated_state(format, &[0x08, 9, 0x10, 4]), Ok((at, None)));
        assert_eq!(truncated_state(format, &[]), Ok((Boundary::default(), None)));
        assert_eq!(truncated_state(format, &[0x08, 9]), Err(Invalid::HalfZero { index: 9, term: 0 }));
        assert_eq!(truncated_state(format, &[0x08, 9, 0x08, 9]), Err(Invalid::Repeated(1)));
    }
}
