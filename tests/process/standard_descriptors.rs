//! In a process with closed stdin, stdout and stderr, printed output must not end up in the log's
//! files.

use std::fs::File;
use std::path::Path;

use seawall::{Options, Wal, verify};
use seawall_test_support::process::{
    alone, close_standard_descriptors, descriptor_of, in_forked_child, print_to,
};

fn options() -> Options {
    Options::new().segment_size(64 << 10).threads(false)
}

/// No record has such bytes.
const NOISE: &[u8] = &[0xee; 10_000];

/// Writes to descriptors 0 to 2, like a program that does not know that they are closed.
fn print() {
    (0..3).for_each(|descriptor| print_to(descriptor, NOISE));
}

/// Runs every operation that creates files, and prints in between.
fn work(dir: &Path) {
    let wal = options().open(dir.join("log")).unwrap();
    print();
    for n in 0..100u8 {
        wal.append([n; 3000]).unwrap();
        print();
    }
    wal.backup(dir.join("copy"), |_| Ok(())).unwrap();
    print();
    wal.release(wal.durable_lsn()).unwrap();
    wal.append(b"last").unwrap();
    print();
    wal.close().unwrap();
}

#[test]
#[cfg_attr(windows, ignore = "Windows has no `fork`")]
fn output_does_not_reach_log_files() {
    if !alone("standard_descriptors::output_does_not_reach_log_files") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    in_forked_child((), |()| {
        close_standard_descriptors();
        work(dir.path());
    });
    for (name, last) in [("log", b"last".to_vec()), ("copy", vec![99; 3000])] {
        let report = verify(dir.path().join(name)).unwrap();
        assert!(report.is_ok(), "{name}: {report}");
        let wal = Wal::open(dir.path().join(name)).unwrap();
        assert_eq!(wal.iter().last().unwrap().unwrap().payload(), last);
    }
    for entry in std::fs::read_dir(dir.path().join("log")).unwrap() {
        let path = entry.unwrap().path();
        let bytes = std::fs::read(&path).unwrap();
        assert!(!bytes.windows(100).any(|some| NOISE.starts_with(some)), "{}", path.display());
    }
}

/// Control: an ordinary file does get descriptor 0, and receives the output.
#[test]
#[cfg_attr(windows, ignore = "Windows has no `fork`")]
fn output_reaches_ordinary_files() {
    if !alone("standard_descriptors::output_reaches_ordinary_files") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a file");
    in_forked_child((), |()| {
        close_standard_descriptors();
        let file = File::create(&path).unwrap();
        assert_eq!(descriptor_of(&file), 0);
        print();
    });
    assert_eq!(std::fs::read(path).unwrap(), NOISE);
}
