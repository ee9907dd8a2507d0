//! The program of the tutorial `docs/start/log.md`: accounts in memory, a file with their saved
//! state, and a log of puts.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use seawall::{Batch, Lsn, Wal};

pub type Accounts = BTreeMap<String, i64>;

pub struct Program {
    pub wal: Wal,
    pub accounts: Accounts,
    /// The last record that `accounts` includes.
    pub last: Option<Lsn>,
    saved: PathBuf,
}

impl Program {
    pub fn start(wal: Wal, saved: &Path) -> seawall::Result<Program> {
        let accounts =
            std::fs::read(saved).map_or(Accounts::new(), |file| serde_json::from_slice(&file).unwrap());
        let mut program = Program { wal, accounts, last: None, saved: saved.to_owned() };
        for record in program.wal.replay()? {
            let record = record?;
            let (account, balance) = std::str::from_utf8(record.payload()).unwrap().split_once('=').unwrap();
            program.accounts.insert(account.to_owned(), balance.trim_end().parse().unwrap());
            program.last = Some(record.lsn());
        }
        Ok(program)
    }

    /// Applies a transfer, and returns its batch. No two transfers lead to the same accounts.
    pub fn transfer(&mut self, from: u64, to: u64, amount: i64, padding: usize) -> Batch {
        let mut batch = self.wal.batch();
        for (account, change) in [(format!("a{from}"), -amount), (format!("b{to}"), amount)] {
            let balance = self.accounts.entry(account.clone()).or_default();
            *balance += change;
            batch.push(format!("{account}={balance}{}", " ".repeat(padding)));
        }
        batch
    }

    pub fn save(&self, accounts: &Accounts) {
        std::fs::write(&self.saved, serde_json::to_vec(accounts).unwrap()).unwrap();
    }
}
