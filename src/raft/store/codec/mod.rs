//! Encoding of entries and of the fields of a group's state.
//!
//! ```text
//! entry kind  0 normal, 1 ConfChange, 2 ConfChangeV2; plus 4 when a context precedes the data, see `entry`
//!
//! field   set      index         term          bytes
//! 0       log      commit        term          vote u64                  HardState
//! 4       purging  applied       its term      none
//! 5       purging  holds from    0             ConfState
//! 8       itself   snapshot      its term      serial u64                the newest snapshot
//! 10      itself   holds from    its term      ForcedConf                the last forced recovery
//! ```
//!
//! The column "set" says which concurrent changes conflict with a write of the field: appends and
//! fields 0 to 3 (`log`), compactions and fields 4 to 7 (`purging`), or only fields 8 to 11
//! (`itself`). Fields 1, 3 and 7 are described in `state_fields`. The bytes are the same for both
//! protobuf libraries of the raft crate. The data of an entry of kind 1 or 2 is in raft's own
//! encoding; see `conf_change`.

pub(crate) mod conf_change;
pub(crate) mod conf_state;
pub(crate) mod declaration;
pub(crate) mod entry;
pub(crate) mod forced_recovery;
pub(crate) mod state_fields;
