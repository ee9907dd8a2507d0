//! Draws a failing history as an SVG timeline: one bar per operation, with the active faults above.

use std::time::Duration;

use crate::history::Operation;
use crate::nemesis::Episode;

const WIDTH: f64 = 1400.0;
const LEFT: f64 = 20.0;
const ROW: f64 = 26.0;
const TOP: f64 = 50.0;
/// Space for the label after the last bar.
const MARGIN: f64 = 420.0;

/// Maps a time to a horizontal position.
struct Scale {
    first: f64,
    by: f64,
}

impl Scale {
    fn x(&self, at: Duration) -> f64 {
        LEFT + (at.as_secs_f64() - self.first) * self.by
    }
}

/// The picture as SVG.
pub(crate) fn draw(title: &str, operations: &[Operation], episodes: &[Episode]) -> String {
    let first = operations.iter().map(|o| o.begun).min().unwrap_or_default();
    let last = operations.iter().map(|o| o.ended.unwrap_or(o.begun)).max().unwrap_or_default();
    let length = (last - first).as_secs_f64().max(0.001);
    let scale = Scale { first: first.as_secs_f64(), by: (WIDTH - LEFT - MARGIN) / length };
    let around: Vec<_> = episodes.iter().filter(|e| e.ended >= first && e.begun <= last).collect();
    let height = TOP + ROW * (around.len() + operations.len() + 2) as f64;
    let mut out = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" font-family=\"sans-serif\" \
         font-size=\"13\">\n<rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n<text x=\"{LEFT}\" y=\"25\" \
         font-size=\"16\">{}</text>\n",
        escaped(title)
    );
    let mut y = TOP;
    for episode in around {
        let from = episode.begun.max(first);
        let to = episode.ended.min(last);
        bar(&mut out, &scale, y, (from, Some(to)), "#d9822b", &episode.what);
        y += ROW;
    }
    y += ROW / 2.0;
    for operation in operations {
        let color = if operation.action.written().is_some() { "#3b6ea8" } else { "#4c9a52" };
        let what = format!("client {} at node {}: {}", operation.client, operation.node, operation.action);
        bar(&mut out, &scale, y, (operation.begun, operation.ended), color, &what);
        y += ROW;
    }
    let from = first.as_secs_f64();
    let to = last.as_secs_f64();
    out += &format!(
        "<text x=\"{LEFT}\" y=\"{0}\">{from:.3} s</text><text x=\"{1}\" y=\"{0}\">{to:.3} s</text>\n</svg>\n",
        y + ROW / 2.0,
        scale.x(last)
    );
    out
}

/// Draws a labelled bar. An unanswered operation extends to the edge.
fn bar(
    out: &mut String,
    scale: &Scale,
    y: f64,
    (from, to): (Duration, Option<Duration>),
    color: &str,
    what: &str,
) {
    let x = scale.x(from);
    let end = to.map_or(WIDTH - MARGIN, |to| scale.x(to));
    let width = (end - x).max(3.0);
    let opacity = if to.is_some() { 0.9 } else { 0.35 };
    *out += &format!(
        "<rect x=\"{x:.1}\" y=\"{y}\" width=\"{width:.1}\" height=\"16\" fill=\"{color}\" opacity=\"{opacity}\"/>\
         <text x=\"{:.1}\" y=\"{}\">{}</text>\n",
        x + width + 5.0,
        y + 13.0,
        escaped(what)
    );
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}
