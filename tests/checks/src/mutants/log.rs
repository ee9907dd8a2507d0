//! The mutants of the plain log: commits, segments and recovery.

use super::suites::{CALLS, DAMAGE, KILLED, MODEL, STREAMS, SWEEP, TWO_DISKS, UNIT_TESTS, WRITTEN, at};
use super::{Mutant, edit, mutant};

#[rustfmt::skip]
pub(super) const MUTANTS: &[Mutant] = &[
    mutant("FooterAtOpen", "an open relies on a footer that is only in the page cache",
        &[at("raft_log", &["newest_segment::"])], &[
        edit("src/wal/recovery/mod.rs", "segment.file.sync_data()", "Ok::<(), std::io::Error>(())"),
    ]),
    mutant("ReplayFromFirst", "a replay without a checkpoint begins wherever the log does",
        &[at("wal", &["checkpoints::an_older"])], &[
        edit("src/wal/checkpoint.rs", "first > start", "false"),
    ]),
    mutant("ReleaseBeyondCheckpoint", "a release frees records that the replay needs",
        &[at("wal", &["checkpoints::a_release_never"])], &[
        edit("src/wal/release.rs", "self.needed_for_replay()", "Lsn::MAX"),
    ]),
    mutant("BackupWithLaterCheckpoint", "a backup has a checkpoint from after the copy of the state",
        &[at("wal", &["checkpoints::a_backup_covers"])], &[
        edit("src/wal/backup.rs", "capture.superblock.checkpoint = before.checkpoint", "()"),
    ]),
    mutant("CheckpointWithRelease", "a checkpoint that releases segments is not stored",
        &[at("wal", &["crash_states::w31_replay"])], &[
        edit("src/wal/manager/release.rs", "record_checkpoint(sb)", "()"),
    ]),
    mutant("CheckpointBeyondEnd", "a checkpoint beyond the end becomes valid when its LSN is reused",
        &[at("wal", &["checkpoints::a_checkpoint_beyond"])], &[
        edit("src/wal/recovery/checkpoint.rs", "next > end", "false"),
    ]),
    mutant("CheckpointLost", "a rebuilt superblock passes for one that never had a checkpoint",
        &[at("wal", &["checkpoints::a_log_that_has_lost"])], &[
        edit("src/wal/recovery/checkpoint.rs", "self.is_checkpointed && !self.report.created", "false"),
    ]),
    mutant("PublishEarly", "the durable LSN is published before the sync", &[MODEL], &[
        edit("src/wal/commit/flush.rs",
            "self.sync(block, file)", "self.progress.publish(block.after.end); self.sync(block, file)"),
    ]),
    mutant("Poison", "a failed write or sync does not poison the log", &[CALLS], &[
        edit("src/wal/commit/state/status.rs", "self.poison = «Some(poison)»", "None"),
    ]),
    mutant("PoisonWakesFew", "a failed flush wakes only the waiters of its own block", &[MODEL], &[
        edit("src/wal/commit/state/mod.rs",
            "self.take_all_waiters()",
            "let in_flight = self.staging.complete_flush(self.staging.tip()); in_flight.into_iter().map(|block| block.into_parts().1).collect()"),
    ]),
    mutant("HandOver", "flush leadership is kept when the next block has no waiter", &[MODEL], &[
        edit("src/wal/commit/flush.rs", "self.release_leadership(&mut state)", "()"),
    ]),
    mutant("DurableInBlock", "blocks do not record the durable LSN",
        &[at("wal", &["corruption::", "corruption_isolation::"])], &[
        edit("src/wal/commit/flush.rs", "let digest = block.close(«durable»", "Lsn::ZERO"),
    ]),
    mutant("Marker", "no marker block is written when the log falls idle or is closed",
        &[at("wal", &["basics::"])], &[
        edit("src/wal/commit/state/mod.rs",
            "!self.idle_marker.is_needed() || self.staging.has_work()", "true"),
    ]),
    mutant("Salt", "each generation of a file has the same salt",
        &[at("wal", &["basics::each_generation"])], &[
        edit("src/wal/manager/next_segment.rs", "salt: «random_u64()»,", "1"),
    ]),
    mutant("SuperblockSlot", "a superblock slot that an earlier run may not have synced is trusted",
        &[SWEEP], &[
        edit("src/wal/segment/superblock/mod.rs", "possibly_unsynced(&slots)", "&[]"),
    ]),
    mutant("OneSyncSlot", "a new log overwrites its only durable superblock slot",
        &[at("wal", &["new_log::"])], &[
        edit("src/wal/segment/superblock/mod.rs",
            "*file.pending.first().unwrap_or(&Slot::Second)", "Slot::Second"),
    ]),
    mutant("ReadyName", "a segment is used before the superblock records it",
        &[at("wal", &["newest_segment::w4_lost_zeroed_or_short_file_is_detected"])], &[
        edit("src/wal/manager/next_segment.rs",
            "«»match segment.generation.before { None => self.record_in_superblock(",
            "self.preallocator.mark_recorded(segment); return Ok(());"),
    ]),
    mutant("LockedFile", "only the lock file is locked, although it can be deleted",
        &[at("process", &["one_writer::w8_lock_"])], &[
        edit("src/io/real/unix/lock.rs", "lock.lock_directory()?", "true"),
    ]),
    mutant("InPlace", "preallocated files stay copy-on-write on file systems that support it",
        &[at("wal", &["copy_on_write::preallocated_space_stays_writable"])], &[
        edit("src/io/mod.rs", "drop(file.write_in_place())", "()"),
    ]),
    mutant("MakeRoom", "a block write that hits a full disk poisons the log",
        &[at("wal", &["copy_on_write::shared_extents_make_log_free_space"])], &[
        edit("src/wal/commit/flush.rs", "self.free_disk_space()", "false"),
    ]),
    mutant("StandbyMissing", "a log is opened although its standby is missing and may hold records",
        &[at("hanging_disk", &["standby::standby_"])], &[
        edit("src/wal/segment/superblock/mod.rs", "!self.standby_detached", "false"),
    ]),
    mutant("LastBlockCopy", "a failover after an I/O error does not save the last durable block",
        &[at("hanging_disk", &["lost_block::"])], &[
        edit("src/wal/manager/standby/save_last_durable_block.rs",
            "let Some(copy) = «copy» else", "None::<Vec<u8>>"),
    ]),
    mutant("LateBlock", "a block that completes after a failover is overlooked and reappears later",
        &[at("wal", &["crash_states::w19_late_block"])], &[
        edit("src/wal/recovery/tail.rs", "Ok(_) => Ok(«true»),", "false"),
    ]),
    mutant("CountedTwice", "data that completes after a failover is recovered along with its copy",
        &[TWO_DISKS], &[
        edit("src/wal/manager/table.rs", "last.set_end(«end»);", "last.limit()"),
    ]),
    mutant("ExcludedLast", "an open removes an empty segment before the segments that it replaced",
        &[at("wal", &["crash_states::w19_replaced_segment"])], &[
        edit("src/wal/recovery/mod.rs", "!dropped.is_empty()", "false"),
    ]),
    mutant("DirectoryPath", "a new log's directory is not synced in its parent",
        &[at("real_system", &["w1_"])], &[
        edit("src/wal/segment/superblock/mod.rs",
            "disk.sync_path_of_new_file().map_err(Error::at(SYNC_PATH, disk.path()))?", "false"),
        edit("src/wal/segment/superblock/mod.rs",
            "disk.sync_path().map_err(Error::at(SYNC_PATH, disk.path()))", "Ok(())"),
    ]),
    mutant("ForkedChild", "a handle works in a forked child",
        &[at("process", &["forked::w13_inherited_handle_refuses_every_call"])], &[
        edit("src/io/process/unix.rs", "«now == self.token»", "true"),
    ]),
    mutant("ReleaseOrder", "released files are deleted before the superblock records the release",
        &[SWEEP], &[
        edit("src/wal/manager/release.rs",
            "self.update_superblock(&mut superblock, record_remaining)?", "()"),
        edit("src/wal/manager/release.rs",
            "«»drop(one_at_a_time);", "self.superblock.lock().update(record_remaining)?"),
    ]),
    mutant("Witness", "durability evidence is ignored", &[DAMAGE], &[
        edit("src/wal/recovery/tail.rs",
            "others.into_iter().fold(own, Witness::better)",
            "Witness { durable: Lsn::ZERO, ..others.into_iter().fold(own, Witness::better) }"),
    ]),
    mutant("TailRewrite", "an unconfirmed tail is exposed without being rewritten", &[KILLED], &[
        edit("src/wal/recovery/mod.rs", "digest: previous }) = «self.unproven» else", "None"),
    ]),
    mutant("AppendBehindCut", "a reopened log appends to the same file after truncating it", &[SWEEP], &[
        edit("src/wal/recovery/mod.rs", "digest: previous }) = «self.unproven» else", "None"),
        edit("src/wal/recovery/mod.rs",
            "let Some(BlockBoundary { lsn: start, digest: previous }) = self.unproven else { «self.segment.set_end(self.end)»;",
            "opened.current = Some(self.segment)"),
    ]),
    mutant("HeaderFirst", "a partial block's final header is written before its last records", &[WRITTEN], &[
        edit("src/wal/commit/unsynced.rs", "write_at(segment, file, lsn, «&prefix.header»", "header"),
    ]),
    mutant("Uncovered", "valid data in a partial block is overwritten by a write that may tear",
        &[WRITTEN], &[
        edit("src/wal/commit/unsynced.rs", "let header_before = (!«is_atomic»", "true"),
    ]),
    mutant("GrowEarly", "a segment's first block is written before its predecessor is durable", &[MODEL], &[
        edit("src/wal/commit/unsynced.rs", "&& (!starts_segment || «is_all_durable»", "true"),
    ]),
    mutant("TimeFalls", "block timestamps go backwards when the clock is set back",
        &[at("wal", &["timestamps::clock_set_back_keeps_times_monotonic"])], &[
        edit("src/wal/segment/block_times.rs",
            "self.newest_time.fetch_max(now, Ordering::Relaxed).max(now)", "now"),
    ]),
    mutant("RewoundMark", "a restored or repaired log keeps the ids of its streams", &[STREAMS], &[
        edit("src/wal/recovery/history.rs", "create_mark(primary, REWOUND)", "sync_names(primary)"),
    ]),
    mutant("NoQuarantine", "a read error that goes away costs a record",
        &[at("wal", &["streams_corruption::a_bad_sector"])], &[
        edit("src/wal/manager/release.rs", "!self.quarantine.has(segment.id())", "true"),
    ]),
    mutant("ShrunkNameUnsynced", "a segment's file is deleted before its replacement's name is durable",
        &[at("wal", &["groups_shrinking::a_crash_"])], &[
        edit("src/wal/segment/shrunk_file.rs", "sync_names(&*self.disk)?", "()"),
    ]),
    mutant("CodecUnchecked", "a log is opened without its codec", &[at("wal", &["codec::without"])], &[
        edit("src/wal/recovery/mod.rs", "sb.codec.filter(|id| !options.decoder.knows(*id))", "None"),
    ]),
    mutant("Payload", "a payload's checksum is not compared", &[DAMAGE], &[
        edit("src/wal/segment/record_types.rs", "crc32(payload) == header.payload_crc", "true"),
    ]),
    mutant("Piece", "the checksum of compressed records is not compared",
        &[at("wal", &["compression::corruption_is_"])], &[
        edit("src/wal/segment/compressed.rs", "piece.verifies(&stored)", "true"),
    ]),
    mutant("Gap", "a backup includes stale file contents after compressed records",
        &[at("wal", &["compression::backup_omits_stale_bytes"])], &[
        edit("src/wal/backup.rs", "«stale.fill(0)»;", "()"),
    ]),
    mutant("QuarantineUnproven", "the end of a quarantine deletes originals whose copies recovery may overwrite",
        &[at(UNIT_TESTS, &["the_end_of_a_quarantine"])], &[
        edit("src/wal/manager/quarantine.rs", "self.prove_relocations()?", "()"),
    ]),
    mutant("CheckpointTears", "a torn superblock slot pairs a newer release with an older checkpoint",
        &[at(UNIT_TESTS, &["a_torn_slot_does_not_mix"])], &[
        edit("src/format/superblock.rs", "LEN_WITH_CHECKPOINT]) ^ «LE::read_u32(&page[..4])»", "0"),
    ]),
    mutant("MarkNeedsSpace", "a log's first checkpoint fails on a full disk",
        &[at("wal", &["checkpoints::the_first_checkpoint_succeeds"])], &[
        edit("src/wal/segment/checkpoint_copy.rs", "Err(e) if «e.is_full()» =>", "false"),
    ]),
    mutant("IdleSpares", "an idle plain log keeps its large spare files",
        &[at(UNIT_TESTS, &["an_idle_log_keeps_no_large_file"])], &[
        edit("src/wal/manager/recycle_pool.rs", "frees_large_files { «SMALL_SPARES» }", "u64::MAX"),
    ]),
];
