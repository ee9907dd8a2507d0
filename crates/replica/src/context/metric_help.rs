//! The help texts of the metrics that a host exports.

use seawall::metrics::{describe_counter, describe_gauge, describe_histogram};

/// Each line has a name, a space, and the text.
const COUNTER_HELP: &str = "\
seawall_background_errors_total Failures of work off the commit path.
seawall_batch_bytes_total Bytes of the committed batches.
seawall_batches_total Batches that were committed.
seawall_blocks_total Data blocks that were written and synced.
seawall_cut_bytes_total Bytes of torn tails that recovery has truncated.
seawall_cuts_total Torn tails that recovery has truncated.
seawall_failovers_total Failovers of the log to its other disk.
seawall_groups_corruptions_total Corrupt entries and snapshots that were found.
seawall_groups_relocated_bytes_total Bytes that purges have copied out of old segments.
seawall_groups_replaced_entries_total Corrupt entries that were replaced by intact copies.
seawall_markers_total Marker blocks, which prove the last block of an idle log durable.
seawall_poisonings_total Failed writes or syncs that have poisoned the log.
seawall_records_total Records that were committed.
seawall_recoveries_total Opens of a log that was not closed cleanly.
seawall_rotations_total Rotations to a new segment.
seawall_scrub_errors_total Corrupt files that the scrubber has found, counted in each pass.
seawall_scrubbed_bytes_total Bytes that the scrubber has verified.
seawall_segment_waits_total Writes that have waited for the next segment.
seawall_segments_prepared_total Segments that were preallocated.
seawall_segments_recycled_total Segments that reuse the file of a released one.
seawall_segments_released_total Segments that the log no longer needs.
seawall_segments_removed_total Segment files that were deleted.
seawall_segments_sealed_total Segments that have got their footer.
seawall_slow_syncs_total Syncs on the commit path that were slow.
seawall_space_waits_total Writes that have waited for buffer space.
seawall_stalls_ended_total Stalled disk calls that have returned.
seawall_stalls_total Disk calls that have stalled.
seawall_sync_nanoseconds_total Time spent in syncs on the commit path.
seawall_syncs_total Syncs on the commit path.
seawall_written_bytes_total Bytes of blocks that were written, with their padding.
seawall_replica_elections_total Campaigns of this member.
seawall_replica_failures_total Replicas that have failed while they ran.
seawall_replica_leader_changes_total New leaders that this member has seen.
seawall_replica_proposals_total Commands proposed on this host, by outcome.
seawall_replica_rebuilds_total 1 if this start has set a corrupt log aside.
seawall_replica_refused_connections_total Callers that have failed the handshake.
seawall_replica_snapshots_total Snapshots that were saved, sent or received, or have failed.";

const HISTOGRAM_HELP: &str = "\
seawall_block_bytes Bytes in one data block.
seawall_block_records Records in one data block.
seawall_commit_seconds Time from a block's first batch until the block is durable.
seawall_sync_seconds Time for one sync on the commit path.
seawall_write_seconds Time to write one block, without its sync.
seawall_replica_apply_seconds Time for one batch of commands in the state machine.
seawall_replica_commit_seconds Time from the leader's append to the commit, sampled.
seawall_replica_proposal_seconds Time from the submission of a command to its answer.";

const GAUGE_HELP: &str = "\
seawall_corrupt_ranges Ranges of entries, and snapshots, that are corrupt and not repaired yet.
seawall_disk_bytes Bytes of the log's segments.
seawall_full 1 while the log's disk is full.
seawall_group_live_bytes Bytes that one of the largest groups needs.
seawall_group_segments Segments that one of the largest groups needs.
seawall_other_groups_live_bytes Bytes that all but the largest groups need.
seawall_keys_only_in_memory Encryption keys that the log may need, and that its key file or provider has lost.
seawall_live_bytes Bytes of the log that its groups need.
seawall_longest_call_seconds Age of the oldest disk call that has not returned.
seawall_oldest_write_seconds Age of the oldest write that is not durable.
seawall_on_standby 1 while the log has failed over to its standby.
seawall_poisoned 1 after a write or sync has failed.
seawall_segments Segments of the log.
seawall_spare_bytes Bytes of preallocated segments and of the reserve.
seawall_staged_bytes Bytes that wait to be written.
seawall_standby_failed 1 while the standby could not take over.
seawall_unfreed_bytes Bytes of released segments that still take disk space.
seawall_replica_apply_lag_seconds Time by which a group's state machine is behind.
seawall_replica_certificate_expiring 1 in the last fifth of the certificate's lifetime, at most 14 days.
seawall_replica_certificate_remaining_seconds Time until this member's certificate expires.
seawall_replica_degraded_groups Groups that this host leads, and in which a voter is silent.
seawall_replica_diverged_groups Groups whose members have different digests.
seawall_replica_drained 1 while this host is drained.
seawall_replica_failed_groups Groups whose replica here has failed, or could not start.
seawall_replica_follower_lag_entries On a group's leader, the entries that the slowest follower lacks.
seawall_replica_free_bytes Free space of the log's disk, with the segments that the log can reuse.
seawall_replica_groups Groups that run on this host.
seawall_replica_leader The id of a group's leader, or 0.
seawall_replica_leaderless_groups Groups for which this host knows no leader.
seawall_replica_led_groups Groups that this host leads.
seawall_replica_lost_entries Corrupt entries of which no member has an intact copy.
seawall_replica_max_apply_lag_seconds The most time by which a state machine on this host is behind.
seawall_replica_max_unapplied_entries The most committed entries that a state machine on this host lacks.
seawall_replica_nearly_full 1 while this host is short of disk space.
seawall_replica_peer_lag_entries The most entries that a peer lacks in a group that this host leads.
seawall_replica_peer_unreachable 1 while a member of a shared group cannot be reached.
seawall_replica_pending_bytes Bytes of the commands that have no outcome yet.
seawall_replica_recovering_groups Groups whose replica here has lost its data, and does not vote yet.
seawall_replica_stateless_groups Groups whose replica here has lost its state, and waits for a snapshot.
seawall_replica_stopped_groups Groups whose replica is stored here, but does not run.
seawall_replica_term A group's term.
seawall_replica_unapplied_entries Committed entries that a group's state machine lacks.";

pub(super) fn describe() {
    let lines = |table: &'static str| table.lines().filter_map(|line| line.split_once(' '));
    lines(COUNTER_HELP).for_each(|(name, help)| describe_counter!(name, help));
    lines(HISTOGRAM_HELP).for_each(|(name, help)| describe_histogram!(name, help));
    lines(GAUGE_HELP).for_each(|(name, help)| describe_gauge!(name, help));
}
