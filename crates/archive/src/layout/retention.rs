//! [`Retention`]: for how long a timeline's writer has promised to keep its restore points.

use super::envelope;
use crate::error::Result;
use crate::store::Client;
use crate::time::Seconds;

const RETENTION: &str = "catalog/retention/";

/// The `keep_for` of a timeline's archiver. All fields are stored in the object's name, which
/// earlier releases ignore. Of a timeline's records, the one that sorts last counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Retention {
    pub(crate) timeline: u32,
    /// The epoch of the claim under which it was written.
    pub(crate) epoch: u64,
    pub(crate) age: Seconds,
}

impl Retention {
    pub(crate) fn name(self) -> String {
        format!("{RETENTION}{}-{}-{}", self.timeline, self.epoch, self.age)
    }

    pub(crate) fn parse(name: &str) -> Option<Retention> {
        let mut fields = name.strip_prefix(RETENTION)?.split('-');
        let retention = Retention {
            timeline: fields.next()?.parse().ok()?,
            epoch: fields.next()?.parse().ok()?,
            age: Seconds::new(fields.next()?.parse().ok()?),
        };
        (retention.name() == name).then_some(retention)
    }

    pub(crate) fn write(self, client: Client<'_>) -> Result<()> {
        client.put(&self.name(), &envelope::encode(""))
    }
}
