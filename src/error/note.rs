//! Adds text to the message of an I/O error, and leaves the error itself as it is.
//!
//! Applications match the fields of [`Error::Io`] and its `raw_os_error`. The variant cannot gain a
//! field, and an [`io::Error`] has either an OS code or a text. So the notes are kept here, by the
//! address of the source that all clones of an error share.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use super::Error;

struct Note {
    /// While this exists, no other error can get the same address.
    source: Weak<io::Error>,
    text: String,
}

/// An application that keeps more such errors than this sees the oldest ones without their notes.
const MAX_NOTES: usize = 256;

/// Oldest first.
static NOTES: Mutex<Vec<Note>> = Mutex::new(Vec::new());

fn notes() -> MutexGuard<'static, Vec<Note>> {
    NOTES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The text that follows `source` in a message; empty if there is none.
pub(crate) fn of(source: &Arc<io::Error>) -> String {
    match notes().iter().rfind(|note| note.source.as_ptr() == Arc::as_ptr(source)) {
        Some(note) => note.text.clone(),
        None => String::new(),
    }
}

impl Error {
    /// Appends `text` to the OS's message in an I/O error. Any other error stays as it is.
    pub(crate) fn with_note(self, text: String) -> Error {
        if let Error::Io { source, .. } = &self {
            let mut notes = notes();
            notes.retain(|note| note.source.strong_count() > 0);
            if notes.len() == MAX_NOTES {
                notes.remove(0);
            }
            notes.push(Note { source: Arc::downgrade(source), text });
        }
        self
    }

    /// If the disk is full, says in the message that the write needs this many bytes.
    pub(crate) fn needing_space(self, bytes: u64) -> Error {
        if self.is_full() {
            self.with_note(format!("; the write needs {bytes} bytes of free space"))
        } else {
            self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_keeps_the_os_code_and_belongs_to_one_error() {
        let error = || Error::io("open", "dir", io::Error::from_raw_os_error(2));
        let noted = error().with_note("; a note".to_owned()).clone();
        assert!(noted.to_string().contains("(os error 2); a note"), "{noted}");
        assert!(matches!(&noted, Error::Io { source, .. } if source.raw_os_error() == Some(2)));
        drop(noted);
        assert!(!error().to_string().contains("a note"));
    }
}
