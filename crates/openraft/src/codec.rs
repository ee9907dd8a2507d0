//! Encoding of entries, votes and log ids.

use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The encoding of a group's entries, votes and log ids.
///
/// The default is [`MessagePack`]. [`Log::group_with_codec`](crate::Log::group_with_codec) selects
/// another, for example to keep an application's existing format or to save space:
///
/// ```
/// use std::io;
///
/// use serde::{Serialize, de::DeserializeOwned};
///
/// enum Json {}
///
/// impl seawall_openraft::Codec for Json {
///     const NAME: &'static str = "json";
///
///     fn encode<T: Serialize>(value: &T, to: &mut Vec<u8>) -> io::Result<()> {
///         Ok(serde_json::to_writer(to, value)?)
///     }
///
///     fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
///         Ok(serde_json::from_slice(bytes)?)
///     }
/// }
/// ```
///
/// # To ensure correctness
///
/// * `decode` returns the value that was passed to `encode`, in every later release of the
///   application too: entries stay in the log until they are purged, and votes stay forever.
/// * `decode` returns an error for bytes that it cannot interpret. The bytes have passed their
///   checksum, so `encode` produced them, but possibly in another release.
///
/// The store decodes each entry before it writes it. The log's `Options::codec` and
/// `Options::encryption` apply below this codec.
pub trait Codec: Send + Sync + 'static {
    /// The codec's name. It is stored with each group, and a group opens only with the codec that
    /// created it.
    const NAME: &'static str;

    /// Appends the encoding of `value` to `to`.
    ///
    /// # Errors
    /// If `value` cannot be encoded.
    fn encode<T: Serialize>(value: &T, to: &mut Vec<u8>) -> io::Result<()>;

    /// Decodes the output of [`Codec::encode`].
    ///
    /// # Errors
    /// If the bytes are not an encoding of a `T`.
    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T>;

    /// Appends the encoding of `value` to `to`, and checks that it decodes. The store writes every
    /// value through this method, so it never acknowledges an entry that it could not read back.
    ///
    /// # Errors
    /// If `value` cannot be encoded, or its encoding cannot be decoded.
    fn encode_verified<T: Serialize + DeserializeOwned>(value: &T, to: &mut Vec<u8>) -> io::Result<()> {
        let start = to.len();
        Self::encode(value, to)?;
        Self::decode::<T>(tail(to, start)).map(drop).map_err(undecodable)
    }

    /// The length of the encoding of `value`, if it exceeds `max` and the codec can tell without
    /// allocating it. The store then refuses the entry without encoding it. The default
    /// implementation returns `None`.
    fn length_above<T: Serialize>(value: &T, max: u64) -> Option<u64> {
        let _ = (value, max);
        None
    }
}

fn tail(bytes: &[u8], start: usize) -> &[u8] {
    bytes.get(start..).unwrap_or_default()
}

fn invalid(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

fn undecodable(why: io::Error) -> io::Error {
    invalid(format!("the value was not stored, because its encoding does not decode: {why}"))
}

/// The default codec: [MessagePack](https://msgpack.org) with the names of fields and variants.
///
/// Entries outlive the binary that wrote them. Because the names are stored, a later release can
/// add fields (with `#[serde(default)]`), remove and reorder them, and add variants, and still read
/// old entries. Formats that store only values, such as bincode and postcard, are shorter but allow
/// none of this, and may return a wrong value instead of an error. JSON stores names too, but needs
/// up to four characters per byte.
///
/// Serde treats `Vec<u8>` as a list of numbers, so each byte from 128 up takes two bytes in the
/// log. `serde_bytes` stores it unchanged:
///
/// ```
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Put {
///     key: String,
///     #[serde(with = "serde_bytes")]
///     value: Vec<u8>,
/// }
/// ```
///
/// # Types that plain MessagePack cannot round-trip
///
/// Some types, such as `SocketAddr` and `Uuid`, have a compact and a human-readable form, and
/// inside `#[serde(tag)]`, `untagged` or `flatten` serde always expects the latter. A value that
/// contains such a type is therefore stored in the human-readable form. A value that still does not
/// round-trip, such as one with a `serde_json::value::RawValue`, is stored as JSON. A two-byte
/// prefix marks both cases; every other value is plain MessagePack.
#[derive(Clone, Copy, Debug)]
pub enum MessagePack {}

/// Starts the two-byte prefix of a value that is not stored as plain MessagePack. MessagePack never
/// uses this byte.
const ESCAPE: u8 = 0xc1;
/// After [`ESCAPE`]: the value is MessagePack with serde's human-readable forms.
const HUMAN_READABLE: u8 = 1;
/// After [`ESCAPE`]: the value is JSON.
const JSON: u8 = 2;

type Encoder<T> = fn(&T, &mut Vec<u8>) -> io::Result<()>;

fn encode_json<T: Serialize>(value: &T, to: &mut Vec<u8>) -> io::Result<()> {
    to.extend_from_slice(&[ESCAPE, JSON]);
    Ok(serde_json::to_writer(to, value)?)
}

fn decode_human_readable<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    T::deserialize(&mut rmp_serde::Deserializer::from_read_ref(bytes).with_human_readable()).map_err(invalid)
}

/// Decodes `bytes`, and returns whether `encode` reproduces them. It does not if, for example, an
/// untagged enum decoded as another variant.
fn round_trips<T: DeserializeOwned>(bytes: &[u8], encode: Encoder<T>) -> io::Result<bool> {
    let mut again = Vec::with_capacity(bytes.len());
    encode(&MessagePack::decode(bytes)?, &mut again)?;
    // A decoded hash map iterates in another order, so a permutation of the bytes also counts.
    Ok(again == bytes || histogram(&again) == histogram(bytes))
}

fn histogram(bytes: &[u8]) -> [usize; 256] {
    let mut counts = [0; 256];
    for byte in bytes {
        if let Some(count) = counts.get_mut(usize::from(*byte)) {
            *count += 1;
        }
    }
    counts
}

/// A writer that only counts.
struct Counter(u64);

impl io::Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn encode_compact<T: Serialize>(value: &T, to: &mut Vec<u8>) -> io::Result<()> {
    rmp_serde::encode::write_named(to, value).map_err(io::Error::other)
}

impl Codec for MessagePack {
    const NAME: &'static str = "messagepack";

    fn encode<T: Serialize>(value: &T, to: &mut Vec<u8>) -> io::Result<()> {
        let start = to.len();
        encode_compact(value, to)?;
        let mut readable = Vec::with_capacity(to.len() - start);
        let mut serializer =
            rmp_serde::Serializer::new(&mut readable).with_struct_map().with_human_readable();
        if value.serialize(&mut serializer).is_ok() && readable != tail(to, start) {
            to.truncate(start);
            to.extend_from_slice(&[ESCAPE, HUMAN_READABLE]);
            to.extend_from_slice(&readable);
        }
        Ok(())
    }

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
        match bytes {
            [ESCAPE, HUMAN_READABLE, rest @ ..] => decode_human_readable(rest),
            [ESCAPE, JSON, rest @ ..] => serde_json::from_slice(rest).map_err(invalid),
            [ESCAPE, form, ..] => Err(invalid(format!(
                "encoding {form} is from a newer version of seawall-openraft: upgrade it"
            ))),
            _ => rmp_serde::from_slice(bytes).map_err(invalid),
        }
    }

    fn length_above<T: Serialize>(value: &T, max: u64) -> Option<u64> {
        let mut counter = Counter(0);
        value
            .serialize(&mut rmp_serde::Serializer::new(&mut counter).with_struct_map().with_human_readable())
            .ok()?;
        Some(counter.0).filter(|len| *len > max)
    }

    fn encode_verified<T: Serialize + DeserializeOwned>(value: &T, to: &mut Vec<u8>) -> io::Result<()> {
        // Tries the encodings in order of preference. If none reproduces its bytes, as with a type
        // that encodes with a random nonce, the first one that decodes at all is used.
        let forms: [Encoder<T>; 3] = [Self::encode, encode_json, encode_compact];
        let start = to.len();
        let mut decodable = None;
        let mut failure = None;
        for encode in forms {
            match encode(value, to).and_then(|()| round_trips(tail(to, start), encode).map_err(undecodable)) {
                Ok(true) => return Ok(()),
                Ok(false) => drop(decodable.get_or_insert_with(|| tail(to, start).to_vec())),
                Err(e) => drop(failure.get_or_insert(e)),
            }
            to.truncate(start);
        }
        let bytes = decodable.ok_or_else(|| failure.unwrap_or_else(|| io::ErrorKind::InvalidData.into()))?;
        to.extend_from_slice(&bytes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, HashMap};
    use std::net::{IpAddr, SocketAddr};

    use serde::{Deserialize, Serialize};

    use super::*;

    fn encoded(value: &impl Serialize) -> Vec<u8> {
        let mut bytes = Vec::new();
        MessagePack::encode(value, &mut bytes).unwrap();
        bytes
    }

    #[test]
    fn a_later_release_reads_what_an_earlier_one_wrote() {
        #[derive(Serialize)]
        enum Before {
            Put { key: String, value: Vec<u8>, unused: u64 },
            Count(BTreeMap<u64, u64>),
        }
        #[derive(Debug, PartialEq, Deserialize)]
        enum After {
            Delete,
            Count(BTreeMap<u64, u64>),
            Put {
                #[serde(default)]
                expires: Option<u64>,
                value: Vec<u8>,
                key: String,
            },
        }
        let put = encoded(&Before::Put { key: "k".into(), value: vec![0, 200], unused: 7 });
        let expected = After::Put { expires: None, value: vec![0, 200], key: "k".into() };
        assert_eq!(MessagePack::decode::<After>(&put).unwrap(), expected);
        let counts = BTreeMap::from([(1, 2), (u64::MAX, 0)]);
        let count = encoded(&Before::Count(counts.clone()));
        assert_eq!(MessagePack::decode::<After>(&count).unwrap(), After::Count(counts));
        assert_ne!(After::Delete, expected);
    }

    /// Serde buffers the fields of such types without knowing their types.
    #[test]
    fn tagged_and_flattened_types_keep_their_bytes() {
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[serde(tag = "kind")]
        enum Command {
            Put {
                value: Vec<u8>,
                #[serde(with = "serde_bytes")]
                raw: Vec<u8>,
            },
        }
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        struct Request {
            client: u64,
            #[serde(flatten)]
            command: Command,
        }
        let request = Request { client: 1, command: Command::Put { value: vec![1, 255], raw: vec![255, 1] } };
        assert_eq!(MessagePack::decode::<Request>(&encoded(&request)).unwrap(), request);
    }

    /// Checks that `value` round-trips, and returns its encoding.
    fn round_trip<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(value: T) -> Vec<u8> {
        let mut bytes = vec![7];
        MessagePack::encode_verified(&value, &mut bytes).unwrap();
        assert_eq!(bytes.remove(0), 7);
        assert_eq!(MessagePack::decode::<T>(&bytes).unwrap(), value);
        bytes
    }

    #[test]
    fn addresses_round_trip_inside_tag_untagged_and_flatten() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        #[serde(tag = "kind")]
        enum Tagged {
            Join { at: SocketAddr },
        }
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        #[serde(untagged)]
        enum Untagged {
            Ip(IpAddr),
            Other(serde_json::Value),
        }
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Flattened {
            #[serde(flatten)]
            hosts: BTreeMap<String, IpAddr>,
        }
        for at in ["127.0.0.1:80", "[::1]:80"] {
            let at: SocketAddr = at.parse().unwrap();
            round_trip(Tagged::Join { at });
            round_trip(Untagged::Ip(at.ip()));
            round_trip(Flattened { hosts: [("a".to_owned(), at.ip())].into() });
            assert_eq!(
                MessagePack::decode::<Tagged>(&encoded(&Tagged::Join { at })).unwrap(),
                Tagged::Join { at }
            );
        }
    }

    #[test]
    fn values_that_only_json_round_trips_are_stored_as_json() {
        // MessagePack's bytes would decode as the first variant.
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        #[serde(untagged)]
        enum Value {
            Text(String),
            Bytes(serde_bytes::ByteBuf),
        }
        assert_eq!(round_trip(Value::Bytes(b"ab".to_vec().into())), b"\xc1\x02[97,98]");

        let raw = serde_json::value::RawValue::from_string("[1, 2]".into()).unwrap();
        let mut bytes = Vec::new();
        MessagePack::encode_verified(&raw, &mut bytes).unwrap();
        assert_eq!(MessagePack::decode::<Box<serde_json::value::RawValue>>(&bytes).unwrap().get(), "[1, 2]");
    }

    #[test]
    fn stored_forms_are_stable() {
        let ip = IpAddr::from([10, 0, 0, 1]);
        // Version 1 stored the compact form.
        assert_eq!(MessagePack::decode::<IpAddr>(b"\x81\xa2V4\x94\x0a\0\0\x01").unwrap(), ip);
        assert_eq!(round_trip(ip), b"\xc1\x01\xa810.0.0.1");
        assert_eq!(round_trip(("a".to_owned(), 200_u8)), b"\x92\xa1a\xcc\xc8");
        let unordered: HashMap<u64, u64> = (0..100).map(|n| (n, n * n)).collect();
        assert_ne!(round_trip(unordered)[0], ESCAPE);
        assert!(
            MessagePack::decode::<u8>(b"\xc1\x03\x01").unwrap_err().to_string().contains("newer version")
        );
    }

    #[test]
    fn a_value_that_no_form_decodes_is_rejected() {
        #[derive(Serialize, Deserialize)]
        struct Asymmetric {
            #[serde(rename(serialize = "a", deserialize = "b"))]
            field: u8,
        }
        let mut bytes = Vec::new();
        let rejected = MessagePack::encode_verified(&Asymmetric { field: 1 }, &mut bytes).unwrap_err();
        assert!(rejected.to_string().contains("does not decode") && bytes.is_empty(), "{rejected}");
    }

    #[test]
    fn malformed_bytes_are_an_error() {
        let bytes = encoded(&"a string");
        assert!(MessagePack::decode::<u64>(&bytes).is_err());
        assert!(MessagePack::decode::<String>(&bytes[..4]).is_err());
        assert!(MessagePack::decode::<String>(&[]).is_err());
    }
}
