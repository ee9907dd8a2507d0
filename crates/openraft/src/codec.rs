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
#[derive(Clone, Copy, Debug)]
pub enum MessagePack {}

impl Codec for MessagePack {
    const NAME: &'static str = "messagepack";

    fn encode<T: Serialize>(value: &T, to: &mut Vec<u8>) -> io::Result<()> {
        rmp_serde::encode::write_named(to, value).map_err(io::Error::other)
    }

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
        rmp_serde::from_slice(bytes).map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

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

    #[test]
    fn bytes_that_are_no_such_value_are_an_error() {
        let bytes = encoded(&"a string");
        assert!(MessagePack::decode::<u64>(&bytes).is_err());
        assert!(MessagePack::decode::<String>(&bytes[..4]).is_err());
        assert!(MessagePack::decode::<String>(&[]).is_err());
    }
}
