//! `StreamInfo`: the streams of a log that is not open.

use std::collections::BTreeMap;
use std::ops::Range;

use super::auxiliary_groups::{self, Owner};
use crate::groups::GroupView;

/// A stream in a [`GroupView`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamInfo {
    /// The stream's name.
    pub name: String,
    /// The random number that distinguishes this stream from others that had its name: see
    /// [`Stream::id`](super::Stream::id).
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
        for (group, contents) in view.contents() {
            let Some((name, id)) = contents.state().tag().and_then(|tag| Some((tag.name()?, tag.id))) else {
                continue;
            };
            let (name, offsets) = (name.to_owned(), contents.offsets());
            let (positions, auxiliary_groups) = Default::default();
            streams.insert(group, StreamInfo { name, id, offsets, positions, auxiliary_groups });
        }
        for (auxiliary, contents) in view.contents() {
            let Some((_, Owner { group, id }, _)) = auxiliary_groups::parse(contents.state()) else {
                continue;
            };
            let Some(stream) = streams.get_mut(&group).filter(|stream| stream.id == id) else { continue };
            stream.auxiliary_groups.push(auxiliary);
            let position = auxiliary_groups::position(contents.state());
            stream.positions.extend(position.map(|(_, name, offset)| (name.to_owned(), offset)));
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
