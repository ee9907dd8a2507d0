//! Visits the records of an archived segment, without the log's codec or key.

use seawall::format::block::{BLOCK_HEADER, BlockHeader};
use seawall::format::record::RecordHeader;
use seawall::format::segment::Generation;
use seawall::format::{DATA_START, PAGE, crc32};
use seawall::{Lsn, uncompressed_block};

use crate::download::{DEFAULT_MEMORY, Download};
use crate::error::{Error, Result};
use crate::layout::archived_file_names::FileRef;
use crate::layout::parts::Parts;
use crate::restore_target::Cut;
use crate::store::Client;

/// One item of a walk over a segment.
pub(crate) enum Found<'a> {
    Record(Record<'a>),
    /// Corruption, which hides an unknown number of records.
    Corruption,
}

/// A record whose header is intact.
pub(crate) struct Record<'a> {
    pub(crate) lsn: Lsn,
    pub(crate) header: RecordHeader,
    /// The timestamp of its block.
    pub(crate) time: u32,
    stored: &'a [u8],
}

impl<'a> Record<'a> {
    /// The payload as it is stored, unless it fails its checksum.
    pub(crate) fn verified_payload(&self) -> Option<&'a [u8]> {
        Some(self.stored).filter(|stored| crc32(stored) == self.header.payload_crc)
    }
}

/// How much of a segment was scanned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scanned {
    Whole,
    UpToCut,
}

/// Visits the segment's records up to `cut`. `read` fills a buffer from an offset of its file.
pub(crate) fn walk(
    file: &FileRef,
    cut: Option<Cut>,
    read: impl Fn(u64, &mut [u8]) -> Result<()>,
    mut visit: impl FnMut(Found<'_>),
) -> Result<Scanned> {
    let mut page = [0; PAGE];
    read(0, &mut page)?;
    let generation = Generation::decode(&page).ok().filter(|found| found.first_lsn == file.first_lsn());
    let generation = generation.ok_or_else(|| Error::damaged(&file.key, "not the beginning of a segment"))?;
    let offset = |lsn: Lsn| DATA_START + lsn.distance_from(generation.first_lsn).unwrap_or(0);
    let mut at = generation.first_lsn;
    while at < file.end_lsn() {
        let mut bytes = [0; BLOCK_HEADER];
        read(offset(at), &mut bytes)?;
        let header = BlockHeader::decode(&bytes, &generation.identity(), at).ok();
        let Some(header) = header.filter(|header| header.end(generation.block_align) <= file.end_lsn())
        else {
            visit(Found::Corruption);
            break;
        };
        if cut.is_some_and(|cut| cut.excludes(&header)) {
            return Ok(Scanned::UpToCut);
        }
        let mut block = vec![0; usize::try_from(header.padded_len(generation.block_align)).unwrap_or(0)];
        read(offset(at), &mut block)?;
        if walk_block(&generation, &header, block, &mut visit).is_none() {
            visit(Found::Corruption);
        }
        at = header.end(generation.block_align);
    }
    Ok(Scanned::Whole)
}

/// Like [`walk`], for a segment that is first downloaded into memory.
pub(crate) fn walk_archived(
    client: Client<'_>,
    file: &FileRef,
    cut: Option<Cut>,
    visit: impl FnMut(Found<'_>),
) -> Result<Scanned> {
    let parts = Parts::list_complete(client, [file].into_iter())?;
    let contents = Download::of(client, &parts, [file].into_iter(), DEFAULT_MEMORY)?.buffer(file)?;
    walk(file, cut, |offset, bytes| contents.read_at(offset, bytes), visit)
}

/// Returns `None` at the first corruption.
fn walk_block(
    generation: &Generation,
    header: &BlockHeader,
    block: Vec<u8>,
    visit: &mut impl FnMut(Found<'_>),
) -> Option<()> {
    let block = uncompressed_block(generation, header, block)?;
    let identity = generation.identity();
    let mut at = BLOCK_HEADER;
    for _ in 0..header.records {
        let bytes = block.get(at..)?;
        let lsn = header.lsn.plus(at as u64);
        let record = RecordHeader::decode(bytes, &identity, lsn).ok()?;
        let stored = bytes.get(record.header_len()..)?.get(..record.payload_len as usize)?;
        at += usize::try_from(record.padded_len()).ok()?;
        visit(Found::Record(Record { lsn, header: record, time: header.time, stored }));
    }
    Some(())
}
