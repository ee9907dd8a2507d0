//! `seawall restore`: writes one member's log from the backups or archives of a whole cluster.

mod copies;
mod print;

use std::path::PathBuf;

use seawall::io::open_directory;
use seawall::raft::restore::{Member, Plan};

use self::copies::Copies;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::new_log::NewLog;
use crate::output::{Format, say};
use crate::{open_log_view, style, time};

/// The suffix of the directory in which the log is built.
const STAGING: &str = ".restoring";

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("member").required(true).args(["host", "node"]))]
pub(crate) struct Args {
    /// The directory on which the member will run: missing or empty
    dir: PathBuf,
    /// The member is this host of seawall-replica
    #[arg(long, value_name = "ID")]
    host: Option<u64>,
    /// The member is this node of a program on ReadyLoop, Node or RawNode
    #[arg(long, value_name = "ID")]
    node: Option<u64>,
    /// The backups or archives of all members: directories, or URLs as for `seawall archive`
    #[arg(long, required = true, num_args = 1.., value_name = "COPY")]
    from: Vec<PathBuf>,
    /// Restore the archives as they were at the end of this second, such as "2026-12-21 03:00:00"
    /// (UTC), instead of their latest restore points
    #[arg(long, value_name = "TIME", value_parser = time::parse_absolute)]
    at: Option<u64>,
    /// The URL of the buckets' server, such as http://127.0.0.1:9000
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// Restore even if a member has no copy, a group has no usable one, or an archive ends before
    /// --at
    #[arg(long)]
    accept_loss: bool,
}

impl Args {
    fn member(&self) -> Member {
        match self.host {
            Some(id) => Member::Host(id),
            None => Member::Node(self.node.unwrap_or_default()),
        }
    }
}

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    let new = NewLog::beside(&args.dir, &copies::permissions_template(args), STAGING)?;
    let copies = Copies::open(args, new.at(), format)?;
    let bar = style::bar(100, "entries checked");
    #[allow(clippy::cast_possible_truncation)] // a percentage
    let show = |done: f64| bar.set_position((100.0 * done) as u64);
    let planned = Plan::new(&copies.disks(), &open_log_view::options(), show);
    bar.finish_and_clear();
    let mut plan = planned.map_err(|e| copies.named_in(e.into()))?;
    if args.accept_loss {
        plan = plan.accept_loss();
    }
    let groups =
        plan.write(args.member(), open_directory(new.at())?).map_err(|e| copies.named_in(e.into()))?;
    let report = print::Report::of(args, &plan, &copies, groups);
    // The plan has the archives' files open.
    drop(plan);
    copies.remove_downloads()?;
    new.place()?;
    match format {
        Format::Json => say!("{:#}", report.to_json()),
        Format::Text => report.print(),
    }
    Ok(Health::Good)
}
