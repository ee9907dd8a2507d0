//! `seawall cluster delete`.

use seawall_replica::admin::AdminCall;
use seawall_replica::admin::cluster::{Cluster, printable};
use serde_json::json;

use super::ChangeOptions;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{self, Format, say};

/// Needs no quorum, so that it also works while the disks are full.
pub(super) async fn run(
    cluster: &Cluster,
    id: u64,
    options: &ChangeOptions,
    format: Format,
) -> Result<Health, Failure> {
    let group = cluster.group(id)?;
    if !group.is_partition() {
        return Err(Failure::Undone(format!(
            "group {id} is not one of `Partitions`, so only the program can delete it"
        )));
    }
    let hosts: Vec<u64> = group.replicas.keys().copied().collect();
    let absent: Vec<u64> = group.members().filter(|host| !cluster.hosts.contains_key(host)).collect();
    let mut errors = Vec::new();
    for host in hosts.iter().filter(|_| !options.dry_run) {
        let deleting =
            cluster.host(*host)?.client.call::<()>(AdminCall::Delete { group: id }, options.timeout());
        errors.extend(deleting.await.err().map(|e| printable(&format!("host {host}: {e}"))));
    }
    if !errors.is_empty() {
        return Err(Failure::Undone(format!("{}. Run the command again", errors.join("; "))));
    }
    match (format, options.dry_run) {
        (Format::Json, _) => {
            say!(
                "{:#}",
                json!({ "dry_run": options.dry_run, "group": id, "hosts": hosts, "absent": absent })
            );
        }
        (Format::Text, true) => say!("dry run: group {id} would be deleted on hosts {hosts:?}"),
        (Format::Text, false) => say!("group {id} is deleted on hosts {hosts:?}"),
    }
    if absent.is_empty() {
        return Ok(Health::Good);
    }
    output::flush();
    output::warn(&format!(
        "hosts {absent:?} did not answer, and keep the group: run the command again when they are up"
    ));
    Ok(Health::Degraded)
}
