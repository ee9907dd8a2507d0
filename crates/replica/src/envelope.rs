//! What stands before a command in the log: who proposed it, and under which number.
//!
//! ```text
//!   0       1           17         25         33        41
//!   | 1: u8 | session   | opened   | number   | below   | the command
//!           | u128      | u64      | u64      | u64     |               little-endian
//! ```

/// The first byte: the rules by which applied commands are remembered ([`dedup`](crate::dedup)). Others need another one, because all
/// members must follow the same.
const RULES: u8 = 1;

pub(crate) const HEADER_LEN: usize = 41;

/// Who proposed a command, and under which number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommandHeader {
    /// The session: one run of one replica.
    pub(crate) session: u128,
    /// An index that was applied before the session sent anything.
    pub(crate) opened: u64,
    /// The command's number in the session, from 1.
    pub(crate) number: u64,
    /// The session will not ask again for commands with numbers below.
    pub(crate) below: u64,
}

impl CommandHeader {
    /// An entry's data.
    pub(crate) fn before(&self, command: &[u8]) -> Vec<u8> {
        let mut data = Vec::with_capacity(HEADER_LEN + command.len());
        data.push(RULES);
        data.extend_from_slice(&self.session.to_le_bytes());
        for number in [self.opened, self.number, self.below] {
            data.extend_from_slice(&number.to_le_bytes());
        }
        data.extend_from_slice(command);
        data
    }

    /// CommandHeader and command of an entry's data; `None` if they are something else.
    pub(crate) fn split(data: &[u8]) -> Option<(CommandHeader, &[u8])> {
        let (&[rules], data) = data.split_first_chunk()?;
        let (session, data) = data.split_first_chunk()?;
        let (opened, data) = data.split_first_chunk()?;
        let (number, data) = data.split_first_chunk()?;
        let (below, command) = data.split_first_chunk()?;
        let header = CommandHeader {
            session: u128::from_le_bytes(*session),
            opened: u64::from_le_bytes(*opened),
            number: u64::from_le_bytes(*number),
            below: u64::from_le_bytes(*below),
        };
        (rules == RULES).then_some((header, command))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_comes_back_with_its_command() {
        let header = CommandHeader { session: 1 << 100, opened: 2, number: 3, below: 1 };
        let data = header.before(b"add");
        assert_eq!(CommandHeader::split(&data), Some((header, &b"add"[..])));
        assert_eq!(data.len(), HEADER_LEN + 3);
        for len in 0..HEADER_LEN {
            assert_eq!(CommandHeader::split(&data[..len]), None);
        }
        let mut newer = data;
        newer[0] = 2;
        assert_eq!(CommandHeader::split(&newer), None);
    }
}
