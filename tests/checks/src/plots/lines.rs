//! The line chart of append tail latency: panels for one and for eight writers, with one line per
//! log.

use super::figures::Figures;
use super::page::{SUBJECTS, page};

const SHARES: [&str; 4] = ["p50", "p99", "p99.9", "p99.99"];

/// Microseconds at the lower and upper edge; the scale is logarithmic.
const EDGES: (f64, f64) = (100.0, 1_000_000.0);

const TOP: f64 = 92.0;
const HEIGHT: f64 = 200.0;
const LEFT: f64 = 64.0;
const PANEL: f64 = 196.0;

pub(crate) fn latency(figures: &Figures) -> String {
    let mut body = String::new();
    for (left, writers) in [(LEFT, 1), (LEFT + PANEL + 40.0, 8)] {
        let named = if writers == 1 { "one writer" } else { "eight writers" };
        body += &format!("<text x=\"{left}\" y=\"{}\" font-weight=\"bold\">{named}</text>\n", TOP - 14.0);
        body += &grid(left);
        // Draw in reverse order, so that the first log is on top.
        for (name, _, class) in SUBJECTS.into_iter().rev() {
            let of = |share| figures.median(&format!("{writers} writers, 16 KiB: {share}"), "us", name);
            body += &line(left, class, &SHARES.map(of));
        }
    }
    let below = TOP + HEIGHT + 48.0;
    let shown = SUBJECTS.into_iter().filter(|(_, _, class)| body.contains(&format!("line {class}")));
    for (n, (_, shown, class)) in shown.collect::<Vec<_>>().into_iter().enumerate() {
        let x = 16.0 + (n % 3) as f64 * 150.0;
        let y = below + (n / 3) as f64 * 22.0;
        body += &format!(
            "<path class=\"line {class}\" d=\"M{x} {}h22\"/><text x=\"{}\" y=\"{y}\">{shown}</text>\n",
            y - 5.0,
            x + 30.0
        );
    }
    page("Time of a durable append of 16 KiB, less is better", &figures.origin(), below + 36.0, &body)
}

fn x(left: f64, share: usize) -> f64 {
    left + 14.0 + share as f64 * (PANEL - 32.0) / (SHARES.len() - 1) as f64
}

fn y(micros: f64) -> f64 {
    let (low, high) = EDGES;
    TOP + HEIGHT * (1.0 - (micros / low).ln() / (high / low).ln())
}

fn grid(left: f64) -> String {
    let mut out = String::new();
    for (micros, shown) in [(100.0, "0.1 ms"), (1_000.0, "1 ms"), (10_000.0, "10 ms"), (100_000.0, "100 ms")]
    {
        let y = y(micros);
        out += &format!("<path class=\"grid\" d=\"M{left} {y:.1}h{PANEL}\"/>\n");
        if left == LEFT {
            out += &format!(
                "<text x=\"{}\" y=\"{:.1}\" text-anchor=\"end\">{shown}</text>\n",
                left - 6.0,
                y + 5.0
            );
        }
    }
    for (n, share) in SHARES.into_iter().enumerate() {
        let x = x(left, n);
        let y = TOP + HEIGHT + 20.0;
        out += &format!("<text x=\"{x:.1}\" y=\"{y}\" text-anchor=\"middle\">{share}</text>\n");
    }
    out
}

fn line(left: f64, class: &str, values: &[Option<f64>]) -> String {
    let places = values.iter().enumerate().filter_map(|(n, value)| Some((x(left, n), y((*value)?))));
    let mut path = String::new();
    let mut points = String::new();
    for (x, y) in places {
        path += &format!("{}{x:.1} {y:.1}", if path.is_empty() { 'M' } else { 'L' });
        points += &format!("<circle class=\"point {class}\" cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"3.5\"/>");
    }
    if path.is_empty() { path } else { format!("<path class=\"line {class}\" d=\"{path}\"/>{points}\n") }
}
