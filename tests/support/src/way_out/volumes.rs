//! The simulated volumes of one run, which fill up, crash and restart together.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use seawall::io::sim::{Rng, SimDisk};
use seawall::io::{Disk, Failover, Pair};

use super::pick;
use crate::intercepted_disk::{InterceptedDisk, Interceptor, Op};

pub(super) const UNLIMITED: u64 = u64::MAX / 2;

/// Where the log has its standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standby {
    None,
    /// Both directories are full at once.
    SameVolume,
    /// The standby gets a reserve of its own, if that fits into so many free bytes.
    OwnVolume {
        space: u64,
    },
}

#[derive(Clone)]
pub(super) struct Volume {
    disk: SimDisk,
    size: u64,
}

impl Volume {
    fn unlimited() -> Volume {
        let mut volume = Volume { disk: SimDisk::new(), size: 0 };
        volume.resize(UNLIMITED);
        volume
    }

    pub(super) fn size(&self) -> u64 {
        self.size
    }

    pub(super) fn used(&self) -> u64 {
        self.size - self.disk.free_space().unwrap()
    }

    pub(super) fn resize(&mut self, size: u64) {
        self.size = size;
        self.disk.set_space(Some(size));
    }

    pub(super) fn leave_free(&mut self, bytes: u64) {
        self.resize(self.used() + bytes);
    }

    /// The size of all files whose names have this ending.
    pub(super) fn bytes_of(&self, ending: &str) -> u64 {
        self.files().iter().filter(|(name, _)| name.ends_with(ending)).map(|(_, size)| size).sum()
    }

    /// The names and sizes of the files.
    fn files(&self) -> Vec<(String, u64)> {
        let with_size = |name: String| {
            let size = self.disk.contents(&name).map_or(0, |contents| contents.len() as u64);
            (name, size)
        };
        self.disk.files().into_iter().map(with_size).collect()
    }

    /// The volume after a kill that came when the disk had received so many calls.
    fn killed_after(&self, calls: u64) -> Volume {
        let next_change = self.disk.history().into_iter().find(|call| *call >= calls);
        let disk = next_change.map_or_else(|| self.disk.kill(), |call| self.disk.before(call).unwrap());
        Volume { disk, size: self.size }
    }
}

/// Notes how many calls each of two disks has received, before each call that changes either.
#[derive(Clone)]
struct Moments {
    disks: [SimDisk; 2],
    noted: Arc<Mutex<Vec<[u64; 2]>>>,
}

impl Interceptor for Moments {
    fn around<T>(&self, op: Op<'_>, _: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if !matches!(op, Op::Read | Op::Len | Op::Open(_) | Op::FreeSpace) {
            self.noted.lock().push(self.disks.each_ref().map(SimDisk::calls));
        }
        call()
    }
}

#[derive(Clone)]
pub(super) struct Volumes {
    pub(super) primary: Volume,
    /// Only for [`Standby::OwnVolume`].
    pub(super) standby: Option<Volume>,
    placement: Standby,
    moments: Arc<Mutex<Vec<[u64; 2]>>>,
}

impl Volumes {
    pub(super) fn unlimited(placement: Standby) -> Volumes {
        let standby = matches!(placement, Standby::OwnVolume { .. }).then(Volume::unlimited);
        Volumes { primary: Volume::unlimited(), standby, placement, moments: Arc::default() }
    }

    pub(super) fn disk(&self) -> io::Result<Arc<dyn Disk>> {
        let failover = Failover { after: Duration::from_mins(1), back_after: Duration::from_hours(1) };
        let disk = &self.primary.disk;
        let Some(standby) = &self.standby else {
            return Ok(match self.placement {
                Standby::None => Arc::new(disk.clone()),
                _ => Arc::new(Pair::new(disk.subdir("primary")?, disk.subdir("standby")?, failover)),
            });
        };
        let moments =
            Moments { disks: [disk.clone(), standby.disk.clone()], noted: Arc::clone(&self.moments) };
        let primary = InterceptedDisk::wrap(disk.subdir("primary")?, moments.clone());
        let standby = InterceptedDisk::wrap(standby.disk.subdir("standby")?, moments);
        // A timeout would only cost a thread for each call.
        Ok(Arc::new(Pair::new(primary, standby, Failover { after: Duration::ZERO, ..failover })))
    }

    pub(super) fn take_free_space(&mut self) {
        self.primary.leave_free(0);
        self.standby.iter_mut().for_each(|standby| standby.leave_free(0));
    }

    /// The volumes after `event`, such as a power failure, has struck each disk.
    pub(super) fn after(&self, event: impl Fn(&SimDisk) -> SimDisk) -> Volumes {
        let after = |volume: &Volume| Volume { disk: event(&volume.disk), size: volume.size };
        self.with(after(&self.primary), self.standby.as_ref().map(after))
    }

    /// Begins the time from which [`Volumes::killed_at_random`] draws a moment.
    pub(super) fn keep_history(&self) {
        self.primary.disk.keep_history();
        self.standby.iter().for_each(|standby| standby.disk.keep_history());
        self.moments.lock().clear();
    }

    /// The number of moments since [`Volumes::keep_history`].
    pub(super) fn moments(&self) -> usize {
        match self.standby {
            Some(_) => self.moments.lock().len(),
            None => self.primary.disk.history().len(),
        }
    }

    pub(super) fn killed_at_random(&self, rng: &mut Rng) -> Volumes {
        if self.moments() == 0 {
            return self.after(SimDisk::kill);
        }
        let Some(standby) = &self.standby else {
            return self.with(self.primary.killed_after(pick(rng, &self.primary.disk.history())), None);
        };
        let [of_primary, of_standby] = pick(rng, &self.moments.lock());
        self.with(self.primary.killed_after(of_primary), Some(standby.killed_after(of_standby)))
    }

    fn with(&self, primary: Volume, standby: Option<Volume>) -> Volumes {
        Volumes { primary, standby, placement: self.placement, moments: Arc::default() }
    }

    /// The files of both volumes, for a failure's message.
    pub(super) fn describe(&self) -> String {
        let describe = |volume: &Volume| {
            let mut files = volume.files();
            files.retain(|(name, _)| !name.ends_with(".snap"));
            format!("{files:?}, and {} bytes of snapshots", volume.bytes_of(".snap"))
        };
        format!(
            "{}; standby: {}",
            describe(&self.primary),
            self.standby.as_ref().map_or("none".to_owned(), describe)
        )
    }
}
