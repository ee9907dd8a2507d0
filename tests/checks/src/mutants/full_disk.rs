//! The mutants of the reserve, and of the way out of a full disk.

use super::suites::{STREAMS, UNIT_TESTS, at};
use super::{Mutant, edit, mutant};

#[rustfmt::skip]
pub(super) const MUTANTS: &[Mutant] = &[
    mutant("ReserveHole", "a sparse reserve file is assumed to be fully allocated",
        &[at("wal", &["copy_on_write::sparse_reserve_is_reallocated"])], &[
        edit("src/wal/segment/reserve_file.rs", "resize(&*file, had, want)", "file.set_len(want)"),
    ]),
    mutant("PositionsSpendReserve", "consumer positions use up the reserve on a full disk", &[STREAMS], &[
        edit("src/groups/reserve/request.rs",
            "if is_bookkeeping(staged) => Some(«purpose»)", "Purpose::Final"),
    ]),
    mutant("ReserveHeadroom", "single commits use up the reserve",
        &[at("wal", &["streams_retention::single_"])], &[
        edit("src/groups/reserve/admission.rs", "!self.wal.may_be_full()", "true"),
    ]),
    mutant("WholeReserve", "a restart on a full disk loses the rest of the reserve",
        &[at("wal", &["streams_retention::restarts_after"])], &[
        edit("src/wal/manager/reserve.rs", "self.piece_of(had, block, ordinary)", "had"),
    ]),
    mutant("RefillUnprotected", "a purge relocates no live segment to refill the reserve",
        &[at("raft_log", &["way_out::recipes::a_purge_relocates"])], &[
        edit("src/groups/purge/disk_full.rs", "best.level < wanted && best.level < outcome.level", "false"),
    ]),
    mutant("LoansSpendShare", "the files of repeated snapshots use up the share of the last ones",
        &[at("raft_log", &["way_out::loans::repeated_"])], &[
        edit("src/groups/reserve/admission.rs", "let purpose = if is_small { «purpose()»", "Purpose::Final"),
    ]),
    mutant("FinalsSpendShare", "the checkpoints of many groups use up the space for relocation",
        &[at("raft_log", &["way_out::many_groups::compactions_without"])], &[
        edit("src/groups/reserve/rule.rs", "Purpose::Final => «share.relocation»", "0"),
    ]),
    mutant("ShareGrowsLate", "the reserve grows for new groups only with the next segment",
        &[at("raft_log", &["way_out::uneven_groups::the_reserve_grows"])], &[
        edit("src/groups/store/submission.rs", "if «has_new_group» {", "false"),
    ]),
    mutant("LateGroupsSpendShare", "new groups use up the share of those that hold the oldest segment",
        &[at(UNIT_TESTS, &["rule::tests::an_incomplete_share"])], &[
        edit("src/groups/reserve/rule.rs", "freeable < segments.len()", "false"),
    ]),
    mutant("NewDataUncovered", "a reserve that cannot grow admits data for which it has no way out",
        &[at("raft_log", &["way_out::data_that"])], &[
        edit("src/groups/reserve/admission.rs",
            "if «self.wal.is_disk_full()» { self.check_covered(staged, may_block) } else { Ok(()) }",
            "false"),
    ]),
    mutant("StandbyUnused", "a full primary refuses data that the standby has space for",
        &[at("raft_log", &["way_out::standby::a_full_primary"])], &[
        edit("src/wal/manager/standby/full_dir.rs", "Err(e) if «e.is_full()»", "false"),
    ]),
    mutant("FieldsUncovered", "small fields outgrow a reserve that cannot grow",
        &[at("raft_log", &["way_out::growth::fields_are_refused"])], &[
        edit("src/groups/reserve/admission.rs", "self.groups.growth_by(&group, field, value)", "0"),
    ]),
    mutant("StateMeasuredOnce", "a State counts as compressible after its value was replaced",
        &[at("raft_log", &["way_out::growth::the_reserve_counts"])], &[
        edit("src/groups/table/mod.rs",
            "must_be_measured = group.measured_state == 0 || «has_large_fields»", "false"),
    ]),
    mutant("GrowthUnsynced", "a power failure undoes the reserve's growth for new groups",
        &[at("raft_log", &["way_out::growth::a_power_failure_keeps"])], &[
        edit("src/wal/manager/next_segment.rs",
            "if «!is_urgent» && self.table.oldest().is_some() {", "false"),
    ]),
    mutant("InheritedUnsynced", "a power failure undoes the reserve's growth from before a kill",
        &[at("raft_log", &["way_out::growth::a_power_failure_keeps"])], &[
        edit("src/wal/manager/reserve.rs",
            "«»let disk = self.dirs.at(side);",
            "if !self.is_allocated.load(Ordering::Relaxed) { self.file(side).is_synced.store(true, Ordering::Relaxed); }"),
    ]),
    mutant("DropsCarryData", "fields outgrow the reserve in batches that drop one entry",
        &[at("raft_log", &["way_out::growth::a_batch_that_drops"])], &[
        edit("src/groups/reserve/admission.rs", "request == ReserveUse::IfFreeing", "false"),
    ]),
    mutant("FailsOverToFullDisk", "a standby on the same volume takes the space that a purge frees",
        &[at("raft_log", &["way_out::standby::a_standby_on_the_same_volume"])], &[
        edit("src/wal/manager/standby/full_dir.rs", "space >= target + segment", "true"),
    ]),
    mutant("SmallerReserveStays", "a restart on two full disks leaves the standby's larger reserve behind",
        &[at("raft_log", &["way_out::standby::a_restart"])], &[
        edit("src/wal/manager/standby/full_dir.rs", "if «level < target» {", "false"),
    ]),
    mutant("StandbyLends", "a snapshot on the primary gets its loan on the standby",
        &[at("raft_log", &["way_out::standby::a_snapshot"])], &[
        edit("src/wal/manager/reserve.rs",
            "self.reserve.cut(«Side::Primary», |bytes| Some(kept)", "self.reserve.dirs.active()"),
    ]),
    mutant("ActiveJudgesLoan", "a loan from the primary's reserve is judged by the standby's",
        &[at("raft_log", &["way_out::two_reserves::earlier_snapshots"])], &[
        edit("src/groups/reserve/admission.rs",
            "let reserve = ReserveState { level: «space.of_primary»", "space.file"),
    ]),
    mutant("PrimaryKeepsFloor", "the primary's reserve keeps space for commits that go to the standby",
        &[at("raft_log", &["way_out::two_reserves::last_snapshots"])], &[
        edit("src/groups/reserve/rule.rs", "let lowest = if «is_spare»", "false"),
    ]),
    mutant("InactiveReserveUnfilled", "a neighbour takes what a purge frees in the inactive directory",
        &[at("raft_log", &["way_out::two_reserves::a_purge_refills"])], &[
        edit("src/wal/manager/standby/full_dir.rs", "self.top_up_reserve(side.other())", "()"),
    ]),
    mutant("FailedStandbyCounts", "snapshots empty the primary's reserve although the standby has failed",
        &[at("raft_log", &["way_out::two_reserves::a_failed_standby"])], &[
        edit("src/wal/manager/standby/full_dir.rs", "inactive == Side::Standby", "false"),
    ]),
    mutant("StandbyReserveUnsynced", "a standby that takes no writes still counts with its reserve",
        &[at("raft_log", &["way_out::two_reserves::a_failed_standby"])], &[
        edit("src/wal/manager/reserve.rs", "Side::Standby => «ReserveSync::Always»", "ReserveSync::Now"),
    ]),
    mutant("BrokenStandbyStaysActive", "a full log stays on a read-only standby",
        &[at("raft_log", &["way_out::two_reserves::a_failed_standby"])], &[
        edit("src/wal/manager/standby/full_dir.rs",
            "«!e.is_full()» || self.reserve.usable_size_at(side) >= self.reserve.usable_size_at(other)",
            "false"),
    ]),
    mutant("FullReserveUnsynced", "a power failure undoes the reserve's growth on a disk that is known to be full",
        &[at("raft_log", &["way_out::growth::a_power_failure_keeps"])], &[
        edit("src/wal/manager/reserve.rs", "drop(self.sync_file(side, tracker))", "()"),
    ]),
    mutant("SyncErrorHidesFullDisk", "a reserve that cannot be synced admits data that it does not cover",
        &[at("raft_log", &["way_out::reserve_errors::a_failed_sync"])], &[
        edit("src/wal/manager/reserve.rs",
            "drop(self.sync_file(side, tracker))", "self.sync_file(side, tracker)?"),
    ]),
    mutant("ReserveNameUnsynced", "a power failure removes a recreated reserve",
        &[at("raft_log", &["way_out::reserve_errors::a_recreated_reserve"])], &[
        edit("src/wal/segment/reserve_file.rs",
            "caller.call(SYNC_NAMES, disk.path(), || disk.sync())", "Ok(())"),
    ]),
    mutant("FailedResizeStaysSynced", "the failed sync of a recreated reserve is never repeated",
        &[at("raft_log", &["way_out::reserve_errors::a_recreated_reserve"])], &[
        edit("src/wal/manager/reserve.rs", "let has_failed = «made.is_err()»", "false"),
    ]),
    mutant("RegainedSizeUnsynced", "a power failure halves a reserve after one failed allocation",
        &[at("raft_log", &["way_out::reserve_errors::a_reserve_that_shrinks"])], &[
        edit("src/wal/segment/reserve_file.rs", "let has_shrunk = «want < had»", "false"),
    ]),
    mutant("TailCopyUnnamed", "a power failure during recovery frees the whole reserve",
        &[at("raft_log", &["way_out::relocation::a_power_failure_while"])], &[
        edit("src/wal/recovery/rewrite_tail.rs", "sync_names(&**self.disk)", "Ok(())"),
    ]),
    mutant("RefusedLoanUnsynced", "a power failure undoes the reserve's growth after a refused snapshot",
        &[at("raft_log", &["way_out::growth::a_power_failure_keeps_the_reserve_after"])], &[
        edit("src/wal/manager/disk_full.rs", "self.errors.record(&self.reserve.sync(tracker))", "()"),
    ]),
    mutant("VoidReserveCounts", "the log stays on a standby that cannot keep its reserve's space",
        &[at("raft_log", &["way_out::reserve_errors::the_log_leaves"])], &[
        edit("src/wal/manager/reserve.rs",
            "if «is_void» { 0 } else { size_of(&disk, RESERVE_FILE) }", "false"),
    ]),
    mutant("ErrorEndsTopUps", "after one error, the inactive primary's reserve never grows again",
        &[at("raft_log", &["way_out::reserve_errors::the_inactive_primary"])], &[
        edit("src/wal/manager/reserve.rs", "allocated.as_ref().err().is_none_or(Error::is_full)", "true"),
    ]),
    mutant("NewStandbyReserveUnsynced", "a power failure removes the standby's reserve, on which a loan has relied",
        &[at("raft_log", &["way_out::two_reserves::a_reserve_that_new_groups"])], &[
        edit("src/wal/manager/reserve.rs",
            "Side::Standby => «ReserveSync::Always»",
            "if syncs_later() { ReserveSync::ByCaller } else { ReserveSync::Always }"),
    ]),
    mutant("ShortLogPaysNoSnapshot", "the share of a log below 512 KiB has no space for large snapshots",
        &[at("raft_log", &["a_short_log_pays_for_a_large_last_snapshot"])], &[
        edit("src/groups/reserve/sizes.rs",
            "let for_snapshots = «self.log_len / SNAPSHOT_FRACTION»", "self.log_len >> 19 << 17"),
    ]),
    mutant("LastSuperblockUnshared", "a failed standby's superblock keeps the primary's reserve from being used",
        &[at("raft_log", &["way_out::two_reserves::the_reserve_of_the_primary"])], &[
        edit("src/wal/manager/disk_full.rs", "superblock.switch_to(self.dirs.active())", "()"),
    ]),
    mutant("OtherGroupKeepsShare", "a large last snapshot must leave the whole share to one other group",
        &[at(UNIT_TESTS, &["a_large_last_snapshot"])], &[
        // The share of a log's only group has one round of checkpoints and five restarts.
        edit("src/groups/reserve/rule.rs", "least_checkpoints(others)",
            "least_checkpoints(others).max(others.min(1) * (least_checkpoints(5) - 4 * super::sizes::CHECKPOINTS))"),
    ]),
    mutant("CopyOnPrimary", "recovery cannot use the standby's reserve",
        &[at("raft_log", &["way_out::two_reserves::recovery"])], &[
        edit("src/wal/recovery/rewrite_tail.rs", "let Some(disk) = «standby»", "None"),
    ]),
    mutant("DirectoryBlockUnpaid", "the reserve leaves no space for a directory that grows",
        &[at("raft_log", &["way_out::relocation::the_reserve_pays_for_the_directory"])], &[
        edit("src/wal/segment/reserve_file.rs", "if «had <= DATA_START» {", "true"),
    ]),
    mutant("FullStandbyStaysActive", "a log whose standby is over its quota leaves its reserve behind",
        &[at("raft_log", &["way_out::standby::a_standby_over"])], &[
        edit("src/wal/manager/standby/full_dir.rs", "if «should_return» {", "false"),
    ]),
    mutant("FieldsUncounted", "the reserve pays for a State without its later fields",
        &[at("raft_log", &["way_out::relocation::the_reserve_pays"])], &[
        edit("src/groups/table/mod.rs", "let restated = «stored»", "0"),
    ]),
    mutant("FooterTakesReserve", "the footer of an interrupted relocation takes the space for its rest",
        &[at("raft_log", &["way_out::relocation::a_kill"])], &[
        edit("src/wal/manager/run_jobs.rs", "summary = Summary::default()", "()"),
    ]),
    mutant("UnusedEndLost", "a purge does not regain the piece of an interrupted one",
        &[at("raft_log", &["way_out::relocation::a_purge_regains"])], &[
        edit("src/groups/purge/disk_full.rs", "reserve.level < reserve.target", "false"),
    ]),
    mutant("KeysDecompressed", "keys grow beyond the reserve that was planned for them",
        &[at("raft_log", &["way_out::relocation::keys_"])], &[
        edit("src/groups/purge/relocate.rs", "if «self.planned.is_some()» { key.copy_if(", "false"),
    ]),
    mutant("ReleaseUnproven", "a release deletes originals whose copies recovery may overwrite",
        &[at("raft_log", &["way_out::relocation::a_release"])], &[
        edit("src/wal/manager/release.rs", "self.summarizer.is_some()", "false"),
    ]),
    mutant("ShrinkUnproven", "a shrink deletes originals whose copies recovery may overwrite",
        &[at("raft_log", &["way_out::relocation::a_shrink"])], &[
        edit("src/wal/manager/shrink.rs", "self.prove_relocations()?", "()"),
    ]),
    mutant("BatchUncounted", "a batch is judged without the data that it drops",
        &[at("raft_log", &["way_out::recipes::a_queue"])], &[
        edit("src/groups/reserve/admission.rs", "bound.after(wal, self.groups, staged)", "bound.before(wal)"),
    ]),
    mutant("KeyHeadroom", "the reserve is too small to relocate the keys",
        &[at("raft_log", &["way_out::recipes::the_reserve_can_relocate"])], &[
        edit("src/groups/reserve/admission.rs", "key_bytes: «groups.key_bytes()»", "0"),
    ]),
    mutant("FillingDiskCutsReserve", "the reserve gets smaller with the segments as the disk fills",
        &[at("raft_log", &["way_out::recipes::a_filling_disk"])], &[
        edit("src/wal/manager/next_segment.rs",
            "was_full && !is_short", "false"),
    ]),
    mutant("PurgeIgnoresPiece", "a purge does not relocate into the piece that is all that remains of the reserve",
        &[at("raft_log", &["way_out::overdrawn::"])], &[
        edit("src/groups/reserve/rule.rs", "self.packing.blocks_of(live) <= self.in_piece", "false"),
    ]),
    mutant("DropsIgnorePiece", "only one commit may use the piece that is all that remains of the reserve",
        &[at("raft_log", &["way_out::overdrawn::"])], &[
        edit("src/groups/reserve/rule.rs", "let is_lost = «self.level < RESTART»", "false"),
    ]),
    mutant("NeedOmitsReserve", "the error of a full disk leaves out the space that the reserve takes first",
        &[at("raft_log", &["way_out::needed_space::an_append_needs_a_segment"])], &[
        edit("src/wal/manager/reserve.rs", "self.target().saturating_sub(self.bytes())", "0"),
    ]),
];
