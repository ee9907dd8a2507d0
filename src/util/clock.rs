//! The time that blocks carry.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Tells the time: the system's, or another one for tests.
#[derive(Clone, Default)]
pub(crate) struct Clock(Option<Arc<dyn Fn() -> SystemTime + Send + Sync>>);

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "the program's" } else { "the system's" })
    }
}

impl Clock {
    pub(crate) const fn of_the_system() -> Self {
        Clock(None)
    }

    pub(crate) fn by(now: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        Clock(Some(Arc::new(now)))
    }

    /// Now, as blocks say it.
    pub(crate) fn now(&self) -> u32 {
        seconds(self.0.as_ref().map_or_else(SystemTime::now, |now| now()))
    }
}

/// Seconds since 1970. Earlier times are 0, which means that the time is not known; later ones than can be said are the last.
pub(crate) fn seconds(time: SystemTime) -> u32 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u32::try_from(since.as_secs()).unwrap_or(u32::MAX)
}

/// The time that a block says; `None` if it is not known.
pub(crate) fn time_of(seconds: u32) -> Option<SystemTime> {
    (seconds != 0).then(|| UNIX_EPOCH + Duration::from_secs(seconds.into()))
}
