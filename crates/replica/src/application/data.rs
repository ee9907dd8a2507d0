//! The encoding of commands and answers.

use std::error::Error;

type Failure = Box<dyn Error + Send + Sync>;

/// A command or an answer, which is stored in the log and sent to other members.
///
/// It is implemented for integers, `bool`, `()`, `String`, `Vec<u8>`, and `Option` and `Result` of
/// such types. With the feature `json`, `impl Json for MyType {}` implements it for a `serde` type.
/// The log may hold values that an earlier version of the application encoded, so later versions
/// must be able to decode them.
pub trait Data: Sized + Send + 'static {
    /// Encodes the value.
    ///
    /// # Errors
    /// If the value cannot be encoded. A command is then refused.
    fn encode(&self) -> Result<Vec<u8>, Failure>;

    /// Decodes a value.
    ///
    /// # Errors
    /// If the bytes are not a value of this type. A replica that cannot decode a command fails,
    /// because skipping the command would make it diverge from the other members.
    fn decode(bytes: &[u8]) -> Result<Self, Failure>;

    /// The lowest [application version](crate::HostOptions::application_version) that understands
    /// this value; 0 by default. [`InMemory`](crate::InMemory) asks this of its commands and of its
    /// state. Other state machines have methods of their own for it.
    fn min_application_version(&self) -> u32 {
        0
    }
}

macro_rules! integers {
    ($($integer:ty),*) => {$(
        impl Data for $integer {
            fn encode(&self) -> Result<Vec<u8>, Failure> {
                Ok(self.to_le_bytes().to_vec())
            }

            fn decode(bytes: &[u8]) -> Result<Self, Failure> {
                Ok(<$integer>::from_le_bytes(bytes.try_into()?))
            }
        }
    )*};
}

integers!(u8, i8, u16, i16, u32, i32, u64, i64, u128, i128);

impl Data for () {
    fn encode(&self) -> Result<Vec<u8>, Failure> {
        Ok(Vec::new())
    }

    fn decode(bytes: &[u8]) -> Result<Self, Failure> {
        if bytes.is_empty() { Ok(()) } else { Err("expected no bytes".into()) }
    }
}

impl Data for bool {
    fn encode(&self) -> Result<Vec<u8>, Failure> {
        Ok(vec![u8::from(*self)])
    }

    fn decode(bytes: &[u8]) -> Result<Self, Failure> {
        match bytes {
            [0] => Ok(false),
            [1] => Ok(true),
            _ => Err("not a valid bool".into()),
        }
    }
}

impl Data for String {
    fn encode(&self) -> Result<Vec<u8>, Failure> {
        Ok(self.as_bytes().to_vec())
    }

    fn decode(bytes: &[u8]) -> Result<Self, Failure> {
        Ok(String::from_utf8(bytes.to_vec())?)
    }
}

impl Data for Vec<u8> {
    fn encode(&self) -> Result<Vec<u8>, Failure> {
        Ok(self.clone())
    }

    fn decode(bytes: &[u8]) -> Result<Self, Failure> {
        Ok(bytes.to_vec())
    }
}

impl<T: Data> Data for Option<T> {
    fn encode(&self) -> Result<Vec<u8>, Failure> {
        self.as_ref().map_or(Ok(Vec::new()), |value| tagged(1, value))
    }

    fn decode(bytes: &[u8]) -> Result<Self, Failure> {
        match bytes {
            [] => Ok(None),
            [1, value @ ..] => Ok(Some(T::decode(value)?)),
            _ => Err("not a valid Option".into()),
        }
    }
}

impl<T: Data, E: Data> Data for Result<T, E> {
    fn encode(&self) -> Result<Vec<u8>, Failure> {
        match self {
            Ok(value) => tagged(0, value),
            Err(e) => tagged(1, e),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self, Failure> {
        match bytes {
            [0, value @ ..] => Ok(Ok(T::decode(value)?)),
            [1, e @ ..] => Ok(Err(E::decode(e)?)),
            _ => Err("not a valid Result".into()),
        }
    }
}

fn tagged(tag: u8, value: &impl Data) -> Result<Vec<u8>, Failure> {
    let mut bytes = value.encode()?;
    bytes.insert(0, tag);
    Ok(bytes)
}

/// Implements [`Data`] for a `serde` type as JSON, which is also readable in the log:
/// `impl Json for MyCommand {}`.
#[cfg(feature = "json")]
pub trait Json: serde::Serialize + serde::de::DeserializeOwned + Send + 'static {
    /// See [`Data::min_application_version`].
    fn min_application_version(&self) -> u32 {
        0
    }
}

#[cfg(feature = "json")]
impl<T: Json> Data for T {
    fn encode(&self) -> Result<Vec<u8>, Failure> {
        Ok(serde_json::to_vec(self)?)
    }

    fn decode(bytes: &[u8]) -> Result<Self, Failure> {
        Ok(serde_json::from_slice(bytes)?)
    }

    fn min_application_version(&self) -> u32 {
        Json::min_application_version(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip<T: Data + PartialEq + std::fmt::Debug>(value: T) {
        let bytes = value.encode().unwrap();
        assert_eq!(T::decode(&bytes).unwrap(), value);
        let longer = [&bytes[..], &[0xff]].concat();
        assert!(T::decode(&longer).ok() != Some(value), "{longer:?}");
    }

    #[test]
    fn values_round_trip() {
        round_trip(7_u64);
        round_trip(-7_i32);
        round_trip(());
        round_trip(true);
        round_trip("text".to_owned());
        round_trip(vec![1_u8, 2]);
        round_trip(Some(()));
        round_trip(None::<u64>);
        round_trip(Ok::<u64, String>(7));
        round_trip(Err::<u64, String>("no".to_owned()));
    }

    #[cfg(feature = "json")]
    #[test]
    fn a_serde_type_is_encoded_as_json() {
        #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
        enum Command {
            Put { key: String },
        }
        impl Json for Command {}
        round_trip(Command::Put { key: "colour".to_owned() });
        assert_eq!(
            Command::Put { key: "colour".to_owned() }.encode().unwrap(),
            br#"{"Put":{"key":"colour"}}"#
        );
    }
}
