//! Reading and verifying a log that is not open.

pub(super) mod verify;
pub(super) mod view;
