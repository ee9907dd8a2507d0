//! Accounts in a redb database. Each member has its own, which makes the state machine durable.
//!
//! Run `cargo run -p seawall-replica --example accounts 1`, and the same with 2 and 3, each in its
//! own terminal. Add `--restart` on later starts. Type `alice bob 5` to make Alice pay Bob, or
//! `bob` to see his balance. Every account starts at 100.

use std::io::{self, Read, Write};

use redb::{
    Database, ReadTransaction, ReadableDatabase as _, ReadableTable as _, TableDefinition, WriteTransaction,
};
use seawall::raft::RaftOptions;
use seawall_replica::{Durable, HostOptions, SnapshotView, StateMachine};

type Failure = Box<dyn std::error::Error + Send + Sync>;

const BALANCES: TableDefinition<'_, &str, u64> = TableDefinition::new("balances");
/// A single row with the database's position in the log.
const POSITION: TableDefinition<'_, u8, &[u8]> = TableDefinition::new("position");
const AT_FIRST: u64 = 100;

struct Accounts {
    database: Database,
    /// The open transaction, and its first error.
    open: Option<WriteTransaction>,
    failed: Option<Failure>,
}

impl Accounts {
    fn open(path: &str) -> Result<Accounts, Failure> {
        let database = Database::create(path)?;
        let tables = database.begin_write()?;
        tables.open_table(BALANCES)?;
        tables.open_table(POSITION)?;
        tables.commit()?;
        Ok(Accounts { database, open: None, failed: None })
    }

    fn transaction(&self) -> Result<&WriteTransaction, Failure> {
        self.open.as_ref().ok_or_else(|| Failure::from("no transaction is open"))
    }

    fn pay(&self, command: &str) -> Result<String, Failure> {
        let words: Vec<_> = command.split_whitespace().collect();
        let [from, to, amount] = words[..] else { return Ok("who pays whom, and how much?".to_owned()) };
        let Ok(amount) = amount.parse::<u64>() else { return Ok(format!("{amount} is no amount")) };
        let mut balances = self.transaction()?.open_table(BALANCES)?;
        let has = balances.get(from)?.map_or(AT_FIRST, |balance| balance.value());
        let Some(left) = has.checked_sub(amount) else { return Ok(format!("{from} has only {has}")) };
        balances.insert(from, left)?;
        let has = balances.get(to)?.map_or(AT_FIRST, |balance| balance.value());
        balances.insert(to, has.saturating_add(amount))?;
        Ok(format!("{from} has {left} left"))
    }

    fn balance(&self, of: &str) -> Result<u64, Failure> {
        let balances = self.database.begin_read()?.open_table(BALANCES)?;
        Ok(balances.get(of)?.map_or(AT_FIRST, |balance| balance.value()))
    }

    fn replace(&self, lines: &str) -> Result<(), Failure> {
        let mut balances = self.transaction()?.open_table(BALANCES)?;
        balances.retain(|_, _| false)?;
        for (who, has) in lines.lines().filter_map(|line| line.split_once(' ')) {
            balances.insert(who, has.parse().unwrap_or(AT_FIRST))?;
        }
        Ok(())
    }
}

/// Writes one line for each account.
fn write_balances(transaction: &ReadTransaction, to: &mut dyn Write) -> Result<(), Failure> {
    for row in transaction.open_table(BALANCES)?.iter()? {
        let (who, has) = row?;
        writeln!(to, "{} {}", who.value(), has.value())?;
    }
    Ok(())
}

impl StateMachine for Accounts {
    type Command = String;
    type Answer = String;

    fn apply(&mut self, command: String) -> String {
        // After a database error the transaction is not committed and the replica fails, so nobody
        // sees this answer.
        self.pay(&command).unwrap_or_else(|e| {
            self.failed.get_or_insert(e);
            String::new()
        })
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        write_balances(&self.database.begin_read().map_err(io::Error::other)?, to).map_err(io::Error::other)
    }

    /// A read transaction does not see later payments, so they need not wait for the snapshot.
    fn snapshot_view(&self) -> io::Result<Option<SnapshotView>> {
        let transaction = self.database.begin_read().map_err(io::Error::other)?;
        Ok(Some(SnapshotView::new(move |to| write_balances(&transaction, to).map_err(io::Error::other))))
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        self.replace(&io::read_to_string(from)?).map_err(io::Error::other)
    }

    fn durable(&mut self) -> Option<&mut dyn Durable> {
        Some(self)
    }
}

impl Durable for Accounts {
    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        let read = || -> Result<_, Failure> {
            let position = self.database.begin_read()?.open_table(POSITION)?;
            Ok(position.get(0)?.map(|position| position.value().to_vec()))
        };
        read().map_err(io::Error::other)
    }

    fn begin(&mut self) -> io::Result<()> {
        self.open = Some(self.database.begin_write().map_err(io::Error::other)?);
        Ok(())
    }

    fn commit(&mut self, position: &[u8]) -> io::Result<()> {
        let open = self.open.take();
        let failed = self.failed.take();
        let commit = || -> Result<(), Failure> {
            failed.map_or(Ok(()), Err)?;
            let Some(open) = open else { return Ok(()) };
            open.open_table(POSITION)?.insert(0, position)?;
            Ok(open.commit()?)
        };
        commit().map_err(io::Error::other)
    }

    /// redb syncs each commit.
    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let id = std::env::args().nth(1).ok_or("which member is this: 1, 2 or 3?")?.parse()?;
    let log = RaftOptions::new().node_id(id);
    let addresses = [(1, "127.0.0.1:7201"), (2, "127.0.0.1:7202"), (3, "127.0.0.1:7203")];
    // The database holds the state, so no snapshot file is kept beside the log.
    let options = HostOptions::new().snapshots_on_demand(true);
    let host = options.start_in(format!("accounts-{id}"), log, addresses).await?;
    let database = Accounts::open(&format!("accounts-{id}.redb"))?;
    let accounts = host.open(1, database).await?;
    if !std::env::args().any(|arg| arg == "--restart") {
        // This waits until all three members are up.
        while let Err(e) = host.init(1, [1, 2, 3]).await {
            if !e.is_transient() {
                return Err(e.into());
            }
            eprintln!("{e}");
        }
    }

    for line in io::stdin().lines() {
        let line = line?;
        if line.trim().contains(' ') {
            println!("{}", accounts.propose(line).await?);
        } else {
            println!("{}", accounts.read(|accounts| accounts.balance(line.trim())).await??);
        }
    }
    host.shutdown().await;
    Ok(())
}
