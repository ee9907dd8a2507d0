//! Progress of a verification.

/// Progress of [`verify_with`](super::verify_with).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct VerifyProgress {
    /// Bytes read.
    pub done: u64,
    /// Bytes to read. This grows if a fault makes another pass necessary, to tell corruption from a
    /// concurrent writer's changes.
    pub total: u64,
}

/// Counts the bytes read, over all passes.
pub(super) struct Meter<'a> {
    report_to: &'a mut dyn FnMut(VerifyProgress),
    at: VerifyProgress,
}

impl<'a> Meter<'a> {
    pub(super) fn new(report_to: &'a mut dyn FnMut(VerifyProgress)) -> Self {
        Meter { report_to, at: VerifyProgress::default() }
    }

    /// Starts a pass over this many bytes. Bytes that an earlier pass left unread are dropped from
    /// the total.
    pub(super) fn begin(&mut self, bytes: u64) {
        self.at.total = self.at.done.saturating_add(bytes);
        (self.report_to)(self.at);
    }

    pub(super) fn add(&mut self, bytes: u64) {
        self.at.done = self.at.done.saturating_add(bytes);
        (self.report_to)(self.at);
    }
}
