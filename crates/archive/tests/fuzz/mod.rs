//! The body of the fuzz target `archive_manifests`.
//!
//! The input edits the names and contents of a golden archive. Checksums are then recomputed, so
//! the edits reach the parsers and everything behind them. Nothing may panic, hang or exhaust
//! memory.

use std::assert_matches;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use seawall::Lsn;
use seawall::format::crc32;
use seawall::io::sim::SimDisk;
use seawall_archive::{Directory, Moment, Plan, Store, status, verify};

type Objects = Vec<(String, Vec<u8>)>;

static GOLDEN: LazyLock<[Objects; 3]> = LazyLock::new(|| {
    let mut above = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let golden =
        above.find_map(|dir| Some(dir.join("crates/archive/tests/golden")).filter(|dir| dir.is_dir()));
    ["layout-1/plain", "layout-2/plain", "layout-1/raft-restored"].map(|name| {
        let store = Directory::open(golden.as_ref().unwrap().join(name).join("archive")).unwrap();
        let mut names = store.list("").unwrap();
        names.sort();
        names.into_iter().map(|name| (name.clone(), store.get(&name).unwrap())).collect()
    })
});

struct ReadOnly(BTreeMap<String, Vec<u8>>);

impl Store for ReadOnly {
    fn put(&self, name: &str, _: &[u8]) -> io::Result<()> {
        panic!("a reader wrote {name}")
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        self.0.get(name).cloned().ok_or(io::ErrorKind::NotFound.into())
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        Ok(self.0.keys().filter(|name| name.starts_with(prefix)).cloned().collect())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        panic!("a reader removed {name}")
    }

    fn max_concurrent_reads(&self) -> usize {
        1
    }
}

fn edit(bytes: &mut Vec<u8>, how: u8, at: usize, value: u8) {
    let at = at % (bytes.len() + 1);
    let end = bytes.len().min(at + 1);
    let (range, new) = match how % 5 {
        0 => (at..end, vec![value]),
        1 => (at..end, vec![b'0' + value % 10]),
        2 => (at..at, vec![b'9'; usize::from(value % 20)]),
        3 => (at..bytes.len().min(at + usize::from(value)), Vec::new()),
        _ => (at..at, bytes[at..].iter().copied().take(value.into()).collect()),
    };
    bytes.splice(range, new);
}

/// Makes an edited object consistent again: with its name, and with its checksum.
fn reseal(old_name: &str, name: &mut String, bytes: &mut Vec<u8>) {
    if name.starts_with("segments/") {
        let mut fields: Vec<String> = name.split('-').map(str::to_owned).collect();
        for (at, field) in [(3, format!("{:08x}", crc32(bytes))), (4, bytes.len().to_string())] {
            fields.get_mut(at).into_iter().for_each(|old| old.clone_from(&field));
        }
        *name = fields.join("-");
    } else if let Some((text, _)) = String::from_utf8_lossy(bytes).rsplit_once("checksum ") {
        let text = text.replace(old_name, name);
        *bytes = format!("{text}checksum {:08x}\n", crc32(text.as_bytes())).into_bytes();
    }
}

/// Returns whether the latest restore point could be restored.
pub fn archive_manifests(input: &[u8]) -> bool {
    let Some((layout, edits)) = input.split_first() else { return false };
    let mut objects = GOLDEN[usize::from(layout % 3)].clone();
    for step in edits.as_chunks::<5>().0.iter().take(64) {
        let which = usize::from(step[0]) % objects.len();
        let at = usize::from(u16::from_le_bytes([step[2], step[3]]));
        let (name, bytes) = &mut objects[which];
        let old_name = name.clone();
        if step[1] < 128 {
            edit(bytes, step[1], at, step[4]);
        } else {
            let mut edited = old_name.clone().into_bytes();
            edit(&mut edited, step[1], at, step[4]);
            *name = String::from_utf8_lossy(&edited).into_owned();
        }
        reseal(&old_name, name, bytes);
    }
    let store = ReadOnly(objects.into_iter().collect());
    let restore = |moment| Plan::new(&store, moment)?.restore_on(Arc::new(SimDisk::new()), |_| {});
    if let Ok(status) = status(&store) {
        assert!(status.ranges.iter().flat_map(|range| [range.start(), range.end()]).is_sorted());
        if let Some(range) = status.ranges.get(input.len() % status.ranges.len().max(1)) {
            // The parts may be garbage, but the plan for a reported second exists.
            let planned = Plan::new(&store, Moment::At(*range.end()));
            assert_matches!(planned, Ok(_) | Err(seawall_archive::Error::Damaged { .. }));
            drop(restore(Moment::At(*range.start())));
        }
    }
    drop(verify(&store, |_| {}));
    drop(restore(Moment::Below(Lsn::new(u64::from(*layout) * 250))));
    restore(Moment::Latest).is_ok()
}
