//! One machine of the cluster, with its volume and its process.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use crate::application::Process;
use crate::environment::certificates::RotationStage;
use crate::environment::network::{self, Death, Site};
use crate::environment::{SharedConditions, Volume};
use crate::kernel;
use crate::report::note;

pub type SharedVolume = &'static Mutex<Volume>;

pub fn share(volume: Volume) -> SharedVolume {
    Box::leak(Box::new(Mutex::new(volume)))
}

pub struct ServerState {
    pub address: String,
    pub former_address: Option<String>,
    /// Whether the groups of this machine have been told its present address.
    pub is_address_stored: bool,
    pub application_version: u32,
    /// The stage of the certificates that the next process starts with.
    pub rotation_stage: RotationStage,
    pub volume: SharedVolume,
    /// The real volume, while the machine runs without it.
    pub unmounted: Option<SharedVolume>,
    pub backup: Option<Volume>,
    /// The latest process, which may be dead.
    pub process: Option<&'static Process>,
    /// Since when the operator has had the machine stopped.
    pub stopped_at: Option<Duration>,
}

pub struct Server {
    pub id: u64,
    pub site: Site,
    pub conditions: SharedConditions,
    state: Mutex<ServerState>,
}

impl Server {
    pub fn new(id: u64, site: Site, application_version: u32) -> Server {
        let state = ServerState {
            address: site.to_string().replace(' ', "-"),
            former_address: None,
            is_address_stored: true,
            application_version,
            rotation_stage: RotationStage::default(),
            volume: share(Volume::empty()),
            unmounted: None,
            backup: None,
            process: None,
            stopped_at: Some(Duration::ZERO),
        };
        Server { id, site, conditions: SharedConditions::default(), state: Mutex::new(state) }
    }

    pub fn state(&self) -> MutexGuard<'_, ServerState> {
        self.state.lock()
    }

    pub fn volume(&self) -> MutexGuard<'static, Volume> {
        let volume = self.state().volume;
        volume.lock()
    }

    /// Whether the volume is mounted, and has no restored replica that waits for a leader.
    pub fn has_own_volume(&self) -> bool {
        let is_mounted = self.state().unmounted.is_none();
        is_mounted && self.volume().impersonates.is_empty()
    }

    /// The process, if it is alive.
    pub fn process(&self) -> Option<&'static Process> {
        self.state().process.filter(|process| process.is_alive())
    }

    /// Ends the process, and leaves the volume as its death does.
    pub fn stop(&self, death: Death) {
        let mut state = self.state();
        let Some(process) = state.process.filter(|_| state.stopped_at.is_none()) else { return };
        if process.is_alive() {
            note(format_args!("{} ends: {death:?}", self.site));
        }
        network::end_process(process.pid, death);
        state.stopped_at = Some(kernel::now());
        let mut volume = state.volume.lock();
        match network::death_of(process.pid) {
            Some(Death::PowerFailure) => volume.lose_power(kernel::schedule_hash()),
            _ => volume.disk = volume.disk.kill(),
        }
    }

    /// Stops the machine and gives it another volume. Returns the old one.
    pub fn swap_volume(&self, volume: SharedVolume) -> SharedVolume {
        self.stop(Death::PowerFailure);
        volume.lock().neglected_addresses.clear();
        std::mem::replace(&mut self.state().volume, volume)
    }
}
