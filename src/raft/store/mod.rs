//! The store: each group's entries, state and snapshots in one log.
//!
//! [`crate::groups`] implements entries, the index, space accounting, purging and replay. The store
//! uses its public API and `groups::raft_interface`, and adds:
//!
//! | module | contents |
//! |---|---|
//! | `state`, `codec` | a group's Raft state, and its encoding |
//! | `snapshot` | snapshot files, and the providers of snapshots on demand |
//! | `log`, `options`, `raft_shared` | `RaftLog`, its options, and the state that handles share |
//! | `in_progress_file`, `raft_engine_files` | the directories that an open refuses |
//! | `earlier_group`, `legacy_claims` | how a group starts if its id was used before; the marks of an earlier release |
//! | `batch`, `validate_batch`, `submit_async` | `WriteBatch`, its validation, and async submission |
//! | `group_submit`, `split_write` | submitting one group's write, in parts if it is too large |
//! | `start`, `own_loop` | the checks of every start of raft; the calls of a loop without a driver |
//! | `raft_rules`, `read_purpose` | decisions about raft's state that all loops share; why raft reads entries |
//! | `member_id` | the member that each group belongs to |
//! | `keys`, `waiting_keys` | reading the application's keys; those that wait for a driver's next write |
//! | `storage`, `safe_storage` | `GroupStorage`, and a wrapper that keeps raft from panicking |
//! | `intact_reads` | reads that stop at a corrupt entry, for a member that repairs itself |
//! | `written_entries` | the entries that a driver keeps in memory until it applies them |
//! | `entry_budget` | the limit on the applied entries of all `ReadyLoop`s together |
//! | `reconcile_state_machine`, `async_fetch` | reconciling log and state machine at start; async entry reads |
//! | `snapshot_sink`, `checkpoint` | saving a snapshot, alone or with its compaction |
//! | `snapshot_serving`, `snapshot_receiver` | sending a snapshot, and receiving one |
//! | `scrub_and_replace`, `reencrypt` | replacing corrupt entries and snapshots, and those under an old key |

// Rustdoc shows the methods of `RaftLog` in the order of their modules.
pub(super) mod log;

// Likewise those of `GroupStorage` and `SafeStorage`.
pub(super) mod safe_storage;
pub(super) mod start;

pub(super) mod async_fetch;
pub(super) mod batch;
pub(super) mod checkpoint;
pub(super) mod codec;
mod earlier_group;
pub(super) mod entry_budget;
mod first_start;
pub(super) mod group_submit;
pub(super) mod in_progress_file;
pub(super) mod intact_reads;
pub(super) mod keys;
mod legacy_claims;
pub(super) mod member_id;
pub(super) mod options;
mod own_loop;
pub(super) mod raft_engine_files;
pub(super) mod raft_rules;
pub(super) mod raft_shared;
mod read_purpose;
pub(super) mod reconcile_state_machine;
mod reencrypt;
pub(super) mod scrub_and_replace;
pub(super) mod snapshot;
pub(super) mod snapshot_receiver;
mod snapshot_serving;
pub(super) mod snapshot_sink;
pub(super) mod snapshot_thread;
pub(super) mod split_write;
pub(super) mod state;
pub(super) mod storage;
pub(super) mod submit_async;
pub(super) mod validate_batch;
pub(super) mod waiting_keys;
pub(super) mod written_entries;
