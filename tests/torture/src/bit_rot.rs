//! Flips bits in the entries and snapshots that a node still needs.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use fastrand::Rng;
use seawall::groups::inspect::GroupView;
use seawall::{LogView, Verdict};

use crate::Fallible;

/// The two pages before a segment's first block, and the header of an entry's record.
const SEGMENT_HEADER: u64 = 8192;
const RECORD_HEADER: u64 = 40;

const ENTRIES_PER_NODE: usize = 4;

fn flip(path: &Path, offset: u64, random: &mut Rng) -> Fallible<()> {
    let file = File::options().read(true).write(true).open(path)?;
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    Ok(file.write_all_at(&[byte[0] ^ random.u8(1..)], offset)?)
}

/// Corrupts a few of the newest live entries in sealed segments whose index `may_rot`, and returns
/// their number. The node must be stopped or paused.
pub(crate) fn in_entries(log: &Path, may_rot: impl Fn(u64) -> bool, random: &mut Rng) -> Fallible<usize> {
    let view = LogView::open_damaged(log)?;
    let (groups, _) = GroupView::salvage(&view)?;
    let mut places = Vec::new();
    for segment in view.segments().iter().rev().skip(1).filter(|segment| segment.summary().is_some()) {
        for head in segment.salvage().flatten().filter(|head| groups.is_live(head)) {
            let is_entry = |label| GroupView::describe(label).is_some_and(|what| what.starts_with("entry "));
            if head.label.is_some_and(|label| is_entry(label) && may_rot(label.sequence)) {
                let start = SEGMENT_HEADER + head.lsn.get() - segment.first_lsn().get();
                places.push((
                    segment.path(),
                    start + random.u64(..RECORD_HEADER + u64::from(head.payload_len)),
                ));
            }
        }
        if places.len() >= ENTRIES_PER_NODE {
            break;
        }
    }
    random.shuffle(&mut places);
    places.truncate(ENTRIES_PER_NODE);
    places.iter().try_for_each(|(path, offset)| flip(path, *offset, random))?;
    Ok(places.len())
}

/// Corrupts one snapshot, if there is one, and returns their number. The node must be stopped.
pub(crate) fn in_snapshot(log: &Path, random: &mut Rng) -> Fallible<usize> {
    let files = fs::read_dir(log.join("snapshots"))?.flatten().map(|entry| entry.path());
    let files: Vec<_> =
        files.filter(|path| path.extension().is_some_and(|ending| ending == "snap")).collect();
    let Some(path) = random.choice(&files) else { return Ok(0) };
    flip(path, random.u64(..fs::metadata(path)?.len()), random).map(|()| 1)
}

/// Fails while the log has any corrupt byte.
pub(crate) fn check_healed(log: &Path) -> Fallible<()> {
    let report = seawall::raft::verify(log)?;
    if report.verdict() == Verdict::Damaged {
        Err(format!("bit rot was not repaired: {report}").into())
    } else {
        Ok(())
    }
}
