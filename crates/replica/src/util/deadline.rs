//! Deadlines that do not overflow, however long the timeout.

use std::time::Duration;

use tokio::time::Instant;

pub(crate) fn after(time: Duration) -> Instant {
    let now = Instant::now();
    now.checked_add(time).unwrap_or_else(|| now + Duration::from_hours(365 * 24))
}
