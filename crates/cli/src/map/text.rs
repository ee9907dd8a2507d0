//! Renders the map for a terminal. Each kind has its own character, so that the map is readable
//! without colour.
//!
//! ```text
//!        4  ███████▓▓▓▓▓▓▓······████····XX····  damaged
//! ```

// Writing to a string cannot fail.
use std::fmt::Write as _;

use anstyle::AnsiColor;

use super::model::{CELLS, Cell, Kind, Picture, UNKNOWN};
use crate::style;

const COLUMNS: usize = 40;

fn character(kind: Kind) -> (char, AnsiColor) {
    match kind {
        Kind::Live => ('█', AnsiColor::Blue),
        Kind::Relocated => ('▓', AnsiColor::Cyan),
        Kind::Dead => ('·', AnsiColor::BrightBlack),
        Kind::Torn => ('~', AnsiColor::Yellow),
        Kind::Damaged => ('X', AnsiColor::Red),
    }
}

pub(super) fn draw(picture: &Picture) -> String {
    let mut text = format!("{}\n\n", picture.title);
    for strip in &picture.strips {
        let cells = strip.cells.chunks(CELLS / COLUMNS).map(|cells| {
            let mut all = Cell::default();
            cells.iter().for_each(|cell| all.add(cell));
            all.kind()
        });
        let summary = match strip.summary(picture.knows_dead) {
            summary if summary.is_empty() => summary,
            summary if strip.damage == 0 => format!("  {summary}"),
            summary => format!("  {}", style::wrong(&summary)),
        };
        writeln!(text, "{:>8}  {}{summary}", strip.id, bar(cells)).unwrap_or_default();
    }
    let legend = Kind::ALL.map(|kind| {
        let (character, colour) = character(kind);
        format!("{} {}", style::in_colour(&character.to_string(), colour), kind.name())
    });
    writeln!(text, "\n{}", legend.join("  ")).unwrap_or_default();
    if !picture.knows_dead {
        writeln!(text, "{}", UNKNOWN.join(" ")).unwrap_or_default();
    }
    text
}

/// Draws one character per cell. Adjacent cells of the same kind share one colour escape sequence.
fn bar(cells: impl Iterator<Item = Option<Kind>>) -> String {
    let mut bar = String::new();
    let mut run = (None, String::new());
    for kind in cells.chain([None]) {
        if kind != run.0 {
            if let Some(before) = run.0 {
                bar.push_str(&style::in_colour(&run.1, character(before).1));
            } else {
                bar.push_str(&run.1);
            }
            run = (kind, String::new());
        }
        run.1.push(kind.map_or(' ', |kind| character(kind).0));
    }
    bar
}
