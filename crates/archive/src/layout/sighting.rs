//! [`Sighting`]: whether a timeline's writer held its lease when it found later timelines.

use super::envelope;
use crate::error::Result;
use crate::store::Client;

const SIGHTINGS: &str = "catalog/sightings/";

/// A writer's manifests name only the highest timeline that it has found in each way, and they
/// expire. This record keeps the verdict for as long as the timelines exist. All fields are stored
/// in the object's name, which earlier releases ignore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sighting {
    pub(crate) witness: u32,
    /// The timelines that were new to it.
    pub(crate) first: u32,
    pub(crate) last: u32,
    pub(crate) is_alive: bool,
}

impl Sighting {
    pub(crate) fn covers(self, timeline: u32) -> bool {
        (self.first..=self.last).contains(&timeline)
    }

    pub(crate) fn name(self) -> String {
        format!("{SIGHTINGS}{}-{}-{}-{}", self.witness, self.first, self.last, u8::from(self.is_alive))
    }

    pub(crate) fn parse(name: &str) -> Option<Sighting> {
        let mut fields = name.strip_prefix(SIGHTINGS)?.split('-');
        let sighting = Sighting {
            witness: fields.next()?.parse().ok()?,
            first: fields.next()?.parse().ok()?,
            last: fields.next()?.parse().ok()?,
            is_alive: fields.next()? == "1",
        };
        (sighting.name() == name).then_some(sighting)
    }

    pub(crate) fn write(self, client: Client<'_>) -> Result<()> {
        client.put(&self.name(), &envelope::encode(""))
    }
}
