//! `seawall cluster backup` and `rotate-key`, which work on one host at a time.

use std::time::Duration;

use indicatif::HumanBytes;
use seawall_replica::admin::cluster::{Cluster, printable};
use seawall_replica::admin::{AdminCall, AdminError, HostBackup, KeyRotation};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{self, Format, say};

#[derive(clap::Args)]
pub(super) struct MaintenanceOptions {
    /// Only this host; can be repeated. By default, all hosts
    #[arg(long = "host", value_name = "HOST")]
    hosts: Vec<u64>,
    /// Show the hosts that would be asked, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// The limit for each host
    #[arg(long, value_name = "SECONDS", default_value_t = 3600, value_parser = clap::value_parser!(u32).range(1..=86_400))]
    timeout: u32,
}

/// A dry run has neither a result nor an error.
#[derive(Serialize)]
struct HostOutcome<T> {
    host: u64,
    result: Option<T>,
    error: Option<String>,
}

/// One call, and the words for its outcome.
struct Job<T> {
    call: AdminCall,
    /// The words that follow "would" in a dry run.
    intent: String,
    describe: fn(&T) -> String,
}

impl<T: Serialize + DeserializeOwned> Job<T> {
    /// Returns the results, if all hosts have succeeded. A host's failure does not stop the others.
    async fn run(
        &self,
        cluster: &Cluster,
        options: &MaintenanceOptions,
        format: Format,
    ) -> Result<Vec<T>, Failure> {
        options.hosts.iter().try_for_each(|id| cluster.host(*id).map(drop))?;
        let timeout = Duration::from_secs(options.timeout.into());
        let is_chosen = |id: &u64| options.hosts.is_empty() || options.hosts.contains(id);
        let mut outcomes = Vec::new();
        for (&id, host) in cluster.hosts.iter().filter(|(id, _)| is_chosen(id)) {
            let mut outcome = HostOutcome { host: id, result: None, error: None };
            if !options.dry_run {
                match host.client.call::<T>(self.call.clone(), timeout).await {
                    Ok(result) => outcome.result = Some(result),
                    Err(AdminError::Refused(why)) => outcome.error = Some(why),
                    Err(e) => outcome.error = Some(format!("{}: {e}", host.client.endpoint())),
                }
            }
            if format == Format::Text {
                say!("{}", printable(&self.line(&outcome)));
                output::flush();
            }
            outcomes.push(outcome);
        }
        if format == Format::Json {
            say!("{:#}", json!({ "dry_run": options.dry_run, "hosts": outcomes }));
            output::flush();
        }
        let failed: Vec<u64> = outcomes.iter().filter(|it| it.error.is_some()).map(|it| it.host).collect();
        if !failed.is_empty() {
            return Err(Failure::Undone(format!(
                "hosts {failed:?} have failed. Fix the cause, and run the command again, with --host to skip the others"
            )));
        }
        Ok(outcomes.into_iter().filter_map(|outcome| outcome.result).collect())
    }

    fn line(&self, HostOutcome { host, result, error }: &HostOutcome<T>) -> String {
        match (result, error) {
            (Some(result), _) => format!("host {host}: {}", (self.describe)(result)),
            (None, Some(why)) => format!("host {host}: FAILED: {why}"),
            (None, None) => format!("dry run: host {host} would {}", self.intent),
        }
    }
}

/// Warns of the hosts that the command was meant for, and could not ask.
fn check_coverage(cluster: &Cluster, options: &MaintenanceOptions) -> Health {
    let unasked: Vec<u64> =
        cluster.replica_counts().into_keys().filter(|id| !cluster.hosts.contains_key(id)).collect();
    if !options.hosts.is_empty() || (unasked.is_empty() && cluster.silent.is_empty()) {
        return Health::Good;
    }
    for silent in &cluster.silent {
        output::warn(&format!("the endpoint {} does not answer: {}", silent.endpoint, silent.error));
    }
    if !unasked.is_empty() {
        output::warn(&format!(
            "hosts {unasked:?} were left out: run the command with --host when they are up"
        ));
    }
    Health::Degraded
}

pub(super) async fn back_up(
    cluster: &Cluster,
    name: Option<&str>,
    options: &MaintenanceOptions,
    format: Format,
) -> Result<Health, Failure> {
    let now = || jiff::Timestamp::now().strftime("%Y-%m-%dT%H%M%SZ").to_string();
    let name = name.map_or_else(now, str::to_owned);
    let job = Job {
        intent: format!("store the backup {name}"),
        call: AdminCall::Backup { name },
        describe: |backup: &HostBackup| format!("{} in {}", HumanBytes(backup.bytes), backup.path),
    };
    job.run(cluster, options, format).await?;
    Ok(check_coverage(cluster, options))
}

fn describe_rotation(rotation: &KeyRotation) -> String {
    let KeyRotation { current, was_rewritten, retired, still_needed, unchecked } = rotation;
    let mut text = match was_rewritten {
        true => format!("the log is rewritten under key {current}"),
        false => format!("the log has no data under another key than {current}"),
    };
    for (words, items) in
        [("it no longer needs", retired), ("it still needs", still_needed), ("not checked:", unchecked)]
    {
        if !items.is_empty() {
            text += &format!("; {words} {}", items.join(", "));
        }
    }
    text
}

pub(super) async fn rotate_key(
    cluster: &Cluster,
    options: &MaintenanceOptions,
    format: Format,
) -> Result<Health, Failure> {
    let job = Job {
        call: AdminCall::RotateKey,
        intent: "load its keys again, and rewrite its log".to_owned(),
        describe: describe_rotation,
    };
    let rotations = job.run(cluster, options, format).await?;
    let coverage = check_coverage(cluster, options);
    if rotations.iter().any(|rotation| !rotation.still_needed.is_empty()) {
        output::warn(
            &"a log still needs an earlier key, as it does while an archiver lags or a snapshot is transferred: run the command again later",
        );
        return Ok(Health::Degraded);
    }
    if !options.dry_run && !rotations.iter().any(|rotation| rotation.was_rewritten) {
        output::warn(
            &"no host has a new key, and no log needs an earlier one. To rotate again, first run `seawall key add` on the key file of each host",
        );
    }
    Ok(coverage)
}
