//! Redraws the plots in `docs/pictures` from `figures.json` in the same directory.

use std::path::Path;

use seawall_checks::plots::{Result, pictures};

fn main() -> Result<()> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/pictures");
    for (name, picture) in pictures(&dir)? {
        std::fs::write(dir.join(name), picture)?;
        println!("{}", dir.join(name).display());
    }
    Ok(())
}
