//! The simulator's commands.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Args, Parser, ValueEnum as _, value_parser};

use crate::operator::Action;
use crate::product_events::Verbosity;
use crate::report::{Property, Report};
use crate::run::Run;
use crate::schedule::Mix;
use crate::search::{CHILD_ARGUMENT, Search, child_variables, perform, shrink};

/// Searches for faults in simulated clusters of seawall-replica. Exits with 1 if it finds one.
#[derive(Parser)]
enum Command {
    /// Runs many seeds, and explains the first failure.
    Search {
        /// The seeds count up from this one.
        #[arg(long, default_value_t = 0, value_parser = value_parser!(u64).range(..1 << 62))]
        first_seed: u64,
        /// The number of runs.
        #[arg(long, default_value_t = 1000, value_parser = value_parser!(u64).range(1..))]
        seeds: u64,
        /// Starts no run after this time.
        #[arg(long, value_parser = parse_minutes)]
        minutes: Option<Duration>,
        /// Ends after this many failures. With more than one, they are only listed.
        #[arg(long, default_value = "1")]
        max_failures: NonZeroUsize,
        /// Goes on until one of these properties is violated, and only lists the failures.
        #[arg(long, value_delimiter = ',')]
        until: Vec<Property>,
        /// Ends once a run has reached this action or state, as `--coverage` names it.
        #[arg(long)]
        reach: Option<String>,
        /// Concurrent runs; by default one for each core.
        #[arg(long)]
        jobs: Option<NonZeroUsize>,
        /// Lists the actions, calls and states that were reached.
        #[arg(long)]
        coverage: bool,
        #[command(flatten)]
        options: RunOptions,
    },
    /// Runs one seed, and prints its trace.
    Replay {
        /// Give it the same `--only`, `--without` and `--mix` as the search.
        seed: u64,
        /// Performs only the steps with these numbers.
        #[arg(long, value_delimiter = ',', num_args = 0..)]
        steps: Option<Vec<usize>>,
        /// First leaves out the steps that the failure does not need.
        #[arg(long)]
        shrink: bool,
        /// Selects the lines of the trace. The run is the same.
        #[arg(long, value_enum, default_value_t)]
        show: Verbosity,
        #[command(flatten)]
        options: RunOptions,
    },
}

#[derive(Args)]
struct RunOptions {
    /// Draws faults only from these actions. The actions of clients stay.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Action>,
    /// Never draws these actions.
    #[arg(long, value_delimiter = ',', hide_possible_values = true)]
    without: Vec<Action>,
    #[arg(long, value_enum, default_value_t)]
    mix: Mix,
}

fn parse_minutes(text: &str) -> Result<Duration, &'static str> {
    let time = text.parse().ok().and_then(|minutes: f64| Duration::try_from_secs_f64(60.0 * minutes).ok());
    time.filter(|time| !time.is_zero()).ok_or("not a positive number")
}

impl RunOptions {
    fn run(&self, seed: u64) -> Run {
        let is_chosen =
            |action: &Action| self.only.is_empty() || action.is_client() || self.only.contains(action);
        let allowed =
            Action::value_variants().iter().copied().filter(|it| is_chosen(it) && !self.without.contains(it));
        Run { seed, allowed: allowed.collect(), steps: None, mix: self.mix, verbosity: Verbosity::Events }
    }

    /// The arguments that repeat a run.
    fn arguments(&self, run: &Run) -> String {
        let list = |flag: &str, items: Vec<String>| match items.is_empty() {
            true => String::new(),
            false => format!(" --{flag} {}", items.join(",")),
        };
        let steps =
            run.steps.as_ref().map(|steps| steps.iter().map(usize::to_string).collect::<Vec<_>>().join(","));
        [
            format!("replay {}", run.seed),
            list("only", self.only.iter().map(Action::to_string).collect()),
            list("without", self.without.iter().map(Action::to_string).collect()),
            if self.mix == Mix::Dense { " --mix dense".to_owned() } else { String::new() },
            steps.map(|steps| format!(" --steps {steps}")).unwrap_or_default(),
        ]
        .concat()
    }

    /// Prints a run's trace, steps and verdict.
    fn explain(&self, run: &Run) -> Report {
        let report = perform(run);
        report.trace.iter().for_each(|line| println!("{line}"));
        let steps = run.schedule().steps.into_iter();
        let performed =
            steps.filter(|step| run.steps.as_ref().is_none_or(|steps| steps.contains(&step.number)));
        let performed: Vec<_> = performed.map(|step| format!("{} {}", step.number, step.action)).collect();
        println!("\nsteps: {}", performed.join(", "));
        let variables =
            child_variables().map(|(name, value)| format!("{}={} ", name.display(), value.display()));
        println!("repeat: {}simulator {}", variables.collect::<String>(), self.arguments(run));
        println!("trace hash: {:016x}", report.trace_hash);
        match &report.violation {
            Some(violation) => {
                println!("failed: {}", violation.to_string().lines().next().unwrap_or_default())
            }
            None => println!("passed"),
        }
        report
    }
}

/// Runs the command in the arguments of the process.
pub fn main() -> ExitCode {
    if let [_, first, run] = &std::env::args().collect::<Vec<_>>()[..]
        && first == CHILD_ARGUMENT
    {
        serde_json::from_str::<Run>(run).expect("the search passes a run").perform();
    }
    let has_failed = match Command::parse() {
        Command::Search {
            first_seed,
            seeds,
            minutes,
            max_failures,
            until,
            reach,
            jobs,
            coverage,
            options,
        } => {
            let max_failures = if until.is_empty() { max_failures.get() } else { usize::MAX };
            let search = Search {
                template: options.run(first_seed),
                seeds: first_seed..first_seed.saturating_add(seeds),
                time_limit: minutes,
                max_failures,
                until,
                reach,
                jobs: jobs.or_else(|| std::thread::available_parallelism().ok()).map_or(1, usize::from),
            };
            let started = Instant::now();
            let findings = search.run();
            let per_hour = findings.runs as f64 * 3600.0 / started.elapsed().as_secs_f64();
            if let Some((seed, violation)) = findings.failures.first_key_value().filter(|_| max_failures == 1)
            {
                options.explain(&shrink(&options.run(*seed), violation.property));
            }
            if let Some((seed, violation)) = findings.first_of(&search.until) {
                println!("found: {:?} with seed {seed}", violation.property);
            }
            if coverage {
                print!("{}", findings.coverage);
            }
            println!("{per_hour:.0} seeds an hour; {}", findings.coverage.summary());
            findings
                .failures_by_property()
                .iter()
                .for_each(|(property, count)| println!("{count:7} {property:?}"));
            let failed = findings.failures.len() as u64;
            println!("simulator: {} passed, {failed} failed", findings.runs - failed);
            failed > 0
        }
        Command::Replay { seed, steps, shrink: must_shrink, show, options } => {
            let mut run = Run { steps: steps.map(BTreeSet::from_iter), ..options.run(seed) };
            let count = run.schedule().steps.len();
            if run.steps.iter().flatten().any(|step| *step >= count) {
                eprintln!("error: the steps of seed {seed} are numbered from 0 to {}", count - 1);
                return ExitCode::from(2);
            }
            if must_shrink && let Some(violation) = perform(&run).violation {
                run = shrink(&run, violation.property);
            }
            options.explain(&Run { verbosity: show, ..run }).violation.is_some()
        }
    };
    ExitCode::from(u8::from(has_failed))
}
