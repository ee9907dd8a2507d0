//! A process without standard input, output and error: what it prints lands in none of the log's files.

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

/// Prints to all three, as a program does that does not know that they are closed.
fn print() {
    (0..3).for_each(|descriptor| print_to(descriptor, NOISE));
}

/// Uses the log in every way that makes files, and prints in between.
fn work(dir: &Path) {
    let wal = options().open(dir.join("log")).unwrap();
    print();
    for n in 0..100u8 {
        wal.append([n; 3000]).unwrap();
        print();
    }
    wal.backup(dir.join("copy")).unwrap();
    print();
    wal.release(wal.durable_lsn()).unwrap();
    wal.append(b"last").unwrap();
    print();
    wal.close().unwrap();
}

#[test]
#[cfg_attr(windows, ignore = "Windows has no `fork`")]
fn what_a_process_prints_lands_in_no_file_of_the_log() {
    if !alone("standard_descriptors::what_a_process_prints_lands_in_no_file_of_the_log") {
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

/// The control: an ordinary file gets such a descriptor, and what is printed.
#[test]
#[cfg_attr(windows, ignore = "Windows has no `fork`")]
fn what_a_process_prints_lands_in_other_files() {
    if !alone("standard_descriptors::what_a_process_prints_lands_in_other_files") {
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
