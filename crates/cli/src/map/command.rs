//! The arguments and the entry point of `seawall map`.

use std::path::PathBuf;

use serde_json::json;

use crate::corruption::Damage;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::map::Picture;
use crate::open_log_view::Seen;
use crate::output::{self, Format, say};
use crate::verify::verify_for_display;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The log's directory
    dir: PathBuf,
    /// Write an SVG image to this file instead of drawing on the terminal
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
}

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    let verified = verify_for_display(&args.dir)?;
    let Seen { found: picture, is_certain } = Picture::look(&args.dir, &verified)?;
    let damage = Damage::of(verified, Damage::default());
    let is_damaged = (is_certain && picture.is_damaged()) || !damage.is_none();
    if let Some(file) = &args.svg {
        output::file(file, &picture.svg())?;
    }
    if format == Format::Json {
        let file = args.svg.as_ref().map(|file| file.display().to_string());
        let document = json!({
            "file": file, "damaged": is_damaged, "uncertain": !is_certain, "segments": picture.json(),
        });
        say!("{document:#}");
    } else {
        match &args.svg {
            Some(file) => say!("wrote {}", file.display()),
            None => output::print(picture.text().as_bytes()),
        }
        damage.print();
    }
    Ok(if is_damaged { Health::Damaged } else { Health::Good })
}
