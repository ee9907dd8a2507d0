//! Errors as a first-time user encounters them: each says what happened, where, and what to do
//! next.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;

use seawall::format::segment::file_name;
use seawall::format::superblock::FILE_NAME;
use seawall::format::{NEWEST_VERSION, PAGE, crc32};
use seawall::io::sim::{Call, Fault, FaultPlan, SimDisk, Trigger};
use seawall::{Batch, Error, Lsn, Options, SegmentId, Wal, verify};
use seawall_test_support::errors::{placed, variants, words};
use seawall_test_support::process::{alone, drop_privileges, in_forked_child, set_mode};
use seawall_test_support::raw_records;

#[test]
fn the_errors_that_the_guide_lists_exist() {
    let enums = [
        (include_str!("../../src/error/mod.rs"), "Error"),
        (include_str!("../../src/error/corruption.rs"), "CorruptionReason"),
        (include_str!("../../src/raft/error.rs"), "Error"),
        (include_str!("../../src/raft/drivers/ready_loop/input/refusal.rs"), "Refusal"),
        (include_str!("../../src/groups/types/error.rs"), "Error"),
    ];
    let known: Vec<String> = enums.into_iter().flat_map(|(source, name)| variants(source, name)).collect();
    let rows = include_str!("../../docs/reference/errors.md").lines().filter(|line| line.starts_with("| `"));
    let first_cells = rows.map(|row| row.split('|').nth(1).unwrap());
    let listed: Vec<&str> = first_cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
    assert!(listed.len() > 10, "{listed:?}");
    for name in listed {
        assert!(known.iter().any(|variant| variant == name), "docs/reference/errors.md lists {name}");
    }
}

#[test]
fn every_refusal_of_a_replay_is_in_the_guide() {
    let page = include_str!("../../docs/recover/replay-refused.md");
    let problems = variants(include_str!("../../src/error/replay_problem.rs"), "ReplayProblem");
    assert!(problems.len() >= 3, "{problems:?}");
    for problem in problems {
        assert!(page.contains(&format!("`{problem}`")), "{problem} is not in docs/recover/replay-refused.md");
    }
}

fn options() -> Options {
    Options::new().segment_size(64 << 10)
}

/// Returns the error message, with the directory replaced by `DIR`.
fn message(dir: &Path, e: &Error) -> String {
    placed(dir, &e.to_string())
}

fn refused(dir: &Path, options: &Options) -> String {
    message(dir, &options.open(dir).unwrap_err())
}

/// Creates a closed log with one record, and returns its first segment's file name.
fn log(dir: &Path) -> String {
    let wal = options().open(dir).unwrap();
    wal.append([7; 300]).unwrap();
    wal.close().unwrap();
    file_name(SegmentId::new(1), Lsn::ZERO)
}

#[test]
fn wrong_directory() {
    let dir = tempfile::tempdir().unwrap();
    let existing = options().create_if_missing(false);
    assert_eq!(
        refused(dir.path(), &existing),
        "find a log in DIR: entity not found (this directory holds no log: check the path, and that its volume is mounted)"
    );
    assert_eq!(
        refused(&dir.path().join("nowhere"), &existing),
        format!("open directory DIR: {} (check the path)", words(2))
    );
    assert_eq!(message(dir.path(), &verify(dir.path()).unwrap_err()), refused(dir.path(), &existing));
}

/// A directory that cannot be created gets a different hint from one that does not exist.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn directory_cannot_be_created() {
    assert_eq!(
        refused(Path::new("/proc/seawall"), &options()),
        "create directory DIR: No such file or directory (os error 2) (the file system allows no directory there: check \
         the path)"
    );
    let file = tempfile::NamedTempFile::new().unwrap();
    let message = refused(&file.path().join("log"), &options());
    assert!(message.starts_with("create directory DIR: "), "{message}");
    assert!(
        message.ends_with("(a log is a directory, and this path leads to a file or a link)"),
        "{message}"
    );
}

#[test]
fn file_and_directory_mixed_up() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    std::fs::write(&file, b"x").unwrap();
    for create in [true, false] {
        let message = refused(&file, &options().create_if_missing(create));
        assert!(
            message.ends_with("(a log is a directory, and this path leads to a file or a link)"),
            "{message}"
        );
        assert!(message.starts_with("open directory DIR: "), "{message}");
    }
    std::fs::create_dir(dir.path().join(FILE_NAME)).unwrap();
    let message = refused(dir.path(), &options());
    assert!(message.starts_with("open DIR/superblock: "), "{message}");
    assert!(
        message.ends_with("(this is a directory with the name of a log file: move it away)"),
        "{message}"
    );
}

#[test]
fn already_locked() {
    let dir = tempfile::tempdir().unwrap();
    let wal = options().open(dir.path()).unwrap();
    assert_eq!(
        refused(dir.path(), &options()),
        "DIR is locked: another process, or another handle in this one, has this log open. \
         Close it first; the lock of a killed process is released once it has exited"
    );
    drop(wal);
}

/// Changes a file in place.
fn edit(dir: &Path, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
    let path = dir.join(name);
    let mut bytes = std::fs::read(&path).unwrap();
    change(&mut bytes);
    std::fs::write(path, bytes).unwrap();
}

#[test]
fn newer_format() {
    for slots in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let segment = log(dir.path());
        let (name, covered, pages) =
            if slots { (FILE_NAME, 88, vec![0, PAGE]) } else { (segment.as_str(), 80, vec![0]) };
        edit(dir.path(), name, |bytes| {
            for at in pages {
                bytes[at + 8..at + 12].copy_from_slice(&(NEWEST_VERSION + 1).to_le_bytes());
                let sum = crc32(&bytes[at + 4..at + covered]);
                bytes[at..at + 4].copy_from_slice(&sum.to_le_bytes());
            }
        });
        assert_eq!(
            refused(dir.path(), &options()),
            format!(
                "DIR/{name}: format version 6 is not supported; this build reads up to 5. The file is \
                 not damaged: open it with a newer release"
            )
        );
    }
}

#[test]
fn corrupt_file() {
    let dir = tempfile::tempdir().unwrap();
    let segment = log(dir.path());
    edit(dir.path(), &segment, |bytes| bytes[8192 + 100] ^= 1);
    assert_eq!(
        refused(dir.path(), &options()),
        format!(
            "DIR/{segment} at offset 8248: a payload does not match its checksum (LSN 0 to 8192); it was \
             durable: the superblock says that everything below 8192 was. Nothing was changed: keep the \
             directory as it is, and run `seawall repair DIR`, or restore the log from a backup \
             (if it is a Raft member's, replace the member instead)"
        )
    );
}

#[test]
fn empty_file() {
    let rest = "Nothing was changed: keep the directory as it is, and run `seawall repair DIR`, or \
                restore the log from a backup (if it is a Raft member's, replace the member instead)";
    let dir = tempfile::tempdir().unwrap();
    let segment = log(dir.path());
    edit(dir.path(), &segment, Vec::clear);
    assert_eq!(
        refused(dir.path(), &options()),
        format!(
            "DIR/{segment} at offset 0: the first page of the segment is invalid (LSN 0 to 8192); \
             it was durable: the superblock says that everything below 8192 was. {rest}"
        )
    );
    let dir = tempfile::tempdir().unwrap();
    log(dir.path());
    edit(dir.path(), FILE_NAME, Vec::clear);
    assert_eq!(
        refused(dir.path(), &options()),
        format!(
            "DIR/superblock at offset 0: both slots of the superblock are invalid (LSN 0 to 18446744073709551615). {rest}"
        )
    );
}

#[test]
fn missing_superblock() {
    let dir = tempfile::tempdir().unwrap();
    log(dir.path());
    std::fs::remove_file(dir.path().join(FILE_NAME)).unwrap();
    assert_eq!(
        refused(dir.path(), &options()),
        "the file DIR/superblock is missing. Nothing was changed: keep the directory as it is, and run \
         `seawall repair DIR`, or restore the log from a backup (if it is a Raft member's, replace the member instead)"
    );
}

#[test]
fn foreign_segment_and_wrong_owner() {
    let one = tempfile::tempdir().unwrap();
    let two = tempfile::tempdir().unwrap();
    let segment = log(one.path());
    let _ = log(two.path());
    std::fs::copy(two.path().join(&segment), one.path().join(&segment)).unwrap();
    let uuids = [&one, &two].map(|d| verify(d.path()).map(|r| r.uuid.unwrap().to_string()));
    let message = refused(one.path(), &options());
    assert_eq!(
        message,
        format!(
            "DIR/{segment} belongs to log {}, this directory to log {}. Move the file to where it belongs",
            uuids[1].as_ref().unwrap(),
            message.rsplit_once("to log ").unwrap().1.split('.').next().unwrap()
        )
    );
    let dir = tempfile::tempdir().unwrap();
    drop(options().owner(3).open(dir.path()).unwrap());
    assert_eq!(
        refused(dir.path(), &options().owner(4)),
        "DIR belongs to owner 3, but was opened as owner 4. Check the directory and the identity that \
         the program was started with"
    );
}

#[test]
fn invalid_options() {
    let dir = tempfile::tempdir().unwrap();
    for (options, message) in [
        (options().segment_size(1), "invalid options: segment_size is 1, but must be from 16 KiB to 4 GiB"),
        (
            options().block_align(100),
            "invalid options: block_align is 100, but must be a power of two from 8 to 4096",
        ),
        (
            options().segment_size((64 << 10) + 100),
            "invalid options: segment_size is 65636, which is not a multiple of block_align (4096): 65536 bytes would be \
             used; choose that or 69632",
        ),
        (
            options().max_record_size(0),
            "invalid options: max_record_size is 0, so nothing could be written; leave it out for the default",
        ),
        (
            options().max_staged_size(0),
            "invalid options: max_staged_size is 0, so nothing could be written; leave it out for the default",
        ),
        (
            options().max_record_size(2 << 30),
            "invalid options: max_record_size is 2147483648, which is more than a log takes; leave it out for the \
             default of 1 GiB",
        ),
    ] {
        assert_eq!(refused(dir.path(), &options), message);
    }
    let groups = seawall::groups::GroupOptions::new().wal(options().max_record_size(1 << 20));
    assert_eq!(
        groups.open(dir.path()).unwrap_err().to_string(),
        "invalid options: max_record_size is 1048576, but a segment of 65536 bytes holds at most 57264: lower it, \
         or raise segment_size"
    );
    assert!(std::fs::read_dir(dir.path()).unwrap().next().is_none(), "a refused open created files");
}

/// The error message if every system call of this kind fails with this error.
fn failing(call: Call, code: i32) -> String {
    let disk = SimDisk::new();
    let open = |disk: &SimDisk| options().threads(false).open_on(Arc::new(disk.clone()));
    open(&disk).unwrap().append(b"x").unwrap();
    disk.plan(FaultPlan::none().with(Trigger::From(call, 0), Fault::Os(code)));
    message(Path::new("sim"), &open(&disk).unwrap_err())
}

#[test]
fn permission_denied_and_read_only_mount() {
    assert_eq!(
        failing(Call::Open, 13),
        format!(
            "open DIR/reserve: {} (the process must be able to read and write this directory and all files in it)",
            words(13)
        )
    );
    assert_eq!(
        failing(Call::Lock, 30),
        format!(
            "lock DIR/lock: {} (a log is opened for writing; `verify` does not need that. A file system that became read-only \
             on its own has met an error: check the system log)",
            words(30)
        )
    );
}

/// Permission errors from the real OS. Root bypasses permissions, so the test drops privileges
/// first.
#[test]
#[cfg_attr(windows, ignore = "Windows has no user that may do nothing")]
fn permission_denied_on_real_directory() {
    if !alone("error_messages::permission_denied_on_real_directory") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let locked = dir.path().join("locked");
    std::fs::create_dir(&locked).unwrap();
    for (path, mode) in [(dir.path(), 0o755), (&locked, 0o555)] {
        set_mode(path, mode);
    }
    in_forked_child((), |()| {
        drop_privileges();
        assert_eq!(
            refused(&locked, &options()),
            "lock DIR/lock: Permission denied (os error 13) (the process must be able to read and write \
             this directory and all files in it)"
        );
    });
}

#[test]
fn device_error() {
    assert_eq!(
        failing(Call::Read, 5),
        format!(
            "read DIR/superblock: {} (the device failed: check the system log, and copy what can be read to another device)",
            words(5)
        )
    );
}

#[test]
#[cfg_attr(windows, ignore = "Windows has no such limit")]
fn too_many_files() {
    let message = failing(Call::Open, 24);
    assert!(
        message.ends_with("(nothing is damaged: raise this process's limit on open files, `ulimit -n`)"),
        "{message}"
    );
}

/// Common OS errors come with a hint, both in the message and in the guide.
#[test]
fn common_os_errors_have_hints() {
    let page = include_str!("../../docs/reference/errors.md");
    let io_section = page.split_once("## `Io`").unwrap().1;
    let cases = [
        (Call::Lock, 37, "NFS needs its lock service", "ENOLCK"),
        (Call::Lock, 30, "opened for writing", "EROFS"),
        (Call::Open, 116, "disappeared under the open log", "ESTALE"),
        (Call::Read, 5, "the device failed", "EIO"),
        (Call::Open, 24, "`ulimit -n`", "EMFILE"),
        (Call::Open, 23, "`fs.file-max`", "ENFILE"),
        (Call::Open, 13, "must be able to read and write", "EACCES"),
        (Call::SyncDir, 22, "cannot sync directories", "EINVAL"),
    ];
    for (call, code, hint, name) in cases {
        if cfg!(windows) && [23, 24, 37, 116].contains(&code) {
            // Windows has no such error.
            continue;
        }
        let message = failing(call, code);
        assert!(message.contains(hint), "{name}: {message}");
        assert!(io_section.contains(name), "{name} is not in docs/reference/errors.md");
    }
    for (code, hint, name, full) in [
        (27, "`ulimit -f`", "EFBIG", false),
        (122, "the quota is used up", "EDQUOT", true),
        (28, "free space, or release records", "ENOSPC", true),
    ] {
        let disk = SimDisk::new();
        let wal = options().threads(false).open_on(Arc::new(disk.clone())).unwrap();
        disk.plan(FaultPlan::none().with(Trigger::From(Call::Resize, 0), Fault::Os(code)));
        let error = wal.append(b"x").unwrap_err();
        assert!(error.to_string().contains(hint), "{error}");
        assert_eq!(error.is_full(), full, "{error}");
        assert!(io_section.contains(name), "{name} is not in docs/reference/errors.md");
        disk.plan(FaultPlan::none());
        wal.append(b"nothing was poisoned").unwrap();
    }
    assert!(failing(Call::SyncDir, 22).starts_with("fsync directory DIR: "));
}

/// A loop that frees space while `is_full` holds must end once the log is poisoned.
#[test]
fn poisoned_log_does_not_report_full() {
    let disk = SimDisk::new();
    let wal = options().threads(false).open_on(Arc::new(disk.clone())).unwrap();
    wal.append(b"x").unwrap();
    disk.plan(FaultPlan::none().with(Trigger::From(Call::Write, 0), Fault::Os(28)));
    let mut tries = 0;
    while wal.append(b"y").is_err_and(|e| tries == 0 || e.is_full()) {
        tries += 1;
        assert!(tries < 10, "the poisoned log keeps reporting a full disk");
    }
    assert_matches!(wal.append(b"y"), Err(Error::Poisoned { .. }));
}

#[test]
fn missing_or_wrong_codec() {
    let dir = tempfile::tempdir().unwrap();
    let wal = options().codec(seawall_test_support::codec::xor(1)).open(dir.path()).unwrap();
    let mut batch = Batch::new();
    batch.push(b"plain");
    assert_eq!(
        message(dir.path(), &wal.submit(&batch).unwrap_err()),
        "the log stores payloads through codec 300, but the batch was made with no codec: make batches \
         for this log with `Wal::batch`"
    );
    let lsn = wal.append(b"hidden").unwrap();
    wal.close().unwrap();
    drop(wal);
    let file = file_name(SegmentId::new(1), Lsn::ZERO);
    let without = options().open(dir.path()).unwrap_err();
    let next = lsn.get() / 4096 * 4096 + 8192;
    assert_eq!(
        message(dir.path(), &without),
        format!(
            "DIR/superblock: the records at LSN {next} need codec 300, which this handle does not have. The log is intact: \
             pass the codec to `Options::codec` or `Options::decode_with`, or to `LogView::decode_with`"
        )
    );
    drop(options().decode_with(seawall_test_support::codec::xor(1)).open(dir.path()).unwrap());
    let without = options().open(dir.path()).unwrap().read(lsn).unwrap_err();
    assert_eq!(
        message(dir.path(), &without),
        format!(
            "DIR/{file}: the records at LSN {lsn} need codec 300, which this \
             handle does not have. The log is intact: pass the codec to `Options::codec` or \
             `Options::decode_with`, or to `LogView::decode_with`"
        )
    );
    let another =
        options().codec(seawall_test_support::codec::xor(2)).open(dir.path()).unwrap().read(lsn).unwrap_err();
    assert_eq!(
        message(dir.path(), &another),
        format!(
            "DIR/{file} at offset {}: codec 300 cannot decode the payload of the record at LSN {lsn}: \
             another key. The stored bytes match their checksum, so they are intact: check that the \
             codec has the key and the version that they were written with",
            8192 + lsn.get()
        )
    );
}

#[test]
fn full_disk() {
    let disk = SimDisk::new();
    disk.set_space(Some(100 << 10));
    let wal = options().threads(false).open_on(Arc::new(disk)).unwrap();
    let mut e = None;
    for _ in 0..40 {
        e = e.or(wal.append([1; 4000]).err());
    }
    let e = e.unwrap();
    assert!(e.is_full());
    let message = message(Path::new("sim"), &e);
    assert!(
        ["allocate", "fill", "write"].iter().any(|op| message.starts_with(&format!("{op} DIR/"))),
        "{message}"
    );
    assert!(
        message.ends_with("(nothing is damaged: free space, or release records, and try again)"),
        "{message}"
    );
}

#[test]
fn refusals_of_open_log() {
    let disk = SimDisk::new();
    let wal = options().threads(false).open_on(Arc::new(disk.clone())).unwrap();
    let lsn = wal.append([1; 100]).unwrap();
    let message = |e: &Error| message(Path::new("sim"), e);
    let groups =
        seawall::groups::GroupOptions::new().wal(options()).open_on(Arc::new(SimDisk::new())).unwrap();
    assert_eq!(
        message(&raw_records::append(groups.wal(), [0; 60_000]).unwrap_err()),
        "a record of 60000 bytes exceeds the limit of 57264 (`Options::max_record_size`). Nothing was submitted: \
         split the record, or raise a limit that is below 1 GiB"
    );
    let mut batch = Batch::new();
    for _ in 0..3 {
        batch.push([0; 30_000]);
    }
    assert_eq!(
        message(&raw_records::commit(groups.wal(), &batch).unwrap_err()),
        "a batch of 90048 bytes exceeds the limit of 57304, and nothing was submitted. A plain log takes 1 GiB. \
         Groups, streams and Raft take what fits into one segment: split it, or use larger segments"
    );
    assert_eq!(
        message(&wal.read(lsn.plus(8)).unwrap_err()),
        "no record starts at 48: the log ends at 4096. Use an LSN returned by an append, a \
         ticket or a read; LSNs are not consecutive"
    );
    for _ in 0..60 {
        wal.append([2; 4000]).unwrap();
    }
    wal.release(wal.durable_lsn()).unwrap();
    let first = wal.first_lsn();
    assert_eq!(
        message(&wal.read(lsn).unwrap_err()),
        format!("record {lsn} was released: the log starts at {first}. Read from there")
    );
    let other = options().threads(false).open_on(Arc::new(SimDisk::new())).unwrap();
    other.close().unwrap();
    assert_eq!(message(&other.append(b"x").unwrap_err()), "the log is closed; open it again");
    poisoned(&disk, &wal);
}

fn poisoned(disk: &SimDisk, wal: &Wal) {
    disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Sync, 0), Fault::Os(5)));
    wal.append(b"x").unwrap_err();
    let e = message(Path::new("sim"), &wal.append(b"y").unwrap_err());
    let (before, after) = e.split_once(" failed earlier ").unwrap();
    assert!(before.starts_with("the log is poisoned: fdatasync DIR/"), "{e}");
    assert_eq!(
        after,
        format!(
            "({}). What was acknowledged is safe; close the log, find the cause, and open it again",
            words(5)
        )
    );
}
