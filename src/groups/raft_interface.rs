//! The crate-private API that the Raft layer uses in addition to the public one.
//!
//! | purpose | API |
//! |---|---|
//! | validate the protocol's rules at open | `GroupLog::{open_for, all_groups}`, and `AfterPurge` to clean up its own files |
//! | read a group under its lock | `Group::{read, read_last, read_each}`, `GroupContents` |
//! | read its first and end index without that lock | `Group::bounds` |
//! | validate an operation against the batch so far | `WriteBatch::{existing, looked_at, look, before, term, ends, append_to}` |
//! | merge two batches | `WriteBatch::{merge_slots, id_at, staged_state}` |
//! | write to a full disk in order to free space | `WriteBatch::{allow_reserve, allow_reserve_up_to}`, `GroupLog::write_snapshot_file` |
//! | learn which states a batch discarded | `GroupLog::submit_noting` |
//! | read a log that is not open | `GroupView::{contents, get, remove}`, a record's `Kind`, `field_positions` |
//! | extend verification and repair | `verify_wal`, `verify_groups`, `Front`, `Protocol` with its `Draft` |
//! | find and repair corruption without waiting | `Group::{scan, known_corrupt, rewrite, mark_corrupt_file, corrupt_file}` |
//! | scrub its own files | `GroupLog::{scrub_with, start_scrubber}`, `ScrubFiles`, `ScrubSchedule` |
//! | rewrite its own files under a new key | `GroupLog::{current_key, reencrypt_segments}` |
//! | mark the groups that a restored log creates | `GroupLog::{mark_restored, marked_apply, declare_caught_up}`, `Group::{begin_loading, end_loading}`, `WriteBatch::tombstone` |
//! | encode its fields and files | `Cursor`, `Put` |
//! | have the errors of groups among its own | `with_group_errors!`, and the functions that format its messages |

pub(crate) use super::codec::Kind;
pub(crate) use super::handles::scrub::ScrubFiles;
pub(crate) use super::handles::shared::AfterPurge;
pub(crate) use super::inspect::verify::{Verified, verify_groups, verify_wal};
pub(crate) use super::open::field_positions::field_positions;
pub(crate) use super::purge::replace_corrupt_entry::Rewrite;
pub(crate) use super::repair::draft::{Context, Draft};
pub(crate) use super::repair::front::Front;
pub(crate) use super::repair::rules::Protocol;
pub(crate) use super::repair::source::{NO_SOURCE, OTHER_CLUSTER, SourceLog, StoredGroup};
pub(crate) use super::reserve::{admission::snapshot_file_bytes, sizes::SMALL_SNAPSHOT};
pub(crate) use super::store::Accept;
pub(crate) use super::store::new_groups::MarkedApply;
pub(crate) use super::store::read::is_unreadable;
pub(crate) use super::table::GroupTable;
pub(crate) use super::table::known_corruption::FileReference;
pub(crate) use super::table::shared_group::{Bounds, GroupContents};
pub(crate) use super::types::error::{content, corrupt_key, incomplete, not_reencrypted, with_group_errors};
pub(crate) use super::types::options::ScrubSchedule;
pub(crate) use super::types::primitives::{Cursor, Put};
pub(crate) use super::types::problem::Problem;
pub(crate) use super::types::raft_signature::MEMBER_ID;
pub(crate) use super::worker::{Stop, Worker};
