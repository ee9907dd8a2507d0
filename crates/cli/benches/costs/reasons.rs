//! The work that a guarantee or a design decision adds to the obvious job.
//!
//! A reason is measured, and not only stated: its steps are added to the baseline, and the report
//! shows the ratio with and without them.

use crate::baseline::Step::{
    self, Files, HandOff, Index, List, Prefault, Read, Scan, Serialize, Store, SyncFor, ZeroFill,
};
use crate::offline::{verify_job, view_job};
use crate::run::Run;

pub(crate) struct Reason {
    pub(crate) name: &'static str,
    pub(crate) why: &'static str,
    pub(crate) steps: fn(&Run<'_>) -> Vec<Step>,
}

pub(crate) const SEARCH: Reason = Reason {
    name: "search",
    why: "Only a search of the newest segment's unwritten space for later blocks tells the end of the log \
          from a lost block.",
    steps: |run| vec![Scan(run.unwritten_bytes)],
};

/// The size of the segments that a new log has prepared when it holds this many bytes. Each is
/// twice as large as the one before.
fn prepared(bytes: u64) -> u64 {
    let mut total = 0;
    let mut next = 1 << 20;
    while total < bytes {
        total += next;
        next = (2 * next).min(64 << 20);
    }
    total + next
}

pub(crate) const PREALLOCATION: Reason = Reason {
    name: "preallocation",
    why: "A growing log creates its next segment in the background, and zero-fills it \
          or reads it into the page cache, so that no commit waits for that. `--bench filling` shows the gain.",
    steps: |run| vec![Prefault(prepared(run.bytes))],
};

/// For a case that writes up to a fifth of the log's records.
pub(crate) const SOME_PREALLOCATION: Reason = Reason {
    steps: |run| vec![Prefault(prepared(run.bytes / 5)), ZeroFill(run.bytes / 20), Files(run.segments)],
    ..PREALLOCATION
};

/// For a case that begins a segment in the existing log.
pub(crate) const NEXT_SEGMENT: Reason =
    Reason { steps: |run| vec![ZeroFill(run.newest_bytes + run.unwritten_bytes)], ..PREALLOCATION };

pub(crate) const NEW_SEGMENTS: Reason = Reason {
    name: "segment for each run",
    why: "Each run begins a segment, because two copies of a log must not write under one id and salt: see the \
          header of `wal::recovery`. The next open searches that segment, and reads the header and the footer \
          of each earlier one, so without checkpoints the runs get slower.",
    steps: |run| {
        let runs = run.repeats();
        vec![Prefault(runs << 20), Scan(runs << 20), Files(4 * runs), List(runs * runs)]
    },
};

pub(crate) const HEADERS: Reason = Reason {
    name: "all headers",
    why: "The call reads the header of every record, because the footers list only the live ones, and a tool \
          for corrupt logs cannot rely on them.",
    steps: |run| verify_job(run).to_vec(),
};

pub(crate) const LIVENESS: Reason = Reason {
    name: "liveness",
    why: "Only the replay of the whole log shows which records are live, so counting them is a second pass.",
    steps: HEADERS.steps,
};

pub(crate) const RECORD_CHECKS: Reason = Reason {
    name: "record checks",
    why: "A backup verifies each record before it copies the bytes, so that it fails if a needed one is corrupt.",
    steps: |run| vec![Read(run.records)],
};

pub(crate) const DECRYPTION: Reason = Reason {
    name: "decryption",
    why: "Checksums are verified without a key, and then a second pass shows that each record decrypts.",
    steps: |run| if run.kind.is_encrypted() { vec![Step::read_bytes(run.bytes)] } else { Vec::new() },
};

pub(crate) const SECOND_VIEW: Reason = Reason {
    name: "second view",
    why: "The command must find the log's end twice: before and after it changes the log or waits for a writer, \
          or before it knows how to open the log.",
    steps: |run| [view_job(run), (SEARCH.steps)(run)].concat(),
};

pub(crate) const LOSS: Reason = Reason {
    name: "size of the loss",
    why: "A plan counts the records that it discards, and frames those that it keeps, so that it can refuse \
          before its first change if they do not fit.",
    steps: |run| vec![Read(run.records), Index(run.records)],
};

pub(crate) const SOURCE: Reason =
    Reason { name: "source", why: "The other log is replayed too.", steps: SECOND_VIEW.steps };

pub(crate) const REWRITE: Reason = Reason {
    name: "rewrite",
    why: "The live records are written into new segments, which are verified before they replace the old ones.",
    steps: |run| [&[Read(run.records), Store(run.bytes)][..], &verify_job(run)].concat(),
};

pub(crate) const UNDO: Reason = Reason {
    name: "undo",
    why: "An undo restores every byte, so it copies the unwritten space too, and has a checksum of every file.",
    steps: |run| vec![Scan(run.bytes + run.unwritten_bytes), Store(run.unwritten_bytes), Files(4)],
};

pub(crate) const UNDER_LOCK: Reason = Reason {
    name: "check under the lock",
    why: "The plan takes no lock, so applying it examines the log again.",
    steps: |run| [&verify_job(run)[..], &(SECOND_VIEW.steps)(run)].concat(),
};

pub(crate) const CHECK_FIRST: Reason = Reason {
    name: "check first",
    why: "The command reads all of its source before it writes, so that it refuses what it cannot finish.",
    steps: |run| [&verify_job(run)[..], &[Read(run.records), Index(run.records)]].concat(),
};

pub(crate) const FOOTERS: Reason = Reason {
    name: "footers",
    why: "An archive has no footers, so the restore opens the log, which replays all records and writes them.",
    steps: |run| [&verify_job(run)[..], &verify_job(run), &[Files(run.segments)]].concat(),
};

pub(crate) const KEYS_OF_RECORDS: Reason = Reason {
    name: "keys of records",
    why: "No manifest lists keys, so the command downloads each segment and reads every record.",
    steps: |run| match run.kind.is_encrypted() {
        true => vec![Scan(run.bytes), Prefault(run.bytes), Read(run.records)],
        false => Vec::new(),
    },
};

/// The archiver's runs in a case of small runs.
pub(crate) const SMALL_RUNS: u64 = 20;

pub(crate) const ARCHIVE_CHECKS: Reason = Reason {
    name: "archive's checks",
    why: "Each run checks its claim, lists each archived file so that it notices a lost \
          object, syncs the path of each new one, and records its progress in the log's directory.",
    steps: |run| vec![List(SMALL_RUNS * (run.segments + 4)), Files(3 * SMALL_RUNS)],
};

/// For a case with a snapshot for every tenth group.
pub(crate) const ARCHIVED_SNAPSHOTS: Reason = Reason {
    name: "archived snapshots",
    why: "Each run asks every group for its snapshot, and compares those with the archive's.",
    steps: |run| vec![Index(SMALL_RUNS * (run.groups + 3 * run.groups / 10))],
};

/// For a case that repeats a call with a sync.
pub(crate) const HAND_OFF: Reason = Reason {
    name: "hand-off",
    why: "An async call must not block its executor, so another thread waits for the disk.",
    steps: |run| vec![HandOff(run.repeats())],
};

pub(crate) const HAND_OFF_FOR_EACH_GROUP: Reason =
    Reason { steps: |run| vec![HandOff(run.groups)], ..HAND_OFF };

pub(crate) const EARLY_SYNCS: Reason = Reason {
    name: "early syncs",
    why: "Each call waits for a sync of its own, and cannot say that more calls follow. So one sync follows \
          the other for as long as the job lasts.",
    steps: |run| vec![SyncFor(run.job_time.get())],
};

pub(crate) const ROUND_TRIP: Reason = Reason {
    name: "round trip",
    why: "The store decodes each entry that it has encoded, and refuses one that it could not read back.",
    steps: |run| vec![Serialize(run.records)],
};
