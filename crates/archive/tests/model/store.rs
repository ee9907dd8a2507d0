//! An in-memory store that misbehaves on request.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Mutex, MutexGuard};

use seawall_archive::Store;

/// A fault that hits one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Error,
    /// A put takes effect, and then reports an error.
    LostResponse,
    Panic,
    EmptyListing,
    /// A listing stops halfway, in sorted order.
    TruncatedListing,
}

#[derive(Default)]
pub struct Volume {
    /// Each object with the number of the put that wrote it.
    pub objects: BTreeMap<String, (u64, Vec<u8>)>,
    pub puts: u64,
    /// A fault, and the number of calls that it could apply to which pass first.
    pub fault: Option<(Fault, u64)>,
    /// Every call fails, as it does for a process that has been killed.
    pub is_down: bool,
    pub denies_deletes: bool,
    /// Reading these objects fails until they are removed, even if they are overwritten.
    pub unreadable: BTreeSet<String>,
    pub capacity: Option<usize>,
    /// The manifests that were written and removed since the model last looked.
    pub written: Vec<String>,
    pub removed: Vec<String>,
}

#[derive(Default)]
pub struct Unreliable(Mutex<Volume>);

pub const POINTS: &str = "catalog/points/";

impl Volume {
    /// Prints the names of all objects, and the segments that each manifest names.
    pub fn print(&self) {
        for (name, (_, bytes)) in &self.objects {
            println!("{name}");
            let text = String::from_utf8_lossy(bytes);
            let files = text.lines().filter(|line| name.starts_with(POINTS) && line.contains(" segments/"));
            files.for_each(|file| println!("    {file}"));
        }
    }

    pub fn size(&self) -> usize {
        self.objects.values().map(|(_, bytes)| bytes.len()).sum()
    }
}

impl Unreliable {
    pub fn volume(&self) -> MutexGuard<'_, Volume> {
        self.0.lock().unwrap()
    }

    /// Returns the fault for this call, unless it is one that ends the call.
    fn call(&self, possible: &[Fault]) -> io::Result<Option<Fault>> {
        let mut volume = self.volume();
        let fault = match &mut volume.fault {
            Some((fault, passing)) if possible.contains(fault) && *passing > 0 => {
                *passing -= 1;
                None
            }
            Some((fault, _)) if possible.contains(fault) => volume.fault.take().map(|(fault, _)| fault),
            _ => None,
        };
        let is_down = volume.is_down;
        drop(volume);
        match fault {
            // Unlike `panic!`, this prints nothing.
            Some(Fault::Panic) => std::panic::resume_unwind(Box::new("a bug in the store")),
            _ if is_down || fault == Some(Fault::Error) => Err(io::Error::other("unavailable")),
            _ => Ok(fault),
        }
    }
}

impl Store for Unreliable {
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let fault = self.call(&[Fault::Error, Fault::LostResponse, Fault::Panic])?;
        let mut volume = self.volume();
        if volume.capacity.is_some_and(|capacity| volume.size() + bytes.len() > capacity) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        volume.puts += 1;
        let object = (volume.puts, bytes.to_vec());
        volume.objects.insert(name.to_owned(), object);
        volume.written.extend(name.strip_prefix(POINTS).map(str::to_owned));
        fault.map_or(Ok(()), |_| Err(io::Error::other("connection reset")))
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        self.call(&[Fault::Error])?;
        if self.volume().unreadable.contains(name) {
            return Err(io::Error::from_raw_os_error(5));
        }
        Ok(self.volume().objects.get(name).ok_or(io::ErrorKind::NotFound)?.1.clone())
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        let fault = self.call(&[Fault::Error, Fault::Panic, Fault::EmptyListing, Fault::TruncatedListing])?;
        let volume = self.volume();
        let from = volume.objects.range(prefix.to_owned()..).map(|(name, _)| name);
        let mut names: Vec<String> = from.take_while(|name| name.starts_with(prefix)).cloned().collect();
        match fault {
            Some(Fault::EmptyListing) => names.clear(),
            Some(_) => names.truncate(names.len().saturating_sub(2).max(names.len() / 2)),
            None => {}
        }
        Ok(names)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.call(&[Fault::Error])?;
        let mut volume = self.volume();
        if volume.denies_deletes {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        volume.unreadable.remove(name);
        volume.objects.remove(name);
        volume.removed.extend(name.strip_prefix(POINTS).map(str::to_owned));
        Ok(())
    }

    fn location(&self) -> Option<String> {
        Some("/mnt/backup".to_owned())
    }

    fn max_concurrent_reads(&self) -> usize {
        1
    }
}
