//! The tests that must detect a mutant.

/// A test program, and the filters that select its tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Suite {
    /// The name of a test program, [`UNIT_TESTS`] or [`MODEL_CHECKER`].
    pub program: &'static str,
    pub filters: &'static [&'static str],
    pub detection: Detection,
}

/// How a suite shows that it has detected a mutant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Detection {
    /// A test fails with the mutant, and passes without it.
    Fails,
    /// An ignored test passes: it searches until it finds the harm that this mutant should cause.
    FindsHarm,
}

/// The library's unit tests.
pub const UNIT_TESTS: &str = "lib";
/// The library's unit tests under the model checker.
pub const MODEL_CHECKER: &str = "model checker";

pub(super) const fn at(program: &'static str, filters: &'static [&'static str]) -> Suite {
    Suite { program, filters, detection: Detection::Fails }
}

const fn search(program: &'static str) -> Suite {
    Suite { program, filters: &["--ignored", "the_selected_mutant"], detection: Detection::FindsHarm }
}

pub(super) const ARCHIVE: Suite = search("model");
pub(super) const SIMULATOR: Suite = search("searches");
pub(super) const POWER: Suite = at("wal", &["crash_states::w1_to_w6_other_segment_layouts"]);
pub(super) const SWEEP: Suite = at("wal", &["crash_states::w1_to_w6"]);
pub(super) const TWO_DISKS: Suite = at("wal", &["crash_states::w19"]);
pub(super) const KILLED: Suite = at("wal", &["crash_states::w5_recovered_data_is_durable"]);
pub(super) const FAILED: Suite = at("wal", &["failed_writes::"]);
pub(super) const CALLS: Suite = at("wal", &["failed_calls::"]);
pub(super) const DAMAGE: Suite = at("wal", &["corruption_sweep::"]);
pub(super) const GROUPS: Suite = at("raft_log", &["crash_states::fault_at_every_call"]);
pub(super) const FOOTER: Suite = at("raft_log", &["crashes::torn_footer_is_ignored"]);
pub(super) const BITS: Suite = at(UNIT_TESTS, &["format::"]);
pub(super) const GOLDEN: Suite = at("wal", &["golden_files::"]);
pub(super) const WRITTEN: Suite = at("wal", &["unsynced_writes::kill_at_any_call_keeps_written_batches"]);
pub(super) const STREAMS: Suite = at("wal", &["streams_model::"]);
pub(super) const KEYS: Suite = at("wal", &["groups_keys::"]);
pub(super) const CLOCK: Suite = at("wal", &["streams_retention::records_expire_after"]);
pub(super) const MODEL: Suite = at(MODEL_CHECKER, &["commit::model"]);
