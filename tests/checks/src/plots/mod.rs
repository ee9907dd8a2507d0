//! Draws the plots in the README and in `docs/internals/performance.md` from figures that
//! `benches/peers` measured.
//!
//! `cargo run -p seawall-checks --bin plots` reads `docs/pictures/figures.json` and writes the
//! pictures beside it.

mod bars;
mod figures;
mod lines;
mod page;

use std::path::Path;

use figures::Figures;

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The pictures' names and contents, from the figures in this directory.
pub fn pictures(dir: &Path) -> Result<[(&'static str, String); 2]> {
    let figures = Figures::read(&dir.join("figures.json"))?;
    Ok([("throughput.svg", bars::throughput(&figures)), ("latency.svg", lines::latency(&figures))])
}
