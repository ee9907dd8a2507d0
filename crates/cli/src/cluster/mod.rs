//! `seawall cluster`: shows and changes a running cluster, through the admin endpoints of its
//! hosts.
//!
//! Each command first asks all endpoints for their state, and plans from that. The tool stores
//! nothing, so an interrupted command is resumed by running it again.

mod changes;
mod delete;
mod evacuate;
mod init;
mod leadership;
mod maintenance;
mod refusals;
mod remove;
mod status;

use std::path::PathBuf;
use std::time::Duration;

use seawall_replica::Tls;
use seawall_replica::admin::cluster::{Cluster, ClusterError};
use seawall_replica::admin::evacuation::NewHosts;
use seawall_replica::admin::plan::{self, PlanError};
use seawall_replica::admin::{AdminClient, spread};

use self::maintenance::MaintenanceOptions;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::Format;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The admin endpoints of all hosts, separated by commas
    #[arg(long, global = true, env = "SEAWALL_ENDPOINTS", value_delimiter = ',', value_name = "HOST:PORT")]
    endpoints: Vec<String>,
    /// The cluster's certificate authorities, in PEM
    #[arg(long, global = true, env = "SEAWALL_CA", value_name = "FILE")]
    ca: Option<PathBuf>,
    /// A certificate with the DNS name `admin`, in PEM
    #[arg(long, global = true, env = "SEAWALL_CERT", value_name = "FILE")]
    cert: Option<PathBuf>,
    /// The certificate's private key, in PEM
    #[arg(long, global = true, env = "SEAWALL_CERT_KEY", value_name = "FILE")]
    cert_key: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show the hosts, their leaders, the groups that lack a leader or a replica, and troubles
    ///
    /// Exit status: 0 healthy; 1 a group has no leader, or no member with its state; 2 no host
    /// answered; 3 something else needs attention.
    Status {
        /// Show this group, as each of its replicas sees it
        #[arg(long)]
        group: Option<u64>,
        /// Wait up to this long for the status to become healthy
        #[arg(long, value_name = "SECONDS", default_value_t = 0)]
        wait: u32,
    },
    /// Found the groups for which the hosts wait
    ///
    /// A group that any host knows is left as it is, so the command can be repeated. It changes
    /// nothing unless all hosts answer.
    ///
    /// Exit status: 0 the groups exist and have leaders; 2 a group was not founded, or has no
    /// leader.
    Init {
        /// The groups, which may be new partitions; by default, all that the hosts have started
        groups: Vec<u64>,
        /// The first voters; by default, all hosts in the address lists
        #[arg(long, value_delimiter = ',', value_name = "HOSTS")]
        voters: Vec<u64>,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Hand over all groups that a host leads, for maintenance; it stays drained after a restart
    ///
    /// Exit status: 0 the host can be stopped; 2 it still leads groups that have other voters; 3 it
    /// is drained, but stopping it would leave a group without a majority, or its certificate
    /// files are unusable.
    Drain {
        host: u64,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Let a drained host lead again
    Resume {
        host: u64,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Move replicas to a host: those of the named groups, or else partitions until it has its
    /// share
    Move {
        /// The groups to move
        groups: Vec<u64>,
        /// The host from which the replicas move; by default, the hosts that have the most
        #[arg(long, value_name = "HOST")]
        from: Option<u64>,
        /// The host that gets the replicas
        #[arg(long, value_name = "HOST")]
        to: u64,
        #[command(flatten)]
        options: MoveOptions,
    },
    /// Replace a host, dead or alive, by another in all its groups
    ///
    /// Exit status: 0 the old host is a member of no group any more; 2 it may still be.
    Replace {
        /// The host that leaves
        old: u64,
        /// The host that takes its replicas
        new: u64,
        #[command(flatten)]
        options: MoveOptions,
    },
    /// Move all replicas of a host to the hosts that have the fewest
    ///
    /// Exit status: as for `replace`.
    Retire {
        /// The host that leaves
        host: u64,
        #[command(flatten)]
        options: PaceOptions,
    },
    /// Add voters to the groups that have fewer than intended
    Replicate {
        /// Only these groups
        groups: Vec<u64>,
        /// The number of voters; by default, the one that the hosts intend
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
        voters: Option<u8>,
        #[command(flatten)]
        options: PaceOptions,
    },
    /// Add a host to a group as a learner, which follows the group and does not vote
    Add {
        group: u64,
        host: u64,
        #[command(flatten)]
        options: PaceOptions,
    },
    /// Remove a learner from a group, such as one that an interrupted move has left
    Remove {
        group: u64,
        host: u64,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Delete a partition and all its data on every host, for good
    Delete {
        group: u64,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Have each host copy its log into the directory that `HostOptions::backup_dir` names
    ///
    /// Exit status: 0 done; 2 a host has failed; 3 a host has not answered.
    Backup {
        /// A name that no earlier backup has; by default, the present time
        name: Option<String>,
        #[command(flatten)]
        options: MaintenanceOptions,
    },
    /// Have each host load its encryption keys again, and rewrite its log under the newest
    ///
    /// Exit status: 0 every log needs only its newest key; 2 a host has failed; 3 a host has not
    /// answered, or a log still needs an earlier key.
    RotateKey {
        #[command(flatten)]
        options: MaintenanceOptions,
    },
    /// Make a host the leader of a group, until it stops, fails or is drained
    TransferLeader {
        group: u64,
        /// One of the group's voters
        host: u64,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

#[derive(clap::Args)]
struct ChangeOptions {
    /// Show what would be done, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// The limit for each step, such as a new replica catching up
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=86_400))]
    timeout: u32,
}

#[derive(clap::Args)]
struct MoveOptions {
    /// The address at which members reach the new host; needed if its endpoint cannot be asked
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<String>,
    #[command(flatten)]
    pace: PaceOptions,
}

#[derive(clap::Args)]
struct PaceOptions {
    /// The number of groups that change at a time
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u8).range(1..=64))]
    parallel: u8,
    #[command(flatten)]
    change: ChangeOptions,
}

impl From<ClusterError> for Failure {
    fn from(e: ClusterError) -> Failure {
        Failure::Undone(e.to_string())
    }
}

impl From<PlanError> for Failure {
    fn from(e: PlanError) -> Failure {
        Failure::Undone(e.to_string())
    }
}

impl ChangeOptions {
    fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout.into())
    }
}

impl Args {
    fn clients(&self) -> Result<Vec<AdminClient>, Failure> {
        if self.endpoints.is_empty() {
            return Err(Failure::Undone("name the hosts with --endpoints or SEAWALL_ENDPOINTS".to_owned()));
        }
        let clients = self.endpoints.iter().map(|endpoint| AdminClient::new(endpoint.trim()));
        match (&self.ca, &self.cert, &self.cert_key) {
            (None, None, None) => Ok(clients.collect()),
            (Some(ca), Some(cert), Some(key)) => {
                let tls = Tls::from_files(ca, cert, key).map_err(|e| Failure::Undone(e.to_string()))?;
                Ok(clients.map(|client| client.with_tls(tls.clone())).collect())
            }
            _ => Err(Failure::Undone("TLS needs all of --ca, --cert and --cert-key".to_owned())),
        }
    }
}

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    let clients = args.clients()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let cluster = || Cluster::ask(&clients);
        match &args.command {
            Command::Status { group, wait } => {
                status::run(&clients, *group, Duration::from_secs((*wait).into()), format).await
            }
            Command::Init { groups, voters, options } => {
                init::run(&clients, groups, voters, options, format).await
            }
            Command::Drain { host, options } => leadership::drain(&clients, *host, options, format).await,
            Command::Resume { host, options } => {
                leadership::resume(&cluster().await?, *host, options, format).await
            }
            Command::Move { groups, from, to, options } => {
                let cluster = cluster().await?;
                let plan = plan::of_move(&cluster, groups, *from, *to)?;
                changes::run(&cluster, &plan, options.address.as_deref(), &options.pace, format).await
            }
            Command::Replace { old, new, options: MoveOptions { address, pace } } => {
                evacuate::run(&clients, *old, NewHosts::One(*new), address.as_deref(), pace, format).await
            }
            Command::Retire { host, options } => {
                evacuate::run(&clients, *host, NewHosts::Emptiest, None, options, format).await
            }
            Command::Replicate { groups, voters, options } => {
                let cluster = cluster().await?;
                let plan = spread::of_replicate(&cluster, groups, voters.map(usize::from))?;
                changes::run(&cluster, &plan, None, options, format).await
            }
            Command::Add { group, host, options } => {
                let cluster = cluster().await?;
                changes::run(&cluster, &plan::of_add(&cluster, *group, *host)?, None, options, format).await
            }
            Command::Remove { group, host, options } => {
                remove::run(&cluster().await?, *group, *host, options, format).await
            }
            Command::Delete { group, options } => {
                delete::run(&cluster().await?, *group, options, format).await
            }
            Command::Backup { name, options } => {
                maintenance::back_up(&cluster().await?, name.as_deref(), options, format).await
            }
            Command::RotateKey { options } => {
                maintenance::rotate_key(&cluster().await?, options, format).await
            }
            Command::TransferLeader { group, host, options } => {
                leadership::transfer(&cluster().await?, *group, *host, options, format).await
            }
        }
    })
}
