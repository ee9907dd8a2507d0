//! The tag in field 11 that marks a group as part of a stream.
//!
//! ```text
//!  index      term     bytes
//!  stream id  NAMED    UTF-8 name        a stream
//!  0          NAMED    0xfe or 0xff, …   an auxiliary group of a stream, such as a consumer position
//!  0          0        UTF-8 name        possibly a stream from before there were tags
//!  0          ESCAPED  UTF-8             the application's own value at position (0, 0)
//! ```
//!
//! The lowest byte of NAMED is a version, which also covers the contents of auxiliary groups.
//!
//! The last two rows would otherwise be the same bytes. [`escape`] keeps them apart when the field
//! is written, and [`unescape`] hides the difference when it is read, so the application can still
//! use the field. In an older log they are the same bytes, and only the application knows which is
//! meant.

use super::field::Field;
use super::position::Position;

/// The field that holds the tag, which marks a group as part of a stream.
pub(crate) const FIELD: Field = Field::ALL[11];

/// The maximum length of a stream's name in bytes. Names are kept in memory and rewritten by
/// relocation.
pub(crate) const MAX_NAME: usize = 1024;

const NAMED: u64 = u64::from_be_bytes(*b"SW-tag-\x01");
const ESCAPED: u64 = u64::from_be_bytes(*b"SWescape");
const ORIGIN: Position = Position { index: 0, term: 0 };

/// A decoded tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tag<'a> {
    pub(crate) role: Role,
    /// Tells apart streams that had the same name. 0 unless the role is [`Role::Stream`].
    pub(crate) id: u64,
    /// The key by which the group is looked up; for a stream, its name.
    pub(crate) key: &'a [u8],
}

/// The meaning of a tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Stream,
    /// A stream written by a release without tags, or an application's group from such a release
    /// with text in field 11. It is listed as a stream, but neither trimmed nor bound by the rules
    /// of streams until the application uses it as one.
    UntaggedStream,
    Auxiliary,
}

impl<'a> Tag<'a> {
    /// Decodes the stored value of [`FIELD`].
    pub(in crate::groups) fn of(at: Position, key: &'a [u8]) -> Option<Tag<'a>> {
        let role = match at.term {
            NAMED if is_name(key) => Role::Stream,
            NAMED => Role::Auxiliary,
            _ if at == ORIGIN && is_name(key) => Role::UntaggedStream,
            _ => return None,
        };
        Some(Tag { role, id: at.index, key })
    }

    /// The position to store in [`FIELD`] for a tag with this id.
    pub(crate) fn position(id: u64) -> Position {
        Position { index: id, term: NAMED }
    }

    /// The stream's name; `None` for an auxiliary group.
    pub(crate) fn name(&self) -> Option<&'a str> {
        std::str::from_utf8(self.key).ok().filter(|_| self.role != Role::Auxiliary)
    }
}

/// The version of the tag at this position, if that version is newer than this build supports.
pub(in crate::groups) fn newer_version(at: Position) -> Option<u8> {
    let [.., version] = at.term.to_be_bytes();
    (at.term >> 8 == NAMED >> 8 && at.term > NAMED).then_some(version)
}

fn is_name(bytes: &[u8]) -> bool {
    (1..=MAX_NAME).contains(&bytes.len()) && std::str::from_utf8(bytes).is_ok()
}

/// The position to store for a value that the application sets: `at`, or an escaped position if the
/// value would otherwise look like an untagged stream's name.
#[inline]
pub(in crate::groups) fn escape(field: Field, at: Position, bytes: &[u8]) -> Position {
    let is_ambiguous = field == FIELD && at == ORIGIN && is_name(bytes);
    if is_ambiguous { Position { index: 0, term: ESCAPED } } else { at }
}

/// Reverses [`escape`]: the position that the application had set.
#[inline]
pub(in crate::groups) fn unescape(field: Field, stored: Position) -> Position {
    if field == FIELD && stored == (Position { index: 0, term: ESCAPED }) { ORIGIN } else { stored }
}

/// The offset after a stream's entry. An entry's term is the number of offsets up to and including
/// that entry, minus the number of entries.
pub(crate) fn end_offset(entry: Position) -> u64 {
    entry.index.saturating_add(1).saturating_add(entry.term)
}
