//! `seawall key import`.

use std::io::Read;
use std::path::{Path, PathBuf};

use seawall::encryption::{Encryption, Key, KeyFile, KeyProvider as _};
use serde_json::json;

use super::bare_key;
use crate::failure::Failure;
use crate::output::{Format, say};

/// The size limit of a key file, which no source exceeds.
const MAX_SOURCE: u64 = 1 << 20;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The key file
    file: PathBuf,
    /// A file with one key of 32 bytes (hex, base64 or raw), or another key file; - reads one key
    /// from standard input
    source: PathBuf,
    /// Encrypt new data with the imported key, or with the current key of the imported file
    #[arg(long)]
    current: bool,
}

fn read(source: &Path) -> std::io::Result<Vec<u8>> {
    let reader: Box<dyn Read> = if source == Path::new("-") {
        // The user may be typing the key.
        crate::progress::stop();
        Box::new(std::io::stdin())
    } else {
        Box::new(std::fs::File::open(source)?)
    };
    let mut stored = Vec::new();
    reader.take(MAX_SOURCE + 1).read_to_end(&mut stored)?;
    if stored.len() as u64 > MAX_SOURCE {
        return Err(std::io::Error::other("it is longer than 1 MiB"));
    }
    Ok(stored)
}

/// The keys in `source`, with its current one last.
fn keys_in(source: &Path) -> Result<Vec<Key>, Failure> {
    let name = if source == Path::new("-") { "standard input".into() } else { source.to_string_lossy() };
    // The argument is not repeated, because it may be the key itself.
    let stored = read(source).map_err(|e| {
        Failure::Undone(format!(
            "cannot read SOURCE: {e}. Give the path of a file with the key, or - for standard input"
        ))
    })?;
    let letters: Vec<u8> = stored.iter().copied().filter(u8::is_ascii_alphabetic).collect();
    if !String::from_utf8_lossy(&letters).contains("seawallkeys") {
        let key =
            bare_key::parse(&stored).map_err(|why| Failure::Undone(format!("{name} is not a key: {why}")))?;
        return Ok(vec![key]);
    }
    if !source.is_file() {
        return Err(Failure::Undone(format!("{name} is a whole key file: give its path instead of a pipe")));
    }
    KeyFile::new(source).keys().map_err(|e| Failure::Undone(e.to_string()))
}

pub(super) fn run(args: &Args, format: Format) -> Result<(), Failure> {
    let keys = keys_in(&args.source)?;
    let Some(last) = keys.last() else { return Err(seawall::encryption::KeyError::NoKey.into()) };
    let file = KeyFile::new(&args.file);
    let is_new = !args.file.try_exists()?;
    let before = if is_new { Vec::new() } else { Encryption::new(file.clone())?.provided_keys() };
    if is_new {
        file.create_with(last)?;
    } else if args.current {
        file.import_current(last)?;
    }
    keys.iter().try_for_each(|key| file.import_retired(key))?;
    crate::keys::warn_if_uncertain(&args.file);

    let current = Encryption::new(file)?.current_key();
    let added: Vec<_> = keys.iter().map(Key::id).filter(|key| !before.contains(key)).collect();
    let path = args.file.display();
    if format == Format::Json {
        say!("{:#}", json!({ "file": path.to_string(), "added": added, "current": current }));
        return Ok(());
    }
    for key in keys.iter().map(Key::id) {
        if added.contains(&key) {
            say!("wrote key {key} to {path}");
        } else {
            say!("{path} already has key {key}");
        }
    }
    if current == last.id() {
        say!("key {current} is the current one: new data uses it once the application loads the file");
    } else {
        say!("key {current} is still the current one; pass --current to encrypt new data with {}", last.id());
    }
    if !added.is_empty() {
        say!("Back the file up separately from the log: the data cannot be recovered without it");
    }
    Ok(())
}
