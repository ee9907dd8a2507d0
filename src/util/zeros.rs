//! Fills buffers with zeros.

static ZEROS: [u8; 4096] = [0; 4096];

/// Does what `bytes.resize(len, 0)` does. That writes byte by byte in an unoptimized build, such as
/// an application's tests, where it would take longer than the read that follows.
pub(crate) fn resize(bytes: &mut Vec<u8>, len: usize) {
    bytes.truncate(len);
    bytes.reserve(len - bytes.len());
    while bytes.len() < len {
        let missing = len - bytes.len();
        bytes.extend_from_slice(ZEROS.split_at(missing.min(ZEROS.len())).0);
    }
}
