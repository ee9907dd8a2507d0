//! The effect of a put, append or compare-and-swap on a value.

use crate::wire::Frame;

/// The value after a write; `None` if it is refused.
pub fn after(write: Frame, now: Option<&[u8]>) -> Option<Vec<u8>> {
    let now = now.unwrap_or_default();
    match write {
        Frame::Append { value, .. } => Some([now, &value].concat()),
        Frame::Put { value, .. } => Some(value),
        Frame::Swap { old, value, .. } if old == now => Some(value),
        _ => None,
    }
}
