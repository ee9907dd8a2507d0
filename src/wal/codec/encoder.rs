//! `Encoder`: passes the payloads of new records through the log's codec, and then encrypts them.

use std::num::NonZeroU16;
use std::sync::Arc;
use std::{fmt, io};

use super::Codec;
use super::cipher::{Cipher, Encryptor, Keys};
use crate::format::encrypted::{self, record_context};
use crate::lsn::Label;

/// Encodes the payloads of new records. It is one pointer, because every batch has a clone.
#[derive(Clone, Default)]
pub(crate) struct Encoder(Option<Arc<Stages>>);

/// At least one of the two is set.
struct Stages {
    codec: Option<Arc<dyn Codec>>,
    cipher: Option<Arc<dyn Cipher>>,
}

/// The encryptor of a batch, from its first encrypted record on.
#[derive(Debug, Default)]
pub(crate) struct BatchEncryptor(Option<Box<Encrypting>>);

#[derive(Debug)]
struct Encrypting {
    encryptor: Box<dyn Encryptor>,
    /// The output of the codec.
    encoded: Vec<u8>,
    failure: Option<Arc<io::Error>>,
}

/// A payload could not be encrypted; [`BatchEncryptor::failure`] has the reason.
pub(crate) struct NotEncrypted;

impl BatchEncryptor {
    pub(crate) const fn new() -> Self {
        BatchEncryptor(None)
    }

    pub(crate) fn failure(&self) -> Option<Arc<io::Error>> {
        self.0.as_ref()?.failure.clone()
    }
}

/// A clone of a batch must not continue with the same nonces.
impl Clone for BatchEncryptor {
    fn clone(&self) -> Self {
        BatchEncryptor(self.0.as_ref().map(|original| {
            let failure = original.failure.clone();
            Box::new(Encrypting { encryptor: original.encryptor.sibling(), encoded: Vec::new(), failure })
        }))
    }
}

impl fmt::Debug for Encoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.id(), f)
    }
}

impl Encoder {
    /// Stores payloads unchanged.
    pub(crate) const fn none() -> Self {
        Encoder(None)
    }

    pub(crate) fn new(codec: Option<Arc<dyn Codec>>, keys: &Keys) -> Self {
        let cipher = keys.cipher().cloned();
        Encoder((codec.is_some() || cipher.is_some()).then(|| Arc::new(Stages { codec, cipher })))
    }

    #[inline]
    pub(crate) fn is_none(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn has_codec(&self) -> bool {
        self.0.as_ref().is_some_and(|stages| stages.codec.is_some())
    }

    pub(crate) fn encrypts(&self) -> bool {
        self.0.as_ref().is_some_and(|stages| stages.cipher.is_some())
    }

    /// The id of the last stage.
    pub(crate) fn id(&self) -> Option<NonZeroU16> {
        let stages = self.0.as_ref()?;
        if stages.cipher.is_some() {
            Some(encrypted::CODEC)
        } else {
            stages.codec.as_ref().map(|codec| codec.id())
        }
    }

    /// Whether both encoders use the same instances of codec and cipher. Equal ids are not enough:
    /// the keys may differ.
    #[inline]
    pub(crate) fn is(&self, other: &Encoder) -> bool {
        is_same(&self.0, &other.0, |one, other| {
            is_same(&one.codec, &other.codec, Arc::ptr_eq) && is_same(&one.cipher, &other.cipher, Arc::ptr_eq)
        })
    }

    /// Encodes the payload into `out` and returns the id for the record's header, or `None` if the
    /// payload should be stored unchanged.
    #[inline]
    pub(crate) fn encode(
        &self,
        label: Option<Label>,
        payload: &[&[u8]],
        batch: &mut BatchEncryptor,
        out: &mut Vec<u8>,
    ) -> Result<Option<NonZeroU16>, NotEncrypted> {
        match &self.0 {
            Some(stages) if payload.iter().any(|part| !part.is_empty()) => {
                stages.encode(label, payload, batch, out)
            }
            _ => Ok(None),
        }
    }
}

impl Stages {
    fn encode(
        &self,
        label: Option<Label>,
        payload: &[&[u8]],
        batch: &mut BatchEncryptor,
        out: &mut Vec<u8>,
    ) -> Result<Option<NonZeroU16>, NotEncrypted> {
        let Some(cipher) = &self.cipher else { return Ok(self.apply_codec(payload, out)) };
        let begin =
            || Box::new(Encrypting { encryptor: cipher.encryptor(), encoded: Vec::new(), failure: None });
        let Encrypting { encryptor, encoded, failure } = &mut **batch.0.get_or_insert_with(begin);
        let codec = self.apply_codec(payload, encoded);
        let content = if codec.is_some() { &[encoded.as_slice()] } else { payload };
        let encrypted = encryptor.encrypt(content, codec, &record_context(label, codec), out);
        free_if_large(encoded);
        match encrypted {
            Ok(()) => Ok(Some(encrypted::CODEC)),
            Err(e) => {
                *failure = Some(Arc::new(e));
                Err(NotEncrypted)
            }
        }
    }

    fn apply_codec(&self, payload: &[&[u8]], out: &mut Vec<u8>) -> Option<NonZeroU16> {
        let codec = self.codec.as_ref()?;
        out.clear();
        codec.encode(payload, out).then(|| codec.id())
    }
}

/// Frees the scratch space of a large record, which would otherwise last as long as its batch.
#[inline]
pub(crate) fn free_if_large(scratch: &mut Vec<u8>) {
    const MAX_KEPT: usize = 32 << 20;
    if scratch.capacity() > MAX_KEPT {
        *scratch = Vec::new();
    }
}

#[inline]
fn is_same<T>(one: &Option<T>, other: &Option<T>, same: impl FnOnce(&T, &T) -> bool) -> bool {
    match (one, other) {
        (None, None) => true,
        (Some(one), Some(other)) => same(one, other),
        _ => false,
    }
}
