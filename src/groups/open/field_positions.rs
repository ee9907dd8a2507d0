//! The positions of a state field, for a reader that lacks the log's codec or key.
//!
//! No codec encodes a record's label or a footer, so both can show a field's position. An encrypted
//! footer and the payload of a State record cannot be read, so some positions remain unknown.

use std::collections::BTreeMap;

use super::replay::{Salvaged, salvage};
use crate::LogView;
use crate::groups::codec::{Kind, StateKind};
use crate::groups::summary::builder::States;
use crate::groups::types::error::Result;
use crate::groups::types::field::Field;
use crate::groups::types::position::Position;
use crate::wal::segment::SegmentReader;

/// The current position of `field`, for each group in which the log proves it.
///
/// # Errors
/// For a corrupt record header, which may hide a later change.
pub(crate) fn field_positions(log: &LogView, field: Field) -> Result<BTreeMap<u64, Position>> {
    let has_footer = |segment: &&SegmentReader| segment.summary().is_some();
    let with_footers = log.segments().iter().take_while(has_footer).count();
    let (summarized, rest) = log.segments().split_at(with_footers);
    let mut positions = BTreeMap::new();
    let Salvaged { groups, problems, .. } = salvage(summarized, States::FromLabels)?;
    if let Some(problem) = problems.into_iter().next() {
        return Err(problem);
    }
    for (id, contents) in groups {
        positions.extend(contents.state().get(field).map(|(at, _)| (id, at)));
    }
    for head in rest.iter().flat_map(SegmentReader::heads) {
        let Some(label) = head?.label else { continue };
        match Kind::of(label) {
            Some(Kind::Field(changed)) if changed == field => {
                positions.insert(label.stream, Position { index: label.sequence, term: label.extra });
            }
            Some(Kind::State(StateKind::Created | StateKind::Reset) | Kind::Removed) => {
                positions.remove(&label.stream);
            }
            _ => {}
        }
    }
    Ok(positions)
}
