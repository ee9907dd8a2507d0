//! `seawall archive status`.

use std::path::Path;
use std::time::SystemTime;

use indicatif::{HumanBytes, HumanDuration};
use seawall_archive::{Status, status};
use serde_json::json;

use super::place::{document, failed, moment, open};
use crate::exit::Health;
use crate::failure::Failure;
use crate::output::say;

pub(crate) fn run(archive: &Path, as_json: bool) -> Result<Health, Failure> {
    let store = open(archive)?;
    let status = status(&store).map_err(|e| failed(&store, e))?;
    if as_json {
        of_program(&status)
    } else {
        of_person(&status)
    }
    Ok(Health::Good)
}

fn of_program(status: &Status) {
    let document = json!({
        "uuid": status.log, "owner": status.owner,
        "first": document(status.first), "last": document(status.last), "moments": status.moments,
        "bytes": status.bytes, "objects": status.objects, "last_bytes": status.last_bytes,
        "snapshots": status.snapshots,
    });
    say!("{document:#}");
}

fn of_person(status: &Status) {
    // The clock of the machine that saved it may be ahead.
    let age = SystemTime::now().duration_since(status.last.1).unwrap_or_default();
    say!("log       {}", status.log);
    say!("owner     {}", status.owner.map_or("none".to_owned(), |owner| owner.to_string()));
    say!("first     {}", moment(status.first));
    say!("last      {}, {} ago", moment(status.last), HumanDuration(age));
    say!("moments   {}; any second between the first and the last can be restored", status.moments);
    if status.snapshots > 0 {
        say!("snapshots {}, of Raft groups", status.snapshots);
    }
    say!(
        "size      {} in {} objects; a restore of the last moment reads {}",
        HumanBytes(status.bytes),
        status.objects,
        HumanBytes(status.last_bytes)
    );
}
