//! W4, W7, W9: corrupts a small log in every way. Corruption of confirmed data is refused at open
//! or detected by a read, and no file changes. An unconfirmed tail is truncated and reported. Wrong
//! data is never returned.
//!
//! `cargo test --test wal corruption_sweep:: -- --nocapture` prints the results for each kind of
//! corruption. *Cut* is the one undecidable case: the newest block was corrupted after it was
//! acknowledged, and nothing proves that it was durable. *Unseen* is the same case when the block
//! also looks like unwritten space.

use seawall_test_support::damage::generators;
use seawall_test_support::damage::{
    Counts, Damage, Left, Sample, disk_of, examine, one_in, print_head, print_row, tally, tight,
};
use seawall_test_support::search::sized;

type Way = fn(&Sample) -> Vec<Damage>;

const WAYS: [(&str, Way); 7] = [
    ("every bit flipped", generators::bits),
    ("cut at every byte, at every block elsewhere", generators::truncations),
    ("every sector lost, filled, swapped, doubled", generators::sectors),
    ("blocks swapped, doubled, of another log", generators::moved_blocks),
    ("segments gone, swapped, renamed, foreign", generators::moved_segments),
    ("a file as it was earlier", generators::rolled_back),
    ("superblock slots, singly and together", generators::superblocks),
];

#[test]
fn w4_w7_w9_corruption_is_detected_or_truncated() {
    print_head();
    let mut total = Counts::default();
    for left in [Left::Closed, Left::Killed] {
        let sample = Sample::new(left);
        let base = disk_of(&sample.files);
        for (n, (what, way)) in WAYS.into_iter().enumerate() {
            let mut damages = way(&sample);
            // The other large generators take their own sample.
            if what.starts_with("every sector") && one_in() > 1 {
                damages = damages.into_iter().step_by(sized(59, 1)).collect();
            }
            let counts = tally(&base, &damages, |disk| examine(&tight(), disk, &sample.records));
            print_row(what, &format!("{left:?}"), counts);
            assert!(counts.sum() >= 20 && counts.refused > 0, "{what}: {counts:?}");
            // A clean close confirms all data, so nothing may be truncated.
            assert!(left == Left::Killed || counts.cut + counts.unseen == 0, "{what}: {counts:?}");
            // Flipped bits and truncated files are never mistaken for unwritten space.
            assert!(n > 1 || counts.unseen == 0, "{what}: {counts:?}");
            total = total.plus(counts);
        }
    }
    print_row("all", "", total);
    #[allow(clippy::cast_precision_loss)] // a share for people
    let share = 100.0 * (total.cut + total.unseen) as f64 / (total.sum() - total.whole) as f64;
    println!("undecidable, of the damage that hit something: {share:.2} %");
    assert!(total.cut > 0 && total.found > 0, "{total:?}");
}
