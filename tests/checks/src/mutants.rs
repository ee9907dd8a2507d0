//! The table of mutants: the bug that each one introduces, and the tests that must detect it.

/// A test binary, and the filters that select its tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Suite {
    /// The name of a test binary in `tests/`, `lib` for the unit tests, or `model` for the unit
    /// tests under the model checker.
    pub program: &'static str,
    pub filters: &'static [&'static str],
}

/// Where a mutant is implemented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// In a disk wrapper that skips a sync (`tests/support/src/common/skip_sync.rs`).
    Disk,
    /// In the library, by the `mutant!` macro or by a checksum that omits a field
    /// (`src/util/mutant.rs`).
    Code,
}

/// One mutant.
pub struct Fault {
    pub name: String,
    pub what: String,
    pub place: Place,
    pub suite: Suite,
}

const fn at(program: &'static str, filters: &'static [&'static str]) -> Suite {
    Suite { program, filters }
}

const POWER: Suite = at("wal", &["crash_states::w1_to_w6_other_segment_layouts"]);
const SWEEP: Suite = at("wal", &["crash_states::w1_to_w6"]);
const TWO_DISKS: Suite = at("wal", &["crash_states::w19"]);
const KILLED: Suite = at("wal", &["crash_states::w5_recovered_data_is_durable"]);
const FAILED: Suite = at("wal", &["failed_writes::"]);
const CALLS: Suite = at("wal", &["failed_calls::"]);
const DAMAGE: Suite = at("wal", &["corruption_sweep::"]);
const GROUPS: Suite = at("raft_log", &["crash_states::fault_at_every_call"]);
const FOOTER: Suite = at("raft_log", &["crashes::torn_footer_is_ignored"]);
const BITS: Suite = at("lib", &["format::"]);
const GOLDEN: Suite = at("wal", &["golden_files::"]);
const WRITTEN: Suite = at("wal", &["unsynced_writes::kill_at_any_call_keeps_written_batches"]);
const STREAMS: Suite = at("wal", &["streams_model::"]);
const KEYS: Suite = at("wal", &["groups_keys::"]);
const CLOCK: Suite = at("wal", &["streams_retention::records_expire_after"]);
const MODEL: Suite = at("model", &["commit::model"]);

/// The mutants that a disk wrapper implements: name, description, and the suite that detects it.
#[rustfmt::skip]
pub const ON_THE_DISK: &[(&str, &str, Suite)] = &[
    ("BlockSync", "a commit is acknowledged without `fdatasync`", POWER),
    ("SegmentSync", "a new segment's bytes are not synced", POWER),
    ("SegmentName", "a new segment's directory entry is not synced", POWER),
    ("SuperblockSync", "the superblock is not synced", POWER),
    ("SuperblockName", "a new superblock's directory entry is not synced", POWER),
    ("FooterBody", "a footer's body is not synced before its head", FOOTER),
    ("OpenNames", "an open relies on unsynced directory entries", at("wal", &["crash_states::w5_superblock_entry"])),
    ("RewriteSync", "the copy of an unconfirmed tail is not synced", POWER),
    ("RewriteOrder", "the copy is renamed into place before it is synced", POWER),
    ("RewriteName", "the copy's directory entry is not synced", POWER),
    ("SnapshotSync", "a snapshot's file is not synced", GROUPS),
    ("SnapshotName", "a snapshot's directory entry is not synced", GROUPS),
    ("ReadError", "a failed read is treated as end of file", FAILED),
];

/// The mutants that must be compiled into the library. They change which data is written, in which
/// order, or how it is interpreted, which a disk wrapper cannot do without knowing the log's
/// internals.
#[rustfmt::skip]
pub const IN_THE_CODE: &[(&str, &str, Suite)] = &[
    ("AnyReplacement", "a corrupt entry is replaced by one from another term", at("raft_log", &["replacement::"])),
    ("FooterAtOpen", "an open relies on a footer that is only in the page cache", at("raft_log", &["newest_segment::"])),
    ("DropWithoutQuorum", "a member votes as if it lacked its corrupt entry", at("node", &["healing::"])),
    ("PublishEarly", "the durable LSN is published before the sync", MODEL),
    ("Poison", "a failed write or sync does not poison the log", CALLS),
    ("PoisonWakesFew", "a failed flush wakes only the waiters of its own block", MODEL),
    ("HandOver", "flush leadership is kept when the next block has no waiter", MODEL),
    ("DurableInBlock", "blocks do not record the durable LSN", at("wal", &["corruption::", "corruption_isolation::"])),
    ("Marker", "no marker block is written when the log falls idle or is closed", at("wal", &["basics::"])),
    ("Salt", "each generation of a file has the same salt", at("wal", &["basics::each_generation"])),
    ("SuperblockSlot", "a superblock slot that an earlier run may not have synced is trusted", SWEEP),
    ("OneSyncSlot", "a new log overwrites its only durable superblock slot", at("wal", &["new_log::"])),
    ("ReadyName", "a segment is used before the superblock records it", at("wal", &["newest_segment::w4_lost_zeroed_or_short_file_is_detected"])),
    ("LockedFile", "only the lock file is locked, although it can be deleted", at("process", &["one_writer::w8_lock_"])),
    ("InPlace", "preallocated files stay copy-on-write on file systems that support it", at("wal", &["copy_on_write::preallocated_space_stays_writable"])),
    ("MakeRoom", "a block write that hits a full disk poisons the log", at("wal", &["copy_on_write::shared_extents_make_log_free_space"])),
    ("ReserveHole", "a sparse reserve file is assumed to be fully allocated", at("wal", &["copy_on_write::sparse_reserve_is_reallocated"])),
    ("StandbyMissing", "a log is opened although its standby is missing and may hold records", at("hanging_disk", &["standby::standby_"])),
    ("LastBlockCopy", "a failover after an I/O error does not save the last durable block", at("hanging_disk", &["lost_block::"])),
    ("LateBlock", "a block that completes after a failover is overlooked and reappears later", at("wal", &["crash_states::w19_late_block"])),
    ("CountedTwice", "data that completes after a failover is recovered along with its copy", TWO_DISKS),
    ("ExcludedLast", "an open removes an empty segment before the segments that it replaced", at("wal", &["crash_states::w19_replaced_segment"])),
    ("DirectoryPath", "a new log's directory is not synced in its parent", at("real_system", &["w1_"])),
    ("ForkedChild", "a handle works in a forked child", at("process", &["forked::w13_inherited_handle_refuses_every_call"])),
    ("ReleaseOrder", "released files are deleted before the superblock records the release", SWEEP),
    ("Witness", "durability evidence is ignored", DAMAGE),
    ("TailRewrite", "an unconfirmed tail is exposed without being rewritten", KILLED),
    ("AppendBehindCut", "a reopened log appends to the same file after truncating it", SWEEP),
    ("HeaderFirst", "a partial block's final header is written before its last records", WRITTEN),
    ("Uncovered", "valid data in a partial block is overwritten by a write that may tear", WRITTEN),
    ("GrowEarly", "a segment's first block is written before its predecessor is durable", MODEL),
    ("TimeFalls", "block timestamps go backwards when the clock is set back", at("wal", &["timestamps::clock_set_back_keeps_times_monotonic"])),
    ("CopyUndated", "records that a purge relocates get a new timestamp", at("wal", &["streams::offsets"])),
    ("StreamName", "two streams can have one name", STREAMS),
    ("StreamTag", "an application's group is taken for a stream", STREAMS),
    ("StreamOffsets", "a write to a stream's group can lower its offsets", STREAMS),
    ("StreamIncarnation", "a consumer position is not tied to one stream", STREAMS),
    ("RewoundMark", "a restored or repaired log keeps the ids of its streams", STREAMS),
    ("RewindKeepsId", "a truncated stream keeps its id", STREAMS),
    ("TrimsAfterRewind", "a trim drops the records that replaced expired ones", STREAMS),
    ("PositionsSpendReserve", "consumer positions use up the reserve on a full disk", STREAMS),
    ("FutureTime", "timestamps in the future are believed", CLOCK),
    ("ClockMarks", "records with a timestamp in the future never expire in an idle log", CLOCK),
    ("TrimsEarly", "a trim drops a record that has not expired", STREAMS),
    ("CorruptionPins", "a corrupt record keeps all later segments from being freed", at("wal", &["streams_corruption::a_corrupt_record_does"])),
    ("NoQuarantine", "a read error that goes away costs a record", at("wal", &["streams_corruption::a_bad_sector"])),
    ("ShrinkOrder", "a segment is shrunk before the records that ended its dead ones are durable", at("wal", &["groups_shrinking::a_crash_"])),
    ("ShrunkNameUnsynced", "a segment's file is deleted before its replacement's name is durable", at("wal", &["groups_shrinking::a_crash_"])),
    ("ShrinkForgetsTruncation", "a shrunk segment no longer truncates older entries", at("wal", &["groups_model::shrunk_"])),
    ("TrimSpendsReserve", "trims that free nothing use up the reserve", at("wal", &["streams_retention::trims_that_free"])),
    ("ReserveHeadroom", "single commits use up the reserve", at("wal", &["streams_retention::single_"])),
    ("WholeReserve", "a restart on a full disk loses the rest of the reserve", at("wal", &["streams_retention::restarts_after"])),
    ("CodecUnchecked", "a log is opened without its codec", at("wal", &["codec::without"])),
    ("Payload", "a payload's checksum is not compared", DAMAGE),
    ("Piece", "the checksum of compressed records is not compared", at("wal", &["compression::corruption_is_"])),
    ("Gap", "a backup includes stale file contents after compressed records", at("wal", &["compression::backup_omits_stale_bytes"])),
    ("SnapshotChunk", "a chunk's checksum is not compared", at("lib", &["raft::store::snapshot"])),
    ("Suffix", "the old suffix stays in a footer's index", at("raft_log", &["model::"])),
    ("RelocationOrder", "segments are deleted before their relocated records are durable", GROUPS),
    ("DeleteUnsummarized", "a footer omits the delete of a key from an older segment", KEYS),
    ("StaleKeyRelocated", "a key is relocated although it was deleted meanwhile", KEYS),
    ("KeyReleased", "a segment is freed although it holds a live key", KEYS),
    ("KeyPins", "keys are not relocated", KEYS),
    ("KeyUncounted", "keys do not count as live bytes", KEYS),
    ("RefillUnprotected", "a purge relocates no live segment to refill the reserve", at("raft_log", &["way_out::recipes::a_purge_relocates"])),
    ("LoansSpendShare", "the files of repeated snapshots use up the share of the last ones", at("raft_log", &["way_out::loans::repeated_"])),
    ("FinalsSpendShare", "the checkpoints of many groups use up the space for relocation", at("raft_log", &["way_out::many_groups::compactions_without"])),
    ("ShareGrowsLate", "the reserve grows for new groups only with the next segment", at("raft_log", &["way_out::uneven_groups::the_reserve_grows"])),
    ("LateGroupsSpendShare", "new groups use up the share of those that hold the oldest segment", at("lib", &["rule::tests::an_incomplete_share"])),
    ("NewDataUncovered", "a reserve that cannot grow admits data for which it has no way out", at("raft_log", &["way_out::data_that"])),
    ("StandbyUnused", "a full primary refuses data that the standby has space for", at("raft_log", &["way_out::standby::a_full_primary"])),
    ("FieldsUncovered", "small fields outgrow a reserve that cannot grow", at("raft_log", &["way_out::growth::fields_are_refused"])),
    ("StateMeasuredOnce", "a State counts as compressible after its value was replaced", at("raft_log", &["way_out::growth::the_reserve_counts"])),
    ("GrowthUnsynced", "a power failure undoes the reserve's growth for new groups", at("raft_log", &["way_out::growth::a_power_failure_keeps"])),
    ("InheritedUnsynced", "a power failure undoes the reserve's growth from before a kill", at("raft_log", &["way_out::growth::a_power_failure_keeps"])),
    ("DropsCarryData", "fields outgrow the reserve in batches that drop one entry", at("raft_log", &["way_out::growth::a_batch_that_drops"])),
    ("FailsOverToFullDisk", "a standby on the same volume takes the space that a purge frees", at("raft_log", &["way_out::standby::a_standby_on_the_same_volume"])),
    ("SmallerReserveStays", "a restart on two full disks leaves the standby's larger reserve behind", at("raft_log", &["way_out::standby::a_restart"])),
    ("StandbyLends", "a snapshot on the primary gets its loan on the standby", at("raft_log", &["way_out::standby::a_snapshot"])),
    ("ActiveJudgesLoan", "a loan from the primary's reserve is judged by the standby's", at("raft_log", &["way_out::two_reserves::earlier_snapshots"])),
    ("PrimaryKeepsFloor", "the primary's reserve keeps space for commits that go to the standby", at("raft_log", &["way_out::two_reserves::last_snapshots"])),
    ("InactiveReserveUnfilled", "a neighbour takes what a purge frees in the inactive directory", at("raft_log", &["way_out::two_reserves::a_purge_refills"])),
    ("FailedStandbyCounts", "snapshots empty the primary's reserve although the standby has failed", at("raft_log", &["way_out::two_reserves::a_failed_standby"])),
    ("StandbyReserveUnsynced", "a standby that takes no writes still counts with its reserve", at("raft_log", &["way_out::two_reserves::a_failed_standby"])),
    ("BrokenStandbyStaysActive", "a full log stays on a read-only standby", at("raft_log", &["way_out::two_reserves::a_failed_standby"])),
    ("FullReserveUnsynced", "a power failure undoes the reserve's growth on a disk that is known to be full", at("raft_log", &["way_out::growth::a_power_failure_keeps"])),
    ("SyncErrorHidesFullDisk", "a reserve that cannot be synced admits data that it does not cover", at("raft_log", &["way_out::reserve_errors::a_failed_sync"])),
    ("ReserveNameUnsynced", "a power failure removes a recreated reserve", at("raft_log", &["way_out::reserve_errors::a_recreated_reserve"])),
    ("FailedResizeStaysSynced", "the failed sync of a recreated reserve is never repeated", at("raft_log", &["way_out::reserve_errors::a_recreated_reserve"])),
    ("RegainedSizeUnsynced", "a power failure halves a reserve after one failed allocation", at("raft_log", &["way_out::reserve_errors::a_reserve_that_shrinks"])),
    ("TailCopyUnnamed", "a power failure during recovery frees the whole reserve", at("raft_log", &["way_out::relocation::a_power_failure_while"])),
    ("RefusedLoanUnsynced", "a power failure undoes the reserve's growth after a refused snapshot", at("raft_log", &["way_out::growth::a_power_failure_keeps_the_reserve_after"])),
    ("VoidReserveCounts", "the log stays on a standby that cannot keep its reserve's space", at("raft_log", &["way_out::reserve_errors::the_log_leaves"])),
    ("ErrorEndsTopUps", "after one error, the inactive primary's reserve never grows again", at("raft_log", &["way_out::reserve_errors::the_inactive_primary"])),
    ("NewStandbyReserveUnsynced", "a power failure removes the standby's reserve, on which a loan has relied", at("raft_log", &["way_out::two_reserves::a_reserve_that_new_groups"])),
    ("ShortLogPaysNoSnapshot", "the share of a log below 512 KiB has no space for large snapshots", at("raft_log", &["a_short_log_pays_for_a_large_last_snapshot"])),
    ("LastSuperblockUnshared", "a failed standby's superblock keeps the primary's reserve from being used", at("raft_log", &["way_out::two_reserves::the_reserve_of_the_primary"])),
    ("OtherGroupKeepsShare", "a large last snapshot must leave the whole share to one other group", at("lib", &["a_large_last_snapshot"])),
    ("CopyOnPrimary", "recovery cannot use the standby's reserve", at("raft_log", &["way_out::two_reserves::recovery"])),
    ("DirectoryBlockUnpaid", "the reserve leaves no space for a directory that grows", at("raft_log", &["way_out::relocation::the_reserve_pays_for_the_directory"])),
    ("FullStandbyStaysActive", "a log whose standby is over its quota leaves its reserve behind", at("raft_log", &["way_out::standby::a_standby_over"])),
    ("ShortLogLosesShare", "a short log sizes its reserve by an old measurement", at("lib", &["table::tests::all_that_was_appended"])),
    ("FieldsUncounted", "the reserve pays for a State without its later fields", at("raft_log", &["way_out::relocation::the_reserve_pays"])),
    ("FooterTakesReserve", "the footer of an interrupted relocation takes the space for its rest", at("raft_log", &["way_out::relocation::a_kill"])),
    ("UnusedEndLost", "a purge does not regain the piece of an interrupted one", at("raft_log", &["way_out::relocation::a_purge_regains"])),
    ("KeysDecompressed", "keys grow beyond the reserve that was planned for them", at("raft_log", &["way_out::relocation::keys_"])),
    ("ReleaseUnproven", "a release deletes originals whose copies recovery may overwrite", at("raft_log", &["way_out::relocation::a_release"])),
    ("ShrinkUnproven", "a shrink deletes originals whose copies recovery may overwrite", at("raft_log", &["way_out::relocation::a_shrink"])),
    ("QuarantineUnproven", "the end of a quarantine deletes originals whose copies recovery may overwrite", at("lib", &["the_end_of_a_quarantine"])),
    ("BatchUncounted", "a batch is judged without the data that it drops", at("raft_log", &["way_out::recipes::a_queue"])),
    ("KeyHeadroom", "the reserve is too small to relocate the keys", at("raft_log", &["way_out::recipes::the_reserve_can_relocate"])),
    ("VoteUnsaved", "votes are not stored", at("raft_log", &["storage_contract::hard_state_conf"])),
    ("VoteCheck", "a vote may change within a term", at("raft_log", &["validation::"])),
    ("CompactBeforeDurable", "entries are compacted before they are durably applied", at("raft_log", &["snapshots_on_demand::compaction_is_limited_to_durably_applied"])),
    ("SnapshotOrder", "the log installs a snapshot before a durable state machine does", at("node", &["snapshots::state_machine_installs_before_log"])),
    ("ErrorToRaft", "raft-rs is given an error that makes it panic", at("node", &["fault_isolation::w17_corrupt_entry_fails_applying_node"])),
    ("ForgottenVote", "a node votes after losing acknowledged data", at("node", &["data_loss::w16_node_with_data_loss_does_not_vote"])),
    ("MessagesEarly", "votes and acknowledgements do not wait for the ticket", at("node", &["durability::"])),
];

/// The checksummed fields: structure, byte range in its diagram, field name, and the suite that
/// detects its omission. If a field is also compared with an expected value (a magic number, an
/// LSN, an identity), only the golden files detect it, because the same input must produce the same
/// bytes.
#[rustfmt::skip]
pub const FIELDS: &[(&str, &str, &str, Suite)] = &[
    ("block", "4..6", "magic", GOLDEN),
    ("block", "6..7", "kind", GOLDEN),
    ("block", "8..16", "LSN", GOLDEN),
    ("block", "16..24", "durable LSN", BITS),
    ("block", "24..28", "body length", BITS),
    ("block", "28..32", "number of records", BITS),
    ("block", "32..36", "previous digest", BITS),
    ("block", "36..40", "time", BITS),
    ("record", "4..8", "payload length", BITS),
    ("record", "8..12", "payload checksum", BITS),
    ("record", "12..13", "form", GOLDEN),
    ("record", "13..14", "label kind", BITS),
    ("record", "16..24", "label stream", BITS),
    ("record", "24..32", "label sequence", BITS),
    ("record", "32..40", "label extra", BITS),
    ("generation", "8..12", "version", GOLDEN),
    ("generation", "12..16", "block align", GOLDEN),
    ("generation", "16..32", "log UUID", BITS),
    ("generation", "32..40", "segment id", BITS),
    ("generation", "40..48", "salt", BITS),
    ("generation", "48..56", "first LSN", BITS),
    ("generation", "56..64", "capacity", BITS),
    ("generation", "64..65", "earlier generation", BITS),
    ("generation", "72..80", "segment made ready before", BITS),
    ("header", "8..16", "segment id", BITS),
    ("header", "16..24", "first LSN", GOLDEN),
    ("header", "24..32", "salt", GOLDEN),
    ("header", "32..40", "predecessor's id", BITS),
    ("header", "40..48", "predecessor's end", BITS),
    ("header", "48..52", "predecessor's digest", BITS),
    ("header", "56..64", "durable LSN", BITS),
    ("footer", "8..16", "segment id", GOLDEN),
    ("footer", "16..24", "end LSN", GOLDEN),
    ("footer", "24..28", "digest", BITS),
    ("footer", "28..32", "head checksum", BITS),
    ("footer", "32..36", "head length", BITS),
    ("footer", "36..40", "body checksum", BITS),
    ("footer", "40..48", "body length", BITS),
    ("footer", "48..56", "number of records", BITS),
    ("footer", "56..64", "number of blocks", BITS),
    ("footer", "64..68", "time of the first block", BITS),
    ("footer", "68..72", "time of the last block", BITS),
    ("superblock", "8..12", "version", GOLDEN),
    ("superblock", "12..16", "owner flag", BITS),
    ("superblock", "16..32", "log UUID", BITS),
    ("superblock", "32..40", "sequence", BITS),
    ("superblock", "40..48", "oldest segment", BITS),
    ("superblock", "48..56", "newest segment", BITS),
    ("superblock", "56..64", "durable LSN", BITS),
    ("superblock", "64..72", "owner", BITS),
    ("superblock", "72..80", "segment made ready", BITS),
    ("superblock", "80..88", "first LSN of the segment made ready", BITS),
    ("superblock's end", "4..8", "codec", BITS),
];
