//! Starts, kills, pauses and restarts the node processes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;

use parking_lot::RwLock;
use rustix::process::{Pid, Signal, kill_process};

use crate::Fallible;
use crate::certificates;
use crate::clock::Clocks;
use crate::disk::{DiskFault, Injected, SmallDisk};
use crate::kind::Kind;
use crate::network::Network;
use crate::overload::MAX_PENDING_BYTES;
use crate::wire::Form;

/// The initial members.
const FIRST: [u64; 3] = [1, 2, 3];
/// The ids of replacement nodes. An id is never reused once its directory is deleted.
const SPARE: [u64; 4] = [4, 5, 6, 7];

/// The members of all groups, in order, shared with the clients.
#[derive(Clone)]
pub(crate) struct Members(Arc<RwLock<Vec<u64>>>);

impl Members {
    pub(crate) fn all(&self) -> Vec<u64> {
        self.0.read().clone()
    }

    pub(crate) fn any(&self, random: &mut fastrand::Rng) -> u64 {
        random.choice(self.0.read().iter()).copied().unwrap_or(1)
    }

    /// The next member after `id`, wrapping around.
    pub(crate) fn next(&self, id: u64) -> u64 {
        let members = self.0.read();
        members.iter().copied().find(|other| *other > id).or_else(|| members.first().copied()).unwrap_or(id)
    }

    pub(crate) fn replace(&self, old: u64, new: u64) {
        let mut members = self.0.write();
        members.retain(|id| *id != old);
        members.push(new);
        members.sort_unstable();
    }
}

/// A node that exited by itself.
pub(crate) struct ExitedNode {
    pub(crate) id: u64,
    /// Its exit status, and the last line that it printed.
    why: String,
    /// Whether an injected disk failure explains the exit.
    is_excused: bool,
}

impl ExitedNode {
    /// Describes the exit as a violation, unless it is acceptable.
    pub(crate) fn complaint(&self) -> Option<String> {
        (!self.is_excused).then(|| format!("node {} exited unexpectedly, {}", self.id, self.why))
    }
}

pub(crate) struct Cluster {
    pub(crate) kind: Kind,
    program: PathBuf,
    dir: PathBuf,
    /// The bug injected into the nodes.
    fault: Option<String>,
    pub(crate) network: Arc<Network>,
    pub(crate) members: Members,
    spare: Vec<u64>,
    running: BTreeMap<u64, Child>,
    /// Nodes whose disk has failed since they started. They are allowed to exit, even much later.
    failed: BTreeSet<u64>,
    /// Nodes that had already exited when they were to be killed.
    exited: Vec<ExitedNode>,
    disks: BTreeMap<u64, SmallDisk>,
    /// Faults that cannot be injected on this machine, with the reasons.
    pub(crate) missing: BTreeSet<String>,
    has_standbys: bool,
    compresses: bool,
    uses_tls: bool,
    /// No node has been started yet.
    is_new: bool,
    clocks: Clocks,
}

/// The only member of another cluster. Dropping it kills the process.
pub(crate) struct Stranger(Child, SocketAddr);

impl Stranger {
    pub(crate) fn address(&self) -> SocketAddr {
        self.1
    }
}

impl Drop for Stranger {
    fn drop(&mut self) {
        // A process that is already gone is fine.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// The storage configuration of the nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Disks {
    /// Whether each node gets its own small file system, where possible.
    pub(crate) are_small: bool,
    /// Each log has a standby, elsewhere.
    pub(crate) have_standbys: bool,
    /// Each log compresses what it writes.
    pub(crate) compress: bool,
}

impl Cluster {
    pub(crate) fn new(
        kind: Kind,
        program: PathBuf,
        dir: &Path,
        fault: Option<String>,
        disks: Disks,
        uses_tls: bool,
    ) -> Fallible<Self> {
        fs::create_dir_all(dir)?;
        let ids = [FIRST.as_slice(), &SPARE].concat();
        if uses_tls {
            certificates::issue(&dir.join("tls"), &ids)?;
        }
        let form = if uses_tls { Form::Encrypted } else { kind.form() };
        let mut cluster = Cluster {
            kind,
            program,
            dir: dir.to_owned(),
            fault,
            network: Arc::new(Network::new(form, &ids)?),
            members: Members(Arc::new(RwLock::new(FIRST.to_vec()))),
            spare: SPARE.to_vec(),
            running: BTreeMap::new(),
            failed: BTreeSet::new(),
            exited: Vec::new(),
            disks: BTreeMap::new(),
            missing: BTreeSet::new(),
            has_standbys: disks.have_standbys,
            compresses: disks.compress,
            uses_tls,
            is_new: true,
            clocks: Clocks::find(),
        };
        for id in FIRST {
            if disks.are_small {
                match SmallDisk::mount(&cluster.directory_of(id)) {
                    Ok(disk) => drop(cluster.disks.insert(id, disk)),
                    Err(e) => drop(cluster.missing.insert(format!("no full disks: {e}"))),
                }
            }
            cluster.start(id)?;
        }
        Ok(cluster)
    }

    fn directory_of(&self, id: u64) -> PathBuf {
        self.dir.join(format!("node-{id}"))
    }

    /// The directory of a node's log, if the node is built on `seawall-replica`.
    pub(crate) fn log_of(&self, id: u64) -> PathBuf {
        self.directory_of(id).join(if self.kind == Kind::KvCluster { "data" } else { "data/log" })
    }

    fn standby_of(&self, id: u64) -> PathBuf {
        self.dir.join(format!("node-{id}.standby"))
    }

    fn messages_of(&self, id: u64) -> PathBuf {
        self.dir.join(format!("node-{id}.err"))
    }

    fn clock_of(&self, id: u64) -> PathBuf {
        self.dir.join(format!("node-{id}.clock"))
    }

    /// The part of a node's command that members and strangers share.
    fn command(&self, id: u64, listen: SocketAddr, peers: &[String], messages: &Path) -> Fallible<Command> {
        let mut command = Command::new(&self.program);
        command
            .args(["--managed", "--id", &id.to_string(), "--listen", &listen.to_string()])
            .args(["--peers", &peers.join(",")])
            // The node exits with this process, because its standard input closes.
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(File::options().create(true).append(true).open(messages)?)
            // Use a separate process group. The OS hangs up a group that is orphaned while one of
            // its processes is stopped.
            .process_group(0);
        if self.kind.form() == Form::Replica {
            command.args(["--max-pending-bytes", &MAX_PENDING_BYTES.to_string()]);
            // Bit rot needs live entries in sealed segments, and must be found within a step.
            command.args(["--segment-size", "1048576", "--scrub-every", "2"]);
        }
        if self.uses_tls {
            command.arg("--tls").arg(self.dir.join("tls"));
        }
        Ok(command)
    }

    /// Starts a new cluster whose only member has the id and the certificate of `twin`, and knows
    /// the address of `victim`.
    pub(crate) fn start_stranger(&self, twin: u64, victim: u64) -> Fallible<Stranger> {
        let listen = self.network.spare_address()?;
        let data = self.dir.join("stranger");
        if data.exists() {
            fs::remove_dir_all(&data)?;
        }
        let peers =
            [format!("{twin}={listen}"), format!("{victim}={}", self.network.seen_by(victim, victim)?)];
        let mut command = self.command(twin, listen, &peers, &self.dir.join("stranger.err"))?;
        command.args(["--members", &twin.to_string(), "--init"]).arg("--data").arg(data);
        Ok(Stranger(command.spawn()?, listen))
    }

    /// Starts a node, unless it is already running.
    pub(crate) fn start(&mut self, id: u64) -> Fallible<()> {
        if self.running.contains_key(&id) {
            return Ok(());
        }
        let nodes = self.network.nodes().keys();
        let peers: Vec<String> = nodes
            .map(|peer| Ok(format!("{peer}={}", self.network.seen_by(id, *peer)?)))
            .collect::<Fallible<_>>()?;
        let mut command = self.command(id, self.network.seen_by(id, id)?, &peers, &self.messages_of(id))?;
        command.arg("--data").arg(self.directory_of(id).join("data"));
        command.args(self.kind.arguments(FIRST.contains(&id)));
        // The first process is that of the lowest id.
        if std::mem::take(&mut self.is_new) {
            command.arg("--init");
        }
        // A kill may have interrupted the first start, which must then be declared again.
        if self.kind == Kind::OpenraftKv
            && !fs::read_to_string(self.messages_of(id))?.contains("start without --first-start")
        {
            command.arg("--first-start");
        }
        if self.has_standbys {
            command.arg("--standby").arg(self.standby_of(id));
        }
        if self.compresses {
            command.arg("--compress");
        }
        if let Some(fault) = &self.fault {
            self.kind.inject_bug(&mut command, fault);
        }
        self.clocks.give(&mut command, &self.clock_of(id))?;
        let child = command.spawn().map_err(|e| format!("{}: {e}", self.program.display()))?;
        self.running.insert(id, child);
        if !self.disks.get(&id).is_some_and(SmallDisk::is_full) {
            self.failed.remove(&id);
        }
        Ok(())
    }

    /// Sends SIGKILL, which also works on a paused node.
    pub(crate) fn kill(&mut self, id: u64) -> Fallible<()> {
        if let Some(mut child) = self.running.remove(&id) {
            // It may have ended before.
            if let Some(status) = child.try_wait()? {
                self.exited.push(self.last_of(id, status));
            }
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// SIGSTOP or SIGCONT.
    pub(crate) fn pause(&self, id: u64, is_paused: bool) -> Fallible<()> {
        if let Some(child) = self.running.get(&id) {
            let pid = Pid::from_raw(i32::try_from(child.id())?).ok_or("a process without an id")?;
            kill_process(pid, if is_paused { Signal::STOP } else { Signal::CONT })?;
        }
        Ok(())
    }

    pub(crate) fn has_standbys(&self) -> bool {
        self.has_standbys
    }

    /// Injects a fault into a node's system calls; `None` if the node is not running. With a
    /// standby, only syncs in the primary directory fail, and the node must not exit.
    pub(crate) fn inject(&mut self, id: u64, fault: DiskFault) -> Fallible<Option<Injected>> {
        let Some(child) = self.running.get_mut(&id) else { return Ok(None) };
        if child.try_wait()?.is_some() {
            return Ok(None);
        }
        let pid = child.id();
        let is_survived = self.has_standbys && fault != DiskFault::FailedRead;
        let files = if is_survived { self.files_of_log(id)? } else { Vec::new() };
        let injected = Injected::begin(pid, fault, &files)?;
        if fault.is_failure() && !is_survived {
            self.failed.insert(id);
        }
        Ok(Some(injected))
    }

    /// The primary directory of a node's log, and the files in it.
    fn files_of_log(&self, id: u64) -> Fallible<Vec<PathBuf>> {
        let log = self.directory_of(id).join("data/log");
        let files = fs::read_dir(&log)?.map(|entry| Ok(entry?.path())).collect::<Fallible<Vec<_>>>()?;
        Ok([vec![log], files].concat())
    }

    /// Fills the node's own file system, if it has one.
    pub(crate) fn fill_disk(&mut self, id: u64) -> Fallible<bool> {
        let Some(disk) = self.disks.get(&id) else { return Ok(false) };
        disk.fill()?;
        self.failed.insert(id);
        Ok(true)
    }

    /// Sets a node's wall clock this many seconds off the true time.
    pub(crate) fn set_clock(&self, id: u64, off: i64) -> Fallible<()> {
        self.clocks.set(&self.clock_of(id), off)
    }

    /// The node's own file system, if it has one.
    pub(crate) fn disk(&self, id: u64) -> Option<&SmallDisk> {
        self.disks.get(&id)
    }

    /// A node that was never used.
    pub(crate) fn next_spare(&mut self) -> Option<u64> {
        (!self.spare.is_empty()).then(|| self.spare.remove(0))
    }

    /// Kills a node, and removes everything that it has stored.
    pub(crate) fn empty(&mut self, id: u64) -> Fallible<()> {
        self.kill(id)?;
        fs::remove_dir_all(self.directory_of(id).join("data"))?;
        self.remove_standby(id)
    }

    fn remove_standby(&self, id: u64) -> Fallible<()> {
        if self.has_standbys {
            fs::remove_dir_all(self.standby_of(id))?;
        }
        Ok(())
    }

    /// Stops a node permanently and deletes its directory.
    pub(crate) fn wipe(&mut self, id: u64) -> Fallible<()> {
        self.kill(id)?;
        if self.disks.remove(&id).is_none() {
            fs::remove_dir_all(self.directory_of(id))?;
        }
        self.remove_standby(id)
    }

    /// The nodes that have exited by themselves since the last call.
    pub(crate) fn exited(&mut self) -> Fallible<Vec<ExitedNode>> {
        let mut ended = Vec::new();
        for (id, child) in &mut self.running {
            ended.extend(child.try_wait()?.map(|status| (*id, status)));
        }
        for (id, status) in ended {
            self.running.remove(&id);
            self.exited.push(self.last_of(id, status));
        }
        Ok(std::mem::take(&mut self.exited))
    }

    fn last_of(&self, id: u64, status: ExitStatus) -> ExitedNode {
        let said = fs::read_to_string(self.messages_of(id)).unwrap_or_default();
        let why = format!("{status}: {}", said.lines().last().unwrap_or("without a message"));
        ExitedNode { id, why, is_excused: self.failed.contains(&id) }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in self.running.values_mut() {
            // A process that is already gone is fine.
            drop(child.kill());
            drop(child.wait());
        }
    }
}
