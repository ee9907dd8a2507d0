//! The clock for block timestamps.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A wall clock: the system clock, or a substitute for tests.
#[derive(Clone, Default)]
pub(crate) struct Clock(Option<Arc<dyn Fn() -> SystemTime + Send + Sync>>);

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "the program's" } else { "the system's" })
    }
}

impl Clock {
    pub(crate) const fn system() -> Self {
        Clock(None)
    }

    pub(crate) fn by(now: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        Clock(Some(Arc::new(now)))
    }

    /// The current time as a block timestamp.
    pub(crate) fn now(&self) -> u32 {
        seconds(self.precise())
    }

    pub(crate) fn precise(&self) -> SystemTime {
        self.0.as_ref().map_or_else(SystemTime::now, |now| now())
    }
}

/// Converts a time to a block timestamp: seconds since 1970, saturating at `u32::MAX`. Earlier
/// times become 0, which means "unknown".
pub(crate) fn seconds(time: SystemTime) -> u32 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u32::try_from(since.as_secs()).unwrap_or(u32::MAX)
}

/// Converts a block timestamp to a time; `None` if it is unknown.
pub(crate) fn time_of(seconds: u32) -> Option<SystemTime> {
    (seconds != 0).then(|| UNIX_EPOCH + Duration::from_secs(seconds.into()))
}
