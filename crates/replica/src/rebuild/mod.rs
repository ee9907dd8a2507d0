//! Rebuilds a member whose log is too corrupt to open. (Guarantee W24 in
//! `docs/reference/guarantees.md`.)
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
//! 4. The log is set aside with a copy of `replica/`, so that its directory is the member's as it
//!    was. An operator who repairs it and puts it back has undone the rebuild.
//! 5. Only the member that the directory belongs to sets its log aside, or creates the new one.

mod error;
mod inventory;
mod inventory_file;
mod opening;
mod set_aside_logs;

pub(crate) use self::inventory::Inventory;
pub(crate) use self::inventory_file::InventoryFile;
pub(crate) use self::opening::open_log;
pub(crate) use self::set_aside_logs::SetAsideLogs;
