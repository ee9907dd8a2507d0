//! The encoding of a State record, which holds a group's complete state.
//!
//! ```text
//! 0          1                 9                   17
//! | version  | first index u64 | term before it u64 | fields (to the end; see `state`)
//! | = 1 u8   |
//! ```

use crate::groups::types::error::ContentProblem;
use crate::groups::types::primitives::{Cursor, Put};
use crate::groups::types::state::{Root, Start, State};

const VERSION: u8 = 1;

/// Encodes a State.
pub(in crate::groups) fn encode_root(root: &Root) -> Vec<u8> {
    [&encode_header(root), root.state.as_bytes()].concat()
}

const HEADER: usize = 17;

/// The length of [`encode_root`]'s result.
#[inline]
pub(in crate::groups) fn encoded_len(root: &Root) -> usize {
    HEADER + root.state.as_bytes().len()
}

/// The part of a State's encoding that precedes the fields.
pub(in crate::groups) fn encode_header(root: &Root) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEADER);
    out.put(&[VERSION]);
    out.put_u64(root.start.first);
    out.put_u64(root.start.term_before);
    out
}

pub(in crate::groups) fn decode_root(bytes: &[u8]) -> Result<Root, ContentProblem> {
    let mut cursor = Cursor::new(bytes);
    let version = cursor.u8()?;
    if version != VERSION {
        return Err(ContentProblem::UnknownVersion(u32::from(version)));
    }
    let start = Start { first: cursor.u64()?, term_before: cursor.u64()? };
    if start.first == 0 && start.term_before != 0 {
        return Err(ContentProblem::Field("term"));
    }
    Ok(Root { start, state: State::decode(cursor.rest())? })
}

impl State {
    /// The state in the payload of a State record, if it is valid.
    #[doc(hidden)]
    #[must_use]
    pub fn of_record(payload: &[u8]) -> Option<State> {
        decode_root(payload).ok().map(|root| root.state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::types::field::Field;
    use crate::groups::types::position::Position;

    fn sample() -> Root {
        let at = Position { index: 300, term: 7 };
        Root {
            start: Start { first: 71, term_before: 5 },
            state: State::new().with(Field::ALL[0], at, b"vote").with(
                Field::ALL[4],
                Position::default(),
                b"",
            ),
        }
    }

    /// The bytes of `sample`, as version 1 has always written them.
    #[rustfmt::skip]
    const GOLDEN: &[u8] = &[
        1,                              // version
        71, 0, 0, 0, 0, 0, 0, 0,        // first index
        5, 0, 0, 0, 0, 0, 0, 0,         // term before it
        0, 0xac, 2, 7, 4, b'v', b'o', b't', b'e', // field 0: index, term, length, bytes
        4, 0, 0, 0,                     // field 4
    ];

    #[test]
    fn the_bytes_of_a_state_never_change() {
        assert_eq!(encode_root(&sample()), GOLDEN);
        assert_eq!(decode_root(GOLDEN).unwrap(), sample());
    }

    #[test]
    fn truncated_or_inconsistent_state_is_rejected() {
        for cut in 0..17 {
            decode_root(&GOLDEN[..cut]).unwrap_err();
        }
        decode_root(&GOLDEN[..20]).unwrap_err();
        let mut twice = GOLDEN.to_vec();
        twice.extend_from_slice(&[4, 0, 0, 0]);
        decode_root(&twice).unwrap_err();
        let mut newer = GOLDEN.to_vec();
        newer[0] = 9;
        assert_eq!(decode_root(&newer), Err(ContentProblem::UnknownVersion(9)));
        let mut at_zero = GOLDEN.to_vec();
        at_zero[1] = 0;
        assert_eq!(decode_root(&at_zero), Err(ContentProblem::Field("term")));
    }
}
