//! The text of a key file, in the forms in which editors and shells save it.
//!
//! ```text
//! seawall keys 1
//! <key id, 8 hex digits> <key, 64 hex digits>      one line per key; the last is the current one
//! ```
//!
//! The id is derived from the key, so it also detects a mistyped key. That makes it safe to be
//! lenient about everything else: encoding, line endings, spacing, and comments, which begin with
//! `#`. The header may be repeated, so that files can be concatenated.

use zeroize::Zeroizing;

use super::key::Key;
use crate::error::KeyId;

pub(super) const HEADER: &str = "seawall keys 1";

/// The characters from which on a line is ignored: a comment, the zeros that a crash leaves of an
/// append, and the end-of-file mark of DOS.
const IGNORED_FROM: [u8; 3] = [b'#', 0, 0x1a];

#[derive(Clone, Copy, Debug)]
pub(super) enum Encoding {
    /// UTF-8, or any other superset of ASCII.
    Bytes,
    Utf16Le,
    Utf16Be,
}

impl Encoding {
    pub(super) fn of(stored: &[u8]) -> Encoding {
        match stored {
            [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => Encoding::Utf16Le,
            [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => Encoding::Utf16Be,
            _ => Encoding::Bytes,
        }
    }

    /// The size of a code unit in bytes.
    pub(super) fn width(self) -> usize {
        match self {
            Encoding::Bytes => 1,
            Encoding::Utf16Le | Encoding::Utf16Be => 2,
        }
    }

    pub(super) fn encode(self, ascii: &[u8]) -> Zeroizing<Vec<u8>> {
        // The buffer never grows, which would leave a copy of the key in freed memory.
        let mut stored = Zeroizing::new(Vec::with_capacity(ascii.len() * self.width()));
        for &character in ascii {
            match self {
                Encoding::Bytes => stored.push(character),
                Encoding::Utf16Le => stored.extend([character, 0]),
                Encoding::Utf16Be => stored.extend([0, character]),
            }
        }
        stored
    }

    /// One ASCII character per code unit. Any other character, such as a byte order mark or a
    /// no-break space, becomes a space.
    pub(super) fn decode(self, stored: &[u8]) -> Zeroizing<Vec<u8>> {
        let ascii = |unit: &[u8]| match (self, unit) {
            (Encoding::Bytes, &[low]) | (Encoding::Utf16Le, &[low, 0]) | (Encoding::Utf16Be, &[0, low])
                if low.is_ascii() =>
            {
                low
            }
            _ => b' ',
        };
        Zeroizing::new(stored.chunks(self.width()).map(ascii).collect())
    }
}

/// The first problem of a key file. It never quotes the file, and never advises replacing it: the
/// file may hold the only copy of a key.
pub(super) struct InvalidLine {
    pub(super) line: usize,
    pub(super) problem: &'static str,
}

pub(super) fn parse(stored: &[u8]) -> Result<Vec<Key>, InvalidLine> {
    let text = Encoding::of(stored).decode(stored);
    let lines = text.split(|character| *character == b'\n');
    let lines = lines.flat_map(|line| line.strip_suffix(b"\r").unwrap_or(line).split(|c| *c == b'\r'));
    let mut header = None;
    let mut keys = Vec::new();
    for (text, line) in lines.zip(1..) {
        let invalid = |problem| InvalidLine { line, problem };
        match words(text)[..] {
            [] => {}
            [b"seawall", b"keys", b"1"] => header = Some(line),
            [b"seawall", b"keys", version] if version.iter().all(u8::is_ascii_digit) => {
                return Err(invalid("names a newer version, which this release cannot read"));
            }
            _ if header.is_none() => {
                return Err(invalid(
                    "is not \"seawall keys 1\". Check the path. If this is the key file, keep it: put that \
                     line first, and begin each comment with #",
                ));
            }
            ref words => keys.push(parse_key(words).map_err(invalid)?),
        }
    }
    match header {
        Some(_) if !keys.is_empty() => Ok(keys),
        Some(line) => {
            Err(InvalidLine { line, problem: "is not followed by a key. Restore the keys from a backup" })
        }
        None => Err(InvalidLine {
            line: 1,
            problem: "is not \"seawall keys 1\": the file has no content. Check the path, or restore the keys \
                      from a backup",
        }),
    }
}

fn words(line: &[u8]) -> Vec<&[u8]> {
    let content = line.split(|character| IGNORED_FROM.contains(character)).next().unwrap_or_default();
    content.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect()
}

fn parse_key(words: &[&[u8]]) -> Result<Key, &'static str> {
    let malformed = "is not a key id of 8 hex digits, a space, and a key of 64 hex digits. Restore the line \
                     from a backup of the file, or begin it with # if it is a comment";
    let [id, bytes] = words else { return Err(malformed) };
    let id = from_hex::<4>(id).ok_or(malformed)?;
    let bytes = from_hex::<32>(bytes).ok_or(malformed)?;
    let key = Key::from_bytes(&bytes);
    if key.id() != KeyId(*id) {
        return Err("has a key that does not match its id. Restore the line from a backup of the file");
    }
    Ok(key)
}

fn from_hex<const N: usize>(digits: &[u8]) -> Option<Zeroizing<[u8; N]>> {
    if digits.len() != 2 * N {
        return None;
    }
    let digit = |digit: &u8| char::from(*digit).to_digit(16);
    let mut bytes = Zeroizing::new([0; N]);
    for (byte, [high, low]) in bytes.iter_mut().zip(digits.as_chunks().0) {
        *byte = u8::try_from(digit(high)? << 4 | digit(low)?).ok()?;
    }
    Some(bytes)
}
