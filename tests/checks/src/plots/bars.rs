//! The bar chart of steady-state throughput: one bar per log, in entries per second on a common
//! scale.

use super::figures::Figures;
use super::page::{SUBJECTS, WIDTH, page};

/// The settings of workload i in `benches/peers`, and their labels in the chart.
const SETTINGS: [(&str, &str); 4] = [
    ("100 groups x 8 entries of 256 B", "100 groups, 8 entries each in a batch"),
    ("100 groups x 8 entries of 256 B, more submitted meanwhile", "The same, with more submitted meanwhile"),
    ("1000 groups x 1 entries of 256 B", "1,000 groups, one entry each in a batch"),
    ("100 of 10000 groups x 8 entries of 256 B", "10,000 groups, of which 100 write 8 entries each"),
];
const UNIT: &str = "k entries/s";

const LEFT: f64 = 170.0;
const BAR: f64 = 19.0;

pub(crate) fn throughput(figures: &Figures) -> String {
    let of = |setting: &str, subject| {
        let setting = format!("at work: {setting}, random data");
        figures.median(&setting, UNIT, subject)
    };
    let all = SETTINGS.iter().flat_map(|(setting, _)| SUBJECTS.map(|(name, ..)| of(setting, name)));
    let most = all.flatten().fold(1.0, f64::max);
    let mut body = String::new();
    let mut y = 78.0;
    for (setting, title) in SETTINGS {
        body += &format!("<text x=\"16\" y=\"{y}\" font-weight=\"bold\">{title}</text>\n");
        y += 8.0;
        for (name, shown, class) in SUBJECTS {
            let Some(value) = of(setting, name) else { continue };
            let length = value / most * (WIDTH - LEFT - 76.0);
            let text = y + 14.0;
            let end = LEFT + length + 6.0;
            body += &format!(
                "<text x=\"{}\" y=\"{text}\" text-anchor=\"end\">{shown}</text>\
                 <rect class=\"bar {class}\" x=\"{LEFT}\" y=\"{}\" width=\"{length:.1}\" height=\"{}\"/>\
                 <text x=\"{end:.1}\" y=\"{text}\">{value:.0} k</text>\n",
                LEFT - 8.0,
                y + 2.0,
                BAR - 4.0
            );
            y += BAR;
        }
        y += 26.0;
    }
    page("Durable entries per second, more is better", &figures.origin(), y - 12.0, &body)
}
