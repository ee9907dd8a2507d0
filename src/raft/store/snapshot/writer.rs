//! Writes a snapshot file.
//!
//! The header contains the length of the data, so it is written last. Its own length is known from
//! the start, because only the ConfState has a variable length. Until the header is written there
//! is a hole in its place and the file has a temporary name, so it is not mistaken for a snapshot.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use crc32fast::Hasher;

use super::files::{Meta, SnapshotDir};
use super::header::{self, Chunk, Header, Identity, SUM};
use crate::Error;
use crate::groups::Position;
use crate::io::{File, sync_names, write_all_at};
use crate::raft::store::codec::conf_state::encode_conf;
use crate::raft::store::state::SnapshotRef;
use crate::wal::codec::cipher::{ENCRYPT, Encryptor};

impl SnapshotDir {
    /// Writes a snapshot file. When this returns it is durable, but nothing refers to it yet.
    pub(crate) fn write(self: &Arc<Self>, meta: &Meta<'_>, data: &[u8]) -> Result<SnapshotRef, Error> {
        let mut writer = FileWriter::create(self, meta)?;
        writer.take_all(data)?;
        writer.finish()
    }
}

/// Writes one snapshot file. Dropping the writer before `finish` succeeds removes the file.
pub(crate) struct FileWriter {
    store: Arc<SnapshotDir>,
    identity: Identity,
    /// The encoded ConfState.
    conf: Vec<u8>,
    file: Arc<dyn File>,
    /// The chunk being filled.
    chunk: Vec<u8>,
    encryptor: Option<Box<dyn Encryptor>>,
    /// The buffer for the envelope of an encrypted chunk.
    envelope: Vec<u8>,
    /// Number of chunks in the file.
    chunks: u64,
    /// The file offset of the next chunk.
    at: u64,
    /// Checksum over the checksums of the chunks in the file.
    sums: Hasher,
    written: u64,
    state: State,
}

impl fmt::Debug for FileWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileWriter").field("identity", &self.identity).finish_non_exhaustive()
    }
}

enum State {
    Open,
    /// A write failed: the content of the file is unknown.
    Failed(Error),
    /// The file has its final name, and the directory is synced.
    Complete,
}

impl FileWriter {
    pub(crate) fn create(store: &Arc<SnapshotDir>, meta: &Meta<'_>) -> Result<Self, Error> {
        let identity = store.next_identity(meta);
        let name = identity.temporary_name();
        let file = store.create(&name)?;
        let conf = encode_conf(meta.conf);
        let encryptor = store.keys.cipher().map(|cipher| cipher.encryptor());
        Ok(FileWriter {
            store: Arc::clone(store),
            identity,
            at: header::data_at(encryptor.as_ref().map(|encryptor| encryptor.key()), &conf),
            encryptor,
            envelope: Vec::new(),
            conf,
            file,
            chunk: Vec::new(),
            chunks: 0,
            sums: Hasher::new(),
            written: 0,
            state: State::Open,
        })
    }

    /// Bytes of data written so far.
    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    /// The last entry that the snapshot covers.
    pub(crate) fn position(&self) -> Position {
        self.identity.file.at
    }

    /// All data so far, if no write to the file has been attempted.
    pub(crate) fn unwritten_data(&self) -> Option<&[u8]> {
        if self.chunks == 0 && matches!(self.state, State::Open) { Some(&self.chunk) } else { None }
    }

    /// Fails after a failed write, and in a process that did not open the log.
    pub(crate) fn check_writable(&self) -> Result<(), Error> {
        self.store.opener.check()?;
        match &self.state {
            State::Failed(e) => Err(e.clone()),
            State::Open | State::Complete => Ok(()),
        }
    }

    /// Buffers as many bytes as fit into the current chunk (at least one, unless `bytes` is empty),
    /// and returns their number. Fails permanently after an error.
    pub(crate) fn take(&mut self, bytes: &[u8]) -> Result<usize, Error> {
        self.check_writable()?;
        // A full chunk is written only when more data follows, because the last one is marked.
        if self.chunk.len() >= self.store.chunk
            && !bytes.is_empty()
            && let Err(e) = self.write_chunk(Chunk::Inner)
        {
            self.state = State::Failed(e.clone());
            return Err(e);
        }
        let space = self.store.chunk - self.chunk.len();
        let (taken, _) = bytes.split_at(space.min(bytes.len()));
        if self.chunk.capacity() - self.chunk.len() < taken.len() {
            // Double the buffer, up to the size of one chunk. A small snapshot needs less than a
            // chunk, so the whole chunk is not allocated at the start.
            self.chunk.reserve_exact(taken.len().max(self.chunk.len()).min(space));
        }
        self.chunk.extend_from_slice(taken);
        self.written += taken.len() as u64;
        Ok(taken.len())
    }

    pub(crate) fn take_all(&mut self, mut bytes: &[u8]) -> Result<(), Error> {
        while !bytes.is_empty() {
            let taken = self.take(bytes)?;
            bytes = bytes.get(taken..).unwrap_or_default();
        }
        Ok(())
    }

    /// Completes the file. When this returns it is durable under its final name, but nothing refers
    /// to it yet.
    pub(crate) fn finish(mut self) -> Result<SnapshotRef, Error> {
        let file = self.write_ends()?;
        self.sync()?;
        self.rename()?;
        self.sync_directory()?;
        self.keep();
        Ok(file)
    }

    /// Writes the last chunk, the trailer and the header.
    pub(super) fn write_ends(&mut self) -> Result<SnapshotRef, Error> {
        self.store.opener.check()?;
        if let State::Failed(e) = &self.state {
            return Err(e.clone());
        }
        let key = self.encryptor.as_ref().map(|encryptor| encryptor.key());
        if !self.chunk.is_empty() || key.is_some() {
            self.write_chunk(Chunk::Last)?;
        }
        self.write(&header::trailer(&self.identity, self.chunks, &self.sums), self.at)?;
        self.write(&Header::encode(&self.identity, key, &self.conf, self.written, self.store.chunk), 0)?;
        self.chunk = Vec::new();
        self.envelope = Vec::new();
        Ok(self.identity.file)
    }

    pub(super) fn sync(&self) -> Result<(), Error> {
        self.file.sync_all().map_err(Error::at("fsync", self.temporary_path()))
    }

    pub(super) fn rename(&self) -> Result<(), Error> {
        let renamed = self.store.disk().rename(&self.identity.temporary_name(), &self.identity.name());
        renamed.map_err(Error::at("rename", self.temporary_path()))
    }

    pub(super) fn sync_directory(&self) -> Result<(), Error> {
        sync_names(&*self.store.disk())?;
        self.store.check_still_in_place(&self.identity.name(), &*self.file)
    }

    /// Leaves the file in place when the writer is dropped.
    pub(super) fn keep(&mut self) {
        self.state = State::Complete;
    }

    fn temporary_path(&self) -> PathBuf {
        self.store.path(&self.identity.temporary_name())
    }

    /// Memory allocated for data, in bytes.
    #[cfg(test)]
    pub(super) fn buffer_capacity(&self) -> usize {
        self.chunk.capacity()
    }

    fn write_chunk(&mut self, chunk: Chunk) -> Result<(), Error> {
        let stored = match &mut self.encryptor {
            None => &self.chunk,
            Some(encryptor) => {
                let context = header::chunk_context(&self.identity, &self.conf, self.chunks, chunk);
                let failed = |e| Error::io(ENCRYPT, self.store.path(&self.identity.temporary_name()), e);
                encryptor.encrypt(&[&self.chunk], None, &context, &mut self.envelope).map_err(failed)?;
                &self.envelope
            }
        };
        let sum = self.identity.sum(self.chunks, stored).to_le_bytes();
        self.write(&sum, self.at)?;
        self.write(stored, self.at + SUM as u64)?;
        self.sums.update(&sum);
        self.at += (SUM + stored.len()) as u64;
        self.chunks += 1;
        self.chunk.clear();
        Ok(())
    }

    fn write(&self, bytes: &[u8], at: u64) -> Result<(), Error> {
        let Err(e) = write_all_at(&*self.file, bytes, at) else { return Ok(()) };
        let error = Error::io("write", self.temporary_path(), e);
        if !error.is_full() {
            return Err(error);
        }
        self.store.abandon_backlog();
        // The file will be removed, and the final size of a streamed snapshot is not known yet.
        let so_far = self.at.max(at + bytes.len() as u64);
        Err(error.with_note(format!("the write needs at least {so_far} bytes of free space")))
    }
}

impl Drop for FileWriter {
    fn drop(&mut self) {
        if !matches!(self.state, State::Complete) {
            // Remove both names, because a failed rename may or may not have taken effect.
            self.store.abandon([self.identity.temporary_name(), self.identity.name()]);
        }
    }
}
