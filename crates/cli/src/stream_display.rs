//! How the CLI shows streams. Names are the user's text, so they are escaped for the terminal.

use std::collections::{BTreeMap, HashMap};

use seawall::groups::inspect::GroupView;
use seawall::inspect::RecordHead;
use seawall::streams::StreamInfo;
use seawall::{Label, LogView, Lsn};
use serde_json::{Value, json};

use crate::failure::Failure;

/// Record kinds of the groups layer: see `docs/internals/format-groups.md`.
const ENTRIES: std::ops::Range<u8> = 0x80..0xc0;
const CREATED: u8 = 0xe1;

/// A name in quotes, with control characters escaped.
pub(crate) fn quoted(name: &str) -> String {
    format!("{name:?}")
}

pub(crate) fn json(stream: &StreamInfo) -> Value {
    let consumer = |(name, offset)| json!({ "name": name, "offset": offset });
    json!({
        // The id is written as a string, because many JSON readers round 64-bit numbers.
        "name": stream.name, "id": stream.id.to_string(),
        "first_offset": stream.offsets.start, "end_offset": stream.offsets.end,
        "consumers": stream.positions.iter().map(consumer).collect::<Vec<_>>(),
    })
}

/// The stream that a name leads to.
pub(crate) struct NamedStream {
    pub(crate) group: u64,
    /// The LSN of the stream's creation, or 0 if that record was released.
    pub(crate) created: Lsn,
}

impl NamedStream {
    /// The id of an existing group wins over a stream that has this number as its name.
    pub(crate) fn find(log: &LogView, name: &str) -> Result<NamedStream, Failure> {
        let view = GroupView::salvage(log)?.0;
        if let Some(group) = name.parse().ok().filter(|group| view.indexes(*group).is_some()) {
            return Ok(NamedStream { group, created: Lsn::ZERO });
        }
        let streams = StreamInfo::all(&view);
        // Of two untagged streams with one name, the name leads to the newer one.
        let Some((&group, _)) = streams.iter().rfind(|(_, stream)| stream.name == name) else {
            let why = format!("the log has no stream {}; `seawall groups` lists its streams", quoted(name));
            return Err(Failure::Undone(why));
        };
        let created = creations(log, Some(group), Lsn::ZERO).get(&group).copied().unwrap_or(Lsn::ZERO);
        Ok(NamedStream { group, created })
    }
}

/// The LSN at which this group, or each, was last created, in the segments from the LSN `from` on.
fn creations(log: &LogView, group: Option<u64>, from: Lsn) -> HashMap<u64, Lsn> {
    let segments = log.segments().iter().filter(|segment| segment.end_lsn() > from);
    let segments = segments.filter(|segment| GroupView::may_have_creation(segment, group));
    let heads = segments.flat_map(|segment| segment.salvage().flatten());
    heads.filter_map(|head| Some((head.label.filter(|l| l.kind == CREATED)?.stream, head.lsn))).collect()
}

/// The streams of a log, for describing its records.
pub(crate) struct Streams {
    view: GroupView,
    by_group: BTreeMap<u64, StreamInfo>,
    /// The LSN at which each group was last created. Earlier records belong to a former group with
    /// the same id.
    created: HashMap<u64, Lsn>,
}

/// A record of a stream.
pub(crate) struct Entry<'a> {
    name: &'a str,
    /// The record's first stream offset; unknown once the record was trimmed or replaced.
    first: Option<u64>,
    end: u64,
}

impl Streams {
    /// Collects the streams, to describe the records of this group, or of all, from the LSN `from`
    /// on. `None` if the log has no streams, or its groups cannot be read.
    pub(crate) fn of(log: &LogView, group: Option<u64>, from: Lsn) -> Option<Streams> {
        let view = GroupView::salvage(log).ok()?.0;
        let by_group = Some(StreamInfo::all(&view)).filter(|streams| !streams.is_empty())?;
        Some(Streams { view, by_group, created: creations(log, group, from) })
    }

    pub(crate) fn entry(&self, head: &RecordHead) -> Option<Entry<'_>> {
        let Label { stream: group, sequence: index, extra, .. } =
            head.label.filter(|l| ENTRIES.contains(&l.kind))?;
        let is_current = self.created.get(&group).is_none_or(|created| *created < head.lsn);
        let name = &self.by_group.get(&group).filter(|_| is_current)?.name;
        let live = StreamInfo::offsets_of(&self.view, group, index).filter(|_| self.view.is_live(head));
        Some(Entry {
            name,
            first: live.map(|offsets| offsets.start),
            end: index.saturating_add(extra).saturating_add(1),
        })
    }
}

impl Entry<'_> {
    pub(crate) fn describe(&self) -> String {
        let first = self.first.map_or(String::new(), |first| first.to_string());
        format!("stream {}, offsets {first}..{}", quoted(self.name), self.end)
    }

    pub(crate) fn json(&self) -> Value {
        json!({ "name": self.name, "first_offset": self.first, "end_offset": self.end })
    }
}
