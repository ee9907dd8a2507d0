//! What clients did to one key, and what they were told.

use std::time::Duration;

/// A value: the numbers of the writes that it consists of. A put replaces them, an append adds one. Empty without a value.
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
        /// What the client was told.
        done: Option<bool>,
    },
}

/// An operation, from the client's side. A read without an answer says nothing, and is not recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Operation {
    pub(crate) client: usize,
    pub(crate) node: u64,
    pub(crate) action: Action,
    /// Since the round began, like the end.
    pub(crate) begun: Duration,
    /// `None` without an answer: it may take effect at any time since, or never.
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

/// The bytes of a value. Pieces differ in length, so that entries do.
pub(crate) fn encode(value: &[u32]) -> Vec<u8> {
    value.iter().flat_map(|n| piece(*n)).collect()
}

/// What a write of this number puts or appends.
pub(crate) fn piece(n: u32) -> Vec<u8> {
    let filler = n.wrapping_mul(2_654_435_761) >> 23;
    let mut piece = format!("{n}:").into_bytes();
    piece.resize(piece.len() + filler as usize, b'.');
    piece.push(b',');
    piece
}

/// The reverse of [`encode`]; `None` for bytes that nobody wrote.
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
