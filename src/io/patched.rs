//! [`Patched`]: a read-only file with some of its bytes replaced in memory.

use std::io;
use std::sync::Arc;

use super::File;
use super::read_only::{ReadFile, ReadOnly};
use crate::util::size_conversions::in_memory;

/// Bytes, and their offset in the file that they belong to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Patch {
    pub(crate) offset: u64,
    pub(crate) bytes: Vec<u8>,
}

impl Patch {
    fn end(&self) -> u64 {
        self.offset.saturating_add(self.bytes.len() as u64)
    }
}

/// A read-only file with patches laid over it. The patches do not change its length.
#[derive(Debug)]
pub(crate) struct Patched {
    /// `None` for a file that consists of its patches alone.
    file: Option<Arc<dyn File>>,
    patches: Vec<Patch>,
}

impl Patched {
    pub(crate) fn over(file: Arc<dyn File>, patches: Vec<Patch>) -> Arc<dyn File> {
        Arc::new(ReadOnly(Patched { file: Some(file), patches }))
    }

    pub(crate) fn in_memory(bytes: Vec<u8>) -> Arc<dyn File> {
        Arc::new(ReadOnly(Patched { file: None, patches: vec![Patch { offset: 0, bytes }] }))
    }
}

impl ReadFile for Patched {
    fn inner(&self) -> Option<&dyn File> {
        self.file.as_deref()
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let got = match &self.file {
            Some(file) => file.read_at(buf, offset)?,
            None => buf.len().min(in_memory(self.len()?.saturating_sub(offset))),
        };
        for patch in &self.patches {
            let to = buf.iter_mut().take(got).skip(in_memory(patch.offset.saturating_sub(offset)));
            let from = patch.bytes.iter().skip(in_memory(offset.saturating_sub(patch.offset)));
            to.zip(from).for_each(|(to, from)| *to = *from);
        }
        Ok(got)
    }

    fn len(&self) -> io::Result<u64> {
        match &self.file {
            Some(file) => file.len(),
            None => Ok(self.patches.iter().map(Patch::end).max().unwrap_or(0)),
        }
    }
}
