//! The application's logic: a table of jobs, and the commands of workers.

use std::io::{self, BufRead as _, BufReader, Read, Write};

use rusqlite::{Connection, OptionalExtension as _, Result, Row, params};
use seawall_replica::Json;
use serde::{Deserialize, Serialize};

/// Seconds after which an unfinished job can be taken by another worker.
const LEASE_SECONDS: u64 = 60;

pub(crate) const TABLES: &str = "CREATE TABLE IF NOT EXISTS jobs
    (id INTEGER PRIMARY KEY, what TEXT NOT NULL, worker TEXT, until INTEGER NOT NULL, done INTEGER NOT NULL)";

/// Commands carry the time, because every member must apply them identically.
#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    Add { what: String },
    Take { worker: String, now: u64 },
    Finish { id: u64 },
}

impl Json for Command {}

#[derive(Serialize, Deserialize)]
pub(crate) struct Job {
    id: u64,
    what: String,
    worker: Option<String>,
    /// The end of the worker's lease, in seconds since 1970.
    until: u64,
    done: bool,
}

impl Json for Job {}

fn job(row: &Row<'_>) -> Result<Job> {
    Ok(Job { id: row.get(0)?, what: row.get(1)?, worker: row.get(2)?, until: row.get(3)?, done: row.get(4)? })
}

/// Executes a command, and returns the job that it changed, if any.
pub(crate) fn execute(database: &Connection, command: Command) -> Result<Option<Job>> {
    let changed = match command {
        Command::Add { what } => database
            .prepare_cached("INSERT INTO jobs (what, until, done) VALUES (?, 0, 0) RETURNING *")?
            .query_row([what], job),
        Command::Take { worker, now } => database
            .prepare_cached(
                "UPDATE jobs SET worker = ?, until = ? WHERE id =
                (SELECT id FROM jobs WHERE NOT done AND until < ? ORDER BY id LIMIT 1) RETURNING *",
            )?
            .query_row(params![worker, now + LEASE_SECONDS, now], job),
        Command::Finish { id } => {
            database.prepare_cached("UPDATE jobs SET done = 1 WHERE id = ? RETURNING *")?.query_row([id], job)
        }
    };
    changed.optional()
}

pub(crate) fn all(database: &Connection) -> Result<Vec<Job>> {
    database.prepare_cached("SELECT * FROM jobs ORDER BY id")?.query_map([], job)?.collect()
}

/// Writes all jobs as a snapshot.
pub(crate) fn save(database: &Connection, to: &mut dyn Write) -> io::Result<()> {
    let mut select = database.prepare("SELECT * FROM jobs ORDER BY id").map_err(io::Error::other)?;
    let mut jobs = select.query_map([], job).map_err(io::Error::other)?;
    jobs.try_for_each(|job| writeln!(to, "{}", serde_json::to_string(&job.map_err(io::Error::other)?)?))
}

/// Replaces all jobs with those of a snapshot.
pub(crate) fn load(database: &Connection, from: &mut dyn Read) -> io::Result<()> {
    database.execute_batch("DELETE FROM jobs").map_err(io::Error::other)?;
    let mut insert =
        database.prepare_cached("INSERT INTO jobs VALUES (?, ?, ?, ?, ?)").map_err(io::Error::other)?;
    for line in BufReader::new(from).lines() {
        let Job { id, what, worker, until, done } = serde_json::from_str(&line?)?;
        insert.execute(params![id, what, worker, until, done]).map_err(io::Error::other)?;
    }
    Ok(())
}
