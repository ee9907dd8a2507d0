//! `KeyFile`: keys in a text file.
//!
//! ```text
//! seawall keys 1
//! <key id, 8 hex digits> <key, 64 hex digits>      one line per key; the last is the current one
//! ```
//!
//! The id is derived from the key, so it also detects a mistyped key. Empty lines and lines that
//! begin with `#` are ignored.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use zeroize::Zeroizing;

use super::key::{Key, KeyError, KeyProvider};
use crate::error::KeyId;

const FIRST_LINE: &str = "seawall keys 1";
const MAX_BYTES: usize = 1 << 20;

/// Keys in a text file, which `seawall key new` creates. Keep it on another volume than the log,
/// and back it up separately: the data cannot be recovered without it.
#[derive(Clone, Debug)]
pub struct KeyFile {
    path: PathBuf,
}

impl KeyFile {
    /// The key file at `path`, which is not accessed yet.
    pub fn new(path: impl Into<PathBuf>) -> KeyFile {
        KeyFile { path: path.into() }
    }

    /// Creates the file with one random key, durably. On Unix only its owner can read it.
    ///
    /// # Errors
    /// [`KeyError::Io`], which includes that the file exists: a key is never overwritten.
    pub fn create(&self) -> Result<KeyId, KeyError> {
        let key = Key::generate().map_err(self.failed("create"))?;
        let mut options = OpenOptions::new();
        options.write(true).create_new(true);
        crate::io::secret_file::restrict_to_owner(&mut options);
        let file = options.open(&self.path).map_err(self.failed("create"))?;
        if let Err(e) = write_key(file, &format!("{FIRST_LINE}\n"), &key) {
            // The incomplete file would make the next attempt fail. Its key was never used.
            drop(std::fs::remove_file(&self.path));
            return Err(self.failed("write")(e));
        }
        crate::io::secret_file::sync_name(&self.path).map_err(self.failed("sync the directory of"))?;
        Ok(key.id())
    }

    /// Durably appends a random key, which becomes the current one. A running log uses it after
    /// [`Encryption::reload`](super::Encryption::reload).
    ///
    /// # Errors
    /// [`KeyError::Io`]; [`KeyError::InvalidFile`]. The earlier keys are never changed.
    pub fn add_key(&self) -> Result<KeyId, KeyError> {
        let text = self.read()?;
        parse(&text).map_err(|invalid| invalid.in_file(&self.path))?;
        let key = Key::generate().map_err(self.failed("write"))?;
        // Appending keeps the file's owner and permissions, and cannot lose a concurrently added
        // key.
        let file = OpenOptions::new().append(true).open(&self.path).map_err(self.failed("write"))?;
        let line_break = if text.ends_with(b"\n") { "" } else { "\n" };
        write_key(file, line_break, &key).map_err(self.failed("write"))?;
        Ok(key.id())
    }

    fn read(&self) -> Result<Zeroizing<Vec<u8>>, KeyError> {
        let file = File::open(&self.path).map_err(self.failed("read"))?;
        // The buffer never grows, which would leave a copy of the keys in freed memory.
        let mut text = Zeroizing::new(Vec::with_capacity(MAX_BYTES + 1));
        (&file).take(MAX_BYTES as u64 + 1).read_to_end(&mut text).map_err(self.failed("read"))?;
        if text.len() > MAX_BYTES {
            return Err(self.failed("read")(io::Error::other("it is longer than 1 MiB")));
        }
        // A key that an editor has just added must be durable before it encrypts anything. Pipes
        // and read-only mounts cannot be synced, and need not be.
        drop(file.sync_all());
        Ok(text)
    }

    fn failed(&self, op: &'static str) -> impl FnOnce(io::Error) -> KeyError {
        move |source| KeyError::Io { op, path: self.path.clone(), source: Arc::new(source) }
    }
}

impl KeyProvider for KeyFile {
    fn keys(&self) -> Result<Vec<Key>, Box<dyn std::error::Error + Send + Sync>> {
        Ok(parse(&self.read()?).map_err(|invalid| invalid.in_file(&self.path))?)
    }
}

/// Writes `prefix` and the key's line in one call, and syncs the file.
fn write_key(mut file: File, prefix: &str, key: &Key) -> io::Result<()> {
    let mut text = Zeroizing::new(Vec::with_capacity(prefix.len() + 80));
    write!(text, "{prefix}{} ", key.id())?;
    key.bytes().iter().try_for_each(|byte| write!(text, "{byte:02x}"))?;
    text.push(b'\n');
    file.write_all(&text)?;
    file.sync_all()
}

/// The first problem of a key file. It never quotes the file.
struct InvalidLine {
    line: usize,
    problem: &'static str,
}

impl InvalidLine {
    fn in_file(self, path: &Path) -> KeyError {
        KeyError::InvalidFile { path: path.to_owned(), line: self.line, problem: self.problem }
    }
}

fn parse(text: &[u8]) -> Result<Vec<Key>, InvalidLine> {
    let mut lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let first = lines.next().unwrap_or_default();
    if first != FIRST_LINE.as_bytes() {
        let problem = match first.starts_with(b"seawall keys ") {
            true => "names a newer version, which this release cannot read",
            false => "is not \"seawall keys 1\". Create a key file with `seawall key new`",
        };
        return Err(InvalidLine { line: 1, problem });
    }
    let mut keys = Vec::new();
    for (text, line) in lines.zip(2..).filter(|(text, _)| !text.is_empty() && !text.starts_with(b"#")) {
        keys.push(parse_key(text).map_err(|problem| InvalidLine { line, problem })?);
    }
    if keys.is_empty() {
        return Err(InvalidLine { line: 1, problem: "is not followed by a key" });
    }
    Ok(keys)
}

fn parse_key(line: &[u8]) -> Result<Key, &'static str> {
    let malformed = "is not a key id of 8 hex digits, a space, and a key of 64 hex digits";
    let (id, rest) = line.split_at_checked(8).ok_or(malformed)?;
    let id = from_hex::<4>(id).ok_or(malformed)?;
    let bytes = rest.strip_prefix(b" ").and_then(from_hex::<32>).ok_or(malformed)?;
    let key = Key::from_bytes(&bytes);
    if key.id() != KeyId(*id) {
        return Err("has a key that does not match its id. Restore the line from a backup of the file");
    }
    Ok(key)
}

fn from_hex<const N: usize>(digits: &[u8]) -> Option<Zeroizing<[u8; N]>> {
    if digits.len() != 2 * N {
        return None;
    }
    let digit = |digit: &u8| char::from(*digit).to_digit(16);
    let mut bytes = Zeroizing::new([0; N]);
    for (byte, [high, low]) in bytes.iter_mut().zip(digits.as_chunks().0) {
        *byte = u8::try_from(digit(high)? << 4 | digit(low)?).ok()?;
    }
    Some(bytes)
}
