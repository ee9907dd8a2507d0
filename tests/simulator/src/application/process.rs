//! One lifetime of the service on one machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use seawall::io::Disk;
use seawall::raft::{RaftLog, RaftOptions};
use seawall_replica::{Error, Host, HostOptions};
use tokio::sync::{oneshot, watch};
use tokio::task::{AbortHandle, JoinSet};

use super::partitions::PartitionSet;
use super::replicas::Replicas;
use super::{Boot, hooks};
use crate::environment::Device;
use crate::environment::certificates::RotationStage;
use crate::environment::network::{self, Death, Endpoint, Site};
use crate::kernel::{self, Pid};
use crate::report::{self, Property, fail, note};

/// The handles that the application keeps while it runs.
#[derive(Clone)]
pub struct Service {
    pub host: Host,
    pub log: RaftLog,
}

/// A process is never freed, because its destructors must not run after its death.
pub struct Process {
    pub pid: Pid,
    pub boot: Boot,
    pub replicas: Replicas,
    /// By member, the address that `Host::set_address` has put in place of the configured one.
    pub set_addresses: Mutex<BTreeMap<u64, String>>,
    /// The stage of the certificates in use, which `Host::set_tls` advances.
    pub rotation_stage: Mutex<RotationStage>,
    partition_set: PartitionSet,
    runtime: OnceLock<tokio::runtime::Handle>,
    service: Mutex<Option<Service>>,
    is_up: watch::Sender<bool>,
    tasks: Mutex<JoinSet<()>>,
    startup_error: OnceLock<Error>,
    drain_calls: AtomicU64,
}

struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn start_host(
    options: HostOptions,
    disk: Arc<dyn Disk>,
    log: RaftOptions,
    addresses: Vec<(u64, String)>,
) -> Result<Service, Error> {
    let host = options.start_on(disk, log, addresses).await?;
    report::called("Host::log");
    Ok(Service { log: host.log().expect("the host has just started"), host })
}

impl Process {
    pub fn start(boot: Boot) -> &'static Process {
        let process: &Process = Box::leak(Box::new(Process {
            pid: network::begin_process(boot.site),
            rotation_stage: Mutex::new(boot.rotation_stage),
            boot,
            replicas: Replicas::default(),
            partition_set: PartitionSet::default(),
            runtime: OnceLock::new(),
            service: Mutex::default(),
            is_up: watch::Sender::new(false),
            set_addresses: Mutex::default(),
            tasks: Mutex::default(),
            startup_error: OnceLock::new(),
            drain_calls: AtomicU64::new(0),
        }));
        hooks::register(process.pid, &process.boot);
        kernel::run_as(process.pid, move || process.main());
        process
    }

    fn main(&'static self) {
        let mut builder = match self.boot.scenario.workers {
            0 => tokio::runtime::Builder::new_current_thread(),
            _ => tokio::runtime::Builder::new_multi_thread(),
        };
        let runtime =
            builder.worker_threads(self.boot.scenario.workers.max(1)).enable_time().build().unwrap();
        self.runtime.get_or_init(|| runtime.handle().clone());
        runtime.block_on(async {
            match self.start_service().await {
                Ok(service) => *self.service.lock() = Some(service),
                Err(e) => {
                    note(format_args!("{} cannot start: {e}", self.boot.site));
                    self.startup_error.get_or_init(|| e);
                    network::end_process(self.pid, Death::Kill);
                }
            }
            if self.boot.scenario.uses_partitions {
                self.spawn(self.run_partitions());
            }
            self.spawn(self.start_replicas());
            self.is_up.send_replace(true);
            std::future::pending().await
        })
    }

    async fn start_service(&self) -> Result<Service, Error> {
        let Boot { scenario, site, id, addresses, application_version, skipped, volume, conditions, .. } =
            &self.boot;
        let inode = volume.lock().inode;
        let disk = Device::mount(volume.lock().disk.clone(), inode, conditions, scenario.sync_time);
        let log = RaftOptions::new().create_by_default().node_id(*id).wal(scenario.wal_options(*id));
        let (_, address) = addresses.iter().find(|(member, _)| member == id).expect("a host has an address");
        let cluster_name = match site {
            // In half of the scenarios, the other cluster has no name.
            Site::Foreign(_) if scenario.has_snapshot_views => "",
            Site::Foreign(_) => "staging",
            _ => "production",
        };
        let options =
            scenario.host_options(*application_version, cluster_name).transport(Endpoint::listen(address));
        let options =
            skipped.iter().fold(options, |options, skip| options.skip_command(skip.group, skip.index));
        let options = options.snapshots_on_demand(self.boot.has_snapshots_on_demand);
        let options = self.boot.tls.iter().cloned().fold(options, HostOptions::tls);
        report::called("Host::start");
        let service = start_host(options, disk, log, self.boot.listed_addresses()).await?;
        report::called("Host::id");
        assert_eq!(service.host.id(), *id);
        let volume = volume.lock();
        let is_drained = service.host.is_drained();
        if volume.is_drained.is_some_and(|stored| stored != is_drained) && !volume.has_bit_rot {
            fail(Property::StoredSettings, format!("{site} starts with is_drained = {is_drained}"));
        }
        Ok(service)
    }

    pub(super) fn partition_set(&self) -> &PartitionSet {
        &self.partition_set
    }

    pub fn id(&self) -> u64 {
        self.boot.id
    }

    pub fn is_alive(&self) -> bool {
        network::death_of(self.pid).is_none()
    }

    pub fn startup_error(&self) -> Option<&Error> {
        self.startup_error.get()
    }

    pub fn is_stopping(&self) -> bool {
        *self.is_up.borrow() && self.service.lock().is_none()
    }

    /// Only for the process's own tasks, which may be the last to drop the handles.
    pub fn service(&self) -> Option<Service> {
        self.service.lock().clone()
    }

    /// Runs a task in the process, whose host must have started.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn_on(task, self.runtime.get().expect("the process is up"))
    }

    /// Runs `work` in the process once its host has started. Returns `None` if the process ends
    /// first. Dropping the future cancels the work.
    pub async fn call<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> Option<T> {
        let calling = async {
            self.is_up.subscribe().wait_for(|is_up| *is_up).await.ok()?;
            let (reply, result) = oneshot::channel();
            let _task = AbortOnDrop(self.spawn(async move { drop(reply.send(work.await)) }));
            result.await.ok()
        };
        tokio::select! {
            biased;
            () = network::died(self.pid) => None,
            result = calling => result,
        }
    }

    pub async fn init(&self, group: u64, voters: BTreeSet<u64>) -> Option<Result<bool, Error>> {
        report::called("Host::init");
        Some(self.service()?.host.init(group, voters).await)
    }

    /// Calls `Host::drain` or `Host::resume`, and records what the next start must show.
    pub async fn set_drained(&self, is_drained: bool) -> Option<()> {
        let host = self.service()?.host;
        let calls = self.drain_calls.fetch_add(1, Ordering::Relaxed) + 1;
        self.boot.volume.lock().is_drained = None;
        report::called(if is_drained { "Host::drain" } else { "Host::resume" });
        if is_drained { host.drain().await } else { host.resume().await }.ok()?;
        if self.drain_calls.load(Ordering::Relaxed) == calls {
            self.boot.volume.lock().is_drained = Some(is_drained);
        }
        Some(())
    }

    /// Calls `Host::shutdown`.
    pub async fn shut_down(&'static self) {
        let service = self.service.lock().take();
        if let Some(Service { host, log }) = service {
            drop(log);
            report::called("Host::shutdown");
            host.shutdown().await;
        }
    }

    /// Drops every handle on the host and its replicas, which also ends the calling task.
    pub fn drop_handles(&self) {
        self.tasks.lock().abort_all();
        self.replicas.forget_all();
        self.partition_set.close();
        let service = self.service.lock().take();
        drop(service);
    }
}
