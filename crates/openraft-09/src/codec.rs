//! How entries, votes and log ids become bytes.

use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The encoding of a group's entries, votes and log ids.
///
/// The default is [`MessagePack`]. Another one is chosen with [`Log::group_with_codec`](crate::Log::group_with_codec), for
/// example to read what a program stored before, or to store less:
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
/// * `decode` gives back what was passed to `encode`, also in every later release of the program: entries stay in the log
///   until they are purged, and votes for ever.
/// * `decode` returns an error for bytes that it cannot interpret. They were verified: they are what `encode` made,
///   but maybe in another release.
pub trait Codec: Send + Sync + 'static {
    /// The codec's name. It is stored with each group, and a group is opened only with the codec that it was made with.
    const NAME: &'static str;

    /// Appends the encoding of `value` to `to`.
    ///
    /// # Errors
    /// If `value` has none.
    fn encode<T: Serialize>(value: &T, to: &mut Vec<u8>) -> io::Result<()>;

    /// Decodes what [`Codec::encode`] appended.
    ///
    /// # Errors
    /// If the bytes are no `T`.
    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T>;
}

/// The default codec: [MessagePack](https://msgpack.org) with the names of fields and variants.
///
/// Entries outlive the program that wrote them. With the names in the log, a later release can add fields (with
/// `#[serde(default)]`), remove and reorder them, and add variants, and still reads the entries of earlier ones. Formats
/// that store only values, such as bincode and postcard, are shorter but allow none of this, and may return a wrong value instead
/// of an error. JSON has names too, but a byte takes up to four characters.
///
/// Serde takes `Vec<u8>` for a list of numbers, and so each byte from 128 on takes two bytes in the log. `serde_bytes` stores
/// it as it is:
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

    /// Serde buffers the fields of such types without knowing what they are.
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
