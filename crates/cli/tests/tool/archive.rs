//! `seawall archive`: status, verification, dry runs, and requests that the archive cannot meet.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::restore::archive;
use crate::tool_support::{edit, seawall, text};
use seawall::Wal;
use seawall_archive::{Archiver, Directory};
use tempfile::TempDir;

/// The newest part of the archived log.
pub(crate) fn a_part(archive: &Path) -> PathBuf {
    let segment = std::fs::read_dir(archive.join("segments")).unwrap().next().unwrap().unwrap().path();
    std::fs::read_dir(segment).unwrap().map(|part| part.unwrap().path()).max().unwrap()
}

#[test]
fn status_shows_the_restorable_range() {
    let archive = archive();
    let output = seawall(&["archive", "status", archive.path().to_str().unwrap()]);
    assert!(output.status.success(), "{}", text(&output));
    for said in [
        "first     2023-11-14 22:22:20 UTC  up to LSN ",
        "last      2023-11-14 23:12:20 UTC  up to LSN ",
        " years ago",
        "points    6",
        "  2023-11-14 22:13:20 UTC to 2023-11-14 23:12:20 UTC",
        " in 6 parts; ",
    ] {
        assert!(text(&output).contains(said), "{said}: {}", text(&output));
    }
    let nothing = TempDir::new().unwrap();
    let nowhere = "/nowhere/at/all";
    for (dir, why) in [
        (nothing.path().to_str().unwrap(), "check the path, and that its volume is mounted"),
        (nowhere, "there is no such directory"),
    ] {
        for command in ["status", "verify", "restore"] {
            let new = nothing.path().join("new");
            let args = ["archive", command, dir, new.to_str().unwrap()];
            let refused = seawall(&args[..if command == "restore" { 4 } else { 3 }]);
            assert_eq!(refused.status.code(), Some(2), "{args:?}: {}", text(&refused));
            assert!(text(&refused).contains(why), "{args:?}: {}", text(&refused));
            assert!(!new.exists());
        }
    }
}

#[test]
fn verify_names_the_damage_and_what_it_costs() {
    let archive = archive();
    let verify = || seawall(&["archive", "verify", archive.path().to_str().unwrap()]);
    let whole = verify();
    assert!(
        whole.status.success() && text(&whole).contains("intact: every restore point"),
        "{}",
        text(&whole)
    );
    // The last of six parts, which only the last restore point needs.
    let part = a_part(archive.path());
    edit(&part, |bytes| bytes[100] ^= 1);
    let damaged = verify();
    assert_eq!(damaged.status.code(), Some(1), "{}", text(&damaged));
    let name = part.file_name().unwrap().to_str().unwrap().to_owned();
    for said in [
        &*format!("{name}: not what was saved"),
        "damaged: 1 of 6 restore points cannot be restored",
        "  2023-11-14 22:13:20 UTC to 2023-11-14 23:03:19 UTC",
        "the last one that can: 2023-11-14 23:02:20 UTC",
    ] {
        assert!(text(&damaged).contains(said), "{said}: {}", text(&damaged));
    }
    // The reported range is restorable to its last second.
    let above = TempDir::new().unwrap();
    let restore = |new: &str, at: &str| {
        let new = above.path().join(new);
        seawall(&["archive", "restore", archive.path().to_str().unwrap(), new.to_str().unwrap(), "--at", at])
    };
    assert_eq!(restore("last", "2023-11-14 23:12:20").status.code(), Some(1));
    let before = restore("before", "2023-11-14 23:03:19");
    assert!(before.status.success(), "{}", text(&before));
    std::fs::remove_file(&part).unwrap();
    let status = seawall(&["archive", "status", archive.path().to_str().unwrap()]);
    assert!(status.status.code() == Some(1) && text(&status).contains("1 of 6"), "{}", text(&status));
    let missing = verify();
    assert!(text(&missing).contains("not complete"), "{}", text(&missing));
    assert!(text(&missing).contains("damaged: 1 of 6 restore points"), "{}", text(&missing));
}

#[test]
fn a_dry_run_shows_the_plan_and_writes_nothing() {
    let archive = archive();
    let above = TempDir::new().unwrap();
    let of = archive.path().to_str().unwrap();
    let new = above.path().join("new");
    let args = ["archive", "restore", of, new.to_str().unwrap(), "--at", "2023-11-14 22:40"];
    let plan = seawall(&[&args[..], &["--dry-run"]].concat());
    assert!(plan.status.success(), "{}", text(&plan));
    for said in ["1 segments with ", "saved at 2023-11-14 22:42:20 UTC", "nothing was written"] {
        assert!(text(&plan).contains(said), "{said}: {}", text(&plan));
    }
    assert!(!new.exists());
    let early = seawall(&["archive", "restore", of, new.to_str().unwrap(), "--at", "2023-11-14 22:13"]);
    assert_eq!(early.status.code(), Some(2), "{}", text(&early));
    assert!(text(&early).contains("the archive begins at 2023-11-14 22:22:20 UTC"), "{}", text(&early));
    let done = seawall(&args);
    assert!(done.status.success() && text(&done).contains("seawall verify"), "{}", text(&done));
    for again in [&args[..], &[&args[..], &["--dry-run"]].concat()] {
        let refused = seawall(again);
        assert_eq!(refused.status.code(), Some(2), "{}", text(&refused));
        assert!(text(&refused).contains("is not empty"), "{}", text(&refused));
    }
}

/// Runs the tool, and checks its exit status and a fragment of its output.
#[track_caller]
pub(crate) fn expect(args: &[&str], status: i32, fragment: &str) {
    let output = seawall(args);
    assert_eq!(output.status.code(), Some(status), "{args:?}: {}", text(&output));
    assert!(text(&output).contains(fragment), "{args:?}: {}", text(&output));
}

#[test]
fn a_restore_says_which_instant_it_understood_and_where_the_archive_ends() {
    let archive = archive();
    let above = TempDir::new().unwrap();
    let new = above.path().join("new");
    let restore = ["archive", "restore", archive.path().to_str().unwrap(), new.to_str().unwrap()];
    let end = "the archive ends at 2023-11-14 23:12:20 UTC";
    for beyond in [["--at", "2023-11-17 23:12:20"], ["--at", "10 minutes ago"], ["--below", "99999999"]] {
        expect(&[&restore[..], &beyond].concat(), 2, end);
        assert!(!new.exists());
    }
    let at = ["--at", "2023-11-14T23:40:00+01:00", "--dry-run"];
    expect(&[&restore[..], &at].concat(), 0, "restoring to 2023-11-14 22:40:00 UTC");
    expect(&restore, 0, end);
}

#[test]
fn monitoring_sees_stale_and_contested_archives() {
    let old = archive();
    expect(&["archive", "status", old.path().to_str().unwrap(), "--max-age", "1h"], 1, "stale");

    let above = TempDir::new().unwrap();
    let [archive, trial, copy] =
        ["archive", "trial", "copy"].map(|name| above.path().join(name).display().to_string());
    let start = |dir: &Path| {
        let wal = Wal::open(dir).unwrap();
        wal.append(b"a record").unwrap();
        let mut archiver = Archiver::new(&wal, Arc::new(Directory::open(&archive).unwrap()));
        archiver.save().unwrap();
        archiver
    };
    let _production = start(&above.path().join("log"));
    expect(&["archive", "status", &archive, "--max-age", "1h"], 0, "last run");
    expect(&["archive", "restore", &archive, &trial], 0, "timeline 1");
    let _tester = start(Path::new(&trial));
    expect(&["archive", "status", &archive], 1, "timeline 2 (contested, branched from 1");
    expect(&["archive", "restore", &archive, &copy], 2, "--timeline");
    expect(&["archive", "restore", &archive, &copy, "--timeline", "2", "--dry-run"], 0, "timeline 2");
    expect(&["archive", "promote", &archive, "3"], 2, "no timeline 3");
    expect(&["archive", "promote", &archive, "1"], 0, "timeline 1");
    expect(&["archive", "status", &archive], 0, "timeline 2 (side");
}

#[test]
fn a_missing_feature_is_named() {
    expect(&["archive", "status", "ftp://host/archive"], 2, "s3://, gs:// or az://");
    expect(&["archive", "status", ".", "--endpoint", "http://127.0.0.1:1"], 2, "--endpoint needs");
    #[cfg(not(feature = "cloud"))]
    expect(&["archive", "status", "s3://bucket/prefix"], 2, "--features cloud");
    #[cfg(not(feature = "import-raft-engine"))]
    for rest in [&[][..], &["--help"], &["old", "new", "--dry-run"]] {
        expect(&[&["import-raft-engine"], rest].concat(), 2, "--features import-raft-engine");
    }
}

#[test]
fn a_time_is_restored_in_its_zone_or_refused() {
    let archive = archive();
    let above = TempDir::new().unwrap();
    let new = above.path().join("new");
    let restore =
        ["archive", "restore", archive.path().to_str().unwrap(), new.to_str().unwrap(), "--dry-run", "--at"];
    for time in ["Tue, 14 Nov 2023 23:40:00 CET", "wed nov 15 07:40:00 jst 2023", "1700001600"] {
        expect(&[&restore[..], &[time]].concat(), 0, "restoring to 2023-11-14 22:40:00 UTC");
    }
    expect(&[&restore[..], &["Tue, 14 Nov 2023 22:40:00 XST"]].concat(), 2, "XST is not a time zone");
}

#[test]
fn a_batch_is_split_only_by_force() {
    let above = TempDir::new().unwrap();
    let [archive, copy] = ["archive", "copy"].map(|name| above.path().join(name).display().to_string());
    let wal = Wal::open(above.path().join("log")).unwrap();
    wal.append(b"before").unwrap();
    let mut batch = wal.batch();
    batch.push(b"debit");
    batch.push(b"credit");
    let first = wal.commit(batch).unwrap().first;
    let inside = wal.iter().last().unwrap().unwrap().lsn().to_string();
    Archiver::new(&wal, Arc::new(Directory::open(&archive).unwrap())).save().unwrap();
    let restore = ["archive", "restore", &archive, &copy, "--below", &inside];
    expect(&restore, 2, &format!("use --below {first} or --below "));
    assert!(!Path::new(&copy).exists());
    expect(&[&restore[..], &["--force"]].concat(), 0, "may end inside a batch");
}

/// The server on loopback has no objects. Every command names it, and has dummy keys.
#[cfg(feature = "cloud")]
#[test]
fn mistyped_buckets_and_endpoints_are_explained() {
    use std::io::{BufRead as _, BufReader, Write as _};
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let server = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let head: Vec<String> = BufReader::new(&stream)
                .lines()
                .map_while(Result::ok)
                .take_while(|line| !line.is_empty())
                .collect();
            let (status, body) = match head.first().is_some_and(|line| line.contains("list-type")) {
                true => ("200 OK", "<ListBucketResult></ListBucketResult>"),
                false => ("404 Not Found", ""),
            };
            write!(
                stream,
                "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            )
            .unwrap();
        }
    });
    let with_space = format!("{server}/a b");
    for (url, variable, value, said) in [
        ("s3://backups/nod-1", "AWS_REGION", "us-east-1", "there is no archive at s3://backups/nod-1"),
        ("s3://my backups/node-1", "AWS_REGION", "us-east-1", "cannot contain ' '"),
        ("s3://backups/node-1", "AWS_ENDPOINT_URL", &*with_space, "it contains ' '"),
        ("s3://backups/node-1", "AWS_ACCESS_KEY_ID", "dummy\n", "AWS_ACCESS_KEY_ID contains white space"),
    ] {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_seawall"));
        command.env_clear().envs([("AWS_ACCESS_KEY_ID", "dummy"), ("AWS_SECRET_ACCESS_KEY", "dummy")]);
        command.env("AWS_ENDPOINT_URL", &server).env(variable, value);
        let output = command.args(["archive", "status", url]).output().unwrap();
        assert!(output.status.code() == Some(2) && text(&output).contains(said), "{url}: {}", text(&output));
    }
}

/// The archive of a log that released several segments between its two restore points.
pub(crate) fn with_a_gap() -> TempDir {
    let [log, archive] = [(); 2].map(|()| TempDir::new().unwrap());
    let wal = seawall::Options::new().segment_size(32 << 10).threads(false).open(log.path()).unwrap();
    let store = Arc::new(Directory::open(archive.path()).unwrap());
    let mut archiver = Archiver::new(&wal, store).keep_until_saved(0).unwrap();
    wal.append(b"archived").unwrap();
    archiver.save().unwrap();
    (0..30).for_each(|_| wal.release(wal.append([1; 4000]).unwrap()).unwrap());
    archiver.save().unwrap();
    archive
}

#[test]
fn a_gap_fails_status_but_is_no_damage_for_verify() {
    let archive = with_a_gap();
    for (command, code) in [("status", 1), ("verify", 0)] {
        let output = seawall(&["archive", command, archive.path().to_str().unwrap()]);
        assert!(
            output.status.code() == Some(code) && text(&output).contains("gaps, where"),
            "{}",
            text(&output)
        );
        assert_eq!(text(&output).contains("keep_for"), code == 1);
    }
}

#[test]
fn a_refused_url_is_shown_without_its_credentials() {
    let output = seawall(&["archive", "status", "ftp://user:dummy/secret@127.0.0.1/log?sig=dummy"]);
    assert!(
        text(&output).contains("ftp://127.0.0.1/log") && !text(&output).contains("dummy"),
        "{}",
        text(&output)
    );
}

fn snapshot_files(dir: &std::path::Path) -> usize {
    std::fs::read_dir(dir).unwrap().count()
}

#[test]
fn replaced_snapshots_are_retained_until_each_store_has_them_also_across_a_restart() {
    let [dir, first, second] = [(); 3].map(|()| TempDir::new().unwrap());
    let stores = [&first, &second].map(|archive| Arc::new(Directory::open(archive.path()).unwrap()));
    let log = crate::tool_support::raft_log(dir.path());
    let save = |log: &seawall::raft::RaftLog, store: usize| {
        Archiver::new(log, stores[store].clone()).save().unwrap()
    };
    save(&log, 0);
    save(&log, 1);
    let local = || snapshot_files(&dir.path().join("snapshots"));
    let before = local();
    let group = log.group(7).unwrap();
    for index in [26, 27] {
        group.save_snapshot(index, group.conf_state(), b"state").unwrap();
    }
    drop(group);
    log.close().unwrap();
    std::fs::write(dir.path().join(format!("snapshots/{0}-{0}-{0}-{0}.snap.tmp", "0".repeat(16))), b"half")
        .unwrap();

    let log = seawall::raft::RaftOptions::new().create_by_default().node_id(3).open(dir.path()).unwrap();
    log.purge().unwrap();
    save(&log, 0);
    assert_eq!(local(), before + 2);
    save(&log, 1);
    assert_eq!(local(), before);
    for archive in [first, second] {
        assert_eq!(snapshot_files(&archive.path().join("files/snapshots")), before + 2);
    }
}

#[test]
fn retained_snapshots_count_toward_the_limit_and_make_way_on_a_full_disk() {
    use seawall::io::Disk as _;
    for (limit, most_files) in [(1 << 20, 6), (u64::MAX, 21)] {
        let archive = TempDir::new().unwrap();
        let disk = seawall::io::sim::SimDisk::new();
        disk.set_space(Some(4 << 20));
        let options = seawall::Options::new().segment_size(64 << 10).threads(false);
        let log = seawall::raft::RaftOptions::new()
            .first_start(true)
            .node_id(1)
            .wal(options)
            .open_on(Arc::new(disk.clone()))
            .unwrap();
        let group = log.create_group(1, raft::eraftpb::ConfState::from((vec![1], vec![]))).unwrap();
        let store = Arc::new(Directory::open(archive.path()).unwrap());
        Archiver::new(&log, store).keep_until_saved(limit).unwrap().save().unwrap();
        let mut most = 0;
        for index in 1..=60 {
            let mut snapshot = raft::eraftpb::Snapshot::default();
            snapshot.mut_metadata().index = index;
            snapshot.mut_metadata().term = 1;
            snapshot.mut_metadata().set_conf_state(group.conf_state());
            snapshot.data = vec![1; 200_000].into();
            let mut batch = log.batch();
            batch.install_snapshot(1, &snapshot).unwrap();
            log.commit(batch).unwrap();
            log.remove_obsolete_snapshots();
            most = most.max(disk.open_dir("snapshots").unwrap().list().unwrap().len());
        }
        assert!((most_files / 2..=most_files).contains(&most), "{most} files under a limit of {limit}");
    }
}

#[test]
fn verify_explains_damage_that_costs_no_restore_point() {
    let [log, archive] = [(); 2].map(|()| TempDir::new().unwrap());
    let log = crate::tool_support::raft_log(log.path());
    let store = Arc::new(Directory::open(archive.path()).unwrap());
    let mut archiver = Archiver::new(&log, store).keep_until_saved(1 << 20).unwrap();
    archiver.save().unwrap();
    let group = log.group(7).unwrap();
    for index in [26, 27] {
        group.save_snapshot(index, group.conf_state(), b"state").unwrap();
    }
    archiver.save().unwrap();
    // Only the time between the two restore points needs the snapshot at index 26.
    let mut snapshots =
        std::fs::read_dir(archive.path().join("files/snapshots")).unwrap().map(|it| it.unwrap().path());
    let between = snapshots.find(|path| path.to_str().unwrap().contains("-000000000000001a-")).unwrap();
    std::fs::remove_dir_all(between).unwrap();
    let output = seawall(&["archive", "verify", archive.path().to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(1), "{}", text(&output));
    assert!(text(&output).contains("restore points can still be restored"), "{}", text(&output));
    assert!(!text(&output).contains("0 of"), "{}", text(&output));
}
