//! Measures the reads of an import with the counters of `/proc`.

use raft::eraftpb::ConfState;

use crate::import_support::*;
use crate::read_counts::Reads;

#[test]
fn a_batch_of_many_groups_is_not_read_again_nor_synced_for_each_group() {
    const GROUPS: u64 = 100;
    const ENTRIES: u64 = 40;
    let mut source = Source::compressing(0);
    for index in 1..=ENTRIES {
        source.write(|batch| {
            for group in 1..=GROUPS {
                batch.add_entries::<Entries>(group, &[entry(index, 1)]).unwrap();
            }
        });
    }
    source.write(|batch| {
        for group in 1..=GROUPS {
            batch.put_message(group, b"hs".to_vec(), &hard(1, 1, ENTRIES)).unwrap();
            batch.put_message(group, b"co".to_vec(), &ConfState::from((vec![1], vec![]))).unwrap();
        }
    });
    source.close();
    let bytes: u64 = source.old_files().values().map(|file| file.len() as u64).sum();
    let (old, made) = (source.old(), source.made());
    let line = ["import-raft-engine", old.to_str().unwrap(), made.to_str().unwrap()];
    let reads = Reads::of_command(&[&line[..], &KEYS].concat());
    println!("import of {bytes} bytes: {reads:?}");
    assert!(reads.calls < GROUPS * ENTRIES / 2, "{reads:?}");
    // Each sync ends a block.
    let view = seawall::LogView::open(&made).unwrap();
    let blocks: u64 = view.segments().iter().map(|segment| segment.count().unwrap().0).sum();
    assert!(blocks < GROUPS / 4, "{blocks} blocks");
    let log = seawall::raft::RaftOptions::new().create_by_default().open(made).unwrap();
    for group in 1..=GROUPS {
        assert_eq!(read(&log, group), entries(1..=ENTRIES, 1));
    }
}
