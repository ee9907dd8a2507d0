//! The messages by which a host learns the address of a caller that it does not list.

use super::cursor::{Cursor, put_text, put_u64};
use super::introduction::MAX_TEXT;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AddressLookup {
    Question { member: u64 },
    Answer { member: u64, address: String },
}

impl AddressLookup {
    pub(crate) fn encode(&self, to: &mut Vec<u8>) {
        match self {
            AddressLookup::Question { member } => {
                put_u64(to, *member);
                put_text(to, "");
            }
            AddressLookup::Answer { member, address } => {
                put_u64(to, *member);
                put_text(to, address);
            }
        }
    }

    pub(crate) fn decode(from: &mut Cursor<'_>) -> Option<AddressLookup> {
        let member = from.u64().filter(|member| *member != 0)?;
        let address = from.text().filter(|address| address.len() <= MAX_TEXT)?;
        Some(match address.is_empty() {
            true => AddressLookup::Question { member },
            false => AddressLookup::Answer { member, address },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lookup_needs_a_member_and_a_short_address() {
        let answer = |member, length| AddressLookup::Answer { member, address: "a".repeat(length) };
        for (lookup, is_valid) in [
            (AddressLookup::Question { member: 4 }, true),
            (answer(4, MAX_TEXT), true),
            (answer(4, MAX_TEXT + 1), false),
            (answer(0, 1), false),
        ] {
            let mut bytes = Vec::new();
            lookup.encode(&mut bytes);
            assert_eq!(AddressLookup::decode(&mut Cursor::new(&bytes)), is_valid.then_some(lookup));
        }
    }
}
