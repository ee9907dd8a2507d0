//! Connects a view, which writes its snapshot on one thread, to a transfer, which reads it on
//! others. At most three chunks are in memory.

use std::io::{self, Read, Write};
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

use crate::wire::frame::CHUNK;

#[derive(Default)]
pub(super) struct Pipe {
    state: Mutex<PipeState>,
    changed: Condvar,
}

#[derive(Default)]
struct PipeState {
    chunk: Option<Vec<u8>>,
    chunks_written: u64,
    /// Set after the last chunk.
    is_complete: bool,
    /// Why nothing more passes: one end has been dropped, or the transfer has been abandoned.
    broken: Option<String>,
}

pub(super) struct PipeWriter {
    pipe: Arc<Pipe>,
    buffer: Vec<u8>,
}

pub(super) struct PipeReader {
    pipe: Arc<Pipe>,
    chunk: io::Cursor<Vec<u8>>,
}

impl Pipe {
    pub(super) fn ends(self: &Arc<Self>) -> (PipeWriter, PipeReader) {
        let writer = PipeWriter { pipe: Arc::clone(self), buffer: Vec::new() };
        (writer, PipeReader { pipe: Arc::clone(self), chunk: io::Cursor::default() })
    }

    /// Fails both ends, but a complete snapshot can still be read. The first reason is kept.
    pub(super) fn fail(&self, why: impl ToString) {
        self.state.lock().broken.get_or_insert_with(|| why.to_string());
        self.changed.notify_all();
    }

    pub(super) fn is_broken(&self) -> bool {
        self.state.lock().broken.is_some()
    }

    /// The number of chunks so far, if the next step is the reader's.
    pub(super) fn blocked_at(&self) -> Option<u64> {
        let state = self.state.lock();
        let awaits_reader = state.chunk.is_some() || state.is_complete;
        awaits_reader.then_some(state.chunks_written)
    }

    /// Whether the reader has taken the last chunk.
    pub(super) fn is_drained(&self) -> bool {
        let state = self.state.lock();
        state.is_complete && state.chunk.is_none()
    }
}

impl PipeWriter {
    fn pass_chunk(&mut self, is_last: bool) -> io::Result<()> {
        let mut state = self.pipe.state.lock();
        self.pipe.changed.wait_while(&mut state, |state| state.chunk.is_some() && state.broken.is_none());
        if let Some(why) = &state.broken {
            return Err(io::Error::other(why.clone()));
        }
        state.chunk = Some(std::mem::take(&mut self.buffer));
        state.chunks_written += 1;
        state.is_complete = is_last;
        self.pipe.changed.notify_all();
        Ok(())
    }

    /// Ends the data, and waits until the reader is done with them, or the pipe is broken.
    pub(super) fn finish(mut self) {
        if self.pass_chunk(true).is_ok() {
            self.pipe.changed.wait_while(&mut self.pipe.state.lock(), |state| state.broken.is_none());
        }
    }
}

impl Write for PipeWriter {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        if self.buffer.len() >= CHUNK {
            self.pass_chunk(false)?;
        }
        let before = self.buffer.len();
        self.buffer.extend(buf.iter().take(CHUNK - before));
        Ok(self.buffer.len() - before)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for PipeWriter {
    fn drop(&mut self) {
        self.pipe.fail("the view has ended early");
    }
}

impl Read for PipeReader {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        loop {
            let length = self.chunk.read(buf)?;
            if length > 0 || buf.is_empty() {
                return Ok(length);
            }
            let mut state = self.pipe.state.lock();
            let is_pending =
                |state: &mut PipeState| state.chunk.is_none() && !state.is_complete && state.broken.is_none();
            self.pipe.changed.wait_while(&mut state, is_pending);
            match (state.chunk.take(), &state.broken) {
                (Some(chunk), _) => self.chunk = io::Cursor::new(chunk),
                (None, Some(why)) if !state.is_complete => return Err(io::Error::other(why.clone())),
                (None, _) => return Ok(0),
            }
            self.pipe.changed.notify_all();
        }
    }
}

impl Drop for PipeReader {
    fn drop(&mut self) {
        self.pipe.fail("the transfer has ended");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_finished_writer_ends_the_data() {
        for is_finished in [true, false] {
            let (mut writer, mut reader) = Arc::new(Pipe::default()).ends();
            let data: Vec<u8> = (0..3 * CHUNK + 5).map(|at| u8::try_from(at % 251).unwrap()).collect();
            let expected = data.clone();
            let writing = std::thread::spawn(move || {
                writer.write_all(&data).unwrap();
                if is_finished {
                    writer.finish();
                }
            });
            let mut read = Vec::new();
            assert_eq!(reader.read_to_end(&mut read).is_ok(), is_finished);
            assert_eq!(read == expected, is_finished);
            drop(reader);
            writing.join().unwrap();
        }
    }
}
