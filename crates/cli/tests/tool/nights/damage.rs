//! Damages one to three of a log's files, and sometimes its peer.

use std::io::{Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use seawall::LogView;
use seawall::format::DATA_START;
use seawall::format::record::LABELLED_HEADER;
use seawall::io::sim::Rng;

use super::contents::Contents;
use super::world::World;
use crate::tool_support::edit;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    FlipByte(usize),
    ZeroSector(usize),
    GarbagePage(usize),
    Truncate(usize),
    Overwrite,
    Delete,
}

#[derive(Clone, Debug)]
pub struct Damage {
    pub file: PathBuf,
    pub harm: Harm,
}

impl Damage {
    pub fn is_superblock(&self) -> bool {
        self.file.ends_with("superblock")
    }
}

pub fn damage(world: &World, rng: &mut Rng) -> Vec<Damage> {
    let snapshots: Vec<PathBuf> =
        world.files().keys().filter(|name| name.ends_with(".snap")).map(|name| world.path(name)).collect();
    let newest = world.segments.last().unwrap();
    let log = LogView::open(world.dir()).unwrap();
    let used_in_newest = log.segments().last().unwrap().used_bytes() as usize;
    drop(log);
    let mut done: Vec<Damage> = Vec::new();
    for _ in 0..[1, 1, 2, 3][rng.below(4) as usize] {
        let file = match rng.below(12) {
            0 if world.setup.has_standby && rng.below(2) == 0 => world.path("standby/superblock"),
            0 => world.path("log/superblock"),
            1..=3 if !snapshots.is_empty() => snapshots[rng.below(snapshots.len() as u64) as usize].clone(),
            4 => world.segments[0].clone(),
            5 | 6 => newest.clone(),
            _ => world.segments[rng.below(world.segments.len() as u64) as usize].clone(),
        };
        if done.iter().any(|damage| damage.file == file) {
            continue;
        }
        let len = if file == *newest { used_in_newest } else { file.metadata().unwrap().len() as usize };
        // A footer is a small part of its file.
        let at = if rng.below(6) == 0 {
            len - 1 - rng.below(len.min(400) as u64) as usize
        } else {
            rng.below(len as u64) as usize
        };
        let harm = match rng.below(10) {
            0 | 1 => Harm::Delete,
            2 => Harm::Overwrite,
            _ if file.ends_with("superblock") => Harm::Overwrite,
            3 => Harm::Truncate(at),
            // Nothing can tell a crashed log that has lost its last blocks from one that never had
            // them.
            4 | 5 if file == *newest && world.setup.is_killed => Harm::FlipByte(at),
            4 => Harm::ZeroSector(at),
            5 => Harm::GarbagePage(at),
            _ => Harm::FlipByte(at),
        };
        apply(&file, harm, rng);
        done.push(Damage { file, harm });
    }
    done
}

/// Corrupts a third of the peers. Returns what a repair must still get from the peer, if that is
/// known.
pub fn damage_peer(world: &World, rng: &mut Rng) -> Option<Contents> {
    let peer = world.peer.as_ref()?;
    let contents = peer.contents();
    let choice = rng.below(6);
    if choice > 1 {
        return Some(contents);
    }
    // The later fillers prove the first one durable.
    peer.write_filler();
    let log = LogView::open(world.path("peer")).unwrap();
    let newest = log.segments().last().unwrap();
    let filler = newest.heads().last().unwrap().unwrap();
    (0..2).for_each(|_| peer.write_filler());
    if choice == 0 {
        let segment = &log.segments()[rng.below(log.segments().len() as u64) as usize];
        let offset = rng.below(segment.used_bytes());
        flip_in_place(segment.path(), offset, 1 + rng.below(600) as usize);
        return None;
    }
    let record = DATA_START + filler.lsn.distance_from(newest.first_lsn()).unwrap();
    flip_in_place(newest.path(), record + rng.below(LABELLED_HEADER as u64 + 4), 1 + rng.below(3) as usize);
    Some(contents)
}

/// The peer has its files open and mapped, so they must keep their length.
fn flip_in_place(file: &Path, offset: u64, count: usize) {
    let bytes = std::fs::read(file).unwrap();
    let flipped: Vec<u8> = bytes.iter().skip(offset as usize).take(count).map(|byte| byte ^ 0x55).collect();
    let mut file = std::fs::OpenOptions::new().write(true).open(file).unwrap();
    file.seek(SeekFrom::Start(offset)).unwrap();
    file.write_all(&flipped).unwrap();
}

fn apply(file: &Path, harm: Harm, rng: &mut Rng) {
    if harm == Harm::Delete {
        return std::fs::remove_file(file).unwrap();
    }
    edit(file, |bytes| match harm {
        Harm::FlipByte(at) => bytes[at] ^= 1 + rng.below(255) as u8,
        Harm::ZeroSector(at) => bytes.iter_mut().skip(at / 512 * 512).take(512).for_each(|byte| *byte = 0),
        Harm::GarbagePage(at) => {
            bytes.iter_mut().skip(at / 4096 * 4096).take(4096).for_each(|byte| *byte = rng.draw() as u8)
        }
        Harm::Truncate(at) => bytes.truncate(at),
        Harm::Overwrite | Harm::Delete => bytes.iter_mut().for_each(|byte| *byte = rng.draw() as u8),
    });
}
