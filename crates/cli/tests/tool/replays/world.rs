//! [`World`]: the program's machine, and what the program has acknowledged.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use seawall::encryption::{Encryption, KeyFile};
use seawall::io::sim::Rng;
use seawall::io::{Disk, Failover, Pair, RealDisk};
use seawall::{BatchLsns, Lsn, Options};
use seawall_archive::{Archiver, Directory};
use seawall_test_support::gated_disk::{DEADLINE, Gate, HangingDisk, quick_dir};
use seawall_test_support::golden;
use tempfile::TempDir;

use super::program::{Accounts, Program};
use crate::tool_support::{seawall, text};

const SEGMENT: u64 = 32 << 10;

/// The accounts after one more batch.
#[derive(Clone, Debug, Default)]
pub struct Step {
    pub accounts: Accounts,
    /// `None` if the log has lost the batch, which only the saved state includes.
    pub stored: Option<Stored>,
}

#[derive(Clone, Copy, Debug)]
pub struct Stored {
    pub lsns: BatchLsns,
    /// The first record of the batches that were submitted together, and the end of their blocks.
    pub group_first: Lsn,
    pub group_end: Lsn,
}

/// The acknowledged batches, after a first step without one. The numbers are indexes of steps.
#[derive(Clone, Debug)]
pub struct History {
    pub steps: Vec<Step>,
    pub saved: usize,
    /// 0 if the log has no checkpoint, or has lost it.
    pub checkpoint: usize,
}

impl History {
    pub fn newest(&self) -> usize {
        self.steps.len() - 1
    }
}

pub struct World {
    pub rng: Rng,
    pub history: History,
    pub program: Option<Program>,
    pub archiver: Option<Archiver>,
    pub keys: Option<Encryption>,
    pub has_standby: bool,
    pub gate: Arc<Gate>,
    /// Counts the logs that the program has had. Each has its own archive.
    pub logs: usize,
    pub transcript: String,
    options: Options,
    transfers: i64,
    dir: TempDir,
}

impl World {
    pub fn draw(seed: u64) -> World {
        let mut rng = Rng::new(seed);
        let dir = quick_dir();
        let mut options = Options::new()
            .segment_size(SEGMENT)
            .block_align([8, 512, 4096][rng.below(3) as usize])
            .idle_marker(Duration::from_hours(1))
            .threads(false);
        let mut keys = None;
        if rng.below(3) == 0 {
            KeyFile::new(dir.path().join("keys")).create().unwrap();
            let encryption = Encryption::from_key_file(dir.path().join("keys")).unwrap();
            options = options.encryption(encryption.clone());
            keys = Some(encryption);
        }
        World {
            has_standby: rng.below(3) == 0,
            rng,
            history: History { steps: vec![Step::default()], saved: 0, checkpoint: 0 },
            program: None,
            archiver: None,
            keys,
            gate: Arc::default(),
            logs: 0,
            transcript: String::new(),
            options,
            transfers: 0,
            dir,
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn note(&mut self, line: impl AsRef<str>) {
        self.transcript += line.as_ref();
        self.transcript += "\n";
    }

    /// Runs the CLI. A word that begins with `/` is a path below this world's directory.
    pub fn run(&mut self, command: &str) -> (i32, String) {
        let needs_keys =
            self.keys.is_some() && ["verify", "repair"].iter().any(|name| command.starts_with(name));
        let command = if needs_keys { format!("{command} --key-file /keys") } else { command.to_owned() };
        let line = command.replace(" /", &format!(" {}/", self.dir.path().display()));
        let output = seawall(&line.split(' ').collect::<Vec<_>>());
        let said = text(&output);
        self.note(format!("$ seawall {command}\n{said}{}", output.status));
        (output.status.code().unwrap(), said)
    }

    pub fn running(&self) -> &Program {
        self.program.as_ref().unwrap()
    }

    pub fn options(&self) -> &Options {
        &self.options
    }

    pub fn try_start(&mut self) -> seawall::Result<()> {
        let disk = |name| Arc::new(RealDisk::open_or_create(&self.path(name)).unwrap()) as Arc<dyn Disk>;
        let wal = if self.has_standby {
            let (primary, gate) = HangingDisk::new(disk("log"));
            let failover = Failover { after: DEADLINE, back_after: DEADLINE };
            let pair = Arc::new(Pair::new(primary, disk("standby"), failover));
            self.gate = gate;
            self.options.open_on(pair)?
        } else {
            self.options.open(self.path("log"))?
        };
        self.program = Some(Program::start(wal, &self.path("saved"))?);
        Ok(())
    }

    /// The property: the program has the accounts of a step that is no older than `promised`.
    pub fn check(&mut self, promised: usize) {
        let accounts = &self.running().accounts;
        let found = self.history.steps.iter().position(|step| step.accounts == *accounts);
        let found = found.unwrap_or_else(|| panic!("the accounts are those of no prefix: {accounts:?}"));
        assert!(found >= promised, "the accounts are those of step {found}, and {promised} was promised");
        self.history.steps.truncate(found + 1);
    }

    pub fn start(&mut self, promised: usize) {
        self.try_start().expect("the program does not start");
        self.check(promised);
    }

    /// Closes the log, or leaves its files as a killed process does.
    pub fn stop(&mut self) {
        let dirs = ["log", "standby"].map(|name| self.path(name));
        let is_killed = self.rng.below(2) == 0;
        let files: Vec<_> =
            dirs.iter().filter(|dir| dir.exists()).map(|dir| (dir, golden::files_in(dir))).collect();
        self.archiver = None;
        self.program = None;
        self.note(if is_killed { "killed" } else { "closed" });
        if is_killed {
            for (dir, files) in files {
                std::fs::remove_dir_all(dir).unwrap();
                golden::put(dir, &files);
            }
        }
    }

    pub fn remove(&self, name: &str) {
        let path = self.path(name);
        if path.is_dir() {
            std::fs::remove_dir_all(path).unwrap();
        } else if path.exists() {
            std::fs::remove_file(path).unwrap();
        }
    }

    /// Submits some batches, which mostly share a block, and waits for them.
    pub fn write(&mut self) {
        let program = self.program.as_mut().unwrap();
        let mut submitted = Vec::new();
        for _ in 0..=self.rng.below(3) {
            self.transfers += 1;
            let most = if self.rng.below(30) == 0 { SEGMENT } else { 2500 };
            let padding = self.rng.below(most) as usize;
            let batch = program.transfer(self.rng.below(4), self.rng.below(4), self.transfers, padding);
            let lsns = program.wal.submit(&batch).unwrap().lsns();
            program.last = Some(lsns.last);
            submitted.push((program.accounts.clone(), lsns));
        }
        program.wal.sync().unwrap();
        let group_first = submitted[0].1.first;
        let group_end = program.wal.durable_lsn();
        for (accounts, lsns) in submitted {
            self.history.steps.push(Step { accounts, stored: Some(Stored { lsns, group_first, group_end }) });
        }
    }

    /// Saves a recent state, as a flush does that writers overtake. Returns its last record.
    pub fn save(&mut self, lag: usize) -> Option<Lsn> {
        let history = &mut self.history;
        history.saved = history.newest().saturating_sub(lag).max(history.saved);
        let step = &self.history.steps[self.history.saved];
        self.running().save(&step.accounts);
        step.stored.map(|stored| stored.lsns.last).filter(|last| *last > self.running().wal.first_lsn())
    }

    pub fn checkpoint(&mut self, lag: usize) {
        if let Some(last) = self.save(lag) {
            self.running().wal.checkpoint(last).unwrap();
            self.history.checkpoint = self.history.saved;
        }
    }

    pub fn archive(&mut self) -> seawall_archive::Result<()> {
        if self.archiver.is_none() {
            let path = self.path(&format!("archive-{}", self.logs));
            std::fs::create_dir_all(&path).unwrap();
            self.archiver =
                Some(Archiver::new(&self.running().wal, Arc::new(Directory::open(path).unwrap())));
        }
        self.archiver.as_mut().unwrap().save().map(drop)
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.transcript);
        }
    }
}
