//! `KeyFile`: keys in a text file, whose format [`key_text`] has.
//!
//! **Invariant.** The file is valid at every moment of an `add_key`. The new line is appended as a
//! comment, with `#` in place of its first digit. Once it is durable, overwriting that one
//! character makes it a key. Replacing the file instead would lose its owner, its ACL and its
//! links, and would need a lock against a concurrent `add_key`.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::PathBuf;
use std::sync::Arc;

use zeroize::Zeroizing;

use super::key::{Key, KeyError, KeyProvider};
use super::key_text::{self, Encoding, HEADER, InvalidLine};
use crate::error::KeyId;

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
        if let Err(e) = write_first_key(file, &key) {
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
    /// [`KeyError::Io`]; [`KeyError::InvalidFile`]. The earlier keys are never changed, and the
    /// file stays valid even after a crash or on a full disk.
    pub fn add_key(&self) -> Result<KeyId, KeyError> {
        let file =
            OpenOptions::new().read(true).write(true).open(&self.path).map_err(self.failed("write"))?;
        let stored = read(&file).map_err(self.failed("read"))?;
        self.parse(&stored)?;
        let key = Key::generate().map_err(self.failed("write"))?;
        self.append(&file, &stored, &key).map_err(self.failed("write"))?;
        Ok(key.id())
    }

    /// Appends `key` to `file`, whose content was `stored`.
    fn append(&self, mut file: &File, stored: &[u8], key: &Key) -> io::Result<()> {
        let encoding = Encoding::of(stored);
        let mut line = line_of(key)?;
        let first_digit = line.first_mut().map_or(b'#', |first| std::mem::replace(first, b'#'));
        let after_line_break = Zeroizing::new([b"\n", &line[..]].concat());
        // An interrupted append may have left half a code unit.
        let padding = vec![0; stored.len() % encoding.width()];
        let is_at_line_start = padding.is_empty() && stored.ends_with(&encoding.encode(b"\n"));
        let comment = encoding.encode(if is_at_line_start { &line } else { &after_line_break });
        let appended = Zeroizing::new([&padding[..], &comment[..]].concat());
        if stored.len() + appended.len() > MAX_BYTES {
            return Err(io::Error::other("it would exceed 1 MiB. Remove the keys that are no longer needed"));
        }

        // One write, because another process may append between two.
        if OpenOptions::new().append(true).open(&self.path)?.write(&appended)? < appended.len() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        file.sync_all()?;

        file.rewind()?;
        let text = encoding.decode(&read(file)?);
        let line_break = text.windows(after_line_break.len()).position(|found| *found == **after_line_break);
        let changed = || io::Error::other("another program changed it meanwhile. No key was added; retry");
        let offset = (line_break.ok_or_else(changed)? + 1) * encoding.width();
        file.seek(SeekFrom::Start(offset as u64))?;
        file.write_all(&encoding.encode(&[first_digit]))?;
        file.sync_all()
    }

    fn parse(&self, stored: &[u8]) -> Result<Vec<Key>, KeyError> {
        let in_file =
            |InvalidLine { line, problem }| KeyError::InvalidFile { path: self.path.clone(), line, problem };
        key_text::parse(stored).map_err(in_file)
    }

    fn failed(&self, op: &'static str) -> impl FnOnce(io::Error) -> KeyError {
        move |source| KeyError::Io { op, path: self.path.clone(), source: Arc::new(source) }
    }
}

impl KeyProvider for KeyFile {
    fn keys(&self) -> Result<Vec<Key>, Box<dyn std::error::Error + Send + Sync>> {
        let file = File::open(&self.path).map_err(self.failed("read"))?;
        let stored = read(&file).map_err(self.failed("read"))?;
        // A key that an editor has just added must be durable before it encrypts anything. Pipes
        // and read-only mounts cannot be synced, and need not be.
        drop(file.sync_all());
        Ok(self.parse(&stored)?)
    }
}

fn read(file: &File) -> io::Result<Zeroizing<Vec<u8>>> {
    // The buffer never grows, which would leave a copy of the keys in freed memory.
    let mut stored = Zeroizing::new(Vec::with_capacity(MAX_BYTES + 1));
    file.take(MAX_BYTES as u64 + 1).read_to_end(&mut stored)?;
    if stored.len() > MAX_BYTES {
        return Err(io::Error::other("it is longer than 1 MiB"));
    }
    Ok(stored)
}

fn write_first_key(mut file: File, key: &Key) -> io::Result<()> {
    let line = line_of(key)?;
    file.write_all(&Zeroizing::new([HEADER.as_bytes(), b"\n", &line[..]].concat()))?;
    file.sync_all()
}

fn line_of(key: &Key) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut line = Zeroizing::new(Vec::with_capacity(80));
    write!(line, "{} ", key.id())?;
    key.bytes().iter().try_for_each(|byte| write!(line, "{byte:02x}"))?;
    line.push(b'\n');
    Ok(line)
}
