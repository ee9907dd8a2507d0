//! The history of one key: the clients' operations and their results.

use std::time::Duration;

/// A value, as the ids of the writes that make it up. A put replaces the list and an append extends
/// it. An empty list means no value.
pub(crate) type Value = Vec<u32>;

/// An operation on one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Read {
        found: Value,
    },
    Put(u32),
    Append(u32),
    /// The value becomes `new` if it is `old`.
    Swap {
        old: Value,
        new: u32,
        /// Whether the swap succeeded, if the client got an answer.
        done: Option<bool>,
    },
}

/// An operation as the client saw it. An unanswered read carries no information and is not
/// recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Operation {
    pub(crate) client: usize,
    pub(crate) node: u64,
    pub(crate) action: Action,
    /// The start time. Both times are relative to the start of the round.
    pub(crate) begun: Duration,
    /// `None` if there was no answer. The operation may then take effect at any later time, or
    /// never.
    pub(crate) ended: Option<Duration>,
}

impl Action {
    /// The number that it writes.
    pub(crate) fn written(&self) -> Option<u32> {
        match self {
            Action::Read { .. } => None,
            Action::Put(n) | Action::Append(n) | Action::Swap { new: n, .. } => Some(*n),
        }
    }

    /// The value that it saw or expected.
    pub(crate) fn seen(&self) -> &[u32] {
        match self {
            Action::Read { found: seen } | Action::Swap { old: seen, .. } => seen,
            Action::Put(_) | Action::Append(_) => &[],
        }
    }

    /// Whether it is a swap that found another value.
    pub(crate) fn is_refused(&self) -> bool {
        matches!(self, Action::Swap { done: Some(false), .. })
    }
}

impl std::fmt::Display for Action {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Action::Read { found } => write!(f, "read {found:?}"),
            Action::Put(n) => write!(f, "put {n}"),
            Action::Append(n) => write!(f, "append {n}"),
            Action::Swap { old, new, done } => {
                let outcome = match done {
                    Some(true) => "done",
                    Some(false) => "refused",
                    None => "?",
                };
                write!(f, "swap {old:?} for {new}: {outcome}")
            }
        }
    }
}

/// Encodes a value. Pieces vary in length, so that log entries do too.
pub(crate) fn encode(value: &[u32]) -> Vec<u8> {
    value.iter().flat_map(|n| piece(*n)).collect()
}

/// The bytes that write `n` puts or appends.
pub(crate) fn piece(n: u32) -> Vec<u8> {
    let filler = n.wrapping_mul(2_654_435_761) >> 23;
    let mut piece = format!("{n}:").into_bytes();
    piece.resize(piece.len() + filler as usize, b'.');
    piece.push(b',');
    piece
}

/// The inverse of [`encode`]; `None` for bytes that no client wrote.
pub(crate) fn decode(bytes: &[u8]) -> Option<Value> {
    let text = std::str::from_utf8(bytes).ok()?;
    let pieces = text.split_terminator(',');
    let value: Value = pieces.map(|piece| piece.split(':').next()?.parse().ok()).collect::<Option<_>>()?;
    (encode(&value) == bytes).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_nobody_wrote_are_noticed() {
        let value = vec![7, 1_000_000, 8];
        let bytes = encode(&value);
        assert_eq!(decode(&bytes), Some(value));
        assert_eq!(decode(&[]), Some(Vec::new()));
        for wrong in [&bytes[1..], &bytes[..bytes.len() - 1], b"7", b"\xff"] {
            assert_eq!(decode(wrong), None);
        }
    }
}
