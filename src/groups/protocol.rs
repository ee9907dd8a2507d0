//! What the layer of a protocol, as Raft is one, uses of this one besides the documented API. It may change in any release.
//!
//! | for | there is |
//! |---|---|
//! | opening a log whose groups follow the protocol's rules | `GroupLog::{open_for, all_groups}`, and [`AfterPurge`] for its own files |
//! | looking at a group that does not change meanwhile | `Group::{read, read_last, read_each}`, [`Contents`] |
//! | checking an operation against the batch so far | `WriteBatch::{existing, looked_at, look, before, term, ends, append_to}` |
//! | writing to a full disk what must be there before space can be freed | `WriteBatch::lead_to_room` |
//! | learning which states a batch has replaced | `GroupLog::submit_noting` |
//! | reading a log that is not open | `GroupView::{contents, get, remove}`, [`Kind`] of a record |
//! | adding to what is verified and repaired | [`verify_for`], [`Damage`] |
//! | encoding its fields and files | [`Cursor`], [`Put`] |
//! | saying that a group lacks something | [`incomplete`] |

pub use super::codec::fields::{Cursor, Put};
pub use super::codec::{Kind, StateKind};
pub use super::error::incomplete;
pub use super::index::contents::{Contents, Versions};
pub use super::index::table::Groups;
pub use super::index::terms::Terms;
pub use super::inner::Accept;
pub use super::read::ReadEntry;
pub use super::repair::Damage;
pub use super::shared::AfterPurge;
pub use super::verify::{Problem, verify_for};
