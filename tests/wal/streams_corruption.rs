//! An unreadable record does not stop retention, stays visible, and is not lost while it can still
//! be read or repaired.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use seawall::error::CorruptionReason;
use seawall::format::crc32;
use seawall::groups::repair::DropPlan;
use seawall::groups::{Error as GroupError, GroupOptions};
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SECTOR, Trigger};
use seawall::streams::{Error, Keep, Streams};
use seawall_test_support::codec::xor;

use crate::streams_support::{Env, HOUR, SEGMENT, START, YEAR, at, fill_segments, for_an_hour};

const VICTIM: &[u8] = b"the record that becomes unreadable";

/// A closed log with the victim between two other records of its stream.
fn log_with_victim() -> Env {
    let env = Env::new();
    let streams = env.open();
    let [audit, busy] = ["audit", "busy"].map(|name| streams.stream(name).unwrap());
    for payload in [&b"before"[..], VICTIM, b"after"] {
        audit.append(payload).unwrap();
    }
    fill_segments(&streams, &busy, 2);
    streams.log().close().unwrap();
    env
}

fn check_that_only_the_victim_is_lost(env: &Env, keep_audit: Keep) -> Streams {
    let streams = env.open();
    let [audit, busy] = ["audit", "busy"].map(|name| streams.stream(name).unwrap());
    for hour in 1..8 {
        env.set_clock(START + 2 * hour * HOUR);
        streams.trim(|name| if name == "audit" { keep_audit } else { for_an_hour() }).unwrap();
        fill_segments(&streams, &busy, 3);
    }
    let segments = streams.log().wal().segments().len();
    assert!(segments <= 8, "{segments} segments");
    assert_eq!(audit.read(0, u64::MAX).unwrap()[0].payload, "before");
    assert_eq!(audit.read(2, u64::MAX).unwrap()[0].payload, "after");
    let error = audit.read(1, u64::MAX).unwrap_err();
    assert_matches!(error, Error::Groups(GroupError::Log(seawall::Error::Corruption(_))));
    streams
}

fn keep_only_audit(name: &str) -> Keep {
    if name == "audit" { Keep::all() } else { Keep::all().about(1) }
}

fn victim(streams: &Streams) -> Option<bytes::Bytes> {
    Some(streams.stream("audit").unwrap().read(1, 1).ok()?.remove(0).payload)
}

/// Makes the victim's sector unreadable.
fn break_sector(env: &Env) {
    let (file, offset) = env.find(VICTIM).remove(0);
    env.disk.break_sector(&file, offset / SECTOR);
}

/// The flags, length and checksum in the victim's tombstone, as `docs/internals/format-groups.md`
/// lays them out.
fn tombstone(env: &Env) -> (u8, u32, u32) {
    let (file, offset) = env.find(b"SWTB\x01").remove(0);
    let body = env.disk.contents(&file).unwrap().split_off(offset + 4);
    let number = |at: usize| u32::from_le_bytes(body[at..at + 4].try_into().unwrap());
    (body[1], number(4), number(8))
}

#[test]
fn a_corrupt_record_does_not_stop_the_retention_of_other_streams() {
    let policies = [Keep::all(), Keep::all().for_at_most(Duration::from_secs(YEAR)).about(1 << 20)];
    let len = VICTIM.len() as u32;
    let exact = (5, len, crc32(VICTIM));
    let padded = (4, len.next_multiple_of(8), 0);
    // In the payload; in the payload and the record header; and twice in the record header.
    for (flips, keep, expected) in
        [(&[3][..], policies[0], exact), (&[-36, 3], policies[1], exact), (&[-20, -36], policies[1], padded)]
    {
        let env = log_with_victim();
        flips.iter().for_each(|distance| env.flip(VICTIM, *distance));
        check_that_only_the_victim_is_lost(&env, keep).log().close().unwrap();
        assert_eq!(tombstone(&env), expected);

        // The loss stays visible until the entry is dropped.
        let problems = env.verify();
        let [GroupError::Log(seawall::Error::Corruption(c))] = &problems[..] else { panic!("{problems:?}") };
        assert_eq!((c.reason, c.hit[0].stream, c.hit[0].first), (CorruptionReason::Tombstone, 1, 1));
        let plan = DropPlan::of(&env.as_disk(), &env.options()).unwrap();
        assert_eq!((plan.dropped().keys().collect::<Vec<_>>(), plan.problems().len()), (vec![&1], 1));
        let streams = env.open();
        let health = || streams.log().wal().health().condition().to_string();
        assert_eq!((&*health(), env.quarantined()), ("unreadable entries: group 1 [1..=1]", 1));
        assert_eq!(streams.trim(|_| for_an_hour()).unwrap().records, 3);
        assert_eq!((&*health(), env.quarantined()), ("healthy", 0));
        streams.log().close().unwrap();
        assert!(env.verify().is_empty());
    }
}

#[test]
fn one_flipped_bit_in_a_record_header_is_corrected() {
    for distance in [-40, -36, -32, -27, -20] {
        let env = log_with_victim();
        env.flip(VICTIM, distance);
        let streams = env.open();
        assert_eq!(victim(&streams), None);
        streams.trim(keep_only_audit).unwrap();
        assert_eq!(victim(&streams).unwrap(), VICTIM);
    }
}

#[test]
fn a_bad_sector_stops_no_retention_and_its_record_returns_when_it_heals() {
    for restart in [false, true] {
        let env = log_with_victim();
        break_sector(&env);
        let mut streams =
            check_that_only_the_victim_is_lost(&env, Keep::all().for_at_most(Duration::from_secs(YEAR)));
        if restart {
            streams.log().close().unwrap();
            streams = env.open();
            fill_segments(&streams, &streams.stream("busy").unwrap(), 3);
        }
        env.disk.heal_sectors();
        assert_eq!(victim(&streams).unwrap(), VICTIM);
        streams.trim(keep_only_audit).unwrap();
        assert!(streams.log().wal().health().is_healthy() && env.quarantined() == 0);
        streams.log().close().unwrap();
        assert!(env.verify().is_empty());
        assert_eq!(victim(&env.open()).unwrap(), VICTIM);
    }
}

#[test]
fn a_power_failure_at_any_call_keeps_the_record_of_a_bad_sector() {
    let mut env = log_with_victim();
    break_sector(&env);
    let streams = env.open();
    let busy = streams.stream("busy").unwrap();
    fill_segments(&streams, &busy, 3);
    env.disk.keep_history();
    assert_eq!(streams.trim(keep_only_audit).unwrap().purge.tombstones.len(), 1);
    fill_segments(&streams, &busy, 1);
    env.disk.heal_sectors();
    streams.trim(keep_only_audit).unwrap();
    assert_eq!(env.quarantined(), 0);
    let disk = env.disk.clone();
    for call in disk.history() {
        env.disk = disk.before(call).unwrap().crash(CrashStyle::LoseAll);
        let streams = env.open();
        streams.trim(keep_only_audit).unwrap();
        env.disk.heal_sectors();
        assert_eq!(victim(&streams).as_deref(), Some(VICTIM), "call {call}");
    }
}

#[test]
fn an_outage_of_the_disk_costs_no_record() {
    let env = log_with_victim();
    let streams = env.open();
    fill_segments(&streams, &streams.stream("busy").unwrap(), 4);
    env.disk.plan(FaultPlan::none().with(Trigger::From(Call::Read, 0), Fault::Os(5)));
    for _ in 0..3 {
        let report = streams.trim(keep_only_audit).unwrap().purge;
        assert!(report.unreadable.is_some() && report.tombstones.is_empty(), "{report:?}");
    }
    env.disk.plan(FaultPlan::none());
    assert_eq!(victim(&streams).unwrap(), VICTIM);
}

#[test]
fn a_record_that_the_codec_cannot_decode_is_relocated_as_it_is() {
    let mut env = Env::new();
    let plain = env.options.clone();
    env.options = plain.clone().codec(xor(1));
    let streams = env.open();
    streams.stream("audit").unwrap().write(VICTIM, 2).unwrap().1.wait().unwrap();
    fill_segments(&streams, &streams.stream("busy").unwrap(), 6);
    streams.log().close().unwrap();

    let codec = Arc::new(Locked::default());
    let options = Env::with(plain.codec(codec.clone())).options();
    let streams = Streams::of(GroupOptions::new().wal(options).open_on(env.as_disk()).unwrap()).unwrap();
    codec.0.store(true, Ordering::Relaxed);
    assert_eq!(victim(&streams), None);
    let report = streams.trim(keep_only_audit).unwrap().purge;
    assert!(report.segments_freed > 0 && report.tombstones.is_empty(), "{report:?}");
    codec.0.store(false, Ordering::Relaxed);
    assert_eq!(victim(&streams).unwrap(), VICTIM);
}

/// A codec that cannot decode while its flag is set, as if its key server were down.
#[derive(Default)]
struct Locked(AtomicBool);

impl seawall::Codec for Locked {
    fn id(&self) -> std::num::NonZeroU16 {
        xor(1).id()
    }

    fn encode(&self, payload: &[&[u8]], out: &mut Vec<u8>) -> bool {
        xor(1).encode(payload, out)
    }

    fn decode(&self, stored: &[u8], max_len: usize, out: &mut Vec<u8>) -> Result<(), seawall::DecodeError> {
        let is_locked = self.0.load(Ordering::Relaxed);
        xor(if is_locked { 2 } else { 1 }).decode(stored, max_len, out)
    }
}

#[test]
fn a_full_disk_takes_a_corrupt_file_but_not_one_with_a_bad_sector() {
    for is_bad_sector in [false, true] {
        let env = log_with_victim();
        if is_bad_sector {
            break_sector(&env)
        } else {
            env.flip(VICTIM, 3)
        }
        let streams = env.open();
        let busy = streams.stream("busy").unwrap();
        env.disk.set_space(Some(env.used_bytes() + 4 * SEGMENT));
        while busy.append([7; 12_000]).is_ok() {}
        assert_eq!(streams.trim(keep_only_audit).unwrap().purge.tombstones.len(), 1);
        busy.append("there is space again").unwrap();
        assert_eq!(env.quarantined(), usize::from(is_bad_sector));
        env.disk.heal_sectors();
        assert_eq!(victim(&streams).is_some(), is_bad_sector);
    }
}

#[test]
fn a_corrupt_summary_loses_no_record() {
    let env = log_with_victim();
    // The positions of the three records, which lie a block apart.
    let (file, offset) = env.find(VICTIM).remove(0);
    let position = u32::try_from(offset - 40).unwrap() - u32::try_from(seawall::format::DATA_START).unwrap();
    let positions = [position - 4096, position, position + 4096].map(u32::to_le_bytes).concat();
    assert_eq!(env.find(&positions)[0].0, file);
    env.flip(&positions, 7);
    let streams = env.open();
    env.set_clock(START + 2 * HOUR);
    streams.trim(|name| if name == "audit" { Keep::all() } else { for_an_hour() }).unwrap();
    assert_eq!(streams.stream("audit").unwrap().read(1, 1).unwrap()[0].payload, VICTIM);
}

#[test]
fn a_corrupt_record_expires_like_any_other() {
    let env = log_with_victim();
    env.flip(VICTIM, 3);
    let streams = env.open();
    assert_eq!(streams.stream("audit").unwrap().find_time(at(START)).unwrap(), Some(0));
    env.set_clock(START + 2 * HOUR);
    streams.trim(|_| for_an_hour()).unwrap();
    assert_eq!(streams.stream("audit").unwrap().offsets().unwrap(), 3..3);
}

#[test]
fn a_corrupt_record_is_kept_for_repair_until_its_space_is_needed() {
    let env = Env::new();
    let streams = env.open();
    streams.stream("audit").unwrap().append("the victim").unwrap();
    fill_segments(&streams, &streams.stream("busy").unwrap(), 1);
    // Live data raises the space bound, so the log starts within it.
    fill_segments(&streams, &streams.stream("kept").unwrap(), 8);
    streams.log().close().unwrap();
    env.flip(b"the victim", 0);
    let streams = env.open();
    let busy = streams.stream("busy").unwrap();
    let trim = || {
        streams.trim(|name| if name == "busy" { Keep::all().about(1) } else { Keep::all() }).unwrap().purge
    };
    let report = trim();
    assert_eq!(report.unreadable.map(|range| (range.stream, range.first)), Some((1, 0)));
    assert!(report.tombstones.is_empty() && report.segments_freed == 0, "{report:?}");
    fill_segments(&streams, &busy, 16);
    let report = trim();
    assert!(report.unreadable.is_none() && report.tombstones.len() == 1, "{report:?}");
}
