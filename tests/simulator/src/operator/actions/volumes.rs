//! Volumes that are replaced, missing, restored or cloned.

use std::collections::BTreeMap;
use std::time::Duration;

use seawall::io::sim::SimDisk;
use seawall_replica::admin::check_restorable;
use tokio::time::sleep;

use super::{Action, Step};
use crate::application::{Boot, Process};
use crate::environment::network::{self, Death, Site};
use crate::environment::{Device, SharedConditions, Volume, VolumeId};
use crate::kernel::Pid;
use crate::operator::server::{Server, SharedVolume, share};
use crate::oracle::Incarnation;
use crate::report::{self, note};

/// Hosts that are up and connected for this long have met.
const MEETING: Duration = Duration::from_secs(4);

impl Step {
    /// Stops a server and gives it an empty volume. Returns the old one.
    pub(super) fn mount_empty_volume(&mut self, server: &'static Server) -> SharedVolume {
        self.begin(format_args!("{}, which gets an empty volume", server.site));
        server.swap_volume(share(Volume::empty()))
    }

    pub(super) async fn replace_disk(&mut self) -> Option<()> {
        let server = self.pick_server();
        if !self.world.may_lose_data(server) {
            return None;
        }
        self.mount_empty_volume(server);
        self.return_later(server).await
    }

    pub(super) async fn missing_volume(&mut self) -> Option<()> {
        let server = self.pick_server();
        if !self.world.may_lose_data(server) {
            return None;
        }
        let real = self.mount_empty_volume(server);
        server.state().unmounted = Some(real);
        self.world.start_server(server);
        self.fault_lasts().await;
        remount(server);
        self.return_later(server).await
    }

    pub(super) async fn backup(&mut self) -> Option<&'static Server> {
        let server = self.pick_server();
        server.process().filter(|_| self.world.may_lose_data(server))?;
        self.begin(server.site);
        let volume = self.back_up(server).await.filter(|_| self.world.may_lose_data(server))?;
        server.state().backup = Some(volume);
        Some(server)
    }

    /// Copies the log of a running host to a new volume.
    pub(super) async fn back_up(&self, server: &Server) -> Option<Volume> {
        let process = server.process()?;
        let original = server.volume().clone();
        let disk = SimDisk::new();
        // On a device, the backup's files do not count as memory of the host.
        let target = Device::mount(disk.clone(), 0, Box::leak(Box::default()), Duration::ZERO);
        let backing_up = async move {
            let log = process.service()?.log;
            let backing_up = move || {
                let was_restorable = check_restorable(&log).is_ok();
                log.backup_on(target).ok().filter(|_| was_restorable && check_restorable(&log).is_ok())
            };
            tokio::task::spawn_blocking(backing_up).await.ok()?
        };
        process.call(backing_up).await??;
        let is_unchanged = original.incarnations == server.volume().incarnations;
        let Volume { incarnations, has_bit_rot, .. } = original;
        is_unchanged.then(|| Volume { disk, incarnations, has_bit_rot, ..Volume::empty() })
    }

    pub(super) fn changes(&self) -> BTreeMap<usize, u64> {
        self.world.groups().iter().map(|group| (group.number, group.membership().changes_begun())).collect()
    }

    pub(super) async fn restore_backup(&mut self) -> Option<()> {
        let with_backup = self.world.servers.iter().filter(|server| server.state().backup.is_some());
        let server = match self.random.choose(with_backup) {
            Some(server) => server,
            None => self.backup().await?,
        };
        sleep(self.random.millis(100..=10_000)).await;
        let backup = server.state().backup.take()?;
        self.restore(server, backup, "a backup")?;
        self.return_later(server).await
    }

    /// The guide says to delete the identity file from an image. An operator who forgets that is
    /// safe only if all other hosts have met the member since, in a later run.
    pub(super) async fn roll_back_image(&mut self) -> Option<()> {
        let world = self.world;
        let server = self.pick_server();
        world.may_lose_data(server).then_some(())?;
        let mut image = server.volume().image();
        let changes = self.changes();
        let forks = world.forks();
        // Such an image is the very directory that `recover` has left, so no host can tell it from
        // a second restore of the cluster. The guide forbids it.
        let may_have_recovery = forks > 0 && !server.has_own_volume();
        note(format_args!("an image is taken of {}", server.site));
        world.restart(server);
        let later_run = self.calm_processes();
        sleep(MEETING + 8 * world.scenario.latency).await;
        let witnesses =
            later_run.filter(|pids| Some(pids) == self.calm_processes().as_ref()).map(|_| self.volume_ids());
        sleep(self.random.millis(100..=10_000)).await;
        let has_peers = |group: &&Incarnation| group.membership().newest().voters.len() > 1;
        let is_noticeable = witnesses == Some(self.volume_ids())
            && changes == self.changes()
            && world.groups_on(server).iter().all(has_peers)
            && world.may_pass_for_original(server);
        if forks != world.forks() || may_have_recovery {
            return None;
        }
        if is_noticeable {
            self.restore(server, image, "an image with its identity file")?;
            report::reached("an image is restored with its identity file");
        } else {
            self.turn_into_copy(&mut image);
            self.restore(server, image, "an image")?;
        }
        self.return_later(server).await
    }

    /// Gives an image what shows its host that it is not the original.
    pub(super) fn turn_into_copy(&mut self, image: &mut Volume) {
        let has_fingerprint = image.disk.contents("replica/fingerprint").is_some();
        if has_fingerprint && !self.random.one_in(4) {
            report::reached("a host starts on a copy of its files");
            image.renumber_files();
        } else {
            image.forget_identity();
        }
    }

    /// The processes of all hosts, if none has met a fault that could keep it from its peers.
    fn calm_processes(&self) -> Option<Vec<Pid>> {
        let is_calm = !self.world.has_begun(Action::hides_hosts);
        let running = |server: &Server| server.process().filter(|_| is_calm).map(|process| process.pid);
        self.world.servers.iter().map(running).collect()
    }

    fn volume_ids(&self) -> Vec<VolumeId> {
        self.world.servers.iter().map(|server| server.volume().id).collect()
    }

    pub(super) fn restore(&mut self, server: &'static Server, mut volume: Volume, what: &str) -> Option<()> {
        if !self.world.may_lose_data(server) {
            return None;
        }
        self.begin(format_args!("{} from {what}", server.site));
        server.stop(Death::PowerFailure);
        for number in volume.incarnations.values() {
            Incarnation::numbered(*number).history().set_may_precede_fork(server.id);
        }
        volume.impersonates = volume.incarnations.keys().copied().collect();
        server.swap_volume(share(volume));
        Some(())
    }

    /// Runs a second process with a copy of a host's volume, at an address that no peer knows.
    pub(super) async fn clone_host(&mut self) -> Option<()> {
        let world = self.world;
        let server = self.pick_server();
        // An image of an only voter is a cluster by itself.
        let has_peers = |group: &&Incarnation| {
            let membership = group.membership();
            group.founders.len() > 1 && membership.changes_begun() == 0
        };
        if !world.may_lose_data(server) {
            return None;
        }
        let may_be_image =
            world.may_pass_for_original(server) && world.groups_on(server).iter().all(has_peers);
        self.begin(server.site);
        let mut volume = server.volume().image();
        if !may_be_image || self.random.one_in(2) {
            self.turn_into_copy(&mut volume);
        }
        let mut boot = Boot {
            site: Site::Clone(server.id),
            volume: share(volume),
            conditions: Box::leak(Box::<SharedConditions>::default()),
            ..world.boot(server)
        };
        boot.addresses[server.id as usize - 1].1 = format!("clone-of-{}", server.id);
        let clone = Process::start(boot);
        world.clones.lock().push(clone);
        self.fault_lasts().await;
        note(format_args!("{} ends", clone.boot.site));
        network::end_process(clone.pid, Death::Kill);
        Some(())
    }
}

/// Stops a server that runs without its volume, and gives the volume back.
pub fn remount(server: &Server) {
    let real = server.state().unmounted.take();
    if let Some(real) = real {
        note(format_args!("{} gets its volume back", server.site));
        server.swap_volume(real);
    }
}
