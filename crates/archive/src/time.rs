//! The two units in which the archive stores times: [`Seconds`] and [`Millis`].

use std::fmt;
use std::ops::{Add, AddAssign, Div, Mul};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A time in whole seconds since 1970, or a length of time. All arithmetic saturates, because the
/// values come from clocks and from stored names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Seconds(u64);

/// A time in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Millis(u64);

impl Seconds {
    pub(crate) const ZERO: Seconds = Seconds(0);
    pub(crate) const ONE: Seconds = Seconds(1);
    pub(crate) const MINUTE: Seconds = Seconds(60);
    pub(crate) const HOUR: Seconds = Seconds(3600);
    pub(crate) const DAY: Seconds = Seconds(86_400);

    /// The last second that a block header can express. Later times are clamped to it.
    pub(crate) const LAST: Seconds = Seconds(u32::MAX as u64);

    pub(crate) const fn new(seconds: u64) -> Seconds {
        Seconds(seconds)
    }

    pub(crate) const fn get(self) -> u64 {
        self.0
    }

    pub(crate) fn saturating_sub(self, other: Seconds) -> Seconds {
        Seconds(self.0.saturating_sub(other.0))
    }

    pub(crate) fn checked_sub(self, other: Seconds) -> Option<Seconds> {
        self.0.checked_sub(other.0).map(Seconds)
    }

    pub(crate) fn abs_diff(self, other: Seconds) -> Seconds {
        Seconds(self.0.abs_diff(other.0))
    }

    pub(crate) fn next(self) -> Seconds {
        self + Seconds::ONE
    }

    pub(crate) fn previous(self) -> Seconds {
        self.saturating_sub(Seconds::ONE)
    }

    pub(crate) fn to_millis(self) -> Millis {
        Millis(self.0.saturating_mul(1000))
    }

    pub(crate) fn to_time(self) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(self.min(Seconds::LAST).0)
    }
}

impl Millis {
    pub(crate) const fn new(millis: u64) -> Millis {
        Millis(millis)
    }

    pub(crate) fn to_seconds(self) -> Seconds {
        Seconds(self.0 / 1000)
    }

    /// Whether this time lies in the second that begins at `start`.
    pub(crate) fn is_within_a_second_of(self, start: Millis) -> bool {
        self.0.checked_sub(start.0).is_some_and(|millis| millis < 1000)
    }
}

impl From<SystemTime> for Seconds {
    fn from(time: SystemTime) -> Seconds {
        time.duration_since(UNIX_EPOCH).unwrap_or_default().into()
    }
}

impl From<Duration> for Seconds {
    fn from(duration: Duration) -> Seconds {
        Seconds(duration.as_secs())
    }
}

impl From<SystemTime> for Millis {
    fn from(time: SystemTime) -> Millis {
        let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        Millis(since.as_secs().min(Seconds::LAST.0) * 1000 + u64::from(since.subsec_millis()))
    }
}

impl Add for Seconds {
    type Output = Seconds;

    fn add(self, other: Seconds) -> Seconds {
        Seconds(self.0.saturating_add(other.0))
    }
}

impl AddAssign for Seconds {
    fn add_assign(&mut self, other: Seconds) {
        *self = *self + other;
    }
}

impl Mul<u64> for Seconds {
    type Output = Seconds;

    fn mul(self, factor: u64) -> Seconds {
        Seconds(self.0.saturating_mul(factor))
    }
}

impl Div<u64> for Seconds {
    type Output = Seconds;

    fn div(self, divisor: u64) -> Seconds {
        Seconds(self.0 / divisor)
    }
}

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Formats a time as a date in UTC, for messages.
pub(crate) fn utc(time: SystemTime) -> String {
    match jiff::Timestamp::try_from(time) {
        Ok(time) => time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string(),
        Err(_) => format!("@{}", Seconds::from(time)),
    }
}
