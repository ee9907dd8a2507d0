//! The CLI, as a child process. Each baseline includes a run of `seawall --version`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use seawall::encryption::KeyFile;
use seawall_test_support::bench_helpers::argument;
use seawall_test_support::encryption::key;
use seawall_test_support::legacy_format::{self, CREATED, ENTRY, new_group, push};
use seawall_test_support::process::usage::peak_rss_of_children;

use crate::baseline::Step::{self, Commit, Files, Print, Read, Scan, Seek, Store};
use crate::logs::{BATCH, payload};
use crate::offline::{ARCHIVED, archive, corrupt_copy, end_job, restore_job, verify_job, view_job};
use crate::reasons::{
    CHECK_FIRST, DECRYPTION, FOOTERS, HEADERS, KEYS_OF_RECORDS, LIVENESS, LOSS, PREALLOCATION, REWRITE,
    SEARCH, SECOND_VIEW, SOURCE, UNDER_LOCK, UNDO,
};
use crate::report::Outcome;
use crate::run::{ALL, Case, GROUPED, Run, case};
use crate::writes::{copy_job, open_job, rewrite_job};

/// In a command line, `@` stands for the directory that the case passes, and `NEW` for an unused
/// path.
pub(crate) const CASES: &[Case] = &[
    case("seawall verify", ALL, |run| on_log(run, &verify_job(run), "verify @")).needs(&[SEARCH, DECRYPTION]),
    case("seawall inspect", ALL, |run| on_log(run, &checked_listing_job(run), "inspect @"))
        .needs(&[SEARCH, DECRYPTION, LIVENESS]),
    case("seawall inspect --group", "groups raft", |run| {
        on_log(run, &verify_job(run), "inspect @ --group 1")
    })
    .needs(&[SEARCH, DECRYPTION, LIVENESS]),
    case("seawall groups", GROUPED, |run| on_log(run, &checked_listing_job(run), "groups @"))
        .needs(&[SEARCH, DECRYPTION, LIVENESS]),
    case("seawall map", ALL, |run| on_log(run, &verify_job(run), "map @"))
        .needs(&[SEARCH, DECRYPTION, LIVENESS]),
    case("seawall report", ALL, |run| on_log(run, &verify_job(run), "report @ --html NEW"))
        .needs(&[SEARCH, DECRYPTION, LIVENESS]),
    case("seawall dump", ALL, |run| {
        // The line of a group's record is twice as long.
        let lines = if run.groups == 0 { run.records } else { 2 * run.records };
        on_log(run, &[Read(run.records), Print(lines)], "dump @")
    })
    .needs(&[SEARCH, LIVENESS]),
    case("seawall dump --json", "plain-encrypted raft-few", |run| {
        // A document has the whole payload, which is four times a line's share of it.
        on_log(run, &[Read(run.records), Print(4 * run.records)], "dump @ --json")
    }),
    case("seawall dump --group", "groups-many raft-many", |run| {
        on_log(run, &few_job(run), "dump @ --group 1")
    })
    .needs(&[SEARCH, HEADERS]),
    case("seawall dump --stream", "streams-many", |run| {
        on_log(run, &few_job(run), "dump @ --stream stream-1")
    })
    .needs(&[SEARCH, HEADERS]),
    case("seawall dump --group --index", "groups raft", |run| {
        on_log(run, &few_job(run), "dump @ --group 1 --index 7")
    })
    .needs(&[SEARCH, HEADERS]),
    case("seawall dump --from", ALL, |run| {
        on_log(run, &few_job(run), &format!("dump @ --from {}", near_end(run)))
    })
    .needs(&[SEARCH]),
    case("seawall tail --from", "plain raft", |run| {
        on_log(run, &few_job(run), &format!("tail @ --count 50 --from {}", near_end(run)))
    })
    .needs(&[SEARCH]),
    case("seawall tail, idle for 10 polls", "plain-compressed raft", |run| {
        on_log(run, &end_job(run), "tail @ --every 50")
    })
    .needs(&[SEARCH, SECOND_VIEW]),
    // No footer says whether its segment has plain text, so this reads every record.
    case("seawall key needed", "plain-encrypted groups-many", |run| {
        on_log(run, &[Read(run.records)], "key needed @")
    })
    .needs(&[SEARCH]),
    case("seawall purge", GROUPED, |run| command(run, &open_job(run), "purge @", &run.copy()))
        .needs(&[SEARCH, SECOND_VIEW]),
    case("seawall repair, of an intact log", ALL, |run| on_log(run, &verify_job(run), "repair @"))
        .needs(&[SEARCH, DECRYPTION]),
    case("seawall repair, the plan", ALL, |run| {
        command(run, &verify_job(run), "repair @", &corrupt_copy(run))
    })
    .needs(&[SEARCH, DECRYPTION, LOSS]),
    case("seawall repair --yes", "plain-compressed streams-many raft", |run| {
        command(run, &repair_job(run), "repair @ --yes --accept-loss", &corrupt_copy(run))
    })
    .needs(&[SEARCH, LOSS, UNDO, REWRITE]),
    case("seawall repair --from --yes", "raft", |run| {
        let line = format!("repair @ --yes --from {}", run.dir().display());
        command(run, &repair_job(run), &line, &corrupt_copy(run))
    })
    .needs(&[SEARCH, SOURCE, UNDO]),
    case("seawall repair --undo", "plain-compressed raft-many", |run| {
        let dir = corrupt_copy(run);
        launch(&arguments(run, "repair @ --yes --accept-loss", &dir));
        command(run, &copy_job(run), "repair @ --undo --yes", &dir)
    })
    .needs(&[UNDO]),
    case("seawall recover, the plan", "raft", |run| recover(run, "recover @ --all-groups --voters 1"))
        .needs(&[SEARCH]),
    case("seawall recover --yes", "raft", |run| recover(run, "recover @ --all-groups --voters 1 --yes"))
        .needs(&[SEARCH, UNDER_LOCK, UNDO]),
    case("seawall restore", "raft", |run| {
        let backup = run.empty_dir().join("backup");
        run.log().as_raft().unwrap().backup(&backup).unwrap();
        command(run, &rewrite_job(run), "restore NEW --node 1 --from @", &backup)
    })
    .needs(&[SEARCH, CHECK_FIRST, PREALLOCATION]),
    case("seawall archive status", ARCHIVED, |run| {
        on_archive(run, &[Seek(run.segments)], "archive status @")
    }),
    case("seawall archive list", ARCHIVED, |run| on_archive(run, &[Seek(run.segments)], "archive list @")),
    case("seawall archive keys", "plain-encrypted", |run| {
        on_archive(run, &[Seek(run.segments)], "archive keys @")
    })
    .needs(&[KEYS_OF_RECORDS]),
    case("seawall archive verify", ARCHIVED, |run| {
        on_archive(run, &[Scan(run.bytes), Read(run.records)], "archive verify @")
    })
    .needs(&[KEYS_OF_RECORDS]),
    case("seawall archive restore", ARCHIVED, |run| {
        let state = if run.groups == 0 { " --state-empty" } else { "" };
        on_archive(run, &restore_job(run), &format!("archive restore @ NEW{state}"))
    })
    .needs(&[SEARCH, FOOTERS]),
    case("seawall upgrade", "plain-compressed raft", |run| {
        let job = if run.groups == 0 { repair_job(run) } else { conversion_job(run) };
        command(run, &job, "upgrade @ NEW", &legacy_log(run))
    })
    .needs(&[SEARCH, CHECK_FIRST, PREALLOCATION]),
    #[cfg(feature = "import-raft-engine")]
    case("seawall import-raft-engine", "raft", |run| {
        let line = "import-raft-engine @ NEW --hard-state-key hs --conf-state-key cs";
        command(run, &conversion_job(run), line, &raft_engine_log(run))
    })
    .needs(&[CHECK_FIRST, PREALLOCATION]),
];

/// Learns the groups, and prints a line for each.
fn listing_job(run: &Run<'_>) -> Vec<Step> {
    [&view_job(run)[..], &[Print(run.groups + run.segments)]].concat()
}

/// `inspect` and `groups` report the same corruption as `verify`, so their job includes its pass.
fn checked_listing_job(run: &Run<'_>) -> Vec<Step> {
    [&verify_job(run)[..], &[Print(run.groups + run.segments)]].concat()
}

/// Learns the groups, and prints a few records.
fn few_job(run: &Run<'_>) -> Vec<Step> {
    [&view_job(run)[..], &[Seek(100), Print(100)]].concat()
}

/// Checks the log, saves what the repair replaces, and checks the result.
fn repair_job(run: &Run<'_>) -> Vec<Step> {
    [&verify_job(run)[..], &copy_job(run), &verify_job(run)].concat()
}

/// A conversion reads its copy back, and compares it with the source.
fn conversion_job(run: &Run<'_>) -> Vec<Step> {
    [&rewrite_job(run)[..], &[Read(2 * run.records)]].concat()
}

fn legacy_log(run: &Run<'_>) -> PathBuf {
    let dir = run.empty_dir();
    let wal = run.kind.options().owner(3).open(&dir).unwrap();
    let mut batch = wal.batch();
    (1..=run.groups).for_each(|id| push(&mut batch, CREATED, id, 0, &new_group()));
    for number in 0..run.records {
        match run.groups {
            0 => drop(batch.push(payload(number))),
            groups => push(&mut batch, ENTRY, number % groups + 1, number / groups + 1, &payload(number)),
        }
        if (number + 1).is_multiple_of(BATCH) {
            wal.commit(std::mem::replace(&mut batch, wal.batch())).unwrap();
        }
    }
    wal.close().unwrap();
    legacy_format::convert(&dir);
    dir
}

/// Recovers every group of a copy in which each has three voters.
fn recover(run: &Run<'_>, line: &str) -> Outcome {
    let dir = run.copy();
    let log = run.open(&dir);
    let mut batch = log.as_raft().unwrap().batch();
    let members = seawall_test_support::raft::conf(&[1, 2, 3]);
    (1..=run.groups).for_each(|id| batch.set_conf_state(id, 1, &members).unwrap());
    log.as_raft().unwrap().commit(batch).unwrap();
    drop(log);
    let mut job = [&verify_job(run)[..], &listing_job(run)].concat();
    if line.ends_with("--yes") {
        // The undo needs a copy of the newest segment.
        job.extend([Store(run.newest_bytes), Files(2), Commit { records: run.groups, syncs: 1 }]);
    }
    command(run, &job, line, &dir)
}

/// The LSN of the hundredth record from the end.
fn near_end(run: &Run<'_>) -> u64 {
    let view = seawall::LogView::open(run.dir()).unwrap();
    let heads = view.segments().iter().flat_map(|segment| segment.heads());
    let lsns: Vec<u64> = heads.map(|head| head.unwrap().lsn.get()).collect();
    lsns[lsns.len() - 100]
}

fn on_log(run: &Run<'_>, job: &[Step], line: &str) -> Outcome {
    command(run, job, line, &run.dir())
}

fn on_archive(run: &Run<'_>, job: &[Step], line: &str) -> Outcome {
    command(run, job, line, &archive(run))
}

pub(crate) fn command(run: &Run<'_>, job: &[Step], line: &str, dir: &Path) -> Outcome {
    let arguments = arguments(run, line, dir);
    let (peak_memory, mut cost) = run.cost_of(|| launch(&arguments));
    cost.peak_memory = peak_memory;
    let mut idle_memory = 0;
    let mut baseline = run.baseline_of(job, || idle_memory = launch(&["--version".into()]));
    baseline.peak_memory += idle_memory;
    Outcome { cost, baseline }
}

fn arguments(run: &Run<'_>, line: &str, dir: &Path) -> Vec<PathBuf> {
    let expand = |word| match word {
        "@" => dir.to_owned(),
        "NEW" => run.empty_dir().join("new"),
        word => PathBuf::from(word),
    };
    let mut arguments: Vec<PathBuf> = line.split(' ').map(expand).collect();
    if run.kind.is_encrypted() {
        let keys = run.empty_dir().join("keys");
        KeyFile::new(&keys).create_with(&key(1)).unwrap();
        arguments.extend(["--key-file".into(), keys]);
    }
    arguments
}

/// Runs the CLI, and returns its peak resident size. A new instance of this program starts it,
/// because a child inherits the peak of its parent.
fn launch(arguments: &[PathBuf]) -> u64 {
    let cli: PathBuf = argument("--cli", env!("CARGO_BIN_EXE_seawall").into());
    let mut launcher = Command::new(std::env::current_exe().unwrap());
    let output = launcher.arg("--launch").arg(cli).args(arguments).stderr(Stdio::inherit()).output().unwrap();
    String::from_utf8(output.stdout).unwrap().parse().unwrap()
}

/// The other side of [`launch`]. Returns whether this process is a launcher.
pub(crate) fn launch_if_asked() -> bool {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [flag, cli, arguments @ ..] = &arguments[..] else { return false };
    if flag != "--launch" {
        return false;
    }
    let mut child =
        Command::new(cli).args(arguments).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    if arguments.iter().any(|argument| argument == "--every") {
        std::thread::sleep(Duration::from_millis(500));
        child.kill().unwrap();
    }
    let output = child.wait_with_output().unwrap();
    if output.status.code().is_some_and(|code| code == 2 || code > 3) {
        eprintln!(
            "FAILED, so the next row is void: {arguments:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    print!("{}", peak_rss_of_children());
    true
}

#[cfg(feature = "import-raft-engine")]
fn raft_engine_log(run: &Run<'_>) -> PathBuf {
    use raft::eraftpb::Entry;
    use raft_engine::{Config, Engine, LogBatch, MessageExt};
    use seawall_test_support::raft::{conf, hard};

    use crate::logs::raft_entry;

    struct Entries;
    impl MessageExt for Entries {
        type Entry = Entry;

        fn index(entry: &Entry) -> u64 {
            entry.index
        }
    }
    let dir = run.empty_dir();
    let engine = Engine::open(Config { dir: dir.display().to_string(), ..Config::default() }).unwrap();
    let mut batch = LogBatch::default();
    for first in (0..run.records).step_by(BATCH as usize) {
        for n in first..first + BATCH {
            batch.add_entries::<Entries>(n % run.groups + 1, &[raft_entry(n / run.groups + 1, n)]).unwrap();
        }
        engine.write(&mut batch, false).unwrap();
    }
    for id in 1..=run.groups {
        batch.put_message(id, b"hs".to_vec(), &hard(1, 1, run.records / run.groups)).unwrap();
        batch.put_message(id, b"cs".to_vec(), &conf(&[1])).unwrap();
    }
    engine.write(&mut batch, true).unwrap();
    dir
}
