//! Conversions between `SystemTime` and the integers that the archive stores.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The last second that a block header can express. Later times are clamped to it.
pub(crate) const LAST_SECOND: u64 = u32::MAX as u64;

pub(crate) fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

pub(crate) fn millis(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    since.as_secs().min(LAST_SECOND) * 1000 + u64::from(since.subsec_millis())
}

pub(crate) fn at_second(seconds: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(seconds.min(LAST_SECOND))
}
