//! `seawall key remove`.

use std::path::{Path, PathBuf};

use seawall::encryption::{Encryption, KeyError, KeyFile, KeyId};
use serde_json::json;

use super::needed::needs;
use crate::archive;
use crate::failure::Failure;
use crate::output::{Format, say};

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("checks").required(true).multiple(true))]
pub(crate) struct Args {
    /// The key file
    file: PathBuf,
    /// The key's id: 8 hex digits
    key: String,
    /// A log or a backup that uses this key file; repeat it for each
    #[arg(long, value_name = "DIR", group = "checks")]
    log: Vec<PathBuf>,
    /// An archive of such a log, as a directory or a URL; repeat it for each
    #[arg(long, value_name = "ARCHIVE", group = "checks")]
    archive: Vec<PathBuf>,
    /// The URL of the server of the archives' bucket
    #[arg(long, value_name = "URL", requires = "archive")]
    endpoint: Option<String>,
    /// Remove the key without any check. Data that needs it is then lost, unless you have a copy
    #[arg(long, group = "checks", conflicts_with_all = ["log", "archive"])]
    force: bool,
}

/// The key that `args` names, which must not be the current one.
fn chosen(args: &Args) -> Result<KeyId, Failure> {
    let keys = Encryption::from_key_file(&args.file)?;
    let all = keys.provided_keys();
    let Some(key) = all.iter().copied().find(|key| key.to_string().eq_ignore_ascii_case(args.key.trim()))
    else {
        let all: Vec<String> = all.iter().map(KeyId::to_string).collect();
        // The argument is not repeated, because it may be the key itself.
        return Err(Failure::Undone(format!(
            "{} has no key with that id. Its keys are {}",
            args.file.display(),
            all.join(", ")
        )));
    };
    if key == keys.current_key() { Err(KeyError::Current(key).into()) } else { Ok(key) }
}

/// The reasons for which the log in `dir` keeps `key` from being removed.
fn objections_of_log(args: &Args, dir: &Path, key: KeyId) -> Result<Vec<String>, Failure> {
    let needs = needs(dir)?;
    let name = dir.display();
    let mut objections = Vec::new();
    if needs.usage.keys.contains(&key) {
        objections.push(format!(
            "{name} needs it. Reload the key file in the application, and call `reencrypt`. If it is a backup, \
             replace it with a newer one"
        ));
    }
    if !needs.has_checked_snapshots {
        objections.push(format!(
            "{name} has a codec that this tool lacks, so a missing snapshot would go unnoticed. Check `key_usage` in \
             the application, and then use --force"
        ));
    }
    for path in &needs.usage.unchecked {
        objections.push(format!(
            "{} may need it, and cannot be checked. Delete an undo directory or a log that was set aside once you no \
             longer need it; for a quarantined segment, repair or purge its entries",
            path.display()
        ));
    }
    if dir.join("archiver").is_dir() && args.archive.is_empty() {
        objections.push(format!(
            "{name} has been archived, and its archive may need it. Add --archive. If the archive is gone and \
             this is the only objection, use --force"
        ));
    }
    Ok(objections)
}

pub(super) fn run(args: &Args, format: Format) -> Result<(), Failure> {
    let key = chosen(args)?;
    // With the keys, the check also notices a missing snapshot.
    crate::keys::load(std::slice::from_ref(&args.file))?;
    let mut objections = Vec::new();
    for dir in &args.log {
        objections.extend(objections_of_log(args, dir, key)?);
    }
    // After the logs: a running archiver may have saved what a log has released meanwhile.
    for location in &args.archive {
        let report = archive::keys::needed(location, args.endpoint.clone(), format)?;
        if let Some(needed) = report.keys.get(&key) {
            let points = archive::keys::describe(needed, report.moments);
            objections
                .push(format!("{} needs it for {points}. Wait until they have expired", location.display()));
        }
    }
    if !objections.is_empty() {
        return Err(Failure::Undone(format!("key {key} was not removed:\n  {}", objections.join("\n  "))));
    }
    KeyFile::new(&args.file).remove_key(key)?;

    let checked: Vec<String> =
        args.log.iter().chain(&args.archive).map(|path| path.display().to_string()).collect();
    if format == Format::Json {
        say!("{:#}", json!({ "file": args.file.display().to_string(), "key": key, "checked": checked }));
        return Ok(());
    }
    say!("removed key {key} from {}", args.file.display());
    match checked.is_empty() {
        true => say!(
            "Nothing was checked. Any data that needs the key can be read only with a backup of the file"
        ),
        false => say!(
            "Checked: {}. Any other log, backup or archive that needs the key can be read only with a backup of the file",
            checked.join(", ")
        ),
    }
    Ok(())
}
