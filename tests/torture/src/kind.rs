//! The kinds of nodes under test. Each is an unmodified example program.

use std::path::{Path, PathBuf};
use std::process::Command;

use clap::ValueEnum;

use crate::Fallible;
use crate::wire::Form;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
pub(crate) enum Kind {
    /// `seawall-replica`, with the state machines in a database
    DurableKv,
    /// `seawall-replica`, with the state machines in memory
    KvCluster,
    /// openraft, with the state machine in memory and snapshots in the log
    OpenraftKv,
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::DurableKv => "durable_kv",
            Kind::KvCluster => "kv_cluster",
            Kind::OpenraftKv => "openraft_kv",
        }
    }

    pub(crate) fn form(self) -> Form {
        match self {
            Kind::DurableKv | Kind::KvCluster => Form::Replica,
            Kind::OpenraftKv => Form::Openraft,
        }
    }

    pub(crate) fn groups(self) -> &'static [u64] {
        match self {
            Kind::DurableKv | Kind::OpenraftKv => &[1, 2, 3, 4],
            Kind::KvCluster => &[1, 2, 3, 4, 5],
        }
    }

    /// A node's command-line arguments. A node that joins later learns the members from its peers.
    pub(crate) fn arguments(self, is_first_member: bool) -> &'static [&'static str] {
        match self {
            // Often, so that many snapshots are made and sent.
            Kind::KvCluster => &["--members", "1,2,3", "--snapshot-every", "100"],
            Kind::DurableKv | Kind::OpenraftKv if is_first_member => &["--members", "1,2,3"],
            Kind::DurableKv | Kind::OpenraftKv => &[],
        }
    }

    /// Whether a node's log can be given a standby, and compress what it writes.
    pub(crate) fn takes_log_options(self) -> bool {
        self != Kind::KvCluster
    }

    /// Whether a member that lost acknowledged data detects it, reports it, and stops voting.
    pub(crate) fn detects_data_loss(self) -> bool {
        self != Kind::OpenraftKv
    }

    /// Whether a node can dump its local contents.
    pub(crate) fn supports_dump(self) -> bool {
        self != Kind::OpenraftKv
    }

    /// Injects a bug into a node: either one of the example's own, or a library mutant, which needs
    /// a build of the copy that `mutations --copy` makes.
    pub(crate) fn inject_bug(self, command: &mut Command, fault: &str) {
        if fault.starts_with(char::is_uppercase) {
            command.env("SEAWALL_MUTATION", fault);
        } else {
            command.args(["--fault", fault]);
        }
    }

    /// The path of the node binary, which `cargo build` puts in `examples` next to this binary.
    pub(crate) fn program(self, directory: Option<&Path>) -> Fallible<PathBuf> {
        let here = std::env::current_exe()?;
        let beside = here.parent().ok_or("this program is in no directory")?.join("examples");
        let program = directory.unwrap_or(&beside).join(self.name());
        if program.exists() {
            return Ok(program);
        }
        let name = self.name();
        let why =
            format!("{} is missing: `cargo build --release --example {name}` makes it", program.display());
        Err(why.into())
    }
}
