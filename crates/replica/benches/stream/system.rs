//! Linux's counters for this process and its disk. Other systems give `None`.

const SECTOR_BYTES: u64 = 512;

pub(crate) fn anonymous_kibibytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next()?.parse().ok())
}

/// The bytes that the device of the logs has written. `/proc/self/io` would count a whole folio of
/// the page cache for each write into it.
pub(crate) fn written_bytes() -> Option<u64> {
    let statistics = std::fs::read_to_string(format!("/sys/dev/block/{}/stat", device()?)).ok()?;
    let sectors: u64 = statistics.split_whitespace().nth(6)?.parse().ok()?;
    Some(sectors * SECTOR_BYTES)
}

/// The `major:minor` of the innermost mount that contains the logs.
fn device() -> Option<String> {
    let dir = std::fs::canonicalize(env!("CARGO_TARGET_TMPDIR")).ok()?;
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").ok()?;
    let containing = mounts.lines().filter_map(|line| match line.split(' ').collect::<Vec<_>>()[..] {
        [_, _, device, _, mount_point, ..] if dir.starts_with(mount_point) => {
            Some((mount_point.len(), device))
        }
        _ => None,
    });
    containing.max_by_key(|(depth, _)| *depth).map(|(_, device)| device.to_owned())
}
