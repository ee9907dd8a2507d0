//! The framing of encrypted data. It can be parsed without a key, and without the cipher.
//!
//! ```text
//! envelope: a record's payload, a snapshot's chunk, or a footer's head
//!  0  u8   version = 1
//!  1  u16  the codec that encoded the payload before it was encrypted, 0 = none
//!  3  [4]  key id
//!  7  [5]  salt of the subkey
//! 12  [12] nonce
//! 24       ciphertext, then the tag of 16 bytes
//!
//! the head of a footer in an encrypted log
//!  0  "SWEF" | u16 number of keys | u16 number of codecs | the ids of those keys and codecs | envelope
//! ```

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use byteorder::{ByteOrder as _, LittleEndian as LE};

use crate::error::KeyId;
use crate::lsn::{Label, Lsn, SegmentId};

/// The codec id of a record whose payload is an envelope.
pub const CODEC: NonZeroU16 = NonZeroU16::MIN.saturating_add(253);

pub(crate) const VERSION: u8 = 1;
pub const HEADER: usize = 24;
pub(crate) const TAG: usize = 16;

/// The bytes by which an envelope is longer than its content.
pub(crate) const OVERHEAD: usize = HEADER + TAG;

const FOOTER_MAGIC: &[u8; 4] = b"SWEF";

pub(crate) type Salt = [u8; 5];

/// The part of an envelope that precedes the ciphertext.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Envelope {
    pub codec: Option<NonZeroU16>,
    pub key: KeyId,
    pub salt: Salt,
    pub nonce: [u8; 12],
}

/// Why bytes are not an envelope that this build can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoEnvelope {
    Newer(u8),
    Malformed,
}

impl Envelope {
    #[must_use]
    #[inline]
    pub fn encode(&self) -> [u8; HEADER] {
        let mut header = [0; HEADER];
        header[0] = VERSION;
        LE::write_u16(&mut header[1..3], self.codec.map_or(0, NonZeroU16::get));
        header[3..7].copy_from_slice(&self.key.0);
        header[7..12].copy_from_slice(&self.salt);
        header[12..].copy_from_slice(&self.nonce);
        header
    }

    /// Splits an envelope into its header, and its ciphertext with the tag.
    ///
    /// # Errors
    /// If the bytes are too few, or have another version.
    #[inline]
    pub fn decode(stored: &[u8]) -> Result<(Envelope, &[u8]), NoEnvelope> {
        match stored.first() {
            Some(&VERSION) => {}
            Some(&newer) if newer > VERSION => return Err(NoEnvelope::Newer(newer)),
            _ => return Err(NoEnvelope::Malformed),
        }
        let (header, sealed) = stored.split_first_chunk::<HEADER>().ok_or(NoEnvelope::Malformed)?;
        if sealed.len() < TAG {
            return Err(NoEnvelope::Malformed);
        }
        let codec = NonZeroU16::new(LE::read_u16(&header[1..3]));
        let mut envelope = Envelope { codec, key: KeyId([0; 4]), salt: [0; 5], nonce: [0; 12] };
        envelope.key.0.copy_from_slice(&header[3..7]);
        envelope.salt.copy_from_slice(&header[7..12]);
        envelope.nonce.copy_from_slice(&header[12..]);
        Ok((envelope, sealed))
    }
}

/// The associated data of a record.
#[must_use]
#[inline]
pub(crate) fn record_context(label: Option<Label>, codec: Option<NonZeroU16>) -> [u8; 29] {
    let mut context = [0; 29];
    context[0] = b'R';
    LE::write_u16(&mut context[1..3], codec.map_or(0, NonZeroU16::get));
    if let Some(label) = label {
        context[3] = 1;
        // Relocation may copy an entry's envelope unchanged, under the kind of a relocated entry.
        context[4] = if (0xa0..0xc0).contains(&label.kind) { label.kind - 0x20 } else { label.kind };
        LE::write_u64(&mut context[5..13], label.stream);
        LE::write_u64(&mut context[13..21], label.sequence);
        LE::write_u64(&mut context[21..], label.extra);
    }
    context
}

/// The associated data of a footer's head.
#[must_use]
pub(crate) fn footer_context(segment: SegmentId, first: Lsn, needs: &Needs) -> Vec<u8> {
    [&b"F"[..], &segment.get().to_le_bytes(), &first.get().to_le_bytes(), &needs.encode()].concat()
}

/// The keys and codecs without which a segment cannot be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// The keys of the segment's records, and of its footer.
    pub keys: BTreeSet<KeyId>,
    /// The superblock of an encrypted log names only [`CODEC`], so that older builds refuse it.
    pub codecs: BTreeSet<NonZeroU16>,
}

impl Needs {
    fn encode(&self) -> Vec<u8> {
        let keys = self.keys.iter().take(u16::MAX.into());
        let mut encoded = FOOTER_MAGIC.to_vec();
        for count in [keys.len(), self.codecs.len()] {
            encoded.extend(u16::try_from(count).unwrap_or(u16::MAX).to_le_bytes());
        }
        encoded.extend(keys.flat_map(|key| key.0));
        encoded.extend(self.codecs.iter().flat_map(|codec| codec.get().to_le_bytes()));
        encoded
    }
}

/// The head of a footer in an encrypted log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FooterHead<'a> {
    pub needs: Needs,
    pub envelope: &'a [u8],
}

impl<'a> FooterHead<'a> {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        [&self.needs.encode(), self.envelope].concat()
    }

    /// `None` for any other head.
    #[must_use]
    pub fn decode(head: &'a [u8]) -> Option<Self> {
        let (key_count, rest) = head.strip_prefix(FOOTER_MAGIC)?.split_first_chunk()?;
        let (codec_count, rest) = rest.split_first_chunk()?;
        let (keys, rest) = rest.split_at_checked(4 * usize::from(u16::from_le_bytes(*key_count)))?;
        let (codecs, envelope) = rest.split_at_checked(2 * usize::from(u16::from_le_bytes(*codec_count)))?;
        let codec = |id: &[u8; 2]| NonZeroU16::new(u16::from_le_bytes(*id));
        let needs = Needs {
            keys: keys.as_chunks().0.iter().copied().map(KeyId).collect(),
            codecs: codecs.as_chunks().0.iter().map(codec).collect::<Option<_>>()?,
        };
        Some(FooterHead { needs, envelope })
    }
}
