//! Renders the map as an SVG image.
//!
//! ```text
//!  segment 4                                62 % live
//!  |live      |dead       |live|relocated|dead       |    the bytes
//!  |group 7   |           |group 8       |           |    the group that has most in each cell
//! ```
//!
//! Horizontal positions and widths are in percent and heights in pixels, so text stays
//! legible on a narrow screen. Colours follow the viewer's light or dark scheme.
//! Corruption is hatched and taller than the rest, so that it is visible without colour.

// Writing to a string cannot fail.
use std::fmt::Write as _;

use super::model::{CELLS, Cell, Kind, Picture, Strip, UNKNOWN};

/// Height of the lines above the first strip, of a strip with its text, and of a line of the
/// legend.
const TOP: usize = 62;
const ROW: usize = 58;
const LINE: usize = 20;

/// A fill colour for each colour scheme.
#[derive(Clone, Copy)]
struct Fill {
    on_white: &'static str,
    on_black: &'static str,
}

/// The CSS class of a kind of byte.
const fn class_of(kind: Kind) -> &'static str {
    match kind {
        Kind::Live => "live",
        Kind::Relocated => "relocated",
        Kind::Dead => "dead",
        Kind::Torn => "torn",
        Kind::Damaged => "damaged",
    }
}

const fn fill_of(kind: Kind) -> Fill {
    match kind {
        Kind::Live => Fill { on_white: "#1f6fb2", on_black: "#3b8fd6" },
        Kind::Relocated => Fill { on_white: "#7cc4f0", on_black: "#9ad4ff" },
        Kind::Dead => Fill { on_white: "#d9dce1", on_black: "#3a3f47" },
        Kind::Torn => Fill { on_white: "#ffb000", on_black: "#ffb000" },
        Kind::Damaged => Fill { on_white: "#c3290b", on_black: "#ff5a36" },
    }
}

/// Colours of the groups with the most bytes; the rest is grey.
const GROUPS: [Fill; 5] = [
    Fill { on_white: "#09aa59", on_black: "#40bf55" },
    Fill { on_white: "#a655f6", on_black: "#d400ff" },
    Fill { on_white: "#8a2872", on_black: "#ee99ff" },
    Fill { on_white: "#aef994", on_black: "#ffff00" },
    Fill { on_white: "#0909aa", on_black: "#ccffff" },
];
const OTHERS: &str = "#8a9099";

pub(super) fn draw(picture: &Picture) -> String {
    let groups: Vec<u64> = picture.largest_streams();
    let lines = Kind::ALL.len().max(groups.len().min(GROUPS.len() + 1));
    let note = if picture.knows_dead { 0 } else { UNKNOWN.len() };
    let below = TOP + picture.strips.len() * ROW;
    let height = below + (lines + note) * LINE + 12;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" class=\"seawall-map\" width=\"1000\" height=\"{height}\" role=\"img\" \
         font-family=\"system-ui, sans-serif\" font-size=\"13\">\n<title>Map of a Seawall log</title>\n{}\
         <rect class=\"paper\" width=\"100%\" height=\"100%\"/>\n\
         <text x=\"2%\" y=\"24\" font-size=\"16\" font-weight=\"bold\">Seawall log</text>\n\
         <text x=\"2%\" y=\"42\" class=\"faint\" font-size=\"12\">{}</text>\n",
        style(),
        picture.title
    );
    let largest = groups.get(..GROUPS.len()).unwrap_or(&groups);
    for (n, strip) in picture.strips.iter().enumerate() {
        row(&mut svg, strip, TOP + n * ROW, largest, picture.knows_dead);
    }
    for (n, kind) in Kind::ALL.into_iter().enumerate() {
        legend(&mut svg, "2%", below + n * LINE, class_of(kind), kind.name());
    }
    for (n, group) in largest.iter().enumerate() {
        legend(&mut svg, "55%", below + n * LINE, &format!("group{n}"), &format!("group {group}"));
    }
    if groups.len() > largest.len() {
        legend(&mut svg, "55%", below + largest.len() * LINE, "others", "other groups");
    }
    if !picture.knows_dead {
        for (n, line) in UNKNOWN.into_iter().enumerate() {
            let y = below + (lines + n) * LINE + 12;
            writeln!(svg, "<text x=\"2%\" y=\"{y}\" class=\"faint\">{line}</text>").unwrap_or_default();
        }
    }
    svg.push_str("</svg>\n");
    svg
}

fn style() -> String {
    let mut style = String::from(
        "<defs><pattern id=\"seawall-damage\" width=\"6\" height=\"6\" patternUnits=\"userSpaceOnUse\" \
         patternTransform=\"rotate(45)\"><rect class=\"damage\" width=\"6\" height=\"6\"/>\
         <rect width=\"2\" height=\"6\"/></pattern></defs>\n<style>\n\
         svg.seawall-map{width:100%}\n\
         .seawall-map .paper{fill:#fff}.seawall-map text{fill:#1d2127}.seawall-map .faint{fill:#5d646e}\n\
         .seawall-map .bad{fill:#b3230a;font-weight:bold}.seawall-map .damaged{fill:url(#seawall-damage)}\n",
    );
    let class = |kind: Kind| if kind == Kind::Damaged { "damage" } else { class_of(kind) };
    let mut light = String::new();
    let mut dark = String::new();
    for kind in Kind::ALL {
        let Fill { on_white, on_black } = fill_of(kind);
        write!(light, ".seawall-map .{}{{fill:{on_white}}}", class(kind)).unwrap_or_default();
        write!(dark, ".seawall-map .{}{{fill:{on_black}}}", class(kind)).unwrap_or_default();
    }
    for (n, Fill { on_white, on_black }) in GROUPS.into_iter().enumerate() {
        write!(light, ".seawall-map .group{n}{{fill:{on_white}}}").unwrap_or_default();
        write!(dark, ".seawall-map .group{n}{{fill:{on_black}}}").unwrap_or_default();
    }
    writeln!(
        style,
        "{light}.seawall-map .others{{fill:{OTHERS}}}\n@media screen and (prefers-color-scheme:dark){{\
         .seawall-map .paper{{fill:#14171a}}.seawall-map text{{fill:#e8eaed}}.seawall-map .faint{{fill:#a3abb5}}\
         .seawall-map .bad{{fill:#ff8a6b}}{dark}}}\n</style>"
    )
    .unwrap_or_default();
    style
}

fn legend(svg: &mut String, x: &str, y: usize, class: &str, name: &str) {
    writeln!(
        svg,
        "<svg x=\"{x}\" y=\"{y}\" width=\"45%\" height=\"{LINE}\"><rect y=\"2\" width=\"13\" height=\"13\" class=\"{class}\"/>\
         <text x=\"20\" y=\"13\">{name}</text></svg>"
    )
    .unwrap_or_default();
}

fn row(svg: &mut String, strip: &Strip, y: usize, largest: &[u64], knows_dead: bool) {
    let class = if strip.damage == 0 { "faint" } else { "bad" };
    writeln!(
        svg,
        "<text x=\"2%\" y=\"{text}\">segment {id}</text>\
         <text x=\"98%\" y=\"{text}\" text-anchor=\"end\" class=\"{class}\">{summary}</text>\n\
         <svg x=\"2%\" y=\"{strip_y}\" width=\"96%\" height=\"34\" shape-rendering=\"crispEdges\">",
        text = y + 12,
        id = strip.id,
        summary = strip.summary(knows_dead),
        strip_y = y + 16,
    )
    .unwrap_or_default();
    runs(svg, strip, strip.cells.iter().map(Cell::kind), |kind| {
        let (y, height) = if kind == Kind::Damaged { (0, 24) } else { (3, 18) };
        (y, height, class_of(kind).to_owned(), kind.name().to_owned())
    });
    runs(svg, strip, strip.cells.iter().map(Cell::stream), |stream| {
        let class = largest.iter().position(|s| *s == stream);
        let class = class.map_or("others".to_owned(), |n| format!("group{n}"));
        (26, 7, class, format!("mostly group {stream}"))
    });
    svg.push_str("</svg>\n");
}

/// Draws adjacent cells with the same value as one rectangle with a tooltip. `of` returns its y
/// offset, height, class and tooltip text.
fn runs<T: Copy + PartialEq>(
    svg: &mut String,
    strip: &Strip,
    cells: impl Iterator<Item = Option<T>>,
    of: impl Fn(T) -> (usize, usize, String, String),
) {
    let mut run: Option<(T, usize)> = None;
    for (n, value) in cells.chain([None]).enumerate() {
        if run.is_some_and(|(same, _)| value == Some(same)) {
            continue;
        }
        if let Some((same, start)) = run {
            let (y, height, class, text) = of(same);
            let lsn = |cell: usize| (strip.first + cell as u64 * strip.width()).min(strip.end);
            let percent = |cells: usize| cells as f64 * 100.0 / CELLS as f64;
            writeln!(
                svg,
                "<rect x=\"{}%\" y=\"{y}\" width=\"{}%\" height=\"{height}\" class=\"{class}\"><title>{text}, LSN {} to {}</title></rect>",
                percent(start),
                percent(n - start),
                lsn(start),
                lsn(n)
            )
            .unwrap_or_default();
        }
        run = value.map(|value| (value, n));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Matrix = [[f64; 3]; 3];

    /// How colours look to people with normal sight, and with protanopia, deuteranopia and
    /// tritanopia: matrices for linear RGB by Machado, Oliveira and Fernandes, "A
    /// physiologically-based model for simulation of color vision deficiency", 2009.
    const EYES: [Matrix; 4] = [
        [[1.0, 0.0, 0.0], [0.0, 1.0, 0.0], [0.0, 0.0, 1.0]],
        [[0.152286, 1.052583, -0.204868], [0.114503, 0.786281, 0.099216], [-0.003882, -0.048116, 1.051998]],
        [[0.367322, 0.860646, -0.227968], [0.280085, 0.672501, 0.047413], [-0.011820, 0.042940, 0.968881]],
        [[1.255528, -0.076749, -0.178779], [-0.078411, 0.930809, 0.147602], [0.004733, 0.691367, 0.303900]],
    ];

    /// From linear RGB to CIE XYZ, relative to white.
    const XYZ: Matrix =
        [[0.433953, 0.376219, 0.189828], [0.212673, 0.715152, 0.072175], [0.017758, 0.109477, 0.872765]];

    fn times(matrix: &Matrix, v: [f64; 3]) -> [f64; 3] {
        matrix.map(|row| row.iter().zip(v).map(|(a, b)| a * b).sum())
    }

    fn lab(colour: &str, eyes: &Matrix) -> [f64; 3] {
        let linear = [1, 3, 5].map(|i| {
            let c = f64::from(u8::from_str_radix(&colour[i..i + 2], 16).unwrap()) / 255.0;
            if c <= 0.04045 { c / 12.92 } else { ((c + 0.055) / 1.055).powf(2.4) }
        });
        let seen = times(eyes, linear).map(|c| c.clamp(0.0, 1.0));
        let [x, y, z] =
            times(&XYZ, seen).map(|t| if t > 0.008856 { t.cbrt() } else { 7.787 * t + 16.0 / 116.0 });
        [116.0 * y - 16.0, 500.0 * (x - y), 200.0 * (y - z)]
    }

    /// The smallest CIE Lab distance between two colours over the kinds of vision in `EYES`. A
    /// distance of 2 is just noticeable side by side.
    fn apart(a: &str, b: &str) -> f64 {
        let distance = |eyes: &Matrix| {
            lab(a, eyes).iter().zip(lab(b, eyes)).map(|(x, y)| (x - y).powi(2)).sum::<f64>().sqrt()
        };
        EYES.iter().map(distance).fold(f64::INFINITY, f64::min)
    }

    #[test]
    fn colours_are_told_apart_by_colour_blind_people_too() {
        let on_white = Kind::ALL.map(|kind| fill_of(kind).on_white);
        let on_black = Kind::ALL.map(|kind| fill_of(kind).on_black);
        let groups = |of: fn(Fill) -> &'static str| -> Vec<&str> {
            GROUPS.into_iter().map(of).chain([OTHERS]).collect()
        };
        let of_groups = [groups(|fill| fill.on_white), groups(|fill| fill.on_black)];
        for colours in [&on_white[..], &on_black[..], &of_groups[0], &of_groups[1]] {
            for (n, a) in colours.iter().enumerate() {
                for b in &colours[n + 1..] {
                    assert!(apart(a, b) >= 20.0, "{a} {b}: {}", apart(a, b));
                }
            }
        }
        assert!(apart("#2a9d8f", "#457b9d") < 20.0, "the measure tells nothing");
    }
}
