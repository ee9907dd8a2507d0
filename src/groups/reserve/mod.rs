//! The use of the reserve, the disk space that the log sets aside for a full disk.
//!
//! | module | contents |
//! |---|---|
//! | `rule` | the one rule, as a pure function, with its proof |
//! | `sizes` | the floor, the share and the full size, from the totals of a log |
//! | `packing` | the space that relocated records take |
//! | `request` | which batches ask, and for what purpose |
//! | `live_bound`, `ledger` | the live bytes of each segment; the state that is kept between decisions |
//! | `admission` | applies the rule to a log's batches and files |
//!
//! `purge::disk_full` carries out the purge that the rule counts on.

pub(super) mod admission;
pub(super) mod ledger;
pub(super) mod live_bound;
pub(super) mod packing;
pub(super) mod request;
pub(super) mod rule;
pub(super) mod sizes;
