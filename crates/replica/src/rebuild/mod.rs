//! Rebuilds a member whose log is too corrupt to open. (Guarantee W24 in
//! `docs/guide/durability.md`.)
//!
//! Corruption that cannot be attributed may have hit any group's vote. The host therefore sets the
//! whole log aside, and joins each of its groups on a new one. To its peers that is a replaced
//! disk, so [`identity`](crate::identity) keeps it from voting until it is registered.
//!
//! ```text
//!   Intact ──the log is corrupt──> Moving ──its files are aside──> Creating ──> Intact
//! ```
//!
//! Invariants:
//!
//! 1. No file of the corrupt log is deleted or changed.
//! 2. A log is set aside only if each of its groups has a majority of voters elsewhere. The log
//!    cannot be asked, so the [`Inventory`] records that beforehand.
//! 3. Each phase is durable before its work begins, and that work can be repeated after a crash.

mod error;
mod inventory;
mod inventory_file;
mod opening;

pub(crate) use self::inventory::Inventory;
#[cfg(feature = "test-hooks")]
pub(crate) use self::inventory_file::InventoryFile;
pub(crate) use self::opening::open_log;
