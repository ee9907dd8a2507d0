//! Reading and verifying a log of groups that is not open. [`GroupView`] reads its groups, and
//! [`verify()`] checks them. Neither takes a lock or changes anything.

pub(super) mod verify;
pub(super) mod view;

pub use verify::{GroupVerifyReport, verify, verify_from, verify_on};
pub use view::GroupView;
#[doc(hidden)]
pub use view::ReadableGroups;
