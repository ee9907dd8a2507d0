//! The values that members send to each other or store, and their encodings.
//! `docs/internals/format-replica.md` specifies them.

pub(crate) mod address_lookup;
pub(crate) mod admin_request;
pub(crate) mod cluster_id;
pub(crate) mod cursor;
pub(crate) mod dedup;
pub(crate) mod envelope;
pub(crate) mod frame;
#[cfg(test)]
pub(crate) mod golden;
pub(crate) mod group_lookup;
pub(crate) mod heartbeat;
pub(crate) mod host_report;
pub(crate) mod init;
pub(crate) mod installed_members;
pub(crate) mod introduction;
pub(crate) mod load;
pub(crate) mod metadata;
pub(crate) mod protobuf;
pub(crate) mod registration;
pub(crate) mod registry;
pub(crate) mod roster;
pub(crate) mod stamp;
pub(crate) mod starts;
