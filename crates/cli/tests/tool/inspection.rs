//! The inspection commands report a log's contents without changing it, and their exit status
//! distinguishes an intact log from a corrupt one.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::tool_support::{contents, raft_log, seawall, text};
use raft::eraftpb::{ConfState, Entry, HardState};
use seawall::raft::RaftOptions;
use seawall::{Batch, Label, Options, Wal};

fn log(dir: &Path) -> Wal {
    let wal = Options::new().segment_size(64 << 10).owner(3).open(dir).unwrap();
    let mut batch = Batch::new();
    batch.push(b"plain words");
    batch.push_labelled(Label { kind: 1, stream: 77, sequence: 5, extra: 2 }, &[b"labelled words"]);
    wal.commit(batch).unwrap();
    wal
}

/// Payloads that this build cannot decode are shown as stored, with a note.
#[test]
fn undecodable_payloads_are_shown_as_stored() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap();
    let wal = Options::new().codec(seawall_test_support::codec::xor(1)).open(dir.path()).unwrap();
    wal.append(b"hidden").unwrap();
    wal.close().unwrap();
    let shown = text(&seawall(&["dump", at]));
    assert!(shown.contains("11 bytes encoded by codec 300: xor!"), "{shown}");
    let record: serde_json::Value = serde_json::from_slice(&seawall(&["dump", at, "--json"]).stdout).unwrap();
    // "xor!", the key, and each byte of the payload with its lowest bit flipped.
    assert_eq!((&record["encoded_by"], &record["payload"]), (&300.into(), &"786f72210169686565646f".into()));
    assert_eq!(seawall(&["verify", at]).status.code(), Some(0));
    assert_eq!(seawall(&["inspect", at]).status.code(), Some(0));
    assert_eq!(seawall(&["map", at]).status.code(), Some(0));
}

#[cfg(feature = "lz4")]
#[test]
fn lz4_payloads_are_decoded() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap();
    let wal = Options::new().codec(std::sync::Arc::new(seawall::Lz4)).open(dir.path()).unwrap();
    wal.append(b"again and ".repeat(100)).unwrap();
    wal.close().unwrap();
    let shown = text(&seawall(&["dump", at]));
    assert!(shown.contains("1000 bytes: again and again"), "{shown}");
    assert!(!shown.contains("encoded"), "{shown}");
}

#[test]
fn an_intact_log_is_inspected_while_its_writer_runs() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap().to_owned();
    let wal = log(dir.path());
    for command in ["verify", "inspect", "dump"] {
        let output = seawall(&[command, &at]);
        assert_eq!(output.status.code(), Some(0), "{command}: {}", text(&output));
    }
    assert!(text(&seawall(&["dump", &at])).contains("plain words"));
    let one = text(&seawall(&["dump", &at, "--stream", "77", "--json"]));
    let record: serde_json::Value = serde_json::from_str(&one).unwrap();
    assert_eq!(record["label"]["sequence"], 5);
    assert_eq!(record["payload"], "6c6162656c6c656420776f726473");
    wal.close().unwrap();
    let document: serde_json::Value =
        serde_json::from_slice(&seawall(&["inspect", &at, "--json"]).stdout).unwrap();
    assert_eq!((&document["owner"], &document["closed"]), (&3.into(), &true.into()));
    assert_eq!(document["segments"][0]["records"], 2);
}

#[test]
fn corruption_is_reported_and_the_log_is_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap().to_owned();
    log(dir.path()).close().unwrap();
    let segment = contents(dir.path()).into_iter().find(|(n, _)| n.ends_with(".seg")).unwrap().0;
    let path = dir.path().join(&segment);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[8192 + 40 + 16] ^= 4;
    std::fs::write(&path, bytes).unwrap();
    let before = contents(dir.path());
    let output = seawall(&["verify", &at, "--json"]);
    assert_eq!(output.status.code(), Some(1), "{}", text(&output));
    let document: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(document["ok"], false);
    assert!(document["problems"][0]["file"].as_str().unwrap().ends_with(&segment));
    for command in ["inspect", "dump"] {
        assert_eq!(seawall(&[command, &at]).status.code(), Some(1), "{command}");
    }
    assert_eq!(contents(dir.path()), before);
}

#[test]
fn a_directory_without_a_log_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap().to_owned();
    for args in
        [vec!["verify", &at], vec!["inspect", "/nowhere/at/all"], vec!["dump", "Cargo.toml"], vec!["fly"]]
    {
        let output = seawall(&args);
        assert_eq!(output.status.code(), Some(2), "{args:?}: {}", text(&output));
        assert!(!output.stderr.is_empty());
    }
}

fn json(args: &[&str]) -> serde_json::Value {
    let output = seawall(args);
    assert_eq!(output.status.code(), Some(0), "{args:?}: {}", text(&output));
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn groups_shows_state_and_pinned_segments() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap().to_owned();
    let log = raft_log(dir.path());
    let space = log.space().unwrap();
    let found = json(&["groups", &at, "--json"]);
    let seven = &found["groups"][0];
    for (key, value) in
        [("group", 7), ("term", 2), ("vote", 3), ("commit", 30), ("applied", 30), ("first", 21), ("last", 40)]
    {
        assert_eq!(seven[key], value, "{key}");
    }
    assert_eq!(seven["snapshot"]["index"], 25);
    // The CLI counts records on disk; the open log counts from its index.
    for group in &space.groups {
        let of = found["groups"].as_array().unwrap().iter().find(|g| g["group"] == group.group).unwrap();
        assert_eq!(of["live_bytes"], group.live_bytes);
        let pins: Vec<_> = group
            .pins
            .iter()
            .map(|(s, b)| serde_json::json!({ "segment": s.get(), "live_bytes": b }))
            .collect();
        assert_eq!(of["pins"], serde_json::Value::from(pins));
    }
    let inspected = json(&["inspect", &at, "--json"]);
    for (segment, of) in space.segments.iter().zip(inspected["segments"].as_array().unwrap()) {
        assert_eq!((&of["id"], &of["live_bytes"]), (&segment.id.get().into(), &segment.live_bytes.into()));
    }
    let first = space.segments[0].id.get().to_string();
    let one = json(&["inspect", &at, "--segment", &first, "--json"]);
    assert_eq!((&one["streams"][0]["stream"], &one["streams"][1]["stream"]), (&7.into(), &8.into()));
    let group = json(&["inspect", &at, "--group", "8", "--json"]);
    assert_eq!((&group["state"]["last"], &group["segments"][0]["segment"]), (&40.into(), &one["id"]));
    let lines = text(&seawall(&["groups", &at]));
    assert!(lines.contains("commit") && lines.lines().count() == 3, "{lines}");
    for args in [["--segment", "99"], ["--group", "99"]] {
        assert_eq!(seawall(&["inspect", &at, args[0], args[1]]).status.code(), Some(2), "{args:?}");
    }
}

#[test]
fn groups_on_a_plain_or_corrupt_log() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap().to_owned();
    assert_eq!(seawall(&["groups", &at]).status.code(), Some(2));
    raft_log(dir.path()).close().unwrap();
    let segment = contents(dir.path()).into_iter().find(|(n, _)| n.ends_with(".seg")).unwrap().0;
    let path = dir.path().join(&segment);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[8192 + 40] ^= 4;
    std::fs::write(&path, bytes).unwrap();
    let output = seawall(&["groups", &at, "--json"]);
    assert_eq!(output.status.code(), Some(1), "{}", text(&output));
    assert!(text(&output).contains(&segment));
    let plain = tempfile::tempdir().unwrap();
    log(plain.path()).close().unwrap();
    let output = seawall(&["groups", plain.path().to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(2), "{}", text(&output));
    assert!(text(&output).contains("holds no groups"), "{}", text(&output));
}

/// Groups that do not use Raft are shown with their generic state.
#[test]
fn groups_of_another_protocol_show_their_generic_state() {
    use seawall::groups::{Field, GroupLog, Position};
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap();
    let log = GroupLog::open(dir.path()).unwrap();
    let (_, ticket) = log.create_group(3, None).unwrap().append(&["a", "b", "c"]).unwrap();
    ticket.wait().unwrap();
    log.create_group(9, Some(Position { index: 41, term: 7 })).unwrap();
    let mut batch = log.batch();
    batch.purge(3, Position { index: 0, term: 0 }).unwrap();
    batch.set(3, Field::ALL[4], Position { index: 2, term: 0 }, b"cursor").unwrap();
    log.commit(batch).unwrap();
    let space = log.space().unwrap();
    log.close().unwrap();
    let found = json(&["groups", at, "--json"]);
    let three = &found["groups"][0];
    let nine = &found["groups"][1];
    assert_eq!((&three["group"], &three["first"], &three["end"]), (&3.into(), &1.into(), &3.into()));
    let field = serde_json::json!({ "field": 4, "index": 2, "term": 0, "bytes": 6 });
    assert_eq!(three["fields"], serde_json::json!([field]));
    assert_eq!((&nine["first"], &nine["end"], &nine["last_term"]), (&42.into(), &42.into(), &7.into()));
    for group in &space.groups {
        let of = if group.group == 3 { three } else { nine };
        assert_eq!(of["live_bytes"], group.live_bytes);
    }
    let lines = text(&seawall(&["groups", at]));
    assert!(lines.contains("last term") && lines.contains("4: 2"), "{lines}");
    let inspected = json(&["inspect", at, "--json"]);
    assert_eq!(inspected["segments"][0]["live_bytes"], space.segments[0].live_bytes);
    assert_eq!(seawall(&["verify", at]).status.code(), Some(0));
}

/// Corrupts the headers of the oldest segment's fifth block and the newest segment's third, so that
/// both blocks are lost. Returns the file names.
fn damage_two_blocks(dir: &Path) -> [String; 2] {
    let log = seawall::LogView::open(dir).unwrap();
    assert!(log.segments().len() > 1);
    // The newest segment begins with a HardState and the record of the snapshot.
    [(log.segments().first().unwrap(), 5), (log.segments().last().unwrap(), 3)].map(|(segment, block)| {
        let path = dir.join(segment.file_name());
        let mut bytes = std::fs::read(&path).unwrap();
        let headers: Vec<usize> =
            (8192..bytes.len()).step_by(4096).filter(|at| bytes[at + 4..at + 6] == *b"SB").collect();
        bytes[headers[block - 1] + 20] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        segment.file_name().to_owned()
    })
}

#[test]
fn a_dump_continues_after_corruption() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap().to_owned();
    raft_log(dir.path()).close().unwrap();
    let lines = |args: &[&str]| {
        let output = seawall(&[&["dump", &at, "--json"], args].concat());
        let lines: Vec<serde_json::Value> = String::from_utf8(output.stdout)
            .unwrap()
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        (output.status.code(), lines)
    };
    let (status, whole) = lines(&[]);
    assert_eq!(status, Some(0));
    let (_, some) = lines(&["--group", "7", "--index", "5..6"]);
    assert_eq!(some.iter().map(|r| r["label"]["sequence"].as_u64().unwrap()).collect::<Vec<_>>(), [5, 6]);
    let from = whole[3]["lsn"].to_string();
    let to = whole[9]["lsn"].to_string();
    assert_eq!(lines(&["--from", &from, "--to", &to]).1, whole[3..9]);

    damage_two_blocks(dir.path());
    let (status, rest) = lines(&[]);
    assert_eq!(status, Some(1));
    let (damage, records): (Vec<_>, Vec<_>) = rest.into_iter().partition(|line| line["damage"].is_object());
    assert_eq!(damage.len(), 2, "{damage:?}");
    let lost = |record: &&serde_json::Value| {
        damage.iter().any(|d| {
            let lsn = record["lsn"].as_u64().unwrap();
            let d = &d["damage"];
            (d["lsns"]["start"].as_u64().unwrap()..d["lsns"]["end"].as_u64().unwrap()).contains(&lsn)
        })
    };
    let expected: Vec<_> = whole.iter().filter(|r| !lost(r)).cloned().collect();
    assert!(expected.len() < whole.len() && expected.len() > whole.len() - 10);
    assert_eq!(records, expected);
    assert!(text(&seawall(&["dump", &at])).contains("corrupt: "));
}

#[cfg(unix)]
#[test]
fn a_dump_fails_at_segments_released_meanwhile() {
    use std::io::{BufRead as _, Read as _};
    let dir = tempfile::tempdir().unwrap();
    let [from, to] = ["log", "moved"].map(|name| dir.path().join(name));
    let wal = Options::new().segment_size(64 << 10).spare_segments(32).threads(false).open(&from).unwrap();
    let lsns: Vec<_> = (0..200).map(|_| wal.append([7; 9000]).unwrap()).collect();
    let mut dump = Command::new(env!("CARGO_BIN_EXE_seawall"))
        .args(["dump", "--hex", from.to_str().unwrap()])
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let mut shown = std::io::BufReader::new(dump.stdout.take().unwrap());
    let mut lines = String::new();
    shown.read_line(&mut lines).unwrap();
    // The dump blocks on its output pipe while its segments are released and recycled. It has
    // printed only the first few, so most of the recycled ones are still ahead of it.
    wal.release(lsns[199]).unwrap();
    for _ in 0..200 {
        wal.append([8; 9000]).unwrap();
    }
    assert!(wal.stats().segments_recycled >= 20, "{:?}", wal.stats());
    wal.close().unwrap();
    drop(wal);
    std::fs::rename(&from, &to).unwrap();
    shown.read_to_string(&mut lines).unwrap();
    assert_eq!(dump.wait().unwrap().code(), Some(2));
    assert!(lines.lines().count() < 200, "nothing was released too early for it");
}

#[test]
fn dump_and_tail_refuse_a_released_lsn() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap();
    let wal = Options::new().segment_size(64 << 10).open(dir.path()).unwrap();
    let lsns: Vec<_> = (0..20).map(|_| wal.append([7; 9000]).unwrap()).collect();
    wal.release(lsns[19]).unwrap();
    let first = wal.first_lsn().to_string();
    for command in [&["dump", at][..], &["tail", at, "--count", "1"]] {
        let refused = seawall(&[command, &["--from", "0"]].concat());
        assert_eq!(refused.status.code(), Some(2), "{}", text(&refused));
        assert!(refused.stdout.is_empty() && text(&refused).contains(&format!("--from {first}")));
        assert!(seawall(&[command, &["--from", &first]].concat()).status.success());
    }
    assert!(seawall(&["dump", at]).status.success());
}

#[test]
fn a_tail_that_falls_behind_a_release_fails() {
    use std::io::{BufRead as _, Read as _};
    let dir = tempfile::tempdir().unwrap();
    let open = || Options::new().segment_size(64 << 10).open(dir.path()).unwrap();
    let fill = |wal: &seawall::Wal| (0..50).map(|_| wal.append([7; 9000]).unwrap()).max().unwrap();
    // Closing proves the last record durable, so the tail's first poll takes all 50.
    let wal = open();
    fill(&wal);
    wal.close().unwrap();
    let wal = open();
    let mut tail = Command::new(env!("CARGO_BIN_EXE_seawall"))
        .args(["tail", "--hex", "--from", "0", "--count", "51", dir.path().to_str().unwrap()])
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let mut shown = std::io::BufReader::new(tail.stdout.take().unwrap());
    let mut lines = String::new();
    shown.read_line(&mut lines).unwrap();
    // The tail blocks on its output pipe meanwhile.
    wal.release(fill(&wal)).unwrap();
    shown.read_to_string(&mut lines).unwrap();
    assert_eq!((tail.wait().unwrap().code(), lines.lines().count()), (Some(2), 50));
}

#[test]
fn tail_follows_a_running_writer() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap().to_owned();
    let wal = Options::new().segment_size(64 << 10).open(dir.path()).unwrap();
    let first = wal.append(b"before").unwrap();
    let from = first.get().to_string();
    let shown_in = tempfile::NamedTempFile::new().unwrap();
    let mut tail = Command::new(env!("CARGO_BIN_EXE_seawall"))
        .args(["tail", &at, "--json", "--every", "5", "--from", &from, "--count", "101"])
        .stdout(shown_in.reopen().unwrap())
        .spawn()
        .unwrap();
    let write = |n: u32| {
        let payload = format!("{n:03}").repeat(if n.is_multiple_of(2) { 800 } else { 10 });
        // Some records are added to a block that the tail has seen before its sync.
        if n % 20 < 10 {
            return wal.append(payload).unwrap();
        }
        let mut batch = Batch::new();
        batch.push(payload);
        std::thread::sleep(Duration::from_millis(3));
        wal.write(batch).unwrap().lsns().first
    };
    let lsns: Vec<u64> = std::iter::once(first).chain((0..100).map(write)).map(|lsn| lsn.get()).collect();
    // A tail that loses a record waits forever for one more.
    let start = std::time::Instant::now();
    let status = loop {
        match tail.try_wait().unwrap() {
            Some(status) => break status,
            None if start.elapsed() < std::time::Duration::from_secs(20) => {
                std::thread::sleep(std::time::Duration::from_millis(5));
            }
            None => {
                tail.kill().unwrap();
                break tail.wait().unwrap();
            }
        }
    };
    assert_eq!(status.code(), Some(0));
    let shown: Vec<u64> = std::fs::read_to_string(shown_in.path())
        .unwrap()
        .lines()
        .map(|l| serde_json::from_str::<serde_json::Value>(l).unwrap()["lsn"].as_u64().unwrap())
        .collect();
    assert_eq!(shown, lsns);
    assert!(text(&seawall(&["tail", &at, "--from", "0", "--count", "1"])).contains("before"));
    assert_eq!(seawall(&["tail", "/nowhere/at/all"]).status.code(), Some(2));
}

#[test]
fn maps_and_reports_show_intact_and_corrupt_logs() {
    let dir = tempfile::tempdir().unwrap();
    let out = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap().to_owned();
    let svg = out.path().join("map.svg").to_str().unwrap().to_owned();
    let html = out.path().join("log.html").to_str().unwrap().to_owned();
    let both = || [seawall(&["map", &at, "--svg", &svg]), seawall(&["report", &at, "--html", &html])];
    for output in both() {
        assert_eq!(output.status.code(), Some(2), "an empty directory: {}", text(&output));
    }
    let log = raft_log(dir.path());
    for output in both() {
        assert_eq!(output.status.code(), Some(0), "beside a writer: {}", text(&output));
    }
    let [live, dead, damaged] = ["live", "dead", "damaged"].map(|kind| format!("class=\"{kind}\"><title>"));
    let live = live.as_str();
    let dead = dead.as_str();
    let damaged = damaged.as_str();
    let picture = std::fs::read_to_string(&svg).unwrap();
    assert!(picture.contains(live) && picture.contains(dead) && !picture.contains(damaged), "{picture}");
    assert!(picture.contains(">group 7<") && picture.contains(">segment 2<"));
    let page = std::fs::read_to_string(&html).unwrap();
    assert!(page.contains("The log is intact") && page.contains("<p>Nothing.</p>") && page.contains(live));
    assert_eq!(json(&["map", &at, "--svg", &svg, "--json"])["damaged"], false);

    log.close().unwrap();
    let segment = contents(dir.path()).into_iter().find(|(n, _)| n.ends_with(".seg")).unwrap().0;
    let path = dir.path().join(&segment);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[8192 + 40 + 4096 * 3 + 60] ^= 4;
    std::fs::write(&path, bytes).unwrap();
    let before = contents(dir.path());
    for output in both() {
        assert_eq!(output.status.code(), Some(1), "damaged: {}", text(&output));
    }
    assert!(std::fs::read_to_string(&svg).unwrap().contains(damaged));
    let page = std::fs::read_to_string(&html).unwrap();
    assert!(page.contains("The log opens, but") && page.contains(&segment) && page.contains(damaged));
    assert_eq!(contents(dir.path()), before);
}

/// Without file arguments, the map is drawn on the terminal, and the report goes to a default file
/// whose name is printed.
#[test]
fn maps_and_reports_need_no_file_names() {
    let dir = tempfile::tempdir().unwrap();
    let here = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap().to_owned();
    raft_log(dir.path()).close().unwrap();
    let map = text(&seawall(&["map", &at]));
    assert!(map.contains('█') && map.contains("% live") && !map.contains("corrupt: "), "{map}");
    assert!(map.lines().all(|line| line.chars().count() <= 80), "{map}");
    let found = json(&["map", &at, "--json"]);
    let inspected = json(&["inspect", &at, "--json"]);
    for (drawn, counted) in
        found["segments"].as_array().unwrap().iter().zip(inspected["segments"].as_array().unwrap())
    {
        assert_eq!(drawn["live_bytes"], counted["live_bytes"]);
    }
    let output = Command::new(env!("CARGO_BIN_EXE_seawall"))
        .args(["report", &at])
        .current_dir(here.path())
        .output()
        .unwrap();
    assert_eq!((output.status.code(), text(&output).trim()), (Some(0), "wrote seawall-report.html"));
    assert!(here.path().join("seawall-report.html").is_file());

    let names = damage_two_blocks(dir.path());
    let output = seawall(&["map", &at]);
    let map = text(&output);
    assert_eq!(output.status.code(), Some(1), "{map}");
    assert!(map.lines().any(|l| l.contains('X') && l.ends_with("corrupt")), "{map}");
    assert!(names.iter().all(|name| map.contains(name)), "{map}");
}

/// A pipe gets colours only on request, and `NO_COLOR` overrides a terminal.
#[test]
fn colours_follow_the_terminal_and_the_environment() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap().to_owned();
    raft_log(dir.path()).close().unwrap();
    for command in ["map", "verify", "inspect", "groups"] {
        let coloured = |variables: &[(&str, &str)]| {
            let mut tool = Command::new(env!("CARGO_BIN_EXE_seawall"));
            tool.args([command, &at]).env_remove("NO_COLOR").env_remove("CLICOLOR_FORCE");
            let output = tool.envs(variables.iter().copied()).output().unwrap();
            assert_eq!(output.status.code(), Some(0), "{}", text(&output));
            output.stdout.contains(&0x1b)
        };
        assert!(!coloured(&[]), "{command}");
        assert!(coloured(&[("CLICOLOR_FORCE", "1")]), "{command}");
        assert!(!coloured(&[("NO_COLOR", "1")]), "{command}");
    }
}

#[test]
fn shells_complete_the_commands_and_the_manual_has_a_page_for_each() {
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        let output = seawall(&["completions", shell]);
        assert_eq!(output.status.code(), Some(0), "{shell}");
        assert!(text(&output).contains("accept-loss"), "{shell}");
    }
    let page = text(&seawall(&["man"]));
    assert!(
        page.starts_with(".ie") && page.contains(".SH NAME") && page.contains("seawall\\-verify(1)"),
        "{page}"
    );
    let pages = tempfile::tempdir().unwrap();
    assert_eq!(seawall(&["man", "--into", pages.path().to_str().unwrap()]).status.code(), Some(0));
    let repair = std::fs::read_to_string(pages.path().join("seawall-repair.1")).unwrap();
    assert!(repair.contains("accept\\-loss"), "{repair}");
}

/// A log whose last batch is corrupt and not known to have been durable, so that an open truncates
/// it.
#[test]
fn a_torn_tail_has_its_own_exit_status() {
    let dir = tempfile::tempdir().unwrap();
    let copy = tempfile::tempdir().unwrap();
    let out = tempfile::tempdir().unwrap();
    let at = copy.path().to_str().unwrap().to_owned();
    // No background thread may preallocate a segment while the files are copied.
    let options = || {
        Options::new().segment_size(64 << 10).threads(false).idle_marker(std::time::Duration::from_hours(1))
    };
    let wal = options().open(dir.path()).unwrap();
    wal.append([1; 1000]).unwrap();
    wal.append([2; 1000]).unwrap();
    for (name, mut bytes) in contents(dir.path()) {
        if name.ends_with("-0000000000000000.seg") {
            bytes[8192 + 4096 + 500] ^= 1;
        }
        std::fs::write(copy.path().join(name), bytes).unwrap();
    }
    let before = contents(copy.path());
    let output = seawall(&["verify", &at]);
    assert_eq!(output.status.code(), Some(3), "{}", text(&output));
    assert!(
        text(&output).contains("would be truncated") && text(&output).contains("the log opens"),
        "{}",
        text(&output)
    );
    let found: serde_json::Value =
        serde_json::from_slice(&seawall(&["verify", &at, "--json"]).stdout).unwrap();
    assert_eq!((&found["verdict"], &found["ok"]), (&"cuts".into(), &true.into()));
    let html = out.path().join("log.html").to_str().unwrap().to_owned();
    assert_eq!(seawall(&["report", &at, "--html", &html]).status.code(), Some(3));
    assert!(text(&seawall(&["help", "verify"])).contains("3 it opens"));
    assert_eq!(contents(copy.path()), before);
    let wal = options().open(copy.path()).unwrap();
    assert_eq!(wal.recovery().cut.len(), 1);
    wal.append([3; 1000]).unwrap();
    wal.close().unwrap();
    drop(wal);
    assert_eq!(seawall(&["verify", &at]).status.code(), Some(0));
}

/// One flipped bit in a snapshot file, and corruption in two segments: `verify` lists all three and
/// counts the rest; `groups` and `inspect` print the readable part.
#[test]
fn all_corruption_is_listed_and_the_rest_is_shown() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap().to_owned();
    raft_log(dir.path()).close().unwrap();
    let whole: serde_json::Value = json(&["verify", &at, "--json"]);
    assert_eq!((&whole["verdict"], &whole["groups"]["snapshots"]), (&"whole".into(), &1.into()));
    std::fs::write(dir.path().join("notes.txt"), "not the log's").unwrap();
    let snapshots = dir.path().join("snapshots");
    let snapshot = contents(&snapshots).remove(0).0;
    let mut bytes = std::fs::read(snapshots.join(&snapshot)).unwrap();
    let last = bytes.len() - 20;
    bytes[last] ^= 1;
    std::fs::write(snapshots.join(&snapshot), bytes).unwrap();
    let output = seawall(&["verify", &at]);
    assert_eq!(output.status.code(), Some(1), "{}", text(&output));
    assert!(
        text(&output).contains(&snapshot) && text(&output).contains("not part of the log: notes.txt"),
        "{}",
        text(&output)
    );

    let names = damage_two_blocks(dir.path());
    let before = contents(dir.path());
    let output = seawall(&["verify", &at, "--json"]);
    assert_eq!(output.status.code(), Some(1));
    let found: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let files: Vec<&str> =
        found["problems"].as_array().unwrap().iter().map(|p| p["file"].as_str().unwrap()).collect();
    assert!(names.iter().all(|name| files.iter().any(|f| f.ends_with(name))), "{files:?}");
    assert!(
        found["groups"]["problems"]
            .as_array()
            .unwrap()
            .iter()
            .any(|p| p.as_str().unwrap().contains(&snapshot))
    );
    let records = |v: &serde_json::Value| -> u64 {
        v["segments"].as_array().unwrap().iter().map(|s| s["records"].as_u64().unwrap()).sum()
    };
    assert!(records(&found) < records(&whole) && records(&found) + 10 > records(&whole), "{found}");
    for args in [vec!["groups", &at], vec!["inspect", &at], vec!["inspect", &at, "--group", "7"]] {
        let output = seawall(&args);
        assert_eq!(output.status.code(), Some(1), "{args:?}: {}", text(&output));
        let shown = text(&output);
        assert!(
            names.iter().all(|name| shown.contains(name.as_str())) && shown.contains("corrupt: "),
            "{shown}"
        );
    }
    let output = seawall(&["groups", &at, "--json"]);
    let found: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let groups: Vec<u64> =
        found["groups"].as_array().unwrap().iter().map(|g| g["group"].as_u64().unwrap()).collect();
    assert_eq!((groups, found["damage"].as_array().unwrap().len()), (vec![7, 8], 3));
    assert_eq!(contents(dir.path()), before);

    // The same with a broken segment chain, and with only the segments to identify the log.
    for gone in [names[0].as_str(), "superblock"] {
        std::fs::remove_file(dir.path().join(gone)).unwrap();
        for args in [vec!["verify", &at], vec!["groups", &at], vec!["inspect", &at], vec!["dump", &at]] {
            let output = seawall(&args);
            assert_eq!(output.status.code(), Some(1), "{args:?}: {}", text(&output));
            assert!(text(&output).contains(&names[1]), "{gone} {args:?}: {}", text(&output));
        }
    }
}

/// In a log without groups only the application knows which records are dead, so none is shown as
/// dead.
#[test]
fn a_log_of_plain_records_is_drawn_and_counted_as_live() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap().to_owned();
    let svg = format!("{at}/log.svg");
    let wal = Options::new().segment_size(64 << 10).open(dir.path()).unwrap();
    for n in 0..20 {
        wal.append([n; 9000]).unwrap();
    }
    wal.close().unwrap();
    let found = json(&["inspect", &at, "--json"]);
    for segment in found["segments"].as_array().unwrap() {
        assert!(segment["live_bytes"].is_null() && segment["dead_bytes"].is_null(), "{segment}");
    }
    assert_eq!(seawall(&["map", &at, "--svg", &svg]).status.code(), Some(0));
    let picture = std::fs::read_to_string(&svg).unwrap();
    assert!(picture.contains("Which records are dead is unknown here"), "{picture}");
    assert!(
        picture.matches("class=\"live\"><title>").count() >= found["segments"].as_array().unwrap().len(),
        "{picture}"
    );
    let drawn = json(&["map", &at, "--json"]);
    assert!(drawn["segments"].as_array().unwrap().iter().all(|s| s["live_bytes"].is_null()), "{drawn}");
}

/// The bench runs next to an existing log, and leaves no files.
#[test]
fn bench_prints_its_results_and_touches_no_log() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap().to_owned();
    log(dir.path()).close().unwrap();
    let before = contents(dir.path());
    let found = json(&["bench", &at, "--seconds", "0.4", "--json"]);
    let loads = found["loads"].as_array().unwrap();
    assert_eq!(loads.len(), 4);
    for load in loads {
        let number = |key: &str| load[key].as_u64().unwrap();
        assert!(number("operations") > 0 && load["per_second"].as_f64().unwrap() > 0.0, "{load}");
        assert!(number("p50_ns") <= number("p99_ns") && number("p999_ns") <= number("max_ns"), "{load}");
        let bars = load["histogram"].as_array().unwrap();
        assert_eq!(bars.iter().map(|b| b["count"].as_u64().unwrap()).sum::<u64>(), number("operations"));
    }
    assert!(["memory", "too_fast", "plausible"].contains(&found["sync"]["verdict"].as_str().unwrap()));
    let text = text(&seawall(&["bench", &at, "--seconds", "0.4"]));
    for word in ["fdatasync", "16 blocking writers", "p99.9", "█", "power"] {
        assert!(text.contains(word), "{word}: {text}");
    }
    assert_eq!(contents(dir.path()), before);
    assert!(std::fs::read_dir(dir.path()).unwrap().all(|e| !e.unwrap().path().is_dir()));
    for args in
        [vec!["bench", "/nowhere/at/all"], vec!["bench", "Cargo.toml"], vec!["bench", &at, "--seconds", "0"]]
    {
        assert_eq!(seawall(&args).status.code(), Some(2), "{args:?}");
    }
}

/// A writer recycles released files while they are read, which must not be reported as corruption.
#[test]
fn recycling_by_a_writer_is_not_drawn_as_corruption() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_str().unwrap().to_owned();
    let svg = format!("{at}/log.svg");
    let html = format!("{at}/log.html");
    let wal = Options::new().segment_size(64 << 10).open(dir.path()).unwrap();
    wal.append(b"first").unwrap();
    let done = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut kept = std::collections::VecDeque::new();
            while !done.load(std::sync::atomic::Ordering::Relaxed) {
                kept.push_back(wal.append([7; 9000]).unwrap());
                // So many that reading them takes longer than the writer needs to reuse them.
                if kept.len() > 150 {
                    wal.release(kept.pop_front().unwrap()).unwrap();
                    // Wine opens files so slowly that the writer would overtake every pass.
                    if cfg!(windows) {
                        std::thread::sleep(std::time::Duration::from_millis(10));
                    }
                }
            }
        });
        for _ in 0..15 {
            for args in [["map", &at, "--svg", &svg], ["report", &at, "--html", &html]] {
                let output = seawall(&args);
                if output.status.code() != Some(0) {
                    done.store(true, std::sync::atomic::Ordering::Relaxed);
                    panic!("{args:?}: {}", text(&output));
                }
            }
        }
        done.store(true, std::sync::atomic::Ordering::Relaxed);
    });
}

/// An entry's data is shown as the application wrote it, without its Raft context.
#[test]
fn records_of_raft_groups_are_described() {
    let dir = tempfile::tempdir().unwrap();
    let log = RaftOptions::new().first_start(true).node_id(1).open(dir.path()).unwrap();
    log.create_group(7, ConfState::from((vec![1, 2], vec![]))).unwrap();
    let mut entry = Entry::default();
    let mut hard = HardState::default();
    entry.index = 1;
    entry.term = 5;
    entry.context = vec![0xfe; 24].into();
    entry.data = r#"{"add":"ü\n"}"#.as_bytes().to_vec().into();
    hard.term = 5;
    hard.vote = 2;
    hard.commit = 1;
    let mut batch = log.batch();
    batch.append(7, &[entry]).unwrap();
    batch.set_hard_state(7, &hard).unwrap();
    batch.set_applied(7, 1, 5).unwrap();
    log.commit(batch).unwrap();
    let shown = text(&seawall(&["dump", dir.path().to_str().unwrap()]));
    for line in [
        "group 7: created, with entries from 1 on, ",
        r#"group 7: entry 1, term 5, 14 bytes: {"add":"ü\n"}"#,
        "group 7: HardState: term 5, vote 2, commit 1, 0 bytes\n",
        "group 7: applied at 1, term 5, 0 bytes\n",
    ] {
        assert!(shown.contains(line), "{line}\n{shown}");
    }
}

#[test]
fn inspect_shows_the_checkpoint_and_what_follows_it() {
    let dir = tempfile::tempdir().unwrap();
    let wal = seawall::Wal::open(dir.path()).unwrap();
    let lsns: Vec<_> = (0..5).map(|_| wal.append([7; 104]).unwrap()).collect();
    let inspect = |flags: &[&str]| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_seawall"));
        String::from_utf8(command.arg("inspect").arg(dir.path()).args(flags).output().unwrap().stdout)
            .unwrap()
    };
    assert!(!inspect(&[]).contains("checkpoint"));
    wal.checkpoint(lsns[1]).unwrap();
    let line = format!("checkpoint at LSN {}, followed by 3 records (360 bytes)", lsns[1]);
    assert!(inspect(&[]).contains(&line), "{}", inspect(&[]));
    let document: serde_json::Value = serde_json::from_str(&inspect(&["--json"])).unwrap();
    let expected = serde_json::json!({ "lsn": lsns[1].get(), "records_after": 3, "bytes_after": 360 });
    assert_eq!(document["checkpoint"], expected);
}
