//! Writes and loads the footer of a sealed segment.

use std::sync::Arc;

use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::{LoadedFooter, Segment, Summary, warn_unmapped};
use crate::error::{CorruptionReason, Error, Result};
use crate::format::correction::correct_one_byte;
use crate::format::footer::{FOOTER_HEADER, Footer};
use crate::format::{PAGE, align_up, crc32};
use crate::io::mapping::{Content, Mapping};
use crate::io::patched::Patch;
use crate::io::{File, pin, read_full_at, write_all_at};
use crate::lsn::Lsn;
use crate::util::size_conversions::in_memory;
use crate::wal::options::ReadMode;
use crate::wal::stall_detector::CallTracker;

/// The bytes of a summary that are written and synced at a time. With 10,000 groups a summary has
/// megabytes, and a commit would wait at the device for all of them.
const FOOTER_PIECE: usize = 256 << 10;

/// The content of a footer besides the summary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SealInput {
    pub(crate) end: Lsn,
    pub(crate) digest: u32,
    pub(crate) records: u64,
    pub(crate) blocks: u64,
}

/// Offset of the footer of a segment that ended at `end`.
fn footer_offset(segment: &Segment, end: Lsn) -> u64 {
    align_up(segment.offset(end), u64::from(segment.generation.block_align))
}

/// Whether an earlier owner of the log still has bytes mapped that the footer would overwrite or
/// truncate. The footer must then wait.
pub(crate) fn is_footer_space_pinned(segment: &Segment, end: Lsn) -> Result<bool> {
    segment.narrow_pin(end);
    let file = segment.file.handle().map_err(Error::at("open", &segment.path))?;
    Ok(pin::is_pinned_from(&*file, &segment.path, footer_offset(segment, end)))
}

/// Writes the footer with its fixed part last, truncates the file after it, and reads it back.
///
/// The segment's successor must have a durable header and first block: see
/// [`crate::format::footer`]. [`is_footer_space_pinned`] must have returned `false`.
pub(crate) fn seal(
    segment: &Arc<Segment>,
    input: &SealInput,
    summary: &Summary,
    read_mode: ReadMode,
    caller: &CallTracker,
) -> Result<()> {
    let sealed = write_footer(segment, input, summary, read_mode, caller);
    segment.note_file_len();
    sealed
}

fn write_footer(
    segment: &Arc<Segment>,
    input: &SealInput,
    summary: &Summary,
    read_mode: ReadMode,
    caller: &CallTracker,
) -> Result<()> {
    let path = &*segment.path;
    let file = segment.file.writable().map_err(Error::at("open", path))?;
    let file = &*file;
    let too_large = |_| Error::io("seal", &segment.path, std::io::ErrorKind::FileTooLarge.into());
    let footer = Footer {
        id: segment.id(),
        end: input.end,
        digest: input.digest,
        head_crc: crc32(&summary.head),
        head_len: u32::try_from(summary.head.len()).map_err(too_large)?,
        body_crc: crc32(&summary.body),
        body_len: summary.body.len() as u64,
        records: input.records,
        blocks: input.blocks,
        times: segment.times(input.end)?,
    };
    let mut bytes = footer.encode(&segment.identity).to_vec();
    bytes.extend_from_slice(&summary.head);
    bytes.resize(in_memory(footer.body_offset()), 0);
    bytes.extend_from_slice(&summary.body);
    let at = footer_offset(segment, input.end);
    // The summary's body is used without verifying its checksum, so the fixed part, which makes the
    // footer valid, is written only after the body is durable. Until then the fixed part is zeros.
    let (fixed, summary) = bytes.split_at(FOOTER_HEADER);
    let write = |bytes: &[u8], at| caller.call("write footer of", path, || write_all_at(file, bytes, at));
    write(&[0; FOOTER_HEADER], at)?;
    let mut offset = at + FOOTER_HEADER as u64;
    for (number, piece) in summary.chunks(FOOTER_PIECE).enumerate() {
        if number > 0 {
            caller.call("fdatasync", path, || file.sync_data())?;
        }
        write(piece, offset).inspect_err(|e| {
            if e.is_full() {
                // Best effort: a part of a summary would only take space.
                drop(caller.call("truncate", path, || file.set_len(segment.file_bytes().max(at))));
            }
        })?;
        offset += piece.len() as u64;
    }
    caller.call("truncate", path, || file.set_len(at + bytes.len() as u64))?;
    caller.call("fsync", path, || file.sync_all())?;
    write(fixed, at)?;
    caller.call("fdatasync", path, || file.sync_data())?;
    match load_footer(segment, input.end, read_mode)? {
        Some(loaded) => segment.set_footer(loaded),
        // The footer was just written and synced, so failing to read it back is corruption.
        None => return Err(segment.damage(input.end, input.end, CorruptionReason::Footer).into()),
    }
    if !segment.is_filled() && segment.has_no_gaps(input.end) {
        segment.is_filled.store(true, Ordering::Relaxed);
    }
    Ok(())
}

/// The bytes that invalidate the footer of a segment that ends at `end`, so that the next open
/// scans the segment and writes a new footer. Even a torn write of them invalidates it.
pub(crate) fn cleared_footer(segment: &Segment, end: Lsn) -> Patch {
    Patch { offset: footer_offset(segment, end), bytes: vec![0; FOOTER_HEADER] }
}

/// Durably writes the [`cleared_footer`].
pub(crate) fn clear_footer(file: &dyn File, segment: &Segment, end: Lsn) -> Result<()> {
    let io = |op| move |e| Error::io(op, &segment.path, e);
    let Patch { offset, bytes } = cleared_footer(segment, end);
    write_all_at(file, &bytes, offset).map_err(io("write footer of"))?;
    file.sync_data().map_err(io("fdatasync"))
}

fn read_fixed_part(segment: &Segment, end: Lsn) -> Result<[u8; FOOTER_HEADER]> {
    let mut fixed = [0; FOOTER_HEADER];
    read_full_at(&*segment.file, &mut fixed, footer_offset(segment, end))
        .map_err(Error::at("read", &segment.path))?;
    Ok(fixed)
}

/// The right value of the one wrong byte in a footer's fixed part. A wrong byte that is zero does
/// not count, because a torn write of the fixed part leaves zeros.
pub(crate) fn corrected_footer(segment: &Segment, end: Lsn) -> Result<Option<Patch>> {
    let found = read_fixed_part(segment, end)?;
    let is_valid = |fixed: &_| Footer::decode(fixed, &segment.identity, segment.id(), end).is_ok();
    if is_valid(&found) || !Footer::resembles(&found, end) {
        return Ok(None);
    }
    let mut fixed = found;
    let at = correct_one_byte(&mut fixed, FOOTER_HEADER, is_valid).filter(|at| found.get(*at) != Some(&0));
    let patch = |at: usize| {
        Some(Patch { offset: footer_offset(segment, end) + at as u64, bytes: fixed.get(at..=at)?.to_vec() })
    };
    Ok(at.and_then(patch))
}

/// Whether a footer that [`load_footer`] has rejected is corrupt, and not merely unfinished. The
/// summary is durable before the fixed part is written, so a valid fixed part proves corruption.
/// A footer that the file's end cuts short counts as missing.
pub(crate) fn has_corrupt_footer(segment: &Segment, end: Lsn) -> Result<bool> {
    let fixed = read_fixed_part(segment, end)?;
    if let Ok(footer) = Footer::decode(&fixed, &segment.identity, segment.id(), end) {
        let file_len = segment.file.len().map_err(Error::at("stat", &segment.path))?;
        let is_truncated = footer_offset(segment, end).saturating_add(footer.total_len()) > file_len;
        // A concurrent writer may have finished the footer since it was rejected.
        return Ok(!is_truncated && load_footer(segment, end, ReadMode::Pread)?.is_none());
    }
    Ok(corrected_footer(segment, end)?.is_some())
}

/// Loads the footer of a segment that ends at `end`. Returns `None` if it is missing or invalid,
/// which only costs a scan.
pub(crate) fn load_footer(segment: &Segment, end: Lsn, read_mode: ReadMode) -> Result<Option<LoadedFooter>> {
    let io = |op| move |e| Error::io(op, &segment.path, e);
    let at = footer_offset(segment, end);
    let mut fixed = [0u8; FOOTER_HEADER];
    if read_full_at(&*segment.file, &mut fixed, at).map_err(io("read"))? < FOOTER_HEADER {
        return Ok(None);
    }
    let Ok(footer) = Footer::decode(&fixed, &segment.identity, segment.id(), end) else { return Ok(None) };
    // A plain log has no summaries, so its footers have been read completely.
    if footer.total_len() == FOOTER_HEADER as u64 && footer.head_crc == crc32(&[]) {
        return Ok(Some(LoadedFooter { footer, summary: Summary::default() }));
    }
    let file_len = segment.file.len().map_err(io("stat"))?;
    // The footer's checksum covers its length, but the file may have been truncated since.
    if at.saturating_add(footer.total_len()) > file_len {
        return Ok(None);
    }
    let Some(bytes) = footer_bytes(segment, &footer, at, read_mode)? else { return Ok(None) };
    let head_end = FOOTER_HEADER + footer.head_len as usize;
    let body_start = in_memory(footer.body_offset());
    if bytes.len() < body_start || bytes.len() < head_end {
        return Ok(None);
    }
    let summary = Summary { head: bytes.slice(FOOTER_HEADER..head_end), body: bytes.slice(body_start..) };
    if crc32(&summary.head) != footer.head_crc {
        return Ok(None);
    }
    Ok(Some(LoadedFooter { footer, summary }))
}

fn footer_bytes(segment: &Segment, footer: &Footer, at: u64, read_mode: ReadMode) -> Result<Option<Bytes>> {
    let len = in_memory(footer.total_len());
    // A mapping would occupy a page of memory too.
    if read_mode == ReadMode::Mmap && len > PAGE && segment.file.is_mappable() {
        let map = |file| Mapping::new(&file, at, len, Content::Footer, &segment.uses);
        match segment.file.handle().and_then(map) {
            Ok(map) => return Ok(Some(map.all())),
            Err(e) if Mapping::is_refusal(&e) => warn_unmapped(&segment.path, &e),
            Err(_) => {}
        }
    }
    let mut buf = vec![0; len];
    let got = read_full_at(&*segment.file, &mut buf, at).map_err(Error::at("read", &segment.path))?;
    Ok((got == len).then(|| buf.into()))
}
