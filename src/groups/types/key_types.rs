//! The types and limits of keys: small named values that are stored beside the entries.

use std::fmt;

/// The maximum length of a key in bytes.
pub const MAX_KEY_LEN: usize = 1 << 10;

/// The maximum length of a key's value in bytes.
pub const MAX_VALUE_LEN: usize = 1 << 20;

/// The maximum size of all keys of one log, which are kept in memory. Each key counts with its
/// length, the length of its value, and [`KEY_OVERHEAD`]. The tombstones of removed Raft groups do
/// not count.
pub const MAX_TOTAL_KEY_BYTES: u64 = 256 << 20;

/// The bytes that a key takes besides its name and value. They cover the key's slot in memory, and
/// also the header, padding and encryption envelope of its record.
pub const KEY_OVERHEAD: u64 = 96;

/// The size with which a key counts against [`MAX_TOTAL_KEY_BYTES`].
pub(in crate::groups) fn counted_size(key: &[u8], value: &[u8]) -> u64 {
    KEY_OVERHEAD + key.len() as u64 + value.len() as u64
}

/// The owner of a set of keys. A group's id converts into it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeyScope {
    /// The keys that belong to no group, such as the identity of a store.
    Log,
    /// The keys of the group with this id. They are removed with the group.
    Group(u64),
}

impl From<u64> for KeyScope {
    fn from(group: u64) -> KeyScope {
        KeyScope::Group(group)
    }
}

impl fmt::Display for KeyScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeyScope::Log => f.write_str("the log"),
            KeyScope::Group(group) => write!(f, "group {group}"),
        }
    }
}

/// The direction of a scan. Keys are compared byte by byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanOrder {
    /// From the lowest key of the range.
    Ascending,
    /// From the highest key of the range.
    Descending,
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyValue {
    /// The key.
    pub key: Vec<u8>,
    /// Its value.
    pub value: Vec<u8>,
}

/// A limit on keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyLimit {
    /// [`MAX_KEY_LEN`].
    Key,
    /// [`MAX_VALUE_LEN`].
    Value,
    /// A key and its value, with [`KEY_OVERHEAD`], must fit into one batch
    /// ([`Wal::max_batch_size`](crate::Wal::max_batch_size)). They can then be relocated even after
    /// the log has been encrypted.
    Segment,
    /// [`MAX_TOTAL_KEY_BYTES`].
    Total,
}

impl KeyLimit {
    /// The message for a `size` that exceeds this limit.
    pub(crate) fn message(self, size: u64) -> String {
        match self {
            KeyLimit::Key => {
                format!("a key of {size} bytes exceeds the limit of {MAX_KEY_LEN}: use a shorter key")
            }
            KeyLimit::Value => format!(
                "a value of {size} bytes exceeds the limit of {MAX_VALUE_LEN}: split it, or store it in an entry"
            ),
            KeyLimit::Segment => format!(
                "a key and value that take {size} bytes do not fit into a segment: split the value, or raise \
                 `segment_size`"
            ),
            KeyLimit::Total => format!(
                "the batch would raise the size of the log's keys to {size} bytes, above the limit of \
                 {MAX_TOTAL_KEY_BYTES}: delete keys, or store large values elsewhere"
            ),
        }
    }
}
