//! `iter_from` finds its first record with a few reads, wherever that record is.

use std::sync::Arc;

use seawall::io::sim::SimDisk;
use seawall::{Compression, Lsn, Wal};
use seawall_test_support::common::options;

const MAX_CALLS: u64 = 40;

/// Without a mapping, each header that the search reads is a call to the disk.
fn check_seeks(wal: &Wal, disk: &SimDisk, lsns: &[Lsn]) {
    for at in [0, 1, lsns.len() / 2, lsns.len() - 2] {
        let [this, next] = [lsns[at], lsns[at + 1]];
        let just_before = Lsn::new(next.get() - 1);
        for (from, expected) in
            [(this, this), (this.plus(1), next), (this.plus(24), next), (just_before, next)]
        {
            let before = disk.calls();
            assert_eq!(wal.iter_from(from).next().unwrap().unwrap().lsn(), expected);
            let calls = disk.calls() - before;
            assert!(calls <= MAX_CALLS, "{calls} calls to find record {at} from {from}");
        }
    }
    let before = disk.calls();
    assert!(wal.iter_from(wal.durable_lsn()).next().is_none());
    assert_eq!(disk.calls(), before, "polling at the end reads nothing");
}

fn open(disk: &SimDisk, compression: Compression) -> Wal {
    let options = options().segment_size(1 << 20).block_align(512).mmap(false).compression(compression);
    options.open_on(Arc::new(disk.clone())).unwrap()
}

#[test]
fn among_many_blocks() {
    let disk = SimDisk::new();
    let wal = open(&disk, Compression::Never);
    let lsns: Vec<Lsn> = (0..300).map(|_| wal.append([7; 100]).unwrap()).collect();
    check_seeks(&wal, &disk, &lsns);
}

#[test]
fn within_a_large_block() {
    for compression in [Compression::Never, Compression::Always] {
        let disk = SimDisk::new();
        let wal = open(&disk, compression);
        let mut batch = wal.batch();
        let offsets: Vec<_> = (0..3000).map(|_| batch.push([7; 100])).collect();
        let ticket = wal.submit(&batch).unwrap();
        let lsns: Vec<Lsn> = offsets.into_iter().map(|offset| ticket.lsn_of(offset)).collect();
        ticket.wait().unwrap();
        check_seeks(&wal, &disk, &lsns);
    }
}
