//! `seawall archive status`.

use std::time::{Duration, SystemTime};

use indicatif::{HumanBytes, HumanDuration};
use seawall_archive::{Status, status};
use serde_json::json;

use super::location::Location;
use super::print::{self, point, point_json, seconds, utc};
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{Format, say};
use crate::style;

pub(super) fn run(location: &Location, max_age: Option<u64>, format: Format) -> Result<Health, Failure> {
    let store = &*location.open()?;
    let status = status(store).map_err(|e| location.failed(store, e))?;
    let now = seconds(SystemTime::now());
    let until = seconds(status.until);
    // A last run that is dated too far in the future also counts as stale: a clock is wrong, so the
    // run's real age is unknown.
    let is_stale = max_age.is_some_and(|max_age| now.abs_diff(until) > max_age);
    let is_ok = status.is_ok() && !is_stale;
    if format == Format::Json {
        let document = json!({
            "ok": is_ok, "stale": is_stale, "uuid": status.log, "owner": status.owner,
            "first": point_json(status.first), "last": point_json(status.last), "until": until,
            "moments": status.moments, "damaged": status.damaged,
            "ranges": print::ranges_json(&status.ranges), "timelines": print::timelines_json(&status.timelines),
            "bytes": status.bytes, "objects": status.objects, "last_bytes": status.last_bytes,
            "snapshots": status.snapshots, "gaps": print::gaps_json(&status.gaps),
        });
        say!("{document:#}");
    } else {
        let age = HumanDuration(Duration::from_secs(now.abs_diff(until)));
        let age =
            if until > now { format!("{age} ahead of this machine's clock") } else { format!("{age} ago") };
        print_text(&status, &age);
        if is_stale {
            say!("{}", style::wrong(&format!("stale: the last run was {age}, which exceeds --max-age")));
        }
    }
    Ok(if is_ok { Health::Good } else { Health::Damaged })
}

fn print_text(status: &Status, age: &str) {
    say!("log       {}", status.log);
    say!("owner     {}", status.owner.map_or("none".to_owned(), |owner| owner.to_string()));
    say!("first     {}", point(status.first));
    say!("last      {}", point(status.last));
    say!("last run  {}, {age}", utc(status.until));
    say!("points    {}", status.moments);
    if status.snapshots > 0 {
        say!("snapshots {}, of Raft groups", status.snapshots);
    }
    let stored = HumanBytes(status.bytes);
    let restored = HumanBytes(status.last_bytes);
    say!("size      {stored} in {} parts; the last restore point expands to {restored}", status.objects);
    print::coverage(&status.ranges, &status.timelines);
    print::gaps(&status.gaps);
    if !status.gaps.is_empty() {
        say!(
            "A gap cannot be repaired. This command fails until the restore points before it have expired \
             (`Archiver::keep_for` or `forget_older_than`). To prevent the next one, keep the store reachable, \
             and give the log more disk space or a higher `keep_until_saved`."
        );
    }
    if status.damaged > 0 {
        let damaged = status.damaged;
        let all = status.moments;
        let text = format!(
            "damaged: {damaged} of {all} restore points lack objects; `seawall archive verify` names them"
        );
        say!("{}", style::wrong(&text));
    }
}
