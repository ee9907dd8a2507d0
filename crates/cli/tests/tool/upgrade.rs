//! `seawall upgrade` converts a log in the legacy format atomically, and leaves the old log
//! unchanged. The logs in `tests/golden`, and their descriptions, were written by the code for that
//! format.

use std::assert_matches;
use std::fmt::Write as _;
use std::path::Path;

use crate::tool_support::{edit, seawall, text};
use raft::eraftpb::ConfState;
use raft::{GetEntriesContext, Storage as _};
use seawall::raft::migration::MigrationError;
use seawall::raft::{GroupStorage, RaftLog, RaftOptions};
use seawall::{Batch, Error, Options, Wal};
use seawall_test_support::codec;
use seawall_test_support::golden::{self as golden, files_in, quote};
use seawall_test_support::legacy_format::{self, CREATED, ENTRY, new_group, push};
use tempfile::TempDir;

const RECORD: &str = "seawall-migrated";

fn options() -> Options {
    codec::all().into_iter().fold(Options::new().segment_size(32 << 10), Options::decode_with)
}

fn records(wal: &Wal) -> String {
    let mut found = format!("log {}, owner {:?}, first {}\n", wal.uuid(), wal.owner(), wal.first_lsn());
    for record in wal.iter().map(|record| record.unwrap()) {
        let label = record.label().map_or(String::new(), |l| {
            format!(" kind {} stream {} sequence {} extra {}", l.kind, l.stream, l.sequence, l.extra)
        });
        writeln!(found, "{}{label}: {}", record.lsn(), quote(record.payload())).unwrap();
    }
    found
}

fn members(cs: &ConfState) -> String {
    let joint = format!("{:?} {:?} {}", cs.voters_outgoing, cs.learners_next, cs.auto_leave);
    format!("{:?} {:?} {joint}", cs.voters, cs.learners)
}

fn groups(log: &RaftLog) -> String {
    let mut found = format!("node {:?}\n", log.node_id());
    for id in log.groups() {
        let group = log.group(id).unwrap();
        let state = group.recovered();
        let first = state.first_index;
        let last = state.last_index;
        let mut line = |what: String| writeln!(found, "{what}").unwrap();
        line(format!("group {id}: {first}..={last} after term {}", group.term(first - 1).unwrap()));
        line(format!("  term {}, vote {}, commit {}", state.term, state.vote, state.commit));
        line(format!("  applied {} in term {}", state.applied, state.applied_term));
        line(format!("  members at {}: {}", state.conf_state_index, members(&state.conf_state)));
        if let Some(snapshot) = group.snapshot_data().unwrap() {
            let meta = snapshot.get_metadata();
            let conf = members(meta.get_conf_state());
            let data = quote(snapshot.get_data());
            line(format!("  snapshot at {} in term {}, {conf}: {data}", meta.index, meta.term));
        }
        for e in group.entries(first, last + 1, None, GetEntriesContext::empty(false)).unwrap() {
            let kind = e.get_entry_type();
            let data = quote(&e.data);
            let context = quote(&e.context);
            line(format!("  {} in term {}, {kind:?}, context {context}: {data}", e.index, e.term));
        }
    }
    found
}

/// Describes the contents of the new log, and checks that it accepts further writes.
fn see(name: &str, dir: &Path) -> String {
    if name.contains("-raft-") {
        let log = RaftOptions::new().create_by_default().wal(options()).open(dir).unwrap();
        let found = groups(&log);
        log.create_group(99, ConfState::from((vec![1], vec![]))).unwrap();
        return found;
    }
    let wal = options().open(dir).unwrap();
    let found = records(&wal);
    wal.append(b"more").unwrap();
    found
}

fn at(dir: &Path) -> &str {
    dir.to_str().unwrap()
}

fn old_logs() -> Vec<String> {
    let all = [golden::logs_of("log"), golden::logs_of("raft")].concat();
    assert!(all.len() >= 4 && all.iter().all(|name| name.starts_with("v0-")));
    all
}

#[track_caller]
fn upgrade(old: &Path, new: &Path) {
    let done = seawall(&["upgrade", at(old), at(new)]);
    assert_eq!(done.status.code(), Some(0), "{}", text(&done));
}

/// Expects a failure with this status and this fragment, which leaves the parent of `new`
/// unchanged.
#[track_caller]
fn refused(old: &Path, new: &Path, status: i32, why: &str) {
    let above = || files_in(new.parent().unwrap());
    let before = above();
    let old_before = files_in(old);
    let output = seawall(&["upgrade", at(old), at(new)]);
    assert_eq!(output.status.code(), Some(status), "{}", text(&output));
    assert!(text(&output).contains(why), "{}", text(&output));
    assert!(above() == before && files_in(old) == old_before, "something was left or changed");
}

#[test]
fn golden_files_never_change() {
    golden::check_that_none_changed();
}

#[test]
fn a_legacy_log_is_converted_completely() {
    for name in old_logs() {
        let old = golden::copy_of(&name);
        let above = TempDir::new().unwrap();
        let before = files_in(old.path());
        let new = above.path().join("new");
        let look = seawall(&["upgrade", at(old.path()), "--dry-run"]);
        assert!(look.status.success() && !new.exists(), "{name}: {}", text(&look));
        upgrade(old.path(), &new);
        let mut after = files_in(old.path());
        assert!(after.remove(RECORD).is_some() && after == before, "{name}: the old log was changed");
        assert_eq!(
            std::fs::read_dir(above.path()).unwrap().count(),
            1,
            "{name}: something was left beside it"
        );
        golden::check(&name, &see(&name, &new));
        assert_eq!(seawall(&["verify", at(&new)]).status.code(), Some(0), "{name}");
    }
}

#[test]
fn opening_a_legacy_log_names_the_upgrade_command() {
    for name in old_logs() {
        let old = golden::copy_of(&name);
        let before = files_in(old.path());
        let refused = options().open(old.path()).unwrap_err();
        assert!(matches!(&refused, Error::NeedsUpgrade { dir } if dir == old.path()), "{name}: {refused}");
        let command = format!("`seawall upgrade {} NEW`", at(old.path()));
        assert!(refused.to_string().contains(&command), "{refused}");
        for look in [
            "verify",
            "inspect",
            "groups",
            "dump",
            "tail",
            "map",
            "report",
            "repair --cut",
            "recover --group 1",
        ] {
            let mut args: Vec<&str> = look.split(' ').collect();
            args.insert(1, at(old.path()));
            let output = seawall(&args);
            assert_eq!(output.status.code(), Some(2), "{look}: {}", text(&output));
            assert!(text(&output).contains(&command), "{look}: {}", text(&output));
        }
        assert!(files_in(old.path()) == before, "{name}: the old log was changed");
    }
}

#[test]
fn a_failed_conversion_leaves_nothing() {
    let above = TempDir::new().unwrap();
    let new = above.path().join("new");
    for name in old_logs() {
        let old = golden::copy_of(&name);
        for segment in files_in(old.path()).into_keys().filter(|file| file.ends_with(".seg")) {
            edit(&old.path().join(&segment), |bytes| bytes[8192 + 100] ^= 1);
        }
        refused(old.path(), &new, 1, "the log is corrupt, so it is not converted:");
    }
    let snapshot = golden::copy_of("v0-raft-closed");
    let file = files_in(snapshot.path()).into_keys().find(|file| file.ends_with(".snap")).unwrap();
    edit(&snapshot.path().join(file), |bytes| *bytes.last_mut().unwrap() ^= 1);
    refused(snapshot.path(), &new, 1, "the snapshot is corrupt");

    let running = golden::copy_of("v0-log-closed");
    let disk = seawall::io::open_directory(running.path()).unwrap();
    let lock = disk.lock("lock").unwrap();
    refused(running.path(), &new, 2, "is locked");
    drop(lock);
    let present = TempDir::new().unwrap();
    Wal::open(present.path()).unwrap().close().unwrap();
    refused(present.path(), &new, 2, "needs no upgrade");
    refused(running.path(), &running.path().join("new"), 2, "it is inside the directory");
    std::fs::create_dir(&new).unwrap();
    std::fs::write(new.join("something"), b"").unwrap();
    refused(running.path(), &new, 2, "not empty");
}

#[test]
fn an_unmounted_volume_is_not_taken_for_a_first_run() {
    for name in ["v0-log-closed", "v0-raft-closed"] {
        let old = golden::copy_of(name);
        let above = TempDir::new().unwrap();
        let new = above.path().join("new");
        upgrade(old.path(), &new);
        refused(old.path(), &new, 2, "not empty");
        std::fs::remove_dir_all(&new).unwrap();
        refused(old.path(), &new, 2, "already converted");
        std::fs::create_dir(&new).unwrap();
        refused(old.path(), &new, 2, "check that its volume is mounted");
        let look = seawall(&["upgrade", at(old.path()), "--dry-run"]);
        assert!(look.status.success() && text(&look).contains("already converted"), "{}", text(&look));

        // An application that opens the log as a migrated one is protected too.
        let migrate = || RaftOptions::new().wal(options()).migrate::<GroupStorage>(&new, old.path(), &[]);
        assert_matches!(migrate(), Err(MigrationError::AlreadyMigrated { .. }));
        let again = seawall(&["upgrade", at(old.path()), at(&new), "--again"]);
        assert!(again.status.success(), "{}", text(&again));
        if name.contains("-raft-") {
            migrate().unwrap().close().unwrap();
        }
        golden::check(name, &see(name, &new));
    }
}

/// Wherever a run was killed, the next run completes the conversion.
#[test]
fn leftovers_of_an_interrupted_run_are_cleaned_up() {
    for name in old_logs() {
        let old = golden::copy_of(&name);
        let above = TempDir::new().unwrap();
        let new = above.path().join("new");
        let beside = above.path().join("new.upgrading");
        upgrade(old.path(), &new);
        let whole = files_in(&new);

        let record = std::fs::read(old.path().join(RECORD)).unwrap();

        // Killed while it wrote beside a missing directory: at once, later, and after the record.
        for left in [0, 1, whole.len()] {
            std::fs::remove_file(old.path().join(RECORD)).unwrap();
            if left == whole.len() {
                std::fs::write(old.path().join(RECORD), &record).unwrap();
            }
            std::fs::remove_dir_all(&new).unwrap();
            std::fs::create_dir(&beside).unwrap();
            golden::put(&beside, &whole.clone().into_iter().take(left).collect());
            if left > 0 {
                std::fs::write(beside.join("lock"), b"").unwrap();
            }
            upgrade(old.path(), &new);
            assert!(!beside.exists());
            golden::check(&name, &see(&name, &new));
        }

        // Killed while it wrote in an empty one, and while it moved the files of the complete log
        // up.
        let inside = new.join(".upgrading");
        for moved in 0..whole.len() {
            std::fs::write(old.path().join(RECORD), &record).unwrap();
            std::fs::remove_dir_all(&new).unwrap();
            let (up, down) = whole.clone().into_iter().partition(|(file, _)| {
                let before = whole.keys().filter(|file| *file != "superblock").take(moved);
                file != "lock" && before.into_iter().any(|moved| moved == file)
            });
            golden::put(&new, &up);
            golden::put(&inside, &down);
            std::fs::write(new.join("lock"), b"").unwrap();
            upgrade(old.path(), &new);
            assert!(!inside.exists());
            golden::check(&name, &see(&name, &new));
        }

        // Files that are not leftovers of a run are kept.
        std::fs::remove_file(old.path().join(RECORD)).unwrap();
        std::fs::remove_dir_all(&new).unwrap();
        std::fs::create_dir(&beside).unwrap();
        std::fs::write(beside.join("notes"), b"").unwrap();
        refused(old.path(), &new, 2, "no interrupted command left");
    }
}

/// When run as root, the new log gets the owner of the old one. Otherwise it belongs to the caller.
#[test]
#[cfg(unix)]
fn the_new_log_has_the_owner_of_the_old_one() {
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt, chown};
    let rights = |path: &Path| {
        let data = path.metadata().unwrap();
        (data.uid(), data.mode() & 0o777)
    };
    for name in old_logs() {
        let old = golden::copy_of(&name);
        let above = TempDir::new().unwrap();
        let this_user = rights(old.path()).0;
        let user = if this_user == 0 { 65_534 } else { this_user };
        for file in files_in(old.path()).keys() {
            let file = old.path().join(file);
            chown(&file, Some(user), None).unwrap();
            std::fs::set_permissions(file, PermissionsExt::from_mode(0o640)).unwrap();
        }
        chown(old.path(), Some(user), None).unwrap();
        std::fs::set_permissions(old.path(), PermissionsExt::from_mode(0o750)).unwrap();
        let new = above.path().join("new");
        upgrade(old.path(), &new);
        assert_eq!(rights(&new), (user, 0o750));
        for file in files_in(&new).keys() {
            assert_eq!(rights(&new.join(file)), (user, 0o640), "{name}: {file}");
        }
    }
}

#[test]
fn unlabelled_records_are_kept_and_invalid_group_records_are_refused() {
    let above = TempDir::new().unwrap();
    let old = above.path().join("old");
    let new = above.path().join("new");
    let written = |fill: &dyn Fn(&mut Batch)| {
        drop((std::fs::remove_dir_all(&old), std::fs::remove_dir_all(&new)));
        let wal = options().owner(3).open(&old).unwrap();
        let mut batch = wal.batch();
        fill(&mut batch);
        wal.commit(batch).unwrap();
        wal.close().unwrap();
        drop(wal);
        legacy_format::convert(&old);
    };
    let groups_and_others = |batch: &mut Batch| {
        batch.push(b"one");
        push(batch, CREATED, 7, 0, &new_group());
        push(batch, ENTRY, 7, 1, b"first");
        batch.push(b"two");
        push(batch, ENTRY, 7, 2, b"second");
    };
    written(&groups_and_others);
    upgrade(&old, &new);
    let log = RaftOptions::new().create_by_default().node_id(3).open(&new).unwrap();
    let entries = log.group(7).unwrap().entries(1, 3, None, GetEntriesContext::empty(false)).unwrap();
    assert_eq!(entries.iter().map(|e| &e.data[..]).collect::<Vec<_>>(), [&b"first"[..], b"second"]);
    let others = log.wal().iter().map(|record| record.unwrap()).filter(|record| record.label().is_none());
    assert_eq!(others.map(|record| record.payload().to_vec()).collect::<Vec<_>>(), [b"one", b"two"]);
    drop(log);

    written(&|batch| {
        groups_and_others(batch);
        push(batch, 9, 7, 3, b"");
    });
    refused(&old, &new, 1, "is not one of theirs");
    written(&|batch| {
        groups_and_others(batch);
        push(batch, ENTRY, 7, 4, b"");
    });
    refused(&old, &new, 1, "group 7 is incomplete: an entry is missing");

    // All groups were removed, but it is still a log of groups.
    written(&|batch| {
        push(batch, ENTRY, 7, 2, b"second");
        push(batch, 0x23, 7, 0, b"");
    });
    upgrade(&old, &new);
    assert_eq!(RaftOptions::new().create_by_default().node_id(3).open(&new).unwrap().groups(), [0u64; 0]);
}
