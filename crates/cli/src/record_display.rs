//! Selection and display of records, for `dump` and `tail`.

use std::num::NonZeroU16;
use std::ops::RangeInclusive;
use std::path::Path;

use seawall::format::encrypted;
use seawall::groups::inspect::GroupView;
use seawall::groups::{KeyScope, LABEL_KINDS};
use seawall::inspect::{RecordHead, SegmentReader};
use seawall::{Error, Label, LogView, Lsn};
use serde_json::json;

use crate::failure::Failure;
use crate::output::Format;
use crate::space_usage::Kind;
use crate::stream_display::{Entry, NamedStream};
use crate::{disabled_commands, replica_display};

#[derive(Clone, clap::Args)]
pub(crate) struct Filter {
    /// Only records of this group
    #[arg(long)]
    group: Option<u64>,
    /// Only records of the stream with this name. The id of a group selects that group, as with
    /// --group
    #[arg(long, value_name = "NAME", conflicts_with = "group")]
    stream: Option<String>,
    /// Only records with these sequence numbers (Raft indexes): one, or FIRST..LAST, both included
    #[arg(long, value_parser = range)]
    index: Option<RangeInclusive<u64>>,
    /// Show whole payloads in hexadecimal, not only their beginnings as text
    #[arg(long)]
    hex: bool,
    /// Decode MessagePack payloads, such as the entries of openraft groups, and show them as JSON
    #[arg(long)]
    messagepack: bool,
    /// Decode the entries of `seawall-replica`. This is the default in a host's directory, but not
    /// in a backup of it
    #[arg(long)]
    replica: bool,
}

fn range(text: &str) -> Result<RangeInclusive<u64>, String> {
    let number = |s: &str| s.parse::<u64>().map_err(|e| format!("{s:?}: {e}"));
    let range = match text.split_once("..") {
        Some((first, "")) => number(first)?..=u64::MAX,
        Some(("", last)) => 0..=number(last)?,
        Some((first, last)) => number(first)?..=number(last)?,
        None => number(text)?..=number(text)?,
    };
    if range.is_empty() {
        return Err("the range ends before it begins".to_owned());
    }
    Ok(range)
}

/// A [`Filter`] whose stream was looked up in a log.
pub(crate) struct Selection {
    group: Option<u64>,
    /// In a log of groups, the application's own records belong to no group, whatever their labels.
    has_groups: bool,
    /// Earlier records belong to a former group with the same id.
    since: Lsn,
    index: Option<RangeInclusive<u64>>,
}

impl Selection {
    pub(crate) fn group(&self) -> Option<u64> {
        self.group
    }

    /// Whether the segment may have a selected record.
    pub(crate) fn includes(&self, segment: &SegmentReader) -> bool {
        !self.has_groups || self.group.is_none_or(|group| GroupView::may_have_records(segment, group))
    }

    /// Fails if the log has no record of the selected group.
    pub(crate) fn check_group(&self, log: &LogView) -> Result<(), Failure> {
        let Some(group) = self.group else { return Ok(()) };
        let whole_group = Selection { index: None, ..*self };
        if whole_group.may_match(log) {
            return Ok(());
        }
        Err(Failure::Undone(format!("the log has nothing for group {group}")))
    }

    /// Fails if the log has no record with the selected indexes.
    pub(crate) fn check_indexes(&self, log: &LogView) -> Result<(), Failure> {
        let Some(indexes) = &self.index else { return Ok(()) };
        if self.may_match(log) {
            return Ok(());
        }
        let owner = self.group.map_or("the log".to_owned(), |group| format!("group {group}"));
        let indexes = match (*indexes.start(), *indexes.end()) {
            (first, last) if first == last => format!("the index {first}"),
            (first, u64::MAX) => format!("an index of {first} or more"),
            (first, last) => format!("an index from {first} to {last}"),
        };
        Err(Failure::Undone(format!("{owner} has no record with {indexes}")))
    }

    /// Whether a record matches, or corruption may hide one that does.
    fn may_match(&self, log: &LogView) -> bool {
        let segments = log.segments().iter().filter(|segment| self.includes(segment));
        let mut heads = segments.flat_map(SegmentReader::salvage);
        log.damage().is_some() || heads.any(|head| head.ok().is_none_or(|head| self.matches(&head)))
    }

    pub(crate) fn matches(&self, head: &RecordHead) -> bool {
        let scope = head.label.and_then(GroupView::key_scope);
        // A key has no index, and a key of no group has the stream 0.
        if (scope.is_some() && self.index.is_some()) || (scope == Some(KeyScope::Log) && self.group.is_some())
        {
            return false;
        }
        if self.has_groups
            && self.group.is_some()
            && head.label.is_some_and(|l| !LABEL_KINDS.contains(&l.kind))
        {
            return false;
        }
        let of = |f: fn(&seawall::Label) -> u64| head.label.as_ref().map(f);
        head.lsn >= self.since
            && self.group.is_none_or(|g| of(|l| l.stream) == Some(g))
            && self.index.as_ref().is_none_or(|i| of(|l| l.sequence).is_some_and(|s| i.contains(&s)))
    }
}

impl Filter {
    /// This filter, with the defaults for the log in `dir`.
    pub(crate) fn for_log(&self, dir: &Path) -> Result<Filter, Failure> {
        if self.replica && !cfg!(feature = "cluster") {
            return Err(Failure::Undone(disabled_commands::hint("the decoder for --replica", "cluster")));
        }
        Ok(Filter { replica: self.replica || replica_display::is_of_host(dir), ..self.clone() })
    }

    /// Looks up the stream.
    pub(crate) fn select(&self, log: &LogView, kind: Kind) -> Result<Selection, Failure> {
        let mut selection = Selection {
            group: self.group,
            has_groups: kind != Kind::Records,
            since: Lsn::ZERO,
            index: self.index.clone(),
        };
        if let Some(name) = &self.stream {
            match (NamedStream::find(log, name), name.parse()) {
                (Ok(stream), _) => {
                    selection.group = Some(stream.group);
                    selection.since = stream.created;
                }
                (Err(_), Ok(group)) => selection.group = Some(group),
                (Err(failure), Err(_)) => return Err(failure),
            }
        }
        Ok(selection)
    }

    /// Formats a record as one line, without a line break. `kind` is the layer that wrote the log.
    pub(crate) fn line(
        &self,
        record: &DisplayRecord,
        kind: Kind,
        stream: Option<&Entry<'_>>,
        format: Format,
    ) -> String {
        let payload = record.payload.as_slice();
        let lsn = record.lsn;
        let label = record.label;
        let is_enveloped = self.replica && kind == Kind::Raft && record.encoded_by.is_none();
        let replica =
            label.filter(|_| is_enveloped).and_then(|label| replica_display::decode(label, payload));
        let command = replica.as_ref().and_then(|entry| entry.command);
        let value = if self.messagepack { messagepack(command.unwrap_or(payload)) } else { None };
        if format == Format::Json {
            let label = label.map(
                |l| json!({ "kind": l.kind, "stream": l.stream, "sequence": l.sequence, "extra": l.extra }),
            );
            let encoded_by = record.encoded_by.map(NonZeroU16::get);
            let mut line = json!({
                "lsn": lsn.get(), "label": label, "encoded_by": encoded_by, "payload": hex(payload),
            });
            if let (Some(value), Some(line)) = (value, line.as_object_mut()) {
                line.insert("messagepack".to_owned(), value);
            }
            if let (Some(entry), Some(line)) = (stream, line.as_object_mut()) {
                line.insert("stream".to_owned(), entry.json());
            }
            if let (Some(entry), Some(line)) = (replica, line.as_object_mut()) {
                line.insert("replica".to_owned(), json!({ "text": entry.text, "command": command.map(hex) }));
            }
            return line.to_string();
        }
        let (about, payload) = match stream.zip(label) {
            Some((entry, label)) => (format!("group {}: {}, ", label.stream, entry.describe()), payload),
            None => record.describe(kind),
        };
        let (about, payload) = match replica {
            // --hex shows the stored bytes.
            Some(entry) if self.hex => (format!("{about}{}, ", entry.text), payload),
            Some(entry) if command.is_none() => return format!("{lsn:>14} {about}{}", entry.text),
            Some(entry) => (format!("{about}{}, ", entry.text), command.unwrap_or_default()),
            None => (about, payload),
        };
        let text = match value {
            Some(value) => value.to_string(),
            None if self.hex => hex(payload),
            None if record.encoded_by == Some(encrypted::CODEC) => String::new(),
            None => printable_prefix(payload),
        };
        let encoded = match record.encoded_by {
            None => String::new(),
            Some(encrypted::CODEC) => " encrypted".to_owned(),
            Some(id) => format!(" encoded by codec {id}"),
        };
        let colon = if text.is_empty() { "" } else { ": " };
        format!("{lsn:>14} {about}{} bytes{encoded}{colon}{text}", payload.len())
    }
}

/// A record with its payload or, if that cannot be decoded, the stored bytes.
pub(crate) struct DisplayRecord {
    lsn: Lsn,
    label: Option<Label>,
    /// Set if `payload` is still encoded: the id of the codec, which this build lacks or which
    /// failed to decode it.
    encoded_by: Option<NonZeroU16>,
    payload: Vec<u8>,
}

impl DisplayRecord {
    /// The record's size in memory, in bytes.
    pub(crate) fn size(&self) -> usize {
        size_of::<DisplayRecord>() + self.payload.len()
    }

    /// A description of the record, and the application's part of its payload.
    fn describe(&self, kind: Kind) -> (String, &[u8]) {
        let payload = self.payload.as_slice();
        let Some(label) = self.label else { return (String::new(), payload) };
        if let Some(scope) = GroupView::key_scope(label).filter(|_| kind != Kind::Records) {
            let named = GroupView::describe_key(label, payload).filter(|_| self.encoded_by.is_none());
            let (said, value) =
                named.unwrap_or_else(|| (GroupView::describe(label).unwrap_or_default(), payload));
            return (format!("{scope}: {said}, "), value);
        }
        let said = match kind {
            #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
            Kind::Raft if self.encoded_by.is_none() => {
                seawall::raft::inspect::RaftView::describe(label, payload)
            }
            Kind::Raft | Kind::Groups => GroupView::describe(label).map(|said| (said, payload)),
            Kind::Records => None,
        };
        match said {
            Some((said, payload)) => (format!("group {}: {said}, ", label.stream), payload),
            None => {
                let Label { kind, stream, sequence, extra } = label;
                (format!("kind {kind} stream {stream} [{sequence}] {extra} "), payload)
            }
        }
    }

    pub(crate) fn read(segment: &SegmentReader, lsn: Lsn) -> seawall::Result<Self> {
        match segment.read(lsn) {
            Ok(record) => {
                let label = record.label();
                let payload = record.payload().to_vec();
                Ok(DisplayRecord { lsn, label, encoded_by: None, payload })
            }
            Err(Error::UnknownCodec { .. } | Error::MissingKey { .. }) => Self::read_stored(segment, lsn),
            Err(e @ (Error::Undecodable { .. } | Error::NotAuthentic { .. })) => {
                crate::output::warn(&format!("the record at LSN {lsn} is shown as it is stored: {e}"));
                Self::read_stored(segment, lsn)
            }
            Err(e) => Err(e),
        }
    }

    fn read_stored(segment: &SegmentReader, lsn: Lsn) -> seawall::Result<Self> {
        let record = segment.read_stored(lsn)?;
        let payload = record.bytes().to_vec();
        Ok(DisplayRecord { lsn, label: record.label(), encoded_by: record.codec(), payload })
    }
}

/// The start of a payload as text, with control characters and invalid UTF-8 escaped.
fn printable_prefix(bytes: &[u8]) -> String {
    const MOST: usize = 100;
    let mut text = String::with_capacity(2 * MOST);
    // The characters in `text`.
    let mut len = 0;
    // A character has at most four bytes, and an escape has more characters than bytes.
    'bytes: for chunk in bytes.get(..4 * (MOST + 1)).unwrap_or(bytes).utf8_chunks() {
        for c in chunk.valid().chars() {
            if matches!(c, ' '..='~') {
                text.push(c);
                len += 1;
            } else {
                let escaped = c.escape_debug();
                len += escaped.len();
                text.extend(escaped);
            }
            if len > MOST {
                break 'bytes;
            }
        }
        for byte in chunk.invalid() {
            text.push_str("\\x");
            text.extend(hex_digits(*byte));
            len += 4;
        }
        if len > MOST {
            break;
        }
    }
    if len > MOST {
        for _ in MOST..len {
            text.pop();
        }
        text.push_str("...");
    }
    text
}

fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(2 * bytes.len());
    for [high, low] in bytes.iter().copied().map(hex_digits) {
        text.push(high);
        text.push(low);
    }
    text
}

fn hex_digits(byte: u8) -> [char; 2] {
    [byte >> 4, byte & 15].map(|digit| char::from_digit(digit.into(), 16).unwrap_or('0'))
}

/// The payload as JSON, if all of it is one value of MessagePack. Bytes become lists of numbers,
/// and keys strings.
fn messagepack(payload: &[u8]) -> Option<serde_json::Value> {
    // The default codec of `seawall-openraft` marks its two fallback encodings with a prefix: 1 for
    // MessagePack with serde's human-readable forms, 2 for JSON.
    let mut rest = match payload {
        [0xc1, 1, rest @ ..] => rest,
        [0xc1, 2, json @ ..] => return serde_json::from_slice(json).ok(),
        _ => payload,
    };
    let mut json = Vec::new();
    let mut decoder = rmp_serde::Deserializer::new(&mut rest);
    serde_transcode::transcode(&mut decoder, &mut serde_json::Serializer::new(&mut json)).ok()?;
    serde_json::from_slice(&json).ok().filter(|_| rest.is_empty())
}
