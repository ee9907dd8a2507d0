//! `seawall map`: draws a log as one strip per segment, divided into cells that show their dominant
//! content.
//!
//! ```text
//!   LogView --> Picture: strips of cells ---> svg::draw    a file, or a part of the report
//!                                        \--> text::draw   lines for a terminal
//! ```

mod command;
mod model;
mod svg;
mod text;

use std::collections::BTreeMap;
use std::path::Path;

use seawall::inspect::SegmentReader;
use seawall::{Error, LogView};
use serde_json::{Value, json};

pub(crate) use self::command::{Args, run};
pub(crate) use self::model::Picture;
use self::model::{CELLS, Cell, Kind, Strip};
use crate::failure::Failure;
use crate::open_log_view::Seen;
use crate::space_usage::{self, Groups, Liveness, liveness, size};
use crate::verify::Verified;

impl Picture {
    /// Reads the whole log in `dir`, skipping corrupt records. Works while a writer is running.
    pub(crate) fn look(dir: &Path, verified: &Verified) -> Result<Seen<Picture>, Failure> {
        let look = |log: &LogView, kind| {
            let (groups, wrong) = space_usage::groups(kind, log)?;
            Picture::of(log, groups.filter(|_| log.damage().is_none() && wrong.is_empty()).as_ref(), verified)
        };
        let mut seen = verified.read(dir, look, Picture::is_damaged)?.with_warning();
        if !seen.is_certain {
            seen.found.title += ", uncertain: it was changing";
        }
        Ok(seen)
    }

    /// Reads the whole log. `groups` determines liveness; pass `None` for a corrupt log, where it
    /// is unknown.
    pub(crate) fn of(
        log: &LogView,
        groups: Option<&Groups>,
        verified: &Verified,
    ) -> Result<Picture, Failure> {
        let bar = crate::style::bar(log.segments().len() as u64, "segments");
        let mut picture = Picture {
            strips: Vec::new(),
            knows_dead: groups.is_some(),
            refused: log.damage().is_some(),
            title: format!("{} to LSN {}", log.uuid(), log.end_lsn()),
        };
        for segment in log.segments() {
            picture.strips.push(strip(log, segment, groups, verified)?);
            bar.inc(1);
        }
        bar.finish_and_clear();
        Ok(picture)
    }

    /// The drawing as an SVG image, which adapts to the width it is given.
    pub(crate) fn svg(&self) -> String {
        svg::draw(self)
    }

    /// The drawing for a terminal of 80 columns.
    pub(crate) fn text(&self) -> String {
        text::draw(self)
    }

    /// The live, relocated, dead, torn and corrupt bytes of each segment. The first three are null
    /// if it is unknown which records are live.
    pub(crate) fn json(&self) -> Value {
        let segment = |strip: &Strip| {
            let known = |kind| self.knows_dead.then_some(strip.bytes(kind));
            json!({
                "id": strip.id, "first_lsn": strip.first, "end_lsn": strip.end,
                "live_bytes": self.knows_dead.then_some(strip.bytes(Kind::Live) + strip.bytes(Kind::Relocated)),
                "relocated_bytes": known(Kind::Relocated), "dead_bytes": known(Kind::Dead),
                "torn_bytes": strip.bytes(Kind::Torn), "damaged_bytes": strip.bytes(Kind::Damaged),
            })
        };
        json!(self.strips.iter().map(segment).collect::<Vec<_>>())
    }
}

fn strip(
    log: &LogView,
    segment: &SegmentReader,
    groups: Option<&Groups>,
    verified: &Verified,
) -> Result<Strip, Failure> {
    let id = segment.id().get();
    let first = segment.first_lsn().get();
    // A torn tail lies after the segment's end.
    let torn: Vec<_> = log
        .would_cut()
        .iter()
        .filter(|c| c.file.file_name().is_some_and(|f| f == segment.file_name()))
        .collect();
    let cut_end = torn.iter().map(|c| c.lsns.end.get()).max().unwrap_or(0);
    let end = segment.end_lsn().get().max(cut_end);
    let mut strip =
        Strip { id, first, end, cells: vec![Cell::default(); CELLS], total: BTreeMap::new(), damage: 0 };
    for cut in torn {
        strip.paint(cut.lsns.start.get(), cut.lsns.end.get(), Kind::Torn, None);
    }
    let may_be_corrupt = !verified.has_intact_payloads();
    for mut head in segment.salvage() {
        if may_be_corrupt {
            head = head.and_then(|head| segment.read_stored(head.lsn).map(|_| head));
        }
        match head {
            Ok(head) => {
                let kind = match liveness(groups, &head) {
                    Liveness::Live => Kind::Live,
                    Liveness::Relocated => Kind::Relocated,
                    Liveness::Dead => Kind::Dead,
                };
                let lsn = head.lsn.get();
                strip.paint(lsn, lsn + size(&head), kind, head.label.map(|l| l.stream));
            }
            Err(Error::Corruption(c)) => {
                let lo = c.lsns.start.get();
                let hi = c.lsns.end.get();
                strip.damage += 1;
                strip.paint(lo, hi, Kind::Damaged, None);
            }
            Err(e) => return Err(e.into()),
        }
    }
    strip.fill_rest();
    Ok(strip)
}
