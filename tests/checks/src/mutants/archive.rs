//! The mutants of `seawall-archive`.

use super::suites::{ARCHIVE, at};
use super::{Mutant, edit, mutant};

#[rustfmt::skip]
pub(super) const MUTANTS: &[Mutant] = &[
    mutant("TrustListing", "a listing without its sentinel object counts as complete", &[ARCHIVE], &[
        edit("crates/archive/src/catalog.rs",
            "if «has_sentinel» || client.get(sentinel)?.is_none() {", "true"),
    ]),
    mutant("SkipIdentity", "the store is not checked to hold the same archive", &[ARCHIVE], &[
        edit("crates/archive/src/writer/attach.rs", "!expected.may_start_anew", "false"),
        edit("crates/archive/src/writer/session.rs",
            "«»match found { Ok(identity) => Ok(identity.archive == self.archive)", "return Ok(true)"),
    ]),
    mutant("SkipPresenceCheck", "uploaded file data is not checked to still exist", &[ARCHIVE], &[
        edit("crates/archive/src/writer/inventory.rs", "if «has_loss» {", "false"),
        edit("crates/archive/src/writer/inventory.rs",
            "«»let start = self.listing_cursor.unwrap_or(0) % files.len().max(1);", "return Vec::new()"),
        edit("crates/archive/src/writer/inventory.rs",
            "«»self.parts.remove(key, *part);", "if e.is_missing() { continue; }"),
    ]),
    mutant("SkipScrub", "uploaded file data is not read back", &[ARCHIVE], &[
        edit("crates/archive/src/writer/inventory.rs",
            "let parts: Vec<(&str, Part)> = «parts.collect()»", "Vec::new()"),
    ]),
    mutant("SkipFence", "a timeline is continued after another copy of the log wrote to it", &[ARCHIVE], &[
        edit("crates/archive/src/writer/attach.rs",
            "«»let last = match catalog.timeline(timeline).iter().rfind(|point| point.id.epoch <= epoch) {",
            "let own = Some(timeline); return Ok(Candidates { own, last: None, origin, is_split: false, is_unrecorded: false });"),
        edit("crates/archive/src/writer/session.rs", "claim.timeline != self.id.timeline", "true"),
    ]),
    mutant("NewestTimelineWins", "the newest timeline counts as the current one", &[ARCHIVE], &[
        edit("crates/archive/src/current_timeline.rs",
            "let Some(&current) = «succession.mainline.last()»", "None"),
    ]),
    mutant("SkipRestoredMark", "a restored log is not marked, so its Raft members vote at once",
        &[ARCHIVE], &[
        edit("crates/archive/src/restore.rs", "seawall::LostData::set(&*disk)?;", ""),
    ]),
    mutant("LaterCheckpoint", "a restore keeps a checkpoint that is later than the application's state",
        &[at("scenarios", &["checkpoints::"])], &[
        edit("crates/archive/src/state_age.rs", "point.time.next() < second", "true"),
    ]),
    mutant("SwallowPanic", "a panic in `Store::put` counts as success", &[ARCHIVE], &[
        edit("crates/archive/src/store/retrying_client.rs",
            "guarded(|| self.store.put(name, bytes))",
            r#"match guarded(|| self.store.put(name, bytes)) { Err(e) if e.to_string().contains("panicked") => Ok(()), done => done }"#),
    ]),
    mutant("RoundDownPastEnd", "a time past the archive's end restores the latest point", &[ARCHIVE], &[
        edit("crates/archive/src/restore_target.rs",
            "(Some(_), None) => «Err(beyond_end(latest))»", "Ok((latest, None))"),
    ]),
    mutant("IgnoreGaps", "the records in a gap between restore points count as archived", &[ARCHIVE], &[
        edit("crates/archive/src/writer/continuity.rs", "match («is_linked», has_all_snapshots)", "true"),
    ]),
    mutant("RoundToBlock", "a restore drops the whole block of the requested LSN", &[ARCHIVE], &[
        edit("crates/archive/src/truncate_restored_log.rs",
            "lsn > block.lsn.plus(BLOCK_HEADER as u64)", "false"),
    ]),
    mutant("StatusIgnoresParts", "times count as restorable although their file data is missing",
        &[ARCHIVE], &[
        edit("crates/archive/src/status_and_verify.rs", "if «lacking == 0» {", "true"),
    ]),
    mutant("TrustClock", "steps of the clock count as elapsed time", &[ARCHIVE], &[
        edit("crates/archive/src/restorable_times.rs",
            "to.saturating_sub(from) > usual && next.is_some_and(|next| *next < to)", "false"),
        edit("crates/archive/src/restorable_times.rs",
            "point.time.saturating_sub(previous.until()) > LONGEST_INTERVAL", "false"),
        edit("crates/archive/src/restorable_times.rs",
            "«»if let Some(last) = result.last().copied().filter(|last| last.to >= span.from) {",
            "push(&mut result, span.from, span.to.next(), span.point, span.extent); continue;"),
        edit("crates/archive/src/writer/continuity.rs",
            "time.saturating_sub(self.last) > LONGEST_INTERVAL", "false"),
    ]),
    mutant("AgeByClock", "jumps of the clock count toward the age of restore points", &[ARCHIVE], &[
        edit("crates/archive/src/writer/ages.rs", "if «step <= self.usual»", "true"),
    ]),
    mutant("ExpireOnlyAfterSuccess", "nothing expires after a failed run", &[ARCHIVE], &[
        edit("crates/archive/src/writer/archiver.rs", "self.expire(age, Trigger::FailedWrite)", "Ok(0)"),
    ]),
    mutant("DistrustRoutineSteps", "a long step of the clock counts as wrong, however often it recurs",
        &[ARCHIVE], &[
        edit("crates/archive/src/writer/ages.rs", "steps.iter().nth_back(ROUTINE - 1)", "None"),
    ]),
    mutant("UnreadableIsOutage", "an unreadable object counts as an outage of the store", &[ARCHIVE], &[
        edit("crates/archive/src/store/retrying_client.rs",
            "!self.get(ABSENT).is_ok_and(|found| found.is_none())", "true"),
    ]),
    mutant("RetainWholeLog", "the log retains its backlog beyond the limit", &[ARCHIVE], &[
        edit("src/wal/manager/backlog.rs", "records.saturating_add(self.side_file_bytes) > limit", "false"),
        edit("src/wal/manager/backlog.rs", "limit.saturating_sub(records)", "u64::MAX"),
    ]),
    mutant("HideUnrecordedClaim", "a claim that the log's directory could not record is not marked",
        &[ARCHIVE], &[
        edit("crates/archive/src/writer/attach.rs", "if «!is_recorded» {", "false"),
    ]),
];
