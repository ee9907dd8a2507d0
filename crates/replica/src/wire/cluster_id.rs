//! The id that tells one incarnation of a group from every other group with the same group id.

use std::fmt;
use std::num::NonZeroU64;

use super::cursor::{Cursor, put_u64};
use crate::util::random::random_id;

const CALL_BITS: u64 = u64::MAX << 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ClusterId(NonZeroU64);

impl ClusterId {
    pub(crate) fn random() -> ClusterId {
        ClusterId(NonZeroU64::new(random_id()).unwrap_or(NonZeroU64::MIN))
    }

    /// A random id whose upper half is that of the number of a call of `init`, so that the call can
    /// recognize its group. The call's request may be carried out again on an emptied coordinator,
    /// which must then draw another id.
    pub(crate) fn for_call(call: u64) -> ClusterId {
        let number = (call & CALL_BITS) | (random_id() & !CALL_BITS);
        ClusterId(NonZeroU64::new(number).unwrap_or(NonZeroU64::MIN))
    }

    pub(crate) fn is_of_call(self, call: u64) -> bool {
        self.0.get() & CALL_BITS == call & CALL_BITS
    }

    /// Encodings use 0 for a group that has no id yet.
    pub(crate) fn new(number: u64) -> Option<ClusterId> {
        NonZeroU64::new(number).map(ClusterId)
    }

    pub(crate) fn number(id: Option<ClusterId>) -> u64 {
        id.map_or(0, |id| id.0.get())
    }

    pub(crate) fn encode(id: Option<ClusterId>, to: &mut Vec<u8>) {
        put_u64(to, ClusterId::number(id));
    }

    pub(crate) fn decode(from: &mut Cursor<'_>) -> Option<Option<ClusterId>> {
        from.u64().map(ClusterId::new)
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
