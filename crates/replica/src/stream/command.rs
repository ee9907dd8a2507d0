//! The commands of a stream, their answers and their encodings, which
//! `docs/internals/format-replica.md` specifies.

use std::ops::Range;

use crate::application::data::Data;
use crate::wire::cursor::{Cursor, put_u32, put_u64};
use crate::wire::envelope::EnvelopeError;

/// The first byte of a stream's commands and snapshots. No text begins with it.
pub(super) const STREAM_MARKER: u8 = 0xf5;
pub(super) const STREAM_VERSION: u8 = 1;

type DecodeFailure = Box<dyn std::error::Error + Send + Sync>;

/// Identifies a batch of messages, so that sending it again does not append it again. See
/// [`Stream::append_once`](crate::Stream::append_once).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchId {
    /// An id from [`Stream::register_producer`](crate::Stream::register_producer).
    pub producer: u64,
    /// The number of batches that this producer has appended before.
    pub sequence: u64,
}

/// The end of the stream before a command, and the command's time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BatchStamp {
    pub(crate) offset: u64,
    /// The size of all earlier messages, with four bytes for each length.
    pub(crate) bytes: u64,
    /// Milliseconds since 1970. It never decreases along the log.
    pub(crate) time: u64,
}

/// A new start of the stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cut {
    pub(crate) offset: u64,
    /// The entries up to this index have no message at or above `offset`.
    pub(crate) index: u64,
    /// The size of the messages in those entries.
    pub(crate) bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamAction {
    Append {
        id: Option<BatchId>,
        count: u32,
    },
    /// `capacity` is that of the table, so that members with different limits evict alike.
    Register {
        producer: u64,
        capacity: u32,
    },
    Trim(Cut),
}

/// A command of a stream, without its messages.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamCommand {
    /// `None` until a leader appends the command.
    pub(crate) stamp: Option<BatchStamp>,
    pub(crate) action: StreamAction,
    /// The size of the messages, which end the encoding.
    pub(crate) length: u64,
}

/// The result of a [`StreamCommand`].
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamAnswer {
    /// The offsets of the batch, which may have been appended earlier, or else of the stream.
    Offsets(Range<u64>),
    /// The batch was appended earlier, and the table no longer has its offsets.
    AppendedEarlier,
    /// The producer must first send the batch with this sequence number.
    Expects(u64),
    /// The producer has been evicted, or was never registered.
    UnknownProducer,
}

/// Takes the marker and the version.
pub(super) fn check_version(from: &mut Cursor<'_>) -> Result<(), EnvelopeError> {
    match from.array() {
        Some([STREAM_MARKER, STREAM_VERSION]) => Ok(()),
        Some([STREAM_MARKER, newer]) if newer > STREAM_VERSION => Err(EnvelopeError::Newer(newer)),
        _ => Err(EnvelopeError::Malformed),
    }
}

impl BatchStamp {
    pub(super) fn encode(self, to: &mut Vec<u8>) {
        [self.offset, self.bytes, self.time].into_iter().for_each(|number| put_u64(to, number));
    }

    pub(super) fn decode(from: &mut Cursor<'_>) -> Option<BatchStamp> {
        Some(BatchStamp { offset: from.u64()?, bytes: from.u64()?, time: from.u64()? })
    }
}

impl Cut {
    pub(super) fn encode(self, to: &mut Vec<u8>) {
        [self.offset, self.index, self.bytes].into_iter().for_each(|number| put_u64(to, number));
    }

    pub(super) fn decode(from: &mut Cursor<'_>) -> Option<Cut> {
        Some(Cut { offset: from.u64()?, index: from.u64()?, bytes: from.u64()? })
    }
}

impl StreamCommand {
    pub(crate) fn new(action: StreamAction) -> StreamCommand {
        StreamCommand { stamp: None, action, length: 0 }
    }

    /// Encodes a batch. The result exceeds the limit of a command if a length or the count does
    /// not fit.
    #[must_use]
    pub fn encode_batch(id: Option<BatchId>, messages: &[impl AsRef<[u8]>]) -> Vec<u8> {
        let short = |length: usize| u32::try_from(length).unwrap_or(u32::MAX);
        let mut to = StreamCommand::new(StreamAction::Append { id, count: short(messages.len()) }).head();
        to.reserve_exact(messages.iter().map(|message| 4 + message.as_ref().len()).sum());
        for message in messages {
            put_u32(&mut to, short(message.as_ref().len()));
            to.extend_from_slice(message.as_ref());
        }
        to
    }

    /// The encoding up to the messages. Its length does not depend on the stamp.
    pub(crate) fn head(&self) -> Vec<u8> {
        let mut to = vec![STREAM_MARKER, STREAM_VERSION, u8::from(self.stamp.is_some())];
        self.stamp.unwrap_or_default().encode(&mut to);
        match self.action {
            StreamAction::Append { id: None, count } => {
                to.push(1);
                put_u32(&mut to, count);
            }
            StreamAction::Append { id: Some(BatchId { producer, sequence }), count } => {
                to.push(2);
                put_u64(&mut to, producer);
                put_u64(&mut to, sequence);
                put_u32(&mut to, count);
            }
            StreamAction::Register { producer, capacity } => {
                to.push(3);
                put_u64(&mut to, producer);
                put_u32(&mut to, capacity);
            }
            StreamAction::Trim(cut) => {
                to.push(4);
                cut.encode(&mut to);
            }
        }
        to
    }

    /// Decodes the head. [`StreamCommand::messages`] checks the rest.
    pub(crate) fn parse(bytes: &[u8]) -> Result<StreamCommand, EnvelopeError> {
        let mut from = Cursor::new(bytes);
        check_version(&mut from)?;
        Self::parse_body(&mut from).ok_or(EnvelopeError::Malformed)
    }

    fn parse_body(from: &mut Cursor<'_>) -> Option<StreamCommand> {
        let is_stamped = from.bool()?;
        let stamp = is_stamped.then_some(BatchStamp::decode(from)?);
        let action = match from.u8()? {
            1 => StreamAction::Append { id: None, count: from.u32()? },
            2 => {
                let id = Some(BatchId { producer: from.u64()?, sequence: from.u64()? });
                StreamAction::Append { id, count: from.u32()? }
            }
            3 => StreamAction::Register { producer: from.u64()?, capacity: from.u32()? },
            4 => StreamAction::Trim(Cut::decode(from)?),
            _ => return None,
        };
        Some(StreamCommand { stamp, action, length: from.rest().len() as u64 })
    }

    /// Whether the command may move the start of the stream.
    #[cfg(feature = "test-hooks")]
    #[must_use]
    pub fn is_trim(&self) -> bool {
        matches!(self.action, StreamAction::Trim(_))
    }

    pub(crate) fn count(&self) -> u64 {
        match self.action {
            StreamAction::Append { count, .. } => count.into(),
            StreamAction::Register { .. } | StreamAction::Trim(_) => 0,
        }
    }

    /// The messages at the end of `bytes`, which end with this command's encoding. `None` if they
    /// are malformed.
    #[must_use]
    pub fn messages<'a>(&self, bytes: &'a [u8]) -> Option<Vec<&'a [u8]>> {
        let start = bytes.len().checked_sub(usize::try_from(self.length).ok()?)?;
        let mut from = Cursor::new(bytes.get(start..)?);
        let next = |_| from.u32().and_then(|length| from.bytes(length.into()));
        let messages = (0..self.count()).map(next).collect::<Option<_>>()?;
        from.is_empty().then_some(messages)
    }
}

impl Data for StreamCommand {
    fn encode(&self) -> Result<Vec<u8>, DecodeFailure> {
        Err("the commands of a stream are proposed through `Replica::stream`".into())
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeFailure> {
        Ok(StreamCommand::parse(bytes).map_err(|e| format!("as the command of a stream it {e}"))?)
    }
}

impl Data for StreamAnswer {
    fn encode(&self) -> Result<Vec<u8>, DecodeFailure> {
        let (kind, numbers) = match self {
            StreamAnswer::Offsets(offsets) => (1, [offsets.start, offsets.end]),
            StreamAnswer::AppendedEarlier => (2, [0, 0]),
            StreamAnswer::Expects(sequence) => (3, [*sequence, 0]),
            StreamAnswer::UnknownProducer => (4, [0, 0]),
        };
        Ok([kind].into_iter().chain(numbers.into_iter().flat_map(u64::to_le_bytes)).collect())
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeFailure> {
        let mut from = Cursor::new(bytes);
        Ok(match (from.u8(), from.u64(), from.u64()) {
            (Some(1), Some(start), Some(end)) => StreamAnswer::Offsets(start..end),
            (Some(2), ..) => StreamAnswer::AppendedEarlier,
            (Some(3), Some(sequence), _) => StreamAnswer::Expects(sequence),
            (Some(4), ..) => StreamAnswer::UnknownProducer,
            _ => return Err("not the answer of a stream".into()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::golden;

    #[test]
    fn commands_match_the_golden_files() {
        let stamp = Some(BatchStamp { offset: 7, bytes: 90, time: 1_700_000_000_000 });
        let id = Some(BatchId { producer: 44, sequence: 2 });
        for (name, action) in [
            ("stream-1-append", StreamAction::Append { id: None, count: 0 }),
            ("stream-1-append-once", StreamAction::Append { id, count: 0 }),
            ("stream-1-register", StreamAction::Register { producer: 44, capacity: 1024 }),
            ("stream-1-trim", StreamAction::Trim(Cut { offset: 3, index: 5, bytes: 20 })),
        ] {
            let command = StreamCommand { stamp, action, length: 0 };
            let bytes = golden::check(name, &command.head());
            assert_eq!(StreamCommand::parse(&bytes), Ok(command));
            assert!((0..bytes.len()).all(|length| StreamCommand::parse(&bytes[..length]).is_err()));
        }
        assert_eq!(StreamCommand::parse(&[STREAM_MARKER, 2]), Err(EnvelopeError::Newer(2)));
    }

    #[test]
    fn a_batch_has_exactly_its_messages() {
        let messages: [&[u8]; 3] = [b"one", b"", b"three"];
        let bytes = golden::check("stream-1-batch", &StreamCommand::encode_batch(None, &messages));
        assert_eq!(StreamCommand::parse(&bytes).unwrap().messages(&bytes).unwrap(), messages);
        for wrong in [&bytes[..bytes.len() - 1], &[&bytes[..], &[0]].concat()] {
            assert_eq!(StreamCommand::parse(wrong).unwrap().messages(wrong), None);
        }
    }
}
