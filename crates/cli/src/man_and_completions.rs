//! `seawall completions` and `seawall man`, generated from the argument definitions.

use std::path::PathBuf;

use clap::Command;
use clap_complete::Shell;

use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output;

#[derive(clap::Args)]
pub(crate) struct Man {
    /// Write one page for each command to this directory instead
    #[arg(long, value_name = "DIR")]
    into: Option<PathBuf>,
}

pub(crate) fn completions(mut command: Command, shell: Shell) -> Result<Health, Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "seawall", &mut script);
    output::print(&script);
    Ok(Health::Good)
}

pub(crate) fn man(command: Command, args: &Man) -> Result<Health, Failure> {
    let Some(dir) = &args.into else {
        let mut page = Vec::new();
        clap_mangen::Man::new(command).render(&mut page)?;
        output::print(&page);
        return Ok(Health::Good);
    };
    clap_mangen::generate_to(command, dir)
        .map_err(|e| Failure::Undone(format!("cannot write the pages to {}: {e}", dir.display())))?;
    Ok(Health::Good)
}
