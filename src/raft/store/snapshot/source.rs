//! `SnapshotSource`: reads and verifies a snapshot file chunk by chunk.

use std::fmt;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;

use ::raft::eraftpb::ConfState;
use crc32fast::Hasher;

use super::files::SnapshotDir;
use super::header::{self, BadHeader, Chunk, FIXED, Header, Identity, SUM, TRAILER, VERSION};
use crate::Error;
use crate::error::{CorruptionReason, KeyId};
use crate::io::uncached::{Pace, Uncached};
use crate::io::{Access, Disk, File, Opener, read_exact_at};
use crate::raft::error::Error as RaftError;
use crate::raft::store::codec::conf_state::encode_conf;
use crate::raft::store::state::SnapshotRef;
use crate::util::zeros;
use crate::wal::codec::cipher::Keys;

impl SnapshotDir {
    /// Opens a snapshot that a record refers to. This verifies its header and checks its length.
    pub(crate) fn open(&self, group: u64, file: SnapshotRef) -> Result<SnapshotSource, Error> {
        SnapshotSource::open(self, self.identity(group, file))
    }

    /// Verifies the checksums of a snapshot that a record refers to.
    pub(crate) fn verify(&self, group: u64, file: SnapshotRef) -> Result<(), Error> {
        self.open(group, file)?.verify_rest()
    }

    /// Like [`SnapshotDir::verify`], but bypasses the page cache, and is rate-limited by `pace`.
    pub(crate) fn scrub(&self, group: u64, file: SnapshotRef, pace: &Pace) -> Result<(), Error> {
        let mut source = self.open(group, file)?;
        source.file = Uncached::open(Arc::clone(&source.file), pace).map_err(|e| source.failed(e))?;
        read_header(&*self.disk(), &source.identity, &*source.file)?;
        source.verify_rest()
    }

    /// A snapshot's ConfState and data, all of it verified.
    #[cfg(test)]
    pub(super) fn read(&self, group: u64, file: SnapshotRef) -> Result<(ConfState, Vec<u8>), Error> {
        let mut source = self.open(group, file)?;
        let data = source.read_rest()?;
        Ok((source.conf_state().clone(), data))
    }
}

/// Reads a group's snapshot, of any size, buffering at most one chunk.
///
/// No byte is returned before its chunk's checksum is verified, and no byte of the last chunk
/// before the trailer is. Errors from [`Read::read`] wrap an [`Error`](crate::raft::Error)
/// (`io::Error::get_ref`); for corruption, that is `Corruption` with the file, offset, group and
/// index.
///
/// The file is kept open: it can be read to its end even if a newer snapshot replaces it, the group
/// is removed, or the log is closed. Its disk space is freed when the source is dropped.
///
/// ```
/// # use std::io::{Read as _, Write as _};
/// # use raft::eraftpb::{ConfState, Entry, HardState};
/// # use seawall::raft::RaftOptions;
/// # let dir = tempfile::tempdir()?;
/// # let log = RaftOptions::new().first_start(true).open(dir.path())?;
/// # let members = ConfState::from((vec![1], vec![]));
/// # let group = log.create_group(7, members.clone())?;
/// # let mut entry = Entry::default();
/// # (entry.index, entry.term) = (1, 1);
/// # let mut hard = HardState::default();
/// # (hard.term, hard.commit) = (1, 1);
/// # let mut batch = log.batch();
/// # batch.append(7, &[entry])?;
/// # batch.set_hard_state(7, &hard)?;
/// # batch.set_applied(7, 1, 1)?;
/// # log.commit(batch)?;
/// let mut sink = group.snapshot_sink(1, &members)?;
/// sink.write_all(b"the state machine, piece by piece")?;
/// sink.finish()?; // durable
///
/// let mut source = group.snapshot_source()?.ok_or("there is no snapshot")?;
/// assert_eq!((source.index(), source.term(), source.len()), (1, 1, 33));
/// let mut state = Vec::new();
/// source.read_to_end(&mut state)?;
/// assert_eq!(state, b"the state machine, piece by piece");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct SnapshotSource {
    opener: Opener,
    identity: Identity,
    directory: PathBuf,
    file: Arc<dyn File>,
    header: Header,
    keys: Keys,
    /// The current chunk, verified. Its bytes from index `next` on have not been returned yet.
    chunk: Vec<u8>,
    next: usize,
    progress: Progress,
    position: u64,
    /// Whether the trailer was verified.
    whole: bool,
}

/// Why a chunk is read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Data,
    /// Only its checksum matters, so it is not decrypted and needs no key.
    Checksum,
}

/// Progress of reading and verifying the file.
#[derive(Clone)]
struct Progress {
    /// Number of chunks so far.
    chunks: u64,
    /// The file offset of the next chunk.
    at: u64,
    /// Checksum over the checksums of the chunks read so far.
    sums: Hasher,
}

impl fmt::Debug for SnapshotSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotSource")
            .field("group", &self.identity.group)
            .field("index", &self.index())
            .field("term", &self.term())
            .field("len", &self.len())
            .field("position", &self.position)
            .finish_non_exhaustive()
    }
}

impl SnapshotSource {
    /// The id of the group that the snapshot belongs to.
    #[must_use]
    pub fn group(&self) -> u64 {
        self.identity.group
    }

    /// The index of the last entry that the snapshot covers.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.identity.file.at.index
    }

    /// The term of the last entry that the snapshot covers.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.identity.file.at.term
    }

    /// The group's configuration as of the last entry that the snapshot covers.
    #[must_use]
    pub fn conf_state(&self) -> &ConfState {
        &self.header.conf
    }

    /// The length of the snapshot's data in bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.header.data_len
    }

    /// Whether the snapshot has no data.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes read so far.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Bytes left.
    #[must_use]
    pub fn remaining(&self) -> u64 {
        self.len() - self.position
    }

    /// Opens a snapshot's file and verifies its header and length.
    pub(super) fn open(store: &SnapshotDir, identity: Identity) -> Result<Self, Error> {
        let disk = store.disk();
        let directory = disk.path().to_owned();
        let (file, header) = open(&*disk, &identity)?;
        if identity.must_be_encrypted() && header.key.is_none() {
            return Err(Error::NotAuthentic { file: identity.path(&directory), offset: 0 });
        }
        Ok(SnapshotSource {
            opener: store.opener.clone(),
            progress: Progress { chunks: 0, at: header.data_at, sums: Hasher::new() },
            identity,
            directory,
            file,
            header,
            keys: store.keys.clone(),
            chunk: Vec::new(),
            next: 0,
            position: 0,
            whole: false,
        })
    }

    /// Copies the next verified bytes into `buf`. Returns 0 at the end.
    fn read_some(&mut self, buf: &mut [u8]) -> Result<usize, Error> {
        if self.next == self.chunk.len() && !self.whole {
            self.next_chunk(Purpose::Data)?;
        }
        let verified = self.chunk.get(self.next..).unwrap_or_default();
        let n = verified.len().min(buf.len());
        if let (Some(to), Some(from)) = (buf.get_mut(..n), verified.get(..n)) {
            to.copy_from_slice(from);
        }
        self.next += n;
        self.position += n as u64;
        Ok(n)
    }

    /// All data not read yet.
    pub(in crate::raft) fn read_rest(&mut self) -> Result<Vec<u8>, Error> {
        let mut data = Vec::new();
        self.resize_buffer(&mut data, self.remaining())?;
        let mut rest = data.as_mut_slice();
        loop {
            // Read at least once: even an empty snapshot has a trailer to verify.
            let n = self.read_some(rest)?;
            rest = rest.get_mut(n..).unwrap_or_default();
            if rest.is_empty() {
                return Ok(data);
            }
        }
    }

    /// Verifies the checksums of the rest of the data, and skips it.
    pub(super) fn verify_rest(&mut self) -> Result<(), Error> {
        self.consume_rest(Purpose::Checksum, |_| Ok(()))
    }

    /// Passes the rest of the data to `each`.
    pub(in crate::raft) fn for_each_chunk(
        &mut self,
        each: impl FnMut(&[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.consume_rest(Purpose::Data, each)
    }

    fn consume_rest(
        &mut self,
        purpose: Purpose,
        mut each: impl FnMut(&[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        loop {
            each(self.chunk.get(self.next..).unwrap_or_default())?;
            self.position += (self.chunk.len() - self.next) as u64;
            self.next = self.chunk.len();
            if self.whole {
                return Ok(());
            }
            self.next_chunk(purpose)?;
        }
    }

    /// The key of an encrypted file.
    pub(in crate::raft) fn key(&self) -> Option<KeyId> {
        self.header.key
    }

    /// Whether a plain file with this name would be refused.
    pub(in crate::raft) fn must_be_encrypted(&self) -> bool {
        self.identity.must_be_encrypted()
    }

    /// Fails if the file is encrypted with a key that this reader lacks.
    pub(in crate::raft) fn check_key(&self) -> Result<(), Error> {
        let checked = self.header.key.map_or(Ok(()), |key| self.keys.require(key));
        checked.map_err(|missing| missing.at(self.identity.path(&self.directory), 0))
    }

    pub(in crate::raft) fn reference(&self) -> SnapshotRef {
        self.identity.file
    }

    /// The underlying file.
    pub(super) fn file(&self) -> &Arc<dyn File> {
        &self.file
    }

    pub(super) fn file_len(&self) -> u64 {
        self.header.file_len().unwrap_or(0)
    }

    /// Reads the next chunk and, after the last one or if there are none, the trailer. If a
    /// checksum fails, no data is returned and the position does not change.
    fn next_chunk(&mut self, purpose: Purpose) -> Result<(), Error> {
        self.opener.check()?;
        let mut progress = self.progress.clone();
        let len = self.remaining().min(u64::from(self.header.chunk));
        let mut chunk = std::mem::take(&mut self.chunk);
        self.next = 0;
        self.resize_buffer(&mut chunk, len + self.header.chunk_overhead())?;
        if !chunk.is_empty() {
            self.read_chunk(&mut progress, &mut chunk)?;
        }
        match purpose {
            Purpose::Data if self.header.key.is_some() => chunk = self.decrypt(&chunk)?,
            // The position advances by the chunk's length, which must be that of the plain text.
            Purpose::Data | Purpose::Checksum => self.resize_buffer(&mut chunk, len)?,
        }
        let whole = progress.chunks == self.header.chunks();
        if whole {
            self.read_trailer(&progress)?;
        }
        self.chunk = chunk;
        self.progress = progress;
        self.whole = whole;
        Ok(())
    }

    /// Decrypts the chunk that `self.progress` points to.
    fn decrypt(&self, stored: &[u8]) -> Result<Vec<u8>, Error> {
        let number = self.progress.chunks;
        let chunk = if number + 1 == self.header.chunks() { Chunk::Last } else { Chunk::Inner };
        let context = header::chunk_context(&self.identity, &encode_conf(&self.header.conf), number, chunk);
        let decrypted = self.keys.decrypt_without_codec(stored, &context);
        decrypted.map_err(|why| why.at(self.identity.path(&self.directory), self.progress.at))
    }

    fn read_chunk(&self, progress: &mut Progress, chunk: &mut [u8]) -> Result<(), Error> {
        let mut sum = [0; SUM];
        self.read_at(&mut sum, progress.at)?;
        self.read_at(chunk, progress.at + SUM as u64)?;
        let sum_of_chunk = self.identity.sum(progress.chunks, chunk).to_le_bytes();
        if sum_of_chunk != sum {
            return Err(self.damaged(progress.at));
        }
        progress.sums.update(&sum);
        progress.chunks += 1;
        progress.at += (SUM + chunk.len()) as u64;
        Ok(())
    }

    fn read_trailer(&self, progress: &Progress) -> Result<(), Error> {
        let mut trailer = [0; TRAILER];
        self.read_at(&mut trailer, progress.at)?;
        if header::trailer(&self.identity, progress.chunks, &progress.sums) != trailer {
            return Err(self.damaged(progress.at));
        }
        Ok(())
    }

    fn read_at(&self, buf: &mut [u8], at: u64) -> Result<(), Error> {
        read_exact_at(&*self.file, buf, at).map_err(|e| self.failed(e))
    }

    /// Resizes a buffer without aborting on allocation failure. `len` was checked against the
    /// file's length.
    fn resize_buffer(&self, bytes: &mut Vec<u8>, len: u64) -> Result<(), Error> {
        let out_of_memory = || self.failed(io::ErrorKind::OutOfMemory.into());
        let len = usize::try_from(len).map_err(|_| out_of_memory())?;
        bytes.try_reserve_exact(len.saturating_sub(bytes.len())).map_err(|_| out_of_memory())?;
        zeros::resize(bytes, len);
        Ok(())
    }

    fn failed(&self, e: io::Error) -> Error {
        Error::io("read", self.identity.path(&self.directory), e)
    }

    fn damaged(&self, at: u64) -> Error {
        self.identity.corruption(&self.directory, at, CorruptionReason::Payload)
    }
}

impl Read for SnapshotSource {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        if buf.is_empty() {
            return Ok(0);
        }
        self.read_some(buf).map_err(|e| RaftError::from(e).into())
    }
}

/// Opens this snapshot's file in this directory.
fn open(disk: &dyn Disk, identity: &Identity) -> Result<(Arc<dyn File>, Header), Error> {
    let file = match disk.open(&identity.name(), Access::Read) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            return Err(identity.corruption(disk.path(), 0, CorruptionReason::MissingFile));
        }
        Err(e) => return Err(Error::io("open", identity.path(disk.path()), e)),
    };
    let header = read_header(disk, identity, &*file)?;
    Ok((file, header))
}

/// Reads the header of a file and checks the file's length against it.
fn read_header(disk: &dyn Disk, identity: &Identity, file: &dyn File) -> Result<Header, Error> {
    let corrupt = |at, reason| identity.corruption(disk.path(), at, reason);
    let failed = |e| Error::io("read", identity.path(disk.path()), e);
    let len = file.len().map_err(failed)?;
    let Some(most) = len.checked_sub((FIXED + TRAILER) as u64) else {
        return Err(corrupt(len, CorruptionReason::ShortFile));
    };
    let mut fixed = [0; FIXED];
    read_exact_at(file, &mut fixed, 0).map_err(failed)?;
    let Some(conf_len) = Header::conf_len(&fixed).filter(|len| u64::from(*len) <= most) else {
        return Err(corrupt(0, CorruptionReason::Content));
    };
    let mut conf = vec![0; conf_len as usize];
    read_exact_at(file, &mut conf, FIXED as u64).map_err(failed)?;
    let header = Header::decode(identity, &fixed, &conf).map_err(|why| match why {
        BadHeader::Corrupt => corrupt(0, CorruptionReason::Content),
        BadHeader::Newer(found) => {
            Error::UnsupportedVersion { path: identity.path(disk.path()), found, supported: VERSION }
        }
    })?;
    match header.file_len() {
        Some(expected) if expected == len => Ok(header),
        Some(expected) if expected < len => Err(corrupt(expected, CorruptionReason::Content)),
        _ => Err(corrupt(len, CorruptionReason::ShortFile)),
    }
}
