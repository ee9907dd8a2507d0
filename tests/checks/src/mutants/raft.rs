//! The mutants of the Raft storage and its drivers.

use super::suites::{SIMULATOR, UNIT_TESTS, at};
use super::{Mutant, edit, mutant};

#[rustfmt::skip]
pub(super) const MUTANTS: &[Mutant] = &[
    mutant("DropWithoutQuorum", "a member votes as if it lacked its corrupt entry",
        &[at("node", &["healing::"])], &[
        edit("src/raft/drivers/node/healing/uncommitted_suffix.rs",
            "kept.is_some_and(|kept| has(&request, kept))", "self.lacks_uncommitted_entry(member)"),
    ]),
    mutant("SnapshotChunk", "a chunk's checksum is not compared", &[at(UNIT_TESTS, &["raft::store::snapshot"])], &[
        edit("src/raft/store/snapshot/source.rs", "if «sum_of_chunk != sum»", "false"),
    ]),
    mutant("DropUnmarked", "a group that a repair has dropped votes again",
        &[at("raft_log", &["repair::a_dropped_group_has_lost_data"])], &[
        edit("src/groups/repair/group_steps.rs", "GroupTombstone { has_lost_data: «true»", "false"),
    ]),
    mutant("CutUnmarked", "a group that a truncation has removed votes again",
        &[at("raft_log", &["repair::a_group_that_a_truncation_discards"])], &[
        edit("src/repair/discarded_groups.rs", "None => «true»", "false"),
    ]),
    mutant("RebuiltUnchecked", "a rebuilt block has other effects than the lost one",
        &[at("raft_log", &["repair::a_lost_sector_is_not_rebuilt"])], &[
        edit("src/groups/repair/replacements.rs", "footer.encode() == records.encode()", "true"),
    ]),
    mutant("VoteUnsaved", "votes are not stored",
        &[at("raft_log", &["storage_contract::hard_state_conf"]), SIMULATOR], &[
        edit("src/raft/store/batch/mod.rs", "let value = state_fields::hard(&«hard»", "Hard { vote: 0, ..hard }"),
    ]),
    mutant("MigrationFirstEntry", "`migrate` leaves out an entry that the old store's snapshot may need",
        &[at("raft_log", &["migration::a_store_with_neither"])], &[
        edit("src/raft/offline/migration/copy.rs", "if «keeps_snapshots(log)» { let snapshot", "false"),
    ]),
    mutant("VoteCheck", "a vote may change within a term", &[at("raft_log", &["validation::"])], &[
        edit("src/raft/store/validate_batch.rs", "hard.vote != now.vote", "false"),
    ]),
    mutant("CompactBeforeDurable", "entries are compacted before they are durably applied",
        &[at("raft_log", &["snapshots_on_demand::compaction_is_limited_to_durably_applied"])], &[
        edit("src/raft/store/validate_batch.rs",
            "Snapshots::OnDemand(Durable { applied, .. }) => { if «index > applied.index» {", "false"),
    ]),
    mutant("SnapshotOrder", "the log installs a snapshot before a durable state machine does",
        &[at("ways_in", &["databases::a_database_installs_a_snapshot_before"])], &[
        edit("src/raft/drivers/ready_loop/writer/mod.rs", "if «is_database» && matches!", "false"),
        edit("src/raft/drivers/ready_loop/writer/mod.rs", "!matches!(self.install.next_step(pending), Step::Wait)", "true"),
    ]),
    mutant("ErrorToRaft", "raft-rs is given an error that makes it panic",
        &[at("node", &["fault_isolation::w17_corrupt_entry_fails_applying_node"])], &[
        edit("src/raft/store/safe_storage.rs",
            "self.record_error(e, Ok(stand_in(purpose)))", "Err(e.into())"),
    ]),
    mutant("ForgottenVote", "a node votes after losing acknowledged data",
        &[at("ways_in", &["lost_data::catching_up::one_heartbeat"]),
          at("ways_in", &["lost_data::catching_up::a_proof_withdraws_a_vote"])], &[
        edit("src/raft/drivers/ready_loop/lost_data.rs", "_ if «is_about_votes(&m)» =>", "false"),
        edit("src/raft/drivers/ready_loop/input/mod.rs", "!is_about_votes(message)", "true"),
    ]),
    mutant("MarkForgotten", "a member that has lost data votes after a restart",
        &[at("ways_in", &["lost_data::catching_up::one_heartbeat"])], &[
        edit("src/raft/drivers/ready_loop/lost_data.rs", "self.is_unstored |= «mark != self.known»", "false"),
    ]),
    mutant("MarkedConfirmsRead", "a member that has lost data confirms a read of a deposed leader",
        &[at("ways_in", &["lost_data::deposed_leaders::a_restored_member_helps"])], &[
        edit("src/raft/drivers/ready_loop/lost_data.rs", "m.context.clear()", "()"),
    ]),
    mutant("LeaderTrusted", "a restored member helps a deposed leader to commit",
        &[at("ways_in", &["lost_data::deposed_leaders::a_restored_member_helps"])], &[
        edit("src/raft/drivers/ready_loop/lost_data.rs", "if «lost.doubts_leader» {", "false"),
    ]),
    mutant("ChangeRevealedEarly", "a leader reveals a committed change before its commit index is durable",
        &[at("ways_in", &["members::a_leader_that_has_revealed"])], &[
        edit("src/raft/store/raft_rules.rs", "newly_committed.contains(&raft.pending_conf_index)", "false"),
    ]),
    mutant("DeletedEarly", "a member learns of its removal while the others still need its vote",
        &[at("ways_in", &["members::a_member_learns_of_its_removal_only"])], &[
        edit("src/raft/drivers/ready_loop/members/removal.rs", "self.commit >= removal.index", "true"),
    ]),
    mutant("FailedApplyIgnored", "a state machine that has missed an entry goes on",
        &[at("raft_log", &["ready_loop::run_all::a_failed_apply"])], &[
        edit("src/raft/drivers/ready_loop/work.rs", "«»let ready_loop = loop_of(member);", "return;"),
    ]),
    mutant("BareMarked", "a bare `RawNode` starts on a group that has lost data",
        &[at("ways_in", &["lost_data::"])], &[
        edit("src/raft/store/start.rs", "None => «Err(self.cannot_start(StartProblem::NeedsDriver))»", "Ok(raw)"),
    ]),
    mutant("ShortTransfer", "a snapshot whose transfer has ended early is installed",
        &[at("ways_in", &["snapshots::a_streamed_snapshot_is_installed_only"])], &[
        edit("src/raft/store/codec/declaration.rs", "sent != received", "false"),
    ]),
    mutant("CommitOnWord", "an index that the application calls applied is committed",
        &[at("ways_in", &["own_loop::entries_may_be_applied_before"])], &[
        edit("src/groups/table/shared_group.rs", "index <= self.committed.load(Ordering::Acquire)", "true"),
    ]),
    mutant("MessagesEarly", "votes and acknowledgements do not wait for the ticket",
        &[at("node", &["durability::"]), SIMULATOR], &[
        edit("src/raft/drivers/ready_loop/writer/pending_writes.rs",
            "move_all(ready.take_persisted_messages(), «&mut item.messages»)", "&mut early"),
    ]),
];
