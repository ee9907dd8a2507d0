//! The messages that the operators of a stream have let go.

use std::time::Duration;

use super::History;
use crate::kernel;
use crate::report::{Property, fail};

#[derive(Clone, Copy, Debug)]
pub enum TrimRequest {
    Before(u64),
    KeepBytes(u64),
    KeepFor(Duration),
}

/// All trims that were requested. Any of them may take effect at any later time.
#[derive(Default)]
pub struct Retention(Vec<TrimRequest>);

impl Retention {
    pub fn allow(&mut self, request: TrimRequest) {
        self.0.push(request);
    }

    /// Checks that a request justifies the loss of all messages below `start`.
    pub fn check_start(&self, history: &History, start: u64) {
        let Some(last) = start.checked_sub(1) else { return };
        let justifies = |request: &TrimRequest| match *request {
            TrimRequest::Before(offset) => start <= offset,
            TrimRequest::KeepBytes(bytes) => history.bytes_after(last) >= bytes,
            TrimRequest::KeepFor(age) => {
                history.submitted_at(last).is_some_and(|at| at + age <= kernel::now())
            }
        };
        if !self.0.iter().any(justifies) {
            fail(Property::StreamRetention, format!("a stream starts at {start}, after only {:?}", self.0));
        }
    }
}
