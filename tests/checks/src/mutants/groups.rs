//! The mutants of groups and streams.

use super::suites::{CLOCK, GROUPS, KEYS, STREAMS, at};
use super::{Mutant, edit, mutant};

#[rustfmt::skip]
pub(super) const MUTANTS: &[Mutant] = &[
    mutant("AnyReplacement", "a corrupt entry is replaced by one from another term",
        &[at("raft_log", &["replacement::"])], &[
        edit("src/groups/purge/replace_corrupt_entry.rs",
            "original.check((&segment, lsn), kind, payload)", "Ok(())"),
        edit("src/groups/purge/replace_corrupt_entry.rs",
            "Some((expected, _)) if «term != expected»", "false"),
    ]),
    mutant("CopyUndated", "records that a purge relocates get a new timestamp",
        &[at("wal", &["streams::offsets"])], &[
        edit("src/groups/purge/relocate.rs", "date => «date»,", "present"),
    ]),
    mutant("StreamName", "two streams can have one name", &[STREAMS], &[
        edit("src/groups/store/submission.rs", "!self.staged.names.is_empty()", "false"),
    ]),
    mutant("StreamTag", "an application's group is taken for a stream", &[STREAMS], &[
        edit("src/groups/types/stream_tag.rs",
            "if «is_ambiguous» { Position { index: 0, term: ESCAPED } } else { at }", "false"),
    ]),
    mutant("StreamOffsets", "a write to a stream's group can lower its offsets", &[STREAMS], &[
        edit("src/groups/staged/draft.rs", "if !«self.group.is_stream()»", "false"),
    ]),
    mutant("StreamIncarnation", "a consumer position is not tied to one stream", &[STREAMS], &[
        edit("src/groups/types/stream_owner.rs", "[self.group, self.id]", "[0u64; 2]"),
    ]),
    mutant("RewindKeepsId", "a truncated stream keeps its id", &[STREAMS], &[
        edit("src/groups/store/batch.rs", "self.change_stream_id(owner)?", "()"),
    ]),
    mutant("TrimsAfterRewind", "a trim drops the records that replaced expired ones", &[STREAMS], &[
        edit("src/streams/trim.rs", "group.read()?.cuts() != self.cuts", "false"),
    ]),
    mutant("FutureTime", "timestamps in the future are believed", &[CLOCK], &[
        edit("src/groups/handles/retention_lookup.rs", "time > self.now + SLACK", "false"),
    ]),
    mutant("ClockMarks", "records with a timestamp in the future never expire in an idle log", &[CLOCK], &[
        edit("src/streams/retention.rs", "expired.map(|mark| mark.end).max().unwrap_or(0)", "0"),
    ]),
    mutant("TrimsEarly", "a trim drops a record that has not expired", &[STREAMS], &[
        edit("src/streams/retention.rs", "let Some(time) = self.now.checked_sub(«period»", "period / 2"),
    ]),
    mutant("CorruptionPins", "a corrupt record keeps all later segments from being freed",
        &[at("wal", &["streams_corruption::a_corrupt_record_does"])], &[
        edit("src/groups/purge/relocate.rs", "let may_replace = old.is_none() && «is_urgent»", "false"),
    ]),
    mutant("ShrinkOrder", "a segment is shrunk before the records that ended its dead ones are durable",
        &[at("wal", &["groups_shrinking::a_crash_"])], &[
        edit("src/groups/purge/shrink_segment.rs", "wal.submit(Batch::new())?.wait()?",
            "crate::BatchLsns { first: Lsn::ZERO, last: Lsn::ZERO }"),
    ]),
    mutant("ShrinkForgetsTruncation", "a shrunk segment no longer truncates older entries",
        &[at("wal", &["groups_model::shrunk_"])], &[
        edit("src/groups/purge/shrink_segment.rs", "self.suffixes.push(truncation)", "()"),
    ]),
    mutant("TrimSpendsReserve", "trims that free nothing use up the reserve",
        &[at("wal", &["streams_retention::trims_that_free"])], &[
        edit("src/streams/trim.rs", "ReserveUse::IfFreeing", "ReserveUse::Admitted"),
    ]),
    mutant("Suffix", "the old suffix stays in a footer's index", &[at("raft_log", &["model::"])], &[
        edit("src/groups/summary/builder.rs", "self.appended.truncate(kept)", "()"),
    ]),
    mutant("RelocationOrder", "segments are deleted before their relocated records are durable", &[GROUPS], &[
        edit("src/groups/purge/mod.rs",
            "«store.wal.submit(Batch::new())?.wait()?»; store.wal.release_for_layer(to)?;",
            "store.wal.submit(Batch::new())?.lsns()"),
    ]),
    mutant("DeleteUnsummarized", "a footer omits the delete of a key from an older segment", &[KEYS], &[
        edit("src/groups/summary/keys.rs",
            "«»let mut encoded = Vec::new(); put_after_key",
            "if matches!(change, KeyChange::Delete { .. }) { return; }"),
    ]),
    mutant("StaleKeyRelocated", "a key is relocated although it was deleted meanwhile", &[KEYS], &[
        edit("src/groups/purge/relocate_keys.rs",
            "holder.contents.read().keys.get(key).is_some_and(|stored| stored.record == *from)", "true"),
    ]),
    mutant("KeyReleased", "a segment is freed although it holds a live key", &[KEYS], &[
        edit("src/groups/table/shared_group.rs", "contents.keys.totals().map(|(lsn, _)| lsn).min()", "None"),
    ]),
    mutant("KeyPins", "keys are not relocated", &[KEYS], &[
        edit("src/groups/purge/relocate.rs", "LiveKey::within(scope, holder, lsns)", "Vec::new()"),
    ]),
    mutant("KeyUncounted", "keys do not count as live bytes", &[KEYS], &[
        edit("src/groups/purge/space.rs", "pieces.extend(contents.keys.totals())", "()"),
    ]),
    mutant("GaugesReadDisk", "setting the gauges waits for a stalled disk",
        &[at("tracing_and_metrics", &["gauges_are_set_while_the_disk_is_stalled"])], &[
        edit("src/groups/handles/log.rs", "crate::groups::purge::space::estimate_live_bytes(wal, &store.groups)",
            "self.space().map_or(0, |space| space.live_bytes)"),
    ]),
];
