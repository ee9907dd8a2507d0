//! Mutation testing: breaks one guarantee at a time and checks that the tests detect it.
//!
//! `cargo run -p seawall-checks --bin mutations` builds the tests with the mutants of
//! `src/util/mutant.rs` compiled in, and checks that they pass with none active. It then activates
//! each mutant, runs the tests that should detect it, and prints a table. The exit status is 1 if a
//! mutant survives. A word after `--` selects the mutants whose name contains it. The tests have
//! their quick size, unless `SEAWALL_SEEDS` is set.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use seawall_checks::mutants::{FIELDS, Fault, IN_THE_CODE, ON_THE_DISK, Place, Suite};

/// The result of running a mutant's tests.
enum Seen {
    /// The tests failed. Holds the name of the first failure.
    Failed(String),
    /// The test binary was killed by a signal or timed out.
    Died(&'static str),
    /// The tests passed, so the mutant survived.
    Passed,
}

/// The result of a mutant's tests, and the time that they took.
struct Outcome {
    seen: Seen,
    took: Duration,
}

/// The test programs of one build, by their source's name.
type Programs = BTreeMap<String, PathBuf>;

/// Builds the test binaries that these suites need, with the mutants compiled in.
fn build(suites: &BTreeSet<&Suite>) -> Result<Programs, String> {
    let names: BTreeSet<&str> =
        suites.iter().map(|suite| suite.program).filter(|name| *name != "model").collect();
    let wanted: Vec<&str> = names
        .into_iter()
        .flat_map(|name| match name {
            "lib" => vec!["--lib"],
            name => vec!["--test", name],
        })
        .collect();
    if wanted.is_empty() {
        return Ok(Programs::new());
    }
    let packages = ["--package", "seawall", "--package", "seawall-tests"];
    let mut command = if cfg!(mutation) {
        // This program comes from the build of `.ci/run`, whose tests have the mutants too.
        Command::new(env!("CARGO"))
    } else {
        cargo_with("--cfg mutation", "mutation")
    };
    test_programs(command.args(["test", "--no-run"]).args(packages).args(wanted))
}

/// The unit tests under the model checker, if a suite needs them.
fn build_model(suites: &BTreeSet<&Suite>) -> Result<Programs, String> {
    if suites.iter().all(|suite| suite.program != "model") {
        return Ok(Programs::new());
    }
    let mut command = cargo_with("--cfg mutation --cfg shuttle", "mutation-model");
    test_programs(command.args([
        "test",
        "--no-run",
        "--package",
        "seawall",
        "--no-default-features",
        "--lib",
    ]))
}

/// Cargo, for an optimized build with these flags in a directory of its own.
fn cargo_with(flags: &str, dir: &str) -> Command {
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| PathBuf::from("target"), PathBuf::from);
    let mut command = Command::new(env!("CARGO"));
    command.args(["--config", "profile.test.package.seawall.opt-level=2"]);
    command.env("CARGO_TARGET_DIR", target.join(dir)).env("RUSTFLAGS", flags);
    // Under `.ci/run`, these would turn on features that the model checker cannot build with.
    command.env_remove("RUSTC_WRAPPER").env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION");
    command
}

/// Runs a build, and finds the test programs in its output.
fn test_programs(build: &mut Command) -> Result<Programs, String> {
    let output = build.stderr(Stdio::piped()).output().map_err(|e| e.to_string())?;
    let text = String::from_utf8_lossy(&output.stderr);
    if !output.status.success() {
        return Err(text.into_owned());
    }
    let programs = text.lines().filter_map(|line| {
        let (source, path) = line.trim().strip_prefix("Executable ")?.split_once(" (")?;
        let source = source.trim_end_matches("/main.rs").rsplit('/').next()?.trim_end_matches(".rs");
        Some((source.to_owned(), PathBuf::from(path.trim_end_matches(')'))))
    });
    Ok(programs.collect())
}

/// Runs one test binary, with or without an active mutant.
fn run(program: &PathBuf, filters: &[&str], fault: Option<&str>) -> Result<Seen, String> {
    const LIMIT: Duration = Duration::from_secs(300);
    // Keep all temporary files in one directory, because a killed test does not clean up.
    let dir = tempfile::tempdir().map_err(|e| e.to_string())?;
    let log = dir.path().join("log");
    let file = std::fs::File::create(&log).map_err(|e| e.to_string())?;
    let mut command = Command::new(program);
    command
        .args(filters)
        .env("SEAWALL_SCHEDULES", "200")
        .env("TMPDIR", dir.path())
        .stdout(file)
        .stderr(Stdio::null());
    match fault {
        Some(name) => command.env("SEAWALL_MUTATION", name),
        None => command.env_remove("SEAWALL_MUTATION"),
    };
    let mut child = command.spawn().map_err(|e| e.to_string())?;
    let start = Instant::now();
    let ended = loop {
        let ended = child.try_wait().map_err(|e| e.to_string())?;
        // One failure is enough, and the remaining tests may be slow.
        let failed = first_failure(&read(&log)?);
        if ended.is_none() && failed.is_none() && start.elapsed() <= LIMIT {
            std::thread::sleep(Duration::from_millis(20));
            continue;
        }
        if ended.is_none() {
            child.kill().map_err(|e| e.to_string())?;
            child.wait().map_err(|e| e.to_string())?;
        }
        if let Some(test) = failed {
            return Ok(Seen::Failed(test));
        }
        break ended;
    };
    if read(&log)?.contains("running 0 tests") {
        return Err(format!("{filters:?} matches no test of {}", program.display()));
    }
    Ok(match ended {
        None => Seen::Died("it hangs"),
        Some(status) if status.success() => Seen::Passed,
        Some(_) => Seen::Died("it is aborted"),
    })
}

fn read(log: &Path) -> Result<String, String> {
    std::fs::read_to_string(log).map_err(|e| e.to_string())
}

fn first_failure(log: &str) -> Option<String> {
    log.lines().find_map(|line| line.strip_prefix("test ")?.strip_suffix(" ... FAILED").map(str::to_owned))
}

/// All mutants: the named ones, and one for each field that a checksum could omit.
fn all() -> Vec<Fault> {
    let fields = FIELDS.iter().map(|(codec, range, field, suite)| Fault {
        name: format!("{codec}:{range}"),
        what: format!("the checksum of a {codec} forgets its {field}"),
        place: Place::Code,
        suite: *suite,
    });
    let named = |place: Place| {
        move |(name, what, suite): &(&str, &str, Suite)| Fault {
            name: (*name).to_owned(),
            what: (*what).to_owned(),
            place,
            suite: *suite,
        }
    };
    let on_the_disk = ON_THE_DISK.iter().map(named(Place::Disk));
    let in_the_code = IN_THE_CODE.iter().map(named(Place::Code));
    on_the_disk.chain(in_the_code).chain(fields).collect()
}

fn program<'a>(suite: &Suite, ordinary: &'a Programs, model: &'a Programs) -> Result<&'a PathBuf, String> {
    let found = match suite.program {
        "model" => model.get("lib"),
        name => ordinary.get(name),
    };
    found.ok_or_else(|| format!("there is no test program {}", suite.program))
}

/// Maps over the items in parallel, preserving their order.
fn on_all_cores<I: Sync, O: Send>(
    items: &[I],
    work: impl Fn(&I) -> Result<O, String> + Sync,
) -> Result<Vec<O>, String> {
    let next = AtomicUsize::new(0);
    let done = Mutex::new(BTreeMap::new());
    let worker = || {
        while let Some((n, item)) = items.iter().enumerate().nth(next.fetch_add(1, Ordering::Relaxed)) {
            let output = work(item)?;
            done.lock().map_err(|e| e.to_string())?.insert(n, output);
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(worker)).collect();
        workers.into_iter().try_for_each(|w| w.join().unwrap_or_else(|_| Err("a worker panicked".to_owned())))
    })?;
    Ok(done.into_inner().map_err(|e| e.to_string())?.into_values().collect())
}

fn try_all(faults: &[Fault]) -> Result<Vec<Outcome>, String> {
    let suites: BTreeSet<&Suite> = faults.iter().map(|f| &f.suite).collect();
    let ordinary = build(&suites)?;
    let model = build_model(&suites)?;
    let suites: Vec<&Suite> = suites.into_iter().collect();
    on_all_cores(&suites, |suite| match run(program(suite, &ordinary, &model)?, suite.filters, None)? {
        Seen::Passed => Ok(()),
        _ => Err(format!("{suite:?} fails even without a mutant")),
    })?;
    on_all_cores(faults, |fault| {
        let started = Instant::now();
        let seen = run(program(&fault.suite, &ordinary, &model)?, fault.suite.filters, Some(&fault.name))?;
        Ok(Outcome { seen, took: started.elapsed() })
    })
}

fn main() -> ExitCode {
    let word = std::env::args().nth(1).unwrap_or_default();
    let faults: Vec<Fault> = all().into_iter().filter(|f| f.name.contains(&word)).collect();
    let outcomes = match try_all(&faults) {
        Ok(outcomes) => outcomes,
        Err(e) => {
            eprintln!("{e}");
            return ExitCode::from(2);
        }
    };
    println!("| fault | | made | found by | after |\n|---|---|---|---|---|");
    let mut unnoticed = 0;
    for (fault, Outcome { seen, took }) in faults.iter().zip(&outcomes) {
        let found = match seen {
            Seen::Failed(test) => format!("`{}`: `{test}`", fault.suite.program),
            Seen::Died(how) => format!("`{}`: {how}", fault.suite.program),
            Seen::Passed => {
                unnoticed += 1;
                "**nothing**".to_owned()
            }
        };
        let place = match fault.place {
            Place::Disk => "by the disk",
            Place::Code => "in the code",
        };
        println!("| `{}` | {} | {place} | {found} | {:.1} s |", fault.name, fault.what, took.as_secs_f64());
    }
    println!("\n{} faults, {unnoticed} unnoticed", faults.len());
    if unnoticed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
