//! Reads one key that is not in a key file: as `openssl rand`, a key service or a shell writes it.
//!
//! A misread key would be accepted and encrypt data under a key that exists nowhere else, so
//! anything that could mean two things is refused.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use seawall::encryption::Key;

const KEY_BYTES: usize = 32;

/// The digits of a key id, which precedes the key in a line of a key file.
const ID_DIGITS: usize = 8;

/// Why some bytes are not a key. The messages never quote them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NotAKey {
    Empty,
    Binary { bytes: usize },
    Hex { digits: usize },
    Base64 { bytes: usize },
    OtherText,
    WrongId,
}

impl fmt::Display for NotAKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NotAKey::Empty => f.write_str("it is empty, or has only zeros, spaces and comments")?,
            NotAKey::Binary { bytes } => write!(
                f,
                "it has {bytes} bytes that are not text. A shell may have added a line break or changed the \
                 encoding, and a key service may have returned the key in its wrapped form"
            )?,
            NotAKey::Hex { digits } => write!(f, "it has {digits} hex digits")?,
            NotAKey::Base64 { bytes } => write!(f, "as base64 it has {bytes} bytes")?,
            NotAKey::OtherText => f.write_str("it is text, but neither hex nor base64")?,
            NotAKey::WrongId => return f.write_str("the key does not match the id in front of it"),
        }
        f.write_str(
            ". A key is 32 random bytes, and not a password: raw, as 64 hex digits (`openssl rand -hex 32`), or as \
             base64, with nothing else in the file",
        )
    }
}

/// The ASCII text in `stored`, which may be UTF-16 and have a byte order mark. `None` if it is not
/// text, as random bytes are with a probability above 1 - 10^-12.
pub(super) fn text_of(stored: &[u8]) -> Option<String> {
    let marks: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];
    let body = marks.iter().find_map(|mark| stored.strip_prefix(*mark)).unwrap_or(stored);
    let is_ascii = |byte: &u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
    // Zeros are the other halves of UTF-16, and 0x1a ends a file of DOS.
    let bytes: Vec<u8> = body.iter().copied().filter(|byte| ![0, 0x1a].contains(byte)).collect();
    let text = String::from_utf8(bytes).ok()?.replace('\u{a0}', " ");
    text.as_bytes().iter().all(is_ascii).then_some(text)
}

pub(super) fn parse(stored: &[u8]) -> Result<Key, NotAKey> {
    let Some(text) = text_of(stored) else {
        return key_of(stored).ok_or(NotAKey::Binary { bytes: stored.len() });
    };
    let lines = text.split(['\n', '\r']).filter_map(|line| line.split('#').next());
    let words: Vec<&str> = lines.flat_map(str::split_ascii_whitespace).collect();
    match words.as_slice() {
        [] => Err(NotAKey::Empty),
        [id, key] if id.len() == ID_DIGITS && key.len() == 2 * KEY_BYTES => {
            let key = parse_word(key)?;
            if key.id().to_string().eq_ignore_ascii_case(id) { Ok(key) } else { Err(NotAKey::WrongId) }
        }
        // Tools wrap long lines, and put spaces between bytes.
        _ => parse_word(words.concat().trim_matches(['"', '\''])),
    }
}

fn parse_word(word: &str) -> Result<Key, NotAKey> {
    let digits = word.strip_prefix("0x").or_else(|| word.strip_prefix("0X")).unwrap_or(word);
    let digits: Option<Vec<u32>> = digits.chars().filter(|c| *c != ':').map(|c| c.to_digit(16)).collect();
    if let Some(digits) = digits {
        let byte = |[high, low]: &[u32; 2]| u8::try_from(high << 4 | low).ok();
        let bytes: Vec<u8> = digits.as_chunks().0.iter().filter_map(byte).collect();
        let key = key_of(&bytes).filter(|_| digits.len() == 2 * KEY_BYTES);
        return key.ok_or(NotAKey::Hex { digits: digits.len() });
    }
    let unpadded = word.trim_end_matches('=');
    let bytes = STANDARD_NO_PAD.decode(unpadded).or_else(|_| URL_SAFE_NO_PAD.decode(unpadded));
    let bytes = bytes.map_err(|_| NotAKey::OtherText)?;
    key_of(&bytes).ok_or(NotAKey::Base64 { bytes: bytes.len() })
}

fn key_of(bytes: &[u8]) -> Option<Key> {
    <&[u8; KEY_BYTES]>::try_from(bytes).ok().map(Key::from_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEX: &str = "fbff000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d";
    const BASE64: &str = "+/8AAQIDBAUGBwgJCgsMDQ4PEBESExQVFhcYGRobHB0=";

    fn raw() -> Vec<u8> {
        [0xfb, 0xff].into_iter().chain(0..30).collect()
    }

    #[test]
    fn a_key_is_read_as_tools_and_editors_write_it() {
        let id = key_of(&raw()).unwrap().id();
        let pairs: Vec<&str> = (0..64).step_by(2).map(|at| &HEX[at..at + 2]).collect();
        let texts = [
            HEX.to_owned(),
            format!("0x{}", HEX.to_uppercase()),
            pairs.join(":"),
            pairs.join("\u{a0}"),
            format!("{}\n{}", &HEX[..60], &HEX[60..]),
            format!("{id} {HEX} # added 17"),
            format!("# our key\n{BASE64}"),
            format!("\"{BASE64}\""),
            BASE64.replace('+', "-").replace('/', "_").replace('=', ""),
        ];
        for text in texts {
            let windows = format!("\u{feff}{}\r\n", text.replace('\n', "\r\n"));
            let utf16 = |unit: fn(u16) -> [u8; 2]| {
                windows.replace('\u{a0}', " ").encode_utf16().flat_map(unit).collect()
            };
            for stored in [
                text.clone().into(),
                windows.clone().into(),
                utf16(u16::to_le_bytes),
                utf16(u16::to_be_bytes),
            ] {
                let stored: Vec<u8> = stored;
                assert_eq!(parse(&stored).map(|key| key.id()), Ok(id), "{text}");
            }
        }
        assert_eq!(parse(&raw()).map(|key| key.id()), Ok(id));
    }

    #[test]
    fn anything_else_is_refused_with_its_reason() {
        let cases: [(Vec<u8>, NotAKey); 9] = [
            (b" \r\n".into(), NotAKey::Empty),
            ([0; 32].into(), NotAKey::Empty),
            ([raw(), b"\n".into()].concat(), NotAKey::Binary { bytes: 33 }),
            // 32 bytes of text are not a raw key.
            (HEX[..32].into(), NotAKey::Hex { digits: 32 }),
            (b"correct horse battery staple 123".into(), NotAKey::Base64 { bytes: 21 }),
            (format!("{HEX}0").into(), NotAKey::Hex { digits: 65 }),
            (format!("{HEX}\n{HEX}").into(), NotAKey::Hex { digits: 128 }),
            (format!("KEY={HEX}").into(), NotAKey::OtherText),
            (format!("00000000 {HEX}").into(), NotAKey::WrongId),
        ];
        for (stored, expected) in cases {
            assert_eq!(parse(&stored).map(|key| key.id()), Err(expected));
        }
    }
}
