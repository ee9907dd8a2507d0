//! (k) The space saved and the time taken by compressing a batch's entries together, without any
//! log.

use std::time::Instant;

use lz4_flex::block::{compress_into, get_maximum_output_size};

use super::Plan;
use crate::measure::{Content, Pool, Row};

const SIZE: usize = 256;
const ENTRIES: usize = 800;

/// How many entries are compressed together.
const TOGETHER: [(&str, usize, Compress); 4] = [
    ("24, as Seawall does", 24, in_rust),
    ("each alone", 1, in_rust),
    ("the whole batch", ENTRIES, in_rust),
    ("the same with LZ4 in C", ENTRIES, in_c),
];

type Compress = fn(&[u8], &mut [u8]) -> usize;

fn in_rust(run: &[u8], out: &mut [u8]) -> usize {
    compress_into(run, out).expect("there is room")
}

fn in_c(run: &[u8], out: &mut [u8]) -> usize {
    lz4::block::compress_to_buffer(run, None, false, out).expect("there is room")
}

/// The output size and CPU time of LZ4 for a batch of 100 groups x 8 entries, without any log.
#[allow(clippy::cast_precision_loss)]
pub fn compression(plan: &Plan) -> Vec<Row> {
    let pool = Pool::of(Content::Typical, SIZE);
    let entries: Vec<&[u8]> = (0..ENTRIES as u64).map(|n| pool.record(n)).collect();
    let setting = format!("{ENTRIES} entries of {SIZE} B, {}", Content::Typical);
    let mut time = Row::new("k", format!("{setting}: time"), "us", false);
    let mut bytes = Row::new("k", format!("{setting}: left of a byte"), "B", false);
    for _ in 0..plan.rounds {
        for (name, together, compress) in TOGETHER {
            let runs: Vec<Vec<u8>> = entries.chunks(together).map(<[&[u8]]>::concat).collect();
            let mut out = vec![0; get_maximum_output_size(together * SIZE)];
            let start = Instant::now();
            let mut batches = 0u32;
            let mut left = 0;
            while start.elapsed() < plan.span {
                left = runs.iter().map(|run| compress(run, &mut out)).sum();
                batches += 1;
            }
            time.add(name, start.elapsed().as_secs_f64() * 1e6 / f64::from(batches));
            bytes.add(name, left as f64 / (ENTRIES * SIZE) as f64);
        }
    }
    vec![time, bytes]
}
