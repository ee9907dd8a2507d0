//! Reads a snapshot file in the legacy format, which differs from the current one only in the
//! encoding of the ConfState.
//!
//! ```text
//! name     <group>-<index>-<term>-<serial>.snap, each 16 hex digits
//! header   0 "SEAWSNAP" | 8 version u32 = 1 | 12 ConfState length u32 | 16 log UUID (16)
//!          32 group u64 | 40 index u64 | 48 term u64 | 56 serial u64 | 64 data length u64 | 72 chunk length u32
//!          76 CRC-32 u32 of bytes 0..76 and the ConfState | 80 ConfState
//! chunks   each: CRC-32 u32 of UUID, serial, the chunk's number and its data | data; all of the chunk length but the last
//! trailer  "SEAWSEND" | number of chunks u64 | CRC-32 u32 of UUID, serial, that number and all chunks' checksums
//! ```

use std::io::{self, Read};
use std::sync::Arc;

use raft::eraftpb::ConfState;
use seawall::error::LogUuid;
use seawall::format::crc32;
use seawall::io::{Access, Disk, File, read_exact_at};

use super::legacy_raft_records::{SavedSnapshot, members};
use crate::failure::Failure;

const HEADER: usize = 80;
const TRAILER: usize = 20;

/// A reader that verifies each chunk before it returns its data.
pub(super) struct LegacySnapshot {
    file: Arc<dyn File>,
    path: String,
    members: ConfState,
    /// The prefix of every checksum's input.
    seed: Vec<u8>,
    chunk_len: usize,
    /// The number of data bytes that were not read yet.
    left: u64,
    at: u64,
    /// The checksums of the chunks that were read.
    sums: Vec<u8>,
    chunk: io::Cursor<Vec<u8>>,
}

impl LegacySnapshot {
    pub(super) fn open(
        log: &Arc<dyn Disk>,
        uuid: LogUuid,
        group: u64,
        saved: SavedSnapshot,
    ) -> Result<LegacySnapshot, Failure> {
        let SavedSnapshot { at, serial } = saved;
        let name = format!("{group:016x}-{:016x}-{:016x}-{serial:016x}.snap", at.index, at.term);
        let path = log.path().join("snapshots").join(&name).display().to_string();
        let failed = |e: io::Error| Failure::Damaged(format!("{path}: {e}"));
        let file = log.open_dir("snapshots").and_then(|dir| dir.open(&name, Access::Read)).map_err(failed)?;
        let identity = [group, at.index, at.term, serial].map(u64::to_le_bytes).concat();
        let identity = [&uuid.as_bytes()[..], &identity].concat();
        let header = Header::read(&*file, &identity).map_err(failed)?;
        Ok(LegacySnapshot {
            members: header.members,
            seed: [&uuid.as_bytes()[..], &serial.to_le_bytes()].concat(),
            chunk_len: header.chunk_len,
            left: header.data_len,
            at: header.data_at,
            sums: Vec::new(),
            chunk: io::Cursor::default(),
            file,
            path,
        })
    }

    /// The members as of the snapshot.
    pub(super) fn members(&self) -> &ConfState {
        &self.members
    }

    fn sum(&self, number: u64, bytes: &[u8]) -> u32 {
        crc32(&[&self.seed[..], &number.to_le_bytes(), bytes].concat())
    }

    /// Reads the next chunk, or after the last one the trailer.
    fn advance(&mut self) -> io::Result<()> {
        let number = (self.sums.len() / 4) as u64;
        if self.left == 0 {
            let trailer: [u8; TRAILER] = read(&*self.file, self.at)?;
            let sum = self.sum(number, &self.sums).to_le_bytes();
            let expected = [&b"SEAWSEND"[..], &number.to_le_bytes(), &sum].concat();
            return if trailer[..] == expected { Ok(()) } else { Err(damaged()) };
        }
        let len = usize::try_from(self.left).unwrap_or(usize::MAX).min(self.chunk_len);
        let sum: [u8; 4] = read(&*self.file, self.at)?;
        let mut data = vec![0; len];
        read_exact_at(&*self.file, &mut data, self.at + 4)?;
        if u32::from_le_bytes(sum) != self.sum(number, &data) {
            return Err(damaged());
        }
        self.sums.extend(sum);
        self.left -= len as u64;
        self.at += 4 + len as u64;
        self.chunk = io::Cursor::new(data);
        Ok(())
    }
}

impl Read for LegacySnapshot {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let is_read = |chunk: &io::Cursor<Vec<u8>>| chunk.position() == chunk.get_ref().len() as u64;
        if is_read(&self.chunk) && !buf.is_empty() {
            self.advance().map_err(|e| io::Error::new(e.kind(), format!("{}: {e}", self.path)))?;
        }
        self.chunk.read(buf)
    }
}

struct Header {
    members: ConfState,
    data_len: u64,
    chunk_len: usize,
    data_at: u64,
}

impl Header {
    fn read(file: &dyn File, identity: &[u8]) -> io::Result<Header> {
        let fixed: [u8; HEADER] = read(file, 0)?;
        let number =
            |at: usize| fixed.get(at..at + 4).and_then(|b| b.try_into().ok()).map_or(0, u32::from_le_bytes);
        let version = number(8);
        let len = number(12);
        let announced = fixed.starts_with(b"SEAWSNAP") && version == 1 && u64::from(len) < file.len()?;
        if !announced || fixed.get(16..64) != Some(identity) {
            return Err(damaged());
        }
        let mut conf = vec![0; len as usize];
        read_exact_at(file, &mut conf, HEADER as u64)?;
        let (checked, _) = fixed.split_at(76);
        let data_len = u64::from(number(64)) | u64::from(number(68)) << 32;
        match members(&conf) {
            Some(members) if crc32(&[checked, &conf].concat()) == number(76) && number(72) > 0 => {
                let data_at = (HEADER + conf.len()) as u64;
                Ok(Header { members, data_len, chunk_len: number(72) as usize, data_at })
            }
            _ => Err(damaged()),
        }
    }
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the snapshot is corrupt")
}

fn read<const N: usize>(file: &dyn File, at: u64) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    read_exact_at(file, &mut bytes, at)?;
    Ok(bytes)
}
