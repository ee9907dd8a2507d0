//! Mutation testing: breaks one guarantee at a time and checks that the tests detect it.
//!
//! `cargo run -p seawall-checks --bin mutations` builds the tests in a copy of the working tree
//! that has the mutants of `tests/checks/src/mutants` as switches, and checks that they pass with
//! none selected. It then selects each mutant, runs the tests that should detect it, and prints a
//! table. The exit status is 1 if a mutant survives. The tests have their quick size, unless
//! `SEAWALL_SEEDS` is set.
//!
//! Words after `--` select the mutants whose names contain one of them. With `--copy`, the program
//! only updates the copy and prints its path, so that you can build other programs there.

mod copy;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use copy::MutatedCopy;
use seawall_checks::mutants::suites::{Detection, Suite};
use seawall_checks::mutants::{Trial, all_trials};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The result of running a suite.
enum Seen {
    /// The tests failed. Holds the name of the first failure.
    Failed(String),
    /// The test binary was killed by a signal or timed out.
    Died(&'static str),
    Passed,
}

/// The result of a trial.
struct Outcome {
    /// The test that has detected the mutant, or `None` if it has survived.
    found_by: Option<String>,
    took: Duration,
}

/// Runs one test binary, with or without an active mutant.
fn run(program: &Path, filters: &[&str], mutant: Option<&str>) -> Result<Seen> {
    const LIMIT: Duration = Duration::from_mins(5);
    // Keep all temporary files in one directory, because a killed test does not clean up.
    let dir = tempfile::tempdir()?;
    let log = dir.path().join("log");
    let file = fs::File::create(&log)?;
    let mut command = Command::new(program);
    command
        .args(filters)
        .env("SEAWALL_SCHEDULES", "200")
        .env("TMPDIR", dir.path())
        .stdout(file)
        .stderr(Stdio::null());
    match mutant {
        Some(name) => command.env("SEAWALL_MUTATION", name),
        None => command.env_remove("SEAWALL_MUTATION"),
    };
    let mut child = command.spawn()?;
    let start = Instant::now();
    let ended = loop {
        let ended = child.try_wait()?;
        // One failure is enough, and the remaining tests may be slow.
        let failed = first_failure(&fs::read_to_string(&log)?);
        if ended.is_none() && failed.is_none() && start.elapsed() <= LIMIT {
            std::thread::sleep(Duration::from_millis(20));
            continue;
        }
        if ended.is_none() {
            child.kill()?;
            child.wait()?;
        }
        if let Some(test) = failed {
            return Ok(Seen::Failed(test));
        }
        break ended;
    };
    if fs::read_to_string(&log)?.contains("running 0 tests") {
        return Err(format!("{filters:?} matches no test of {}", program.display()).into());
    }
    Ok(match ended {
        None => Seen::Died("it hangs"),
        Some(status) if status.success() => Seen::Passed,
        Some(_) => Seen::Died("it is aborted"),
    })
}

fn first_failure(log: &str) -> Option<String> {
    log.lines().find_map(|line| line.strip_prefix("test ")?.strip_suffix(" ... FAILED").map(str::to_owned))
}

/// Maps over the items in parallel, preserving their order.
fn on_all_cores<I: Sync, O: Send>(items: &[I], work: impl Fn(&I) -> Result<O> + Sync) -> Result<Vec<O>> {
    let next = AtomicUsize::new(0);
    let done = Mutex::new(BTreeMap::new());
    let worker = || -> Result<()> {
        while let Some((n, item)) = items.iter().enumerate().nth(next.fetch_add(1, Ordering::Relaxed)) {
            let output = work(item)?;
            done.lock().map_err(|e| e.to_string())?.insert(n, output);
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(worker)).collect();
        workers.into_iter().try_for_each(|w| w.join().unwrap_or_else(|_| Err("a worker panicked".into())))
    })?;
    Ok(done.into_inner().map_err(|e| e.to_string())?.into_values().collect())
}

fn try_all(trials: &[Trial]) -> Result<Vec<Outcome>> {
    let suites: BTreeSet<Suite> = trials.iter().map(|trial| trial.suite).collect();
    let programs = MutatedCopy::update()?.build(&suites.iter().map(|suite| suite.program).collect())?;
    let run_suite = |suite: &Suite, mutant: Option<&str>| {
        let program =
            programs.get(suite.program).ok_or(format!("there is no test program {}", suite.program))?;
        run(program, suite.filters, mutant)
    };

    let must_pass: Vec<Suite> =
        suites.into_iter().filter(|suite| suite.detection == Detection::Fails).collect();
    on_all_cores(&must_pass, |suite| match run_suite(suite, None)? {
        Seen::Passed => Ok(()),
        _ => Err(format!("{suite:?} fails even without a mutant").into()),
    })?;

    on_all_cores(trials, |trial| {
        let started = Instant::now();
        let found_by = match (trial.suite.detection, run_suite(&trial.suite, Some(&trial.name))?) {
            (Detection::Fails, Seen::Failed(test)) => Some(format!("`{test}`")),
            (Detection::Fails, Seen::Died(how)) => Some(how.to_owned()),
            (Detection::FindsHarm, Seen::Passed) => Some("the search".to_owned()),
            (Detection::Fails, Seen::Passed) | (Detection::FindsHarm, _) => None,
        };
        Ok(Outcome { found_by, took: started.elapsed() })
    })
}

/// Prints the table, and returns the number of trials in which the mutant has survived.
fn report(trials: &[Trial], outcomes: &[Outcome]) -> usize {
    println!("| mutant | bug | found by | after |\n|---|---|---|---|");
    let mut survivors = 0;
    for (trial, Outcome { found_by, took }) in trials.iter().zip(outcomes) {
        if found_by.is_none() {
            survivors += 1;
        }
        let Trial { name, bug, suite } = trial;
        let found_by = found_by.as_deref().unwrap_or("**nothing**");
        println!("| `{name}` | {bug} | `{}`: {found_by} | {:.1} s |", suite.program, took.as_secs_f64());
    }
    let mutants: BTreeSet<&str> = trials.iter().map(|trial| trial.name.as_str()).collect();
    println!("\n{} mutants in {} trials, {survivors} unnoticed", mutants.len(), trials.len());
    survivors
}

fn run_command(words: &[String]) -> Result<ExitCode> {
    if words == ["--copy"] {
        println!("{}", MutatedCopy::update()?.tree().display());
        return Ok(ExitCode::SUCCESS);
    }
    let mut trials = all_trials();
    trials.retain(|trial| words.is_empty() || words.iter().any(|word| trial.name.contains(word)));
    if trials.is_empty() {
        return Err(format!("no mutant's name contains {}", words.join(" or ")).into());
    }
    let survivors = report(&trials, &try_all(&trials)?);
    Ok(if survivors == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    run_command(&words).unwrap_or_else(|e| {
        eprintln!("{e}");
        ExitCode::from(2)
    })
}
