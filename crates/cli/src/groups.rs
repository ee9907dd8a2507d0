//! `seawall groups`: lists each group's state and the segments that it pins.

use std::collections::BTreeSet;
use std::path::Path;

use seawall::LogView;
use seawall::groups::inspect::GroupView;
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
use seawall::raft::Recovered;
use seawall::streams::StreamInfo;
use serde_json::{Value, json};

use crate::corruption::Damage;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{Format, say};
use crate::space_usage::{self, Part, Segment, Usage};
use crate::verify::verify_for_display;
use crate::{stream_display, style};

/// The state of a group.
pub(crate) enum State {
    #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
    Raft(Box<Recovered>),
    /// A group that is not a tikv/raft group: the bounds of its log, and its fields. `openraft` is
    /// the codec name, if it is an openraft group.
    Plain { first: u64, end: u64, last_term: u64, fields: Vec<Field>, openraft: Option<String> },
}

/// A field of a group's state. Only the application can interpret its bytes.
pub(crate) struct Field {
    number: u8,
    index: u64,
    term: u64,
    bytes: usize,
}

impl State {
    fn plain(view: &GroupView, id: u64) -> Option<State> {
        let indexes = view.indexes(id)?;
        let state = view.state(id)?;
        let field = |(field, at, bytes): (seawall::groups::Field, seawall::groups::Position, &[u8])| Field {
            number: field.number(),
            index: at.index,
            term: at.term,
            bytes: bytes.len(),
        };
        Some(State::Plain {
            first: indexes.start,
            end: indexes.end,
            last_term: view.last(id).map_or(0, |last| last.term),
            fields: state.fields().map(field).collect(),
            openraft: space_usage::openraft_codec(view, id).map(str::to_owned),
        })
    }
}

/// A group and its live bytes.
pub(crate) struct Row {
    pub(crate) id: u64,
    pub(crate) state: State,
    /// The stream that the group holds, if any.
    pub(crate) stream: Option<StreamInfo>,
    /// Whether the group holds data about a stream, such as a consumer position. The printed tables
    /// omit such groups.
    pub(crate) is_auxiliary: bool,
    pub(crate) total: Part,
    /// Oldest first.
    pub(crate) pins: Vec<Pin>,
}

/// A segment that a group keeps from being freed.
pub(crate) struct Pin {
    pub(crate) segment: u64,
    live_bytes: u64,
}

impl Row {
    pub(crate) fn json(&self) -> Value {
        let pins: Vec<Value> = self
            .pins
            .iter()
            .map(|pin| json!({ "segment": pin.segment, "live_bytes": pin.live_bytes }))
            .collect();
        let of_state = match &self.state {
            #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
            State::Raft(s) => json!({
                "term": s.term, "vote": s.vote, "commit": s.commit, "applied": s.applied,
                "first": s.first_index, "last": s.last_index, "voters": s.conf_state.voters,
                "snapshot": s.snapshot.map(|(index, term)| json!({ "index": index, "term": term })),
                "durably_applied": s.durably_applied.map(|(index, term)| json!({ "index": index, "term": term })),
                "forgotten": s.forgotten.map(|lost| json!({ "index": lost.index, "term": lost.term })),
                "last_term": s.last_term, "learners": s.conf_state.learners,
                "recovery": s.forced_conf.as_ref().map(|forced| json!({
                    "index": forced.index, "term": forced.term, "unix_time": forced.unix_time,
                    "voters_before": forced.before.voters, "voters": forced.after.voters,
                })),
            }),
            State::Plain { first, end, last_term, fields, openraft } => json!({
                "first": first, "end": end, "last_term": last_term, "openraft": openraft,
                "fields": fields.iter().map(Field::json).collect::<Vec<_>>(),
            }),
        };
        let mut row = json!({
            "group": self.id, "live_bytes": self.total.live, "dead_bytes": self.total.bytes - self.total.live,
            "relocated_bytes": self.total.relocated, "pins": pins,
        });
        if let (Some(row), Value::Object(of_state)) = (row.as_object_mut(), of_state) {
            row.extend(of_state);
            row.extend(self.stream.iter().map(|stream| ("stream".to_owned(), stream_display::json(stream))));
        }
        row
    }
}

impl Field {
    /// Formats the field with the meaning that `seawall-openraft` gives it.
    fn of_openraft(&self) -> Option<String> {
        match self.number {
            0 => Some(format!("vote in term {}", self.term)),
            4 => Some(format!("purged {}", self.index)),
            8 if self.bytes > 0 => Some(format!("committed {}", self.index)),
            _ => None,
        }
    }

    fn json(&self) -> Value {
        json!({ "field": self.number, "index": self.index, "term": self.term, "bytes": self.bytes })
    }
}

pub(crate) fn rows(groups: &space_usage::Groups, segments: &[Segment]) -> Vec<Row> {
    let mut streams = match groups {
        #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
        space_usage::Groups::Raft(_) => Default::default(),
        space_usage::Groups::Plain(view) => StreamInfo::all(view),
    };
    let auxiliary: BTreeSet<u64> = streams.values().flat_map(|s| s.auxiliary_groups.clone()).collect();
    let row = |id: u64| {
        let mut total = Part::default();
        let mut pins = Vec::new();
        for segment in segments {
            let Some(part) = segment.streams.get(&id) else { continue };
            total.add(*part);
            if part.live > 0 {
                pins.push(Pin { segment: segment.id, live_bytes: part.live });
            }
        }
        let state = match groups {
            #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
            space_usage::Groups::Raft(view) => State::Raft(Box::new(view.recovered(id)?)),
            space_usage::Groups::Plain(view) => State::plain(view, id)?,
        };
        Some(Row {
            id,
            state,
            stream: streams.remove(&id),
            is_auxiliary: auxiliary.contains(&id),
            total,
            pins,
        })
    };
    groups.ids().into_iter().filter_map(row).collect()
}

pub(crate) fn run(dir: &Path, format: Format) -> Result<Health, Failure> {
    let verified = verify_for_display(dir)?;
    let look = |log: &LogView, kind| {
        let Usage { groups, segments, damage } = Usage::of(log, kind)?;
        let Some(groups) = groups else {
            return Err(Failure::Undone(format!("{} holds no groups", dir.display())));
        };
        Ok((rows(&groups, &segments), damage))
    };
    let (rows, met) = verified.read(dir, look, |(_, damage)| !damage.is_none())?.certain()?;
    let damage = Damage::of(verified, met);
    if format == Format::Json {
        let document = json!({
            "groups": rows.iter().map(Row::json).collect::<Vec<_>>(),
            "damage": damage.places,
            "wrong": damage.refused,
        });
        say!("{document:#}");
    } else {
        print(&rows, &damage);
    }
    Ok(damage.health())
}

fn print(rows: &[Row], damage: &Damage) {
    if rows.is_empty() {
        say!("no groups");
    }
    let (streams, others): (Vec<_>, Vec<_>) =
        rows.iter().filter(|row| !row.is_auxiliary).partition(|row| row.stream.is_some());
    for table in [others, streams] {
        table.iter().take(1).for_each(|first| say!("{}", heading(first)));
        table.iter().for_each(|row| say!("{}", line(row)));
    }
    rows.iter().filter_map(recovered).for_each(|line| say!("{line}"));
    damage.print();
    if !damage.places.is_empty() {
        say!("{}", style::wrong(BEHIND));
    }
}

/// Describes the membership change that was forced on this replica after a lost quorum, if there
/// was one.
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
pub(crate) fn recovered(row: &Row) -> Option<String> {
    let State::Raft(state) = &row.state else { return None };
    let forced = state.forced_conf.as_ref()?;
    Some(style::wrong(&format!(
        "group {}: its voters {:?} were forced to {:?} at entry {} of term {}, {}",
        row.id,
        forced.before.voters,
        forced.after.voters,
        forced.index,
        forced.term,
        crate::time::utc(forced.unix_time)
    )))
}

#[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
pub(crate) fn recovered(_: &Row) -> Option<String> {
    None
}

/// The voters, and after a plus sign the learners, as one word.
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
pub(crate) fn members(state: &Recovered) -> String {
    let list =
        |ids: &[u64]| BTreeSet::from_iter(ids).iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let conf = &state.conf_state;
    match (list(&[&conf.voters[..], &conf.voters_outgoing].concat()), list(&conf.learners)) {
        (voters, _) if voters.is_empty() => "none".to_owned(),
        (voters, learners) if learners.is_empty() => voters,
        (voters, learners) => format!("{voters}+{learners}"),
    }
}

/// The caveat printed for the groups of a corrupt log.
const BEHIND: &str = "the groups are shown as far as they can be read; after corruption in a segment \
                      without a footer, a group's state may be inaccurate";

/// The heading for rows like this one.
pub(crate) fn heading(row: &Row) -> String {
    style::heading(&match row.state {
        _ if row.stream.is_some() => {
            format!("{:>8} {:<24} {:>24} {:>11}  pins", "group", "stream", "offsets", "live bytes")
        }
        #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
        State::Raft(_) => format!(
            "{:>8} {:>6} {:>6} {:>9} {:>9} {:>9} {:>9} {:>11} {:>9}  {:<12}  pins",
            "group",
            "term",
            "vote",
            "commit",
            "applied",
            "first",
            "last",
            "live bytes",
            "snapshot",
            "members"
        ),
        State::Plain { .. } => format!(
            "{:>8} {:>9} {:>9} {:>9} {:>11} {:>24}  pins",
            "group", "first", "end", "last term", "live bytes", "fields"
        ),
    })
}

pub(crate) fn line(row: &Row) -> String {
    let pins = match row.pins.as_slice() {
        [] => "nothing".to_owned(),
        [one] => format!("segment {}", one.segment),
        [oldest, .., newest] => {
            format!(
                "segments {} to {}, {} bytes in the oldest",
                oldest.segment, newest.segment, oldest.live_bytes
            )
        }
    };
    if let Some(stream) = &row.stream {
        let id = row.id;
        let live = row.total.live;
        let name = stream_display::quoted(&stream.name);
        let offsets = format!("{:?}", stream.offsets);
        let consumer = |(name, offset): (&String, _)| {
            format!("\n{:10} consumer {} at {offset}", "", stream_display::quoted(name))
        };
        let consumers: String = stream.positions.iter().map(consumer).collect();
        return format!("{id:>8} {name:<24} {offsets:>24} {live:>11}  {pins}{consumers}");
    }
    match &row.state {
        #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
        State::Raft(s) => {
            let snapshot = s.snapshot.map_or("none".to_owned(), |(index, _)| index.to_string());
            format!(
                "{:>8} {:>6} {:>6} {:>9} {:>9} {:>9} {:>9} {:>11} {:>9}  {:<12}  {pins}",
                row.id,
                s.term,
                s.vote,
                s.commit,
                s.applied,
                s.first_index,
                s.last_index,
                row.total.live,
                snapshot,
                members(s)
            )
        }
        State::Plain { first, end, last_term, fields, openraft } => {
            let fields: Vec<String> = match openraft {
                Some(_) => fields.iter().filter_map(Field::of_openraft).collect(),
                None => fields.iter().map(|f| format!("{}: {}", f.number, f.index)).collect(),
            };
            let id = row.id;
            let live = row.total.live;
            let fields = fields.join(", ");
            format!("{id:>8} {first:>9} {end:>9} {last_term:>9} {live:>11} {fields:>24}  {pins}")
        }
    }
}
