//! The output of `--json` matches the schemas in `crates/cli/schema`, so that a change shows up in
//! review and never breaks a script by accident.
//!
//! A command's schema is inferred from its output for logs of all kinds. To regenerate the schemas:
//! `SEAWALL_SCHEMA=write cargo test -p seawall-cli --test tool json::`.

use std::path::Path;
use std::time::Duration;

use crate::schema_support::Schema;
use crate::tool_support::{contents, damage_an_entry, edit, raft_log, seawall, segments, text};
use raft::eraftpb::ConfState;
use seawall::error::WitnessSource;
use seawall::groups::{Field, Position, State};
use seawall::raft::RaftOptions;
use seawall::{Lsn, Options};
use seawall_test_support::copy::copy_log;
use seawall_test_support::golden;
use serde_json::{Value, json};
use tempfile::TempDir;

/// Logs in different states.
struct Logs {
    whole: TempDir,
    damaged: TempDir,
    missing: TempDir,
    cut_off: TempDir,
    groups: TempDir,
    plain: TempDir,
}

fn at(dir: &TempDir) -> &str {
    dir.path().to_str().unwrap()
}

fn flip(file: &Path, offset: usize) {
    edit(file, |bytes| bytes[offset] ^= 4);
}

impl Logs {
    fn new() -> Logs {
        let [whole, damaged, missing, cut_off, groups, plain] =
            std::array::from_fn(|_| TempDir::new().unwrap());
        raft_log(whole.path()).close().unwrap();
        std::fs::write(whole.path().join("notes.txt"), "").unwrap();

        raft_log(damaged.path()).close().unwrap();
        let newest = segments(damaged.path()).pop().unwrap();
        damage_an_entry(damaged.path(), 1);
        flip(&newest, 8192 + 60);
        let snapshots = damaged.path().join("snapshots");
        let (name, bytes) = contents(&snapshots).remove(0);
        flip(&snapshots.join(name), bytes.len() - 20);

        raft_log(missing.path()).close().unwrap();
        std::fs::remove_file(&segments(missing.path())[1]).unwrap();

        // There is no evidence that the second block was durable.
        let running = TempDir::new().unwrap();
        let options = Options::new().idle_marker(Duration::from_hours(1));
        let wal = options.open(running.path()).unwrap();
        let mut batch = wal.batch();
        for payload in [[1; 1000], [2; 1000]] {
            batch.clear();
            let label = seawall::Label { kind: 1, stream: 77, sequence: 5, extra: 2 };
            batch.push_labelled(label, &[&payload]);
            wal.commit(&batch).unwrap();
        }
        copy_log(running.path(), cut_off.path());
        flip(&segments(cut_off.path())[0], 8192 + 4096 + 500);

        let log = seawall::groups::GroupLog::open(groups.path()).unwrap();
        log.create_group(3, None).unwrap().append(&["a", "b"]).unwrap().1.wait().unwrap();
        let mut batch = log.batch();
        let place = Position { index: 1, term: 0 };
        batch.set(3, Field::ALL[4], place, b"cursor").unwrap();
        // A group as openraft's log store writes it.
        let codec = State::new().with(Field::ALL[9], Position::default(), b"openraft/messagepack");
        batch.create_group(4, None, codec).unwrap();
        log.commit(batch).unwrap();
        let streams = seawall::streams::Streams::of(log.clone()).unwrap();
        let stream = streams.stream("orders").unwrap();
        let mut batch = streams.batch();
        batch.append(&stream, "trimmed", 1);
        batch.append(&stream, "kept", 9);
        batch.set_position(&stream, "billing", 1);
        streams.commit(&batch).unwrap();
        let mut batch = log.batch();
        batch.purge(stream.group().id(), Position::default()).unwrap();
        log.commit(batch).unwrap();
        log.close().unwrap();

        let wal =
            Options::new().owner(3).codec(seawall_test_support::codec::xor(1)).open(plain.path()).unwrap();
        wal.append(b"a record without a label").unwrap();
        wal.close().unwrap();
        Logs { whole, damaged, missing, cut_off, groups, plain }
    }

    fn all(&self) -> [&TempDir; 6] {
        [&self.whole, &self.damaged, &self.missing, &self.cut_off, &self.groups, &self.plain]
    }
}

/// A plain log whose checkpoint covers a corrupt record with a label.
fn with_covered_corruption() -> TempDir {
    let dir = TempDir::new().unwrap();
    let wal = seawall::Wal::open(dir.path()).unwrap();
    let mut batch = wal.batch();
    batch.push_labelled(seawall::Label::default(), &[&[7; 100]]);
    wal.checkpoint(wal.commit(batch).unwrap().last).unwrap();
    drop(wal);
    edit(&segments(dir.path())[0], |bytes| bytes[8192 + 100] ^= 1);
    dir
}

/// The JSON documents that the CLI prints.
fn documents(args: &[&str]) -> Vec<Value> {
    let output = seawall(&[args, &["--json"]].concat());
    let read = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    let documents: Vec<Value> = read.map(Result::unwrap).collect();
    assert!(!documents.is_empty(), "{args:?}: {}", text(&output));
    documents
}

/// The optional fields of a corruption report: no evidence or evidence from any source, and the
/// number of a missing segment.
fn of_damage() -> Vec<(&'static str, Value)> {
    let sources = [
        WitnessSource::Block(Lsn::new(8)),
        WitnessSource::Footer,
        WitnessSource::Successor,
        WitnessSource::Superblock,
    ];
    let witness = |source| (".witness", json!({ "source": source, "durable": Lsn::new(16) }));
    let none = [(".witness", Value::Null), (".missing", Value::Null), (".missing", json!(7))];
    sources.into_iter().map(witness).chain(none).collect()
}

/// Compares the inferred schema with the committed one. `also` adds values, by path, that these
/// documents do not contain; the paths in `unseen` stay unconstrained.
pub fn check(
    command: &str,
    documents: impl IntoIterator<Item = Value>,
    also: impl IntoIterator<Item = (&'static str, Value)>,
    unseen: &[&str],
) {
    let mut schema = Schema::default();
    documents.into_iter().for_each(|document| schema.add(&document));
    also.into_iter().for_each(|(place, value)| schema.also(place, &value));
    assert_eq!(schema.unknown(""), unseen, "{command}: the documents here say too little");
    let mut found = schema.document();
    found["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
    found["title"] = format!("seawall {command} --json").into();
    let name = command.replace(" --", "-").replace(' ', "-");
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("schema").join(format!("{name}.json"));
    if std::env::var_os("SEAWALL_SCHEMA").is_some_and(|v| v == "write") {
        std::fs::write(&path, format!("{found:#}\n")).unwrap();
    }
    let committed: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    assert_eq!(found, committed, "{} is not what the tool prints", path.display());
}

#[test]
fn inspecting_a_log() {
    let logs = Logs::new();
    let out = TempDir::new().unwrap();
    let svg = format!("{}/map.svg", at(&out));
    let html = format!("{}/log.html", at(&out));
    let of_all = |args: &[&str]| -> Vec<Value> {
        logs.all()
            .into_iter()
            .flat_map(|dir| documents(&[&args[..1], &[at(dir)], &args[1..]].concat()))
            .collect()
    };
    // Without a superblock and an intact segment the log's identity is unknown.
    let nameless = of_damage().into_iter().chain([(".uuid", Value::Null)]);
    let unchecked = (".unchecked", json!(["whether the data decrypts"]));
    let covered = with_covered_corruption();
    let and_covered = |command: &str| [of_all(&[command]), documents(&[command, at(&covered)])].concat();
    check("verify", and_covered("verify"), nameless.chain([unchecked]), &[]);
    let of_logs =
        of_damage().into_iter().chain([(".standby", json!({ "dir": "/second/disk", "segments": [7] }))]);
    check("inspect", and_covered("inspect"), of_logs.chain([(".checkpoint.lsn", Value::Null)]), &[]);
    check("dump", of_all(&["dump"]), of_damage(), &[]);
    check("map", [of_all(&["map"]), of_all(&["map", "--svg", &svg])].concat(), [], &[]);
    check("report", of_all(&["report", "--html", &html]), [], &[]);
    let groups = [&logs.whole, &logs.damaged, &logs.groups];
    let of_groups = of_damage().into_iter().chain(of_raft_groups());
    check("groups", groups.into_iter().flat_map(|dir| documents(&["groups", at(dir)])), of_groups, &[]);
    let [whole, plain, groups] = [at(&logs.whole), at(&logs.cut_off), at(&logs.groups)];
    let one = |choice: &str, id: &str, of_plain: &str| {
        [documents(&["inspect", whole, choice, id]), documents(&["inspect", plain, choice, of_plain])]
            .concat()
    };
    check("inspect --segment", one("--segment", "1", "1"), [], &[]);
    let of_others = documents(&["inspect", groups, "--group", "3"]);
    let one_group = [one("--group", "7", "77"), of_others].concat();
    check("inspect --group", one_group, of_raft_groups(), &[]);
}

#[cfg(feature = "encryption")]
#[test]
fn managing_keys() {
    let dir = TempDir::new().unwrap();
    let file = format!("{}/keys", at(&dir));
    let log = format!("{}/log", at(&dir));
    check("key new", documents(&["key", "new", &file]), [], &[]);
    check("key add", documents(&["key", "add", &file]), [], &[]);
    let keys = seawall::encryption::Encryption::from_key_file(&file).unwrap();
    Options::new().encryption(keys).open(&log).unwrap().append(b"a record").unwrap();
    let paths = [(".unchecked", json!(["log/repair-1"])), (".stale", json!(["log/a.seg"]))];
    check("key needed", documents(&["key", "needed", &log]), paths, &[]);

    let archive = format!("{}/archive", at(&dir));
    let keys = seawall::encryption::Encryption::from_key_file(&file).unwrap();
    let wal = Options::new().encryption(keys).open(&log).unwrap();
    let store = std::sync::Arc::new(seawall_archive::Directory::open(&archive).unwrap());
    seawall_archive::Archiver::new(&wal, store).save().unwrap();
    check("archive keys", documents(&["archive", "keys", &archive]), [], &[]);

    let bare = format!("{}/bare", at(&dir));
    std::fs::write(&bare, "1f".repeat(32)).unwrap();
    let imported = documents(&["key", "import", &file, &bare]);
    let key = imported[0]["added"][0].as_str().unwrap();
    let remove = ["key", "remove", &file, key, "--log", &log, "--archive", &archive];
    check("key remove", documents(&remove), [], &[]);
    check("key import", imported, [], &[]);
}

/// The optional fields of a Raft group that these logs do not have.
fn of_raft_groups() -> Vec<(&'static str, Value)> {
    let place = json!({ "index": 7, "term": 2 });
    let recovery = json!({
        "index": 9, "term": 3, "unix_time": 1_800_000_000, "voters_before": [1, 2, 3], "voters": [1],
    });
    let of_each = |name| [(name, place.clone()), (name, Value::Null)];
    [of_each(".durably_applied"), of_each(".forgotten"), of_each(".snapshot")]
        .into_iter()
        .flatten()
        .chain([
            (".recovery", recovery),
            (".recovery", Value::Null),
            (".learners", json!([4])),
            (".openraft", json!("messagepack")),
        ])
        .collect()
}

#[test]
fn repairing_a_log() {
    let repair = |dir: &TempDir, args: &[&str]| documents(&[&["repair", at(dir)], args].concat());
    let mut found = Vec::new();
    let damages: [fn(&Path); 2] = [|dir| damage_an_entry(dir, 1), |dir| edit(&segments(dir)[2], Vec::clear)];
    for damage in damages {
        let dir = TempDir::new().unwrap();
        raft_log(dir.path()).close().unwrap();
        damage(dir.path());
        found.extend(repair(&dir, &["--cut"]));
        found.extend(repair(&dir, &["--cut", "--yes", "--accept-loss"]));
        check("repair --undo", repair(&dir, &["--undo", "--yes"]), [], &[]);
    }
    let logs = Logs::new();
    found.extend(repair(&logs.plain, &["--cut"]));
    let problem = found.iter().find_map(|document| document["problems"].get(0)).unwrap().clone();
    let also = [
        (".footers", json!(["a.seg"])),
        (".groups.incomplete", json!(["group 7 lacks an entry"])),
        (".groups.unread", json!("the records contradict each other")),
        (".stay[].last", Value::Null),
        (".loss.unreadable", json!([problem])),
        (
            ".groups",
            json!({ "must_not_rejoin": true, "incomplete": [], "unread": null, "stay": [], "is_mixed_state": true }),
        ),
        (".groups.changed_keys", json!(["group 7: key \"peer/2\" is lost"])),
    ];
    check("repair", found, also.into_iter().chain(of_damage()), &[".dropped", ".superblock"]);
}

/// The document of a repair without `--cut`, with or without `--from`.
#[test]
fn repairing_from_another_member() {
    let [ours, other] = crate::repair_from::corrupt_members();
    let repair = |dir: &TempDir, args: &[&str]| documents(&[&["repair", at(dir)], args].concat());
    let mut found =
        [repair(&ours, &["--from", at(&ours)]), repair(&ours, &["--from", at(&other), "--yes"])].concat();
    let logs = Logs::new();
    found.extend(repair(&logs.missing, &["--from", at(&logs.whole)]));
    found.extend(repair(&logs.damaged, &[]));
    std::fs::remove_file(logs.missing.path().join("superblock")).unwrap();
    found.extend(repair(&logs.missing, &["--owner", "3", "--yes", "--accept-loss"]));
    flip(&segments(logs.plain.path())[0], 8192 + 56);
    found.extend(repair(&logs.plain, &[]));
    let problem = found.iter().find_map(|document| document["problems"].get(0)).unwrap().clone();
    let range = json!({ "first": 1, "end": 4 });
    let loss = json!({
        "first_lsn": 0, "end_lsn": 8, "records": 1, "bytes": 1, "unreadable": [problem], "unreadable_files": ["a.seg"],
        "streams": [{ "stream": 1, "first": 1, "last": 1 }],
    });
    let also = [
        (
            ".dropped[]",
            json!({ "group": 3, "entries": [{ "first": 1, "last": 1, "term": 1 }], "first": 1, "end": 4 }),
        ),
        (".dropped[].snapshot", Value::Null),
        (".footers", json!(["a.seg"])),
        (".files", json!(["a.seg"])),
        (".loss", loss),
        (".groups.incomplete", json!(["group 7 lacks an entry"])),
        (".groups.unread", json!("the records contradict each other")),
        (".stay[].last", Value::Null),
        (".superblock.before", json!(2)),
        (".superblock.newest", json!(4)),
        (".superblock.owner", Value::Null),
        (".superblock.problems_left", json!([problem])),
        (".written", json!("superblock")),
        (".gaps[].end_lsn", Value::Null),
        (".changed_groups[].compacted", json!([range])),
        (".changed_groups[].outdated_entries", range),
        ("keys.lost", json!(["peer/2"])),
        ("keys.outdated", json!(["peer/2"])),
    ];
    check("repair --from", found, also.into_iter().chain(of_damage()), &[]);
}

#[test]
fn detaching_a_lost_standby() {
    let dirs = TempDir::new().unwrap();
    let [log, standby, copy] = ["log", "standby", "copy"].map(|name| dirs.path().join(name));
    let wal = seawall::Options::new().standby(&standby).open(&log).unwrap();
    wal.append(b"a record").unwrap();
    // The state after a crash, in which the standby may hold data.
    copy_log(&log, &copy);
    drop(wal);
    let repair = |dir: &Path, args: &[&str]| {
        documents(&[&["repair", dir.to_str().unwrap(), "--give-up-standby"], args].concat())
    };
    let found = [
        repair(&copy, &[]),
        repair(&copy, &["--yes", "--accept-loss"]),
        repair(&copy, &[]),
        repair(&log, &[]),
    ]
    .concat();
    assert_eq!(found[0]["is_there"], false, "{found:?}");
    assert!(found[1]["end_lsn"].as_u64() > Some(0), "{found:?}");
    assert_eq!((&found[2]["standby"], &found[3]["is_there"]), (&Value::Null, &json!(true)), "{found:?}");
    check("repair --give-up-standby", found, [(".damage", json!("a segment is missing"))], &[]);
}

#[test]
fn recovering_groups() {
    let node = |id: u64| {
        let dir = TempDir::new().unwrap();
        let log = RaftOptions::new().create_by_default().node_id(id).open(dir.path()).unwrap();
        log.create_group(7, ConfState::from((vec![1, 2, 3, 4, 5], vec![]))).unwrap();
        log.close().unwrap();
        dir
    };
    let one = node(1);
    let two = node(2);
    let recover =
        |args: &[&str]| documents(&[&["recover", at(&one), at(&two), "--group", "7"], args].concat());
    let found =
        [recover(&[]), recover(&["--voters", "1,2"]), recover(&["--voters", "1,2", "--yes"])].concat();
    let also = [
        (".left", json!("a majority is here")),
        (".recovery.learners", json!([4])),
        (".recovery.uncertain", json!({ "first": 6, "last": 8 })),
        (".recovery.warnings", json!(["node 2 has more"])),
        (".replicas[].changes", json!([5])),
        (".replicas[].learners", json!([4])),
        (".replicas[].voters_outgoing", json!([1])),
        // A directory need not be pinned to a node.
        (".replicas[].node", Value::Null),
        (".recovery.losses", json!(["text"])),
    ];
    check("recover", found, also, &[]);
}

#[test]
fn converting_an_old_log() {
    let found = ["v0-log-closed", "v0-log-killed", "v0-raft-closed", "v0-raft-killed"].map(|name| {
        let old = golden::copy_of(name);
        let above = TempDir::new().unwrap();
        let new = above.path().join("new");
        [
            documents(&["upgrade", at(&old), "--dry-run"]),
            documents(&["upgrade", at(&old), new.to_str().unwrap()]),
        ]
    });
    check("upgrade", found.into_iter().flatten().flatten(), [], &[]);
}

#[test]
fn a_purge() {
    check(
        "purge",
        documents(&["purge", at(&crate::purge::after_a_deletion())]),
        [(".pinned_by", json!([1]))],
        &[],
    );
}

#[test]
fn measuring_a_device() {
    let dir = TempDir::new().unwrap();
    check("bench", documents(&["bench", at(&dir), "--seconds", "0.4"]), [], &[]);
}

#[test]
fn a_restore_of_a_cluster() {
    let copies = crate::cluster_restore::Copies::of_five_nodes();
    let [new, copy] = ["new", "1"].map(|name| copies.path(name).display().to_string());
    let found = documents(&["restore", &new, "--node", "1", "--from", &copy, "--accept-loss"]);
    check(
        "restore",
        found,
        [(".groups[].first_leader", json!(1)), (".copies[].last_write", Value::Null)],
        &[],
    );
}

#[test]
fn an_archive() {
    let archive = crate::restore::archive();
    let above = TempDir::new().unwrap();
    let new = above.path().join("new");
    check("archive list", documents(&["archive", "list", at(&archive)]), [], &[]);
    let restore = ["archive", "restore", at(&archive), new.to_str().unwrap()];
    let found = [documents(&[&restore[..], &["--dry-run"]].concat()), documents(&restore)];
    check("archive restore", found.into_iter().flatten(), [(".at", json!(1))], &[]);
    // A restored log starts a second timeline, which has a parent.
    let store = std::sync::Arc::new(seawall_archive::Directory::open(archive.path()).unwrap());
    let part = crate::archive::a_part(archive.path());
    seawall_archive::Archiver::new(&seawall::Wal::open(&new).unwrap(), store).save().unwrap();
    check("archive promote", documents(&["archive", "promote", at(&archive), "2"]), [], &[]);
    // A log need not have an owner.
    let status = documents(&["archive", "status", at(&archive)]);
    let with_gap = crate::archive::with_a_gap();
    let status = [status, documents(&["archive", "status", at(&with_gap)])].concat();
    check("archive status", status, [(".owner", json!(3))], &[]);
    let mut found = documents(&["archive", "verify", at(&archive)]);
    found.extend(documents(&["archive", "verify", at(&with_gap)]));
    edit(&part, |bytes| bytes[100] ^= 1);
    found.extend(documents(&["archive", "verify", at(&archive)]));
    let missing = json!([{ "key": "0a1b2c3d", "moments": 2, "last": { "time": 1, "end_lsn": 4096 } }]);
    let also = [(".last", Value::Null), (".missing_keys", Value::Null), (".missing_keys", missing)];
    check("archive verify", found, also, &[]);
}
