//! Tells a bad sector from a failed read that a retry cures.

use std::thread::sleep;
use std::time::Duration;

const RETRIES: u32 = 2;
const PAUSE: Duration = Duration::from_millis(100);

/// Repeats `read` while its error `is_unreadable`. If the result still is such an error, the sector
/// is bad. Blocks.
pub(crate) fn retry_unreadable<T, E>(
    mut read: impl FnMut() -> Result<T, E>,
    is_unreadable: impl Fn(&E) -> bool,
) -> Result<T, E> {
    for _ in 0..RETRIES {
        match read() {
            Err(e) if is_unreadable(&e) => sleep(PAUSE),
            result => return result,
        }
    }
    read()
}
