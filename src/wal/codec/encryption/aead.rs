//! AES-256-GCM under subkeys, with nonces that depend on no stored or long-lived state.
//!
//! ```text
//!  key ── HKDF-SHA-256, random salt ──> subkey ── serves 2^16 runs
//!  run: consecutive nonces from a random 96-bit start, for at most 2^12 messages and 4 MiB
//! ```
//!
//! # Why nonces do not repeat
//!
//! Every batch, snapshot and footer begins a run of its own, whose start comes from the OS. Nothing
//! on disk enters a nonce, so a crash, a restore or a copied directory cannot replay one. A forked
//! child or a cloned virtual machine inherits a subkey, but draws its own starts. A cloned batch,
//! and a batch that is continued in a forked child, begin a new run. Only a virtual machine that is
//! cloned in the middle of a run can repeat the rest of that run.
//!
//! Two runs of one subkey overlap with a probability below 2^-83, and a subkey has fewer than 2^31
//! pairs of runs. So 2^48 records in full runs, or 2^40 batches of a few records, repeat a nonce
//! with a probability of about 2^-32, the bound of NIST SP 800-38D. Two subkeys that draw the same
//! salt are one subkey with twice the runs.

use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::{fmt, io};

use parking_lot::RwLock;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

use super::key::{Key, fill_random};
use crate::error::KeyId;
use crate::format::encrypted::{Envelope, HEADER, OVERHEAD, Salt};
use crate::io::Process;
use crate::wal::codec::cipher::Encryptor;

pub(super) const RUNS_PER_SUBKEY: u64 = 1 << 16;

/// A run ends after this many bytes. A message counts as at least [`MIN_COST`].
const RUN_BYTES: usize = 4 << 20;
const MIN_COST: usize = 1 << 10;

/// The most subkeys of one key that are cached for reading.
const MAX_CACHED: usize = 1024;

/// A key with its subkeys.
pub(super) struct MasterKey {
    key: Key,
    /// The number of encryptors for this key.
    encryptors: AtomicUsize,
    writing: RwLock<Option<Arc<Subkey>>>,
    reading: RwLock<BTreeMap<Salt, Box<Subkey>>>,
}

impl MasterKey {
    pub(super) fn new(key: Key) -> Self {
        MasterKey {
            key,
            encryptors: AtomicUsize::new(0),
            writing: RwLock::default(),
            reading: RwLock::default(),
        }
    }

    pub(super) fn key(&self) -> &Key {
        &self.key
    }

    pub(super) fn has_encryptors(&self) -> bool {
        self.encryptors.load(Ordering::SeqCst) > 0
    }

    pub(super) fn encryptor(self: &Arc<Self>) -> Box<dyn Encryptor> {
        self.encryptors.fetch_add(1, Ordering::SeqCst);
        Box::new(RunEncryptor { master: Arc::clone(self), run: None })
    }

    /// `None` if the envelope is not authentic.
    pub(super) fn decrypt(&self, envelope: &Envelope, sealed: &[u8], context: &[u8]) -> Option<Vec<u8>> {
        if let Some(subkey) = self.reading.read().get(&envelope.salt) {
            return subkey.decrypt(envelope, sealed, context);
        }
        let subkey = Box::new(Subkey::derive(&self.key, envelope.salt).ok()?);
        let content = subkey.decrypt(envelope, sealed, context)?;
        let mut cached = self.reading.write();
        if cached.len() >= MAX_CACHED {
            cached.clear();
        }
        cached.insert(envelope.salt, subkey);
        Some(content)
    }

    fn begin_run(&self) -> io::Result<Run> {
        let mut start = [0; 16];
        fill_random(&mut start[..12])?;
        let next = u128::from_le_bytes(start);
        Ok(Run { subkey: self.subkey_for_run()?, next, bytes: 0, process: Process::current() })
    }

    fn subkey_for_run(&self) -> io::Result<Arc<Subkey>> {
        let has_runs_left =
            |subkey: &Arc<Subkey>| subkey.runs.fetch_add(1, Ordering::Relaxed) < RUNS_PER_SUBKEY;
        if let Some(subkey) = self.writing.read().clone().filter(has_runs_left) {
            return Ok(subkey);
        }
        let mut salt = Salt::default();
        fill_random(&mut salt)?;
        let subkey = Arc::new(Subkey::derive(&self.key, salt)?);
        *self.writing.write() = Some(Arc::clone(&subkey));
        Ok(subkey)
    }
}

struct Subkey {
    salt: Salt,
    aes: LessSafeKey,
    /// The number of runs that were requested, including the one for which it was derived.
    runs: AtomicU64,
}

impl Subkey {
    fn derive(key: &Key, salt: Salt) -> io::Result<Subkey> {
        let aes = aes_key(&key.derive(&salt, b"seawall aes-256-gcm 1"))?;
        Ok(Subkey { salt, aes, runs: AtomicU64::new(1) })
    }

    fn decrypt(&self, envelope: &Envelope, sealed: &[u8], context: &[u8]) -> Option<Vec<u8>> {
        let mut content = sealed.to_vec();
        let nonce = Nonce::assume_unique_for_key(envelope.nonce);
        let len = self.aes.open_in_place(nonce, Aad::from(context), &mut content).ok()?.len();
        content.truncate(len);
        Some(content)
    }
}

impl Drop for Subkey {
    /// ring does not zero its round keys, so they are overwritten with those of the all-zero key.
    fn drop(&mut self) {
        if let Ok(zero) = aes_key(&[0; 32]) {
            self.aes = zero;
            zeroize::optimization_barrier(&self.aes);
        }
    }
}

fn aes_key(bytes: &[u8; 32]) -> io::Result<LessSafeKey> {
    let key = UnboundKey::new(&AES_256_GCM, bytes).map_err(|_| io::Error::other("AES refused the key"))?;
    Ok(LessSafeKey::new(key))
}

struct Run {
    subkey: Arc<Subkey>,
    /// The next nonce, in the low 96 bits.
    next: u128,
    bytes: usize,
    process: Process,
}

struct RunEncryptor {
    master: Arc<MasterKey>,
    run: Option<Run>,
}

impl fmt::Debug for RunEncryptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Encryptor").field("key", &self.key()).finish_non_exhaustive()
    }
}

impl Drop for RunEncryptor {
    fn drop(&mut self) {
        self.master.encryptors.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Encryptor for RunEncryptor {
    fn key(&self) -> KeyId {
        self.master.key.id()
    }

    fn encrypt(
        &mut self,
        parts: &[&[u8]],
        codec: Option<NonZeroU16>,
        context: &[u8],
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let key = self.key();
        let run = match &mut self.run {
            Some(run) if run.bytes < RUN_BYTES && run.process.is_current() => run,
            ended => ended.insert(self.master.begin_run()?),
        };
        let len: usize = parts.iter().map(|part| part.len()).sum();
        let mut nonce = [0; 12];
        nonce.copy_from_slice(&run.next.to_le_bytes()[..12]);
        run.next += 1;
        run.bytes += len.max(MIN_COST);

        out.clear();
        out.try_reserve(len + OVERHEAD)?;
        out.extend_from_slice(&Envelope { codec, key, salt: run.subkey.salt, nonce }.encode());
        parts.iter().for_each(|part| out.extend_from_slice(part));
        let nonce = Nonce::assume_unique_for_key(nonce);
        let (_, content) = out.split_at_mut(HEADER);
        let tag = run.subkey.aes.seal_in_place_separate_tag(nonce, Aad::from(context), content);
        out.extend_from_slice(
            tag.map_err(|_| io::Error::other("the data is too long for AES-GCM"))?.as_ref(),
        );
        Ok(())
    }

    fn sibling(&self) -> Box<dyn Encryptor> {
        self.master.encryptor()
    }
}
