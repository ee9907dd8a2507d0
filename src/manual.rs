//! Compiles the Rust code in the manual's pages as doctests.

#[cfg(feature = "raft")]
#[doc = include_str!("../docs/embed/database.md")]
mod embed_database {}

#[cfg(feature = "raft")]
#[doc = include_str!("../docs/embed/migration.md")]
mod embed_migration {}

#[cfg(feature = "raft")]
#[doc = include_str!("../docs/embed/node.md")]
mod embed_node {}

#[cfg(feature = "raft")]
#[doc = include_str!("../docs/embed/own-ready-handling.md")]
mod embed_own_ready_handling {}

#[doc = include_str!("../docs/log/async.md")]
mod log_async {}

#[doc = include_str!("../docs/log/checkpoints.md")]
mod log_checkpoints {}

#[doc = include_str!("../docs/log/consumers.md")]
mod log_consumers {}

#[doc = include_str!("../docs/log/groups.md")]
mod log_groups {}

#[doc = include_str!("../docs/log/keys.md")]
mod log_keys {}

#[doc = include_str!("../docs/log/reading.md")]
mod log_reading {}

#[doc = include_str!("../docs/log/streams.md")]
mod log_streams {}

#[cfg(feature = "encryption")]
#[doc = include_str!("../docs/operate/encryption.md")]
mod operate_encryption {}

#[doc = include_str!("../docs/operate/erasing.md")]
mod operate_erasing {}

#[doc = include_str!("../docs/operate/standby-disk.md")]
mod operate_standby_disk {}

#[cfg(feature = "raft")]
#[doc = include_str!("../docs/recover/lost-data.md")]
mod recover_lost_data {}

#[doc = include_str!("../docs/start/log.md")]
mod start_log {}

#[cfg(feature = "raft")]
#[doc = include_str!("../docs/start/raft-storage.md")]
mod start_raft_storage {}
