//! The envelope of all metadata objects: a version line, lines of `key value`, and a checksum.

use std::str::FromStr;

use seawall::format::crc32;

use crate::error::{CORRUPT, Error, Result};

/// The version of the archive format (the *layout*) that this release writes.
pub(crate) const LAYOUT: u32 = 2;

/// The layout of a manifest whose log may have shrunk segments. Other objects do not need it.
pub(crate) const WITH_SHRINKING: u32 = 3;

/// The layout of a manifest whose superblock may hold a checkpoint. An older release would take
/// that superblock for corrupt.
pub(crate) const WITH_CHECKPOINT: u32 = 4;

/// The layout of a manifest whose checkpoint may record where the replay begins, or that names a
/// snapshot list.
pub(crate) const NEWEST: u32 = 5;

const MAGIC: &str = "seawall archive ";

/// Puts the version line before `body`, which consists of whole lines, and a checksum line after
/// it.
pub(crate) fn encode(body: &str) -> Vec<u8> {
    encode_as(LAYOUT, body)
}

pub(crate) fn encode_as(layout: u32, body: &str) -> Vec<u8> {
    let text = format!("{MAGIC}{layout}\n{body}");
    format!("{text}checksum {:08x}\n", crc32(text.as_bytes())).into_bytes()
}

/// Checks the envelope of the object `name`, and parses its body. `parse` must consume every line.
pub(crate) fn decode<T>(
    name: &str,
    bytes: &[u8],
    layout: u32,
    parse: impl FnOnce(&mut Lines<'_>) -> Option<T>,
) -> Result<T> {
    let corrupt = || Error::damaged(name, CORRUPT);
    // The checksum is checked before the version. Later archive formats keep the same checksum
    // line, so a flipped bit in the version is not taken for an upgrade.
    let (found, body) = open(bytes).ok_or_else(corrupt)?;
    if found > NEWEST {
        return Err(Error::NewerLayout { name: name.to_owned() });
    }
    let mut lines = Lines(body);
    parse(&mut lines).filter(|_| found.min(LAYOUT) == layout && lines.0.is_empty()).ok_or_else(corrupt)
}

fn open(bytes: &[u8]) -> Option<(u32, &str)> {
    let (text, checksum) = std::str::from_utf8(bytes).ok()?.strip_suffix('\n')?.rsplit_once("checksum ")?;
    if checksum != format!("{:08x}", crc32(text.as_bytes())) {
        return None;
    }
    let (layout, body) = text.strip_prefix(MAGIC)?.split_once('\n')?;
    Some((layout.parse().ok()?, body))
}

/// The unread lines of a body.
pub(crate) struct Lines<'a>(&'a str);

impl<'a> Lines<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        Lines(text)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Consumes the next line if it has this key, and returns the rest of that line.
    pub(crate) fn take(&mut self, key: &str) -> Option<&'a str> {
        let (value, rest) = self.0.strip_prefix(key)?.strip_prefix(' ')?.split_once('\n')?;
        self.0 = rest;
        Some(value)
    }

    pub(crate) fn number<T: FromStr>(&mut self, key: &str) -> Option<T> {
        self.take(key)?.parse().ok()
    }

    pub(crate) fn hex(&mut self, key: &str) -> Option<u128> {
        u128::from_str_radix(self.take(key)?, 16).ok()
    }

    /// Parses an optional line of exactly `N` numbers. The outer `None` means that it is malformed.
    pub(crate) fn optional<const N: usize>(&mut self, key: &str) -> Option<Option<[u64; N]>> {
        let Some(line) = self.take(key) else { return Some(None) };
        let numbers: Vec<u64> = line.split(' ').map(|n| n.parse().ok()).collect::<Option<_>>()?;
        numbers.try_into().ok().map(Some)
    }
}
