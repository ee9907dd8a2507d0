//! `seawall import-raft-engine`: converts a Raft log of raft-engine to one of Seawall.
//!
//! ```text
//!   Source                Plan                           Migration
//!   raft-engine's files,  every group read and checked:  INTO.importing: written, synced,
//!   which do not change   imported, or why it cannot be  read back, compared; then renamed
//! ```
//!
//! raft-engine stores a group's entries, and arbitrary values under keys that the application
//! chooses. The user therefore specifies where the HardState, the members and the term of the last
//! compacted entry are (`args`). These are decoded strictly (`decode_raft_state`), and
//! inconsistencies are rejected (`plan`). All other keys are copied (`carry_keys`).

mod args;
mod carry_keys;
mod catch_panic;
mod decode_raft_state;
mod plan;
mod print;
mod read_only_files;
mod read_order;
mod rejection_reasons;
mod scan_entries;
mod source;

use std::path::Path;

pub(crate) use args::Args;

use crate::exit_status::Health;
use crate::failure::Failure;
use crate::new_log::migrate_once::{Migration, warn_if_converted};
use crate::new_log::print::Converted;
use crate::new_log::write_and_verify_groups;
use crate::output::{Format, say};
use plan::Plan;
use source::Source;

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    match &args.into {
        Some(into) if !args.dry_run => import(args, into, format),
        _ => look(args, format),
    }
}

fn open(args: &Args) -> Result<Source, Failure> {
    let source = Source::open(&args.dir, args.spill_dir.as_deref(), args.accept_recovery)?;
    Ok(source.with_snapshot_key(args.snapshot_key.clone().map(|key| key.0)))
}

fn look(args: &Args, format: Format) -> Result<Health, Failure> {
    let source = open(args)?;
    warn_if_converted(&args.dir)?;
    let rows = print::rows(&source)?;
    let plan = match args.hard_state_key {
        Some(_) => Some(Plan::of(&source, args)?),
        None => None,
    };
    if format == Format::Json {
        say!("{:#}", print::document(&rows, plan.as_ref(), &source, None));
    } else {
        print::lost(&source);
        print::listing(&rows, plan.as_ref());
    }
    let left = plan.map_or(0, |plan| plan.left.len());
    if left > 0 && !args.skip_unimportable {
        return Err(Failure::Undone(format!(
            "not all groups can be imported ({left} cannot); --skip-unimportable leaves them out"
        )));
    }
    Ok(Health::Good)
}

fn import(args: &Args, into: &Path, format: Format) -> Result<Health, Failure> {
    let source = open(args)?;
    let target = Migration::begin(into, &args.dir, ".importing", args.again)?;
    let plan = Plan::of(&source, args)?;
    check_complete(args, &plan)?;
    let options = write_and_verify_groups::options(args.node_id, plan.largest);
    write_and_verify_groups::write(target.at(), &options, &source, &plan.groups)?;
    plan.keys.write_and_compare(target.at(), &options, &source)?;
    write_and_verify_groups::compare(target.at(), &options, &source, &plan.groups)?;
    if !source.lost().is_empty() {
        seawall::LostData::set(&*seawall::Options::new().disk(target.at())?)?;
    }
    let converted = Converted { dir: into, is_recorded: target.finish(&plan.groups)? };
    if format == Format::Json {
        say!("{:#}", print::document(&print::rows(&source)?, Some(&plan), &source, Some(converted)));
    } else {
        print::lost(&source);
        print::done(&plan, into);
    }
    Ok(Health::Good)
}

/// Fails if groups would be skipped without the user's consent, because a node that lacks a group
/// has lost its votes and acknowledgements there.
fn check_complete(args: &Args, plan: &Plan) -> Result<(), Failure> {
    if !plan.left.is_empty() && !args.skip_unimportable {
        let list: Vec<String> = plan.left.iter().map(|(id, why)| format!("\n  group {id}: {why}")).collect();
        return Err(Failure::Undone(format!(
            "nothing was imported because these groups cannot be (--skip-unimportable leaves them out):{}",
            list.concat()
        )));
    }
    if plan.groups.is_empty() {
        return Err(Failure::Undone(format!("{}: there is no group to import", args.dir.display())));
    }
    Ok(())
}
