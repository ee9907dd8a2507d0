//! Checks millions of crash states: the long version of `tests/wal/crash_states.rs` and
//! `tests/raft_log/crash_states.rs`.
//!
//! `cargo run --release -p seawall-checks --bin crash_sweep -- --states N --seed
//! S` runs seeds starting at `S` until `N` crash states have been opened and checked. By default it
//! tests the core log. `--raft` tests Raft groups and `--early` tests batches written without sync;
//! `--standby`, `--compress` and `--encrypt` add those options. Encrypted Raft groups also rotate
//! their keys. With `--oversized`, some batches of the core log are larger than a segment.
//!
//! The exit status is 0 only if no violation was found. A finding is printed with its seed, its
//! operations, and the smallest failing case found.

use std::process::ExitCode;
use std::time::Instant;

use indicatif::{ProgressBar, ProgressStyle};
use seawall::Compression;
use seawall_test_support::crash;
use seawall_test_support::crash::minimise::report;
use seawall_test_support::crash::run::run;
use seawall_test_support::crash::sweep::{Form, Tally};
use seawall_test_support::crash::{Kind, Subject};

const USAGE: &str = "crash_sweep --states N --seed S [--raft | --early] [--standby] [--compress] [--encrypt] [--checkpoints] [--oversized]";

struct Args {
    states: u64,
    seed: u64,
    raft: bool,
    early: bool,
    oversized: bool,
    standby: bool,
    compress: bool,
    encrypt: bool,
    checkpoints: bool,
}

fn args() -> Result<Args, String> {
    let mut args = Args {
        states: 1_000_000,
        seed: 1,
        raft: false,
        early: false,
        oversized: false,
        standby: false,
        compress: false,
        encrypt: false,
        checkpoints: false,
    };
    let mut words = std::env::args().skip(1);
    let number = |words: &mut dyn Iterator<Item = String>| {
        words.next().and_then(|v| v.replace('_', "").parse::<u64>().ok()).ok_or(USAGE)
    };
    while let Some(word) = words.next() {
        match word.as_str() {
            "--states" => args.states = number(&mut words)?,
            "--seed" => args.seed = number(&mut words)?,
            "--raft" => args.raft = true,
            "--early" => args.early = true,
            "--oversized" => args.oversized = true,
            "--standby" => args.standby = true,
            "--compress" => args.compress = true,
            "--encrypt" => args.encrypt = true,
            "--checkpoints" => args.checkpoints = true,
            _ => return Err(format!("{USAGE}; not understood: {word}")),
        }
    }
    if args.raft && args.checkpoints {
        return Err(format!("{USAGE}; only a plain log keeps a checkpoint"));
    }
    Ok(args)
}

fn sweep<S: Subject>(subject: &S, form: &Form, args: &Args) -> ExitCode {
    let bar = ProgressBar::new(args.states);
    if let Ok(style) =
        ProgressStyle::with_template("{bar:40} {human_pos}/{human_len} states, {per_sec}, {eta} left")
    {
        bar.set_style(style);
    }
    let start = Instant::now();
    let (tally, finding) = run(subject, form, args.seed, |states| {
        bar.set_position(states);
        states >= args.states
    });
    bar.finish_and_clear();
    summary(&tally, start.elapsed().as_secs_f64());
    match finding {
        None if tally.clean() => ExitCode::SUCCESS,
        None => ExitCode::FAILURE,
        Some(finding) => {
            println!("\n{}", report(subject, &finding));
            ExitCode::FAILURE
        }
    }
}

fn summary(tally: &Tally, seconds: f64) {
    #[allow(clippy::cast_precision_loss)] // a rate for people
    let rate = tally.states as f64 / seconds;
    println!("states                          {:>12}   ({rate:.0} a second, {seconds:.0} s)", tally.states);
    let lines = [
        ("left by a crash in recovery", tally.double_crashes),
        ("left by a crash in a later run", tally.written_on),
        ("found after a failed call", tally.failures),
        ("seen before, not opened again", tally.repeated),
        ("calls with all subsets tried", tally.exhausted),
        ("calls with some subsets drawn", tally.sampled),
        ("torn tail cut", tally.cut),
        ("unproven tail rewritten", tally.rewritten),
    ];
    let wrong = Kind::ALL.iter().zip(tally.wrong).map(|((_, name), n)| (*name, n));
    for (name, n) in lines.into_iter().chain(wrong) {
        println!("{name:<32}{n:>12}");
    }
}

fn main() -> ExitCode {
    let args = match args() {
        Ok(args) => args,
        Err(usage) => {
            eprintln!("{usage}");
            return ExitCode::from(2);
        }
    };
    if !args.raft {
        let mut core = if args.oversized { crash::core::Core::oversized() } else { crash::core::Core::new() };
        core.early = args.early;
        if args.compress {
            core.options = core.options.compression(Compression::Always);
        }
        if args.encrypt {
            core.options = core.options.encryption(seawall_test_support::encryption::with_keys(&[1]));
        }
        if args.checkpoints {
            return sweep_on_disks(crash::checkpoints::WithCheckpoints(core), &Form::LONG, &args);
        }
        return sweep_on_disks(core, &Form::LONG, &args);
    }
    let form = Form { steps: 30, ..Form::LONG };
    if args.encrypt {
        return sweep_on_disks(crash::raft::EncryptedGroups::new(), &form, &args);
    }
    sweep_on_disks(crash::raft::Groups::new(), &form, &args)
}

fn sweep_on_disks<S: Subject>(subject: S, form: &Form, args: &Args) -> ExitCode {
    if args.standby {
        sweep(&crash::standby::OnTwoDisks(subject), form, args)
    } else {
        sweep(&subject, form, args)
    }
}
