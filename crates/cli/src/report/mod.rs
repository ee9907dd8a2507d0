//! `seawall report`: a one-page HTML summary of a log for an on-call engineer.
//!
//! ```text
//!   Facts: collected data ----> advice: summary and next steps
//!                         \---> page: HTML with the summary first, then the details
//! ```

mod advice;
mod facts;
mod page;

use std::path::PathBuf;

use seawall::Verdict;
use serde_json::json;

use self::facts::Facts;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{self, Format, say};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The log's directory
    dir: PathBuf,
    /// The file to write; it is self-contained
    #[arg(long, value_name = "FILE", default_value = "seawall-report.html")]
    html: PathBuf,
}

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    let facts = Facts::of(&args.dir)?;
    output::file(&args.html, &page::html(&facts))?;
    if format == Format::Json {
        let damaged = facts.found.verdict == Verdict::Damaged;
        let file = args.html.display().to_string();
        say!("{:#}", json!({ "file": file, "damaged": damaged, "uncertain": facts.are_uncertain() }));
    } else {
        say!("wrote {}", args.html.display());
    }
    Ok(facts.found.health())
}
