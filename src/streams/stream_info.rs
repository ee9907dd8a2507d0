//! `StreamInfo`: the streams of a log that is not open.

use std::collections::BTreeMap;
use std::ops::Range;

use super::auxiliary_groups;
use crate::groups::inspect::GroupView;
use crate::groups::types::stream_owner::{self, Owner, number_in};

/// A stream in a [`GroupView`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamInfo {
    /// The stream's name.
    pub name: String,
    /// See [`Stream::id`](super::Stream::id). In a backup or a repaired log, the first open changes
    /// it once more.
    pub id: u64,
    /// The offsets in use.
    pub offsets: Range<u64>,
    /// The positions of its consumers, by name.
    pub positions: BTreeMap<String, u64>,
    /// The groups that hold those positions, and other data about the stream.
    pub auxiliary_groups: Vec<u64>,
}

impl StreamInfo {
    /// All streams in a view, by the id of their group.
    #[must_use]
    pub fn all(view: &GroupView) -> BTreeMap<u64, StreamInfo> {
        let mut streams = BTreeMap::new();
        let mut rewinds = BTreeMap::new();
        for (group, contents) in view.contents() {
            let Some((name, id)) = contents.state().tag().and_then(|tag| Some((tag.name()?, tag.id))) else {
                continue;
            };
            let name = name.to_owned();
            let offsets = contents.offsets();
            let (positions, auxiliary_groups) = Default::default();
            streams.insert(group, StreamInfo { name, id, offsets, positions, auxiliary_groups });
        }
        for (auxiliary, contents) in view.contents() {
            let Some(owner) = stream_owner::parse(contents.state()).map(|key| key.owner) else {
                continue;
            };
            let Some(stream) = streams.get_mut(&owner.group).filter(|stream| stream.id == owner.id) else {
                continue;
            };
            if contents.state().tag().is_some_and(|tag| tag.key == owner.rewind_key()) {
                rewinds.extend(number_in(contents.state()).map(|number| (owner.group, number)));
            }
            stream.auxiliary_groups.push(auxiliary);
            stream.positions.extend(auxiliary_groups::position(contents.state()));
        }
        for (group, stream) in &mut streams {
            let rewind = rewinds.get(group).copied().unwrap_or(0);
            stream.id = Owner { group: *group, id: stream.id }.public_id(view.history(), rewind);
        }
        streams
    }

    /// The offsets of entry `index` of a stream's group; `None` if the view has no such entry.
    #[must_use]
    pub fn offsets_of(view: &GroupView, group: u64, index: u64) -> Option<Range<u64>> {
        let contents = view.get(group).filter(|c| (c.first_index()..c.end_index()).contains(&index))?;
        Some(contents.offset_of(index)..contents.offset_of(index + 1))
    }
}
