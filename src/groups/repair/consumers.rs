//! Keeps the stored positions of consumers within what a repair leaves of their streams.

use std::collections::BTreeMap;

use super::draft::Draft;
use super::outline::{AuxiliaryOutline, GroupOutline};
use crate::groups::types::position::Position;
use crate::groups::types::stream_owner::{POSITION, VALUE, number_in, parse};
use crate::groups::types::stream_tag::end_offset;

/// A stream as the repair leaves it.
struct RepairedStream {
    id: u64,
    name: String,
    /// The offset of its next message, if that offset may have been used before.
    reused_from: Option<u64>,
}

fn repaired_stream(draft: &Draft) -> Option<RepairedStream> {
    let tag = draft.state().tag()?;
    let is_rewound = draft.outline().kept.is_some() && draft.outline().loses_acknowledged();
    let reused_from = is_rewound.then(|| draft.last().map_or(0, end_offset));
    Some(RepairedStream { id: tag.id, name: tag.name()?.to_owned(), reused_from })
}

/// Moves each position that is beyond the end of its stream back to that end, because the consumer
/// would skip the messages that take those offsets. Also describes the auxiliary groups.
pub(super) fn fit_positions(drafts: &mut [Draft], outlines: &mut [GroupOutline]) {
    let streams: BTreeMap<u64, RepairedStream> =
        drafts.iter().filter_map(|draft| Some((draft.id(), repaired_stream(draft)?))).collect();
    for (draft, outline) in drafts.iter_mut().zip(outlines) {
        let Some(key) = parse(draft.state()) else { continue };
        let Some(stream) = streams.get(&key.owner.group).filter(|it| it.id == key.owner.id) else { continue };
        let consumer = (key.kind == POSITION).then(|| key.name.to_owned());
        let mut moved_back = None;
        if let (Some(end), Some(position)) = (stream.reused_from, number_in(draft.state()))
            && consumer.is_some()
            && position > end
        {
            draft.set(VALUE, Position { index: end, term: 0 }, &[]);
            outline.has_outdated_state = true;
            moved_back = Some(end..position);
        }
        outline.auxiliary = Some(AuxiliaryOutline { stream: stream.name.clone(), consumer, moved_back });
    }
}
