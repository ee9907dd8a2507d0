//! The purge of a full disk: frees the oldest segments with the part of the reserve that
//! [the rule](crate::groups::reserve::rule) keeps from all other writes.
//!
//! **Invariant.** It begins only what it can finish, and only what returns more than it takes.

use super::relocate::{Policy, Relocation};
use super::space::{Account, StateSize, account, span};
use crate::Lsn;
use crate::SegmentInfo;
use crate::format::DATA_START;
use crate::groups::index::Accuracy;
use crate::groups::reserve::admission::snapshot_file_bytes;
use crate::groups::reserve::live_bound::freed_bytes;
use crate::groups::reserve::packing::block_of;
use crate::groups::reserve::rule::{PurgeCandidate, PurgeOutcome, Purpose, ReserveState};
use crate::groups::reserve::sizes::SMALL_SNAPSHOT;
use crate::groups::store::Store;
use crate::groups::types::error::Result;

/// Whether some prefix of these segments, given with their live bytes, is at least half dead. On a
/// full disk that is worth relocating, whatever the size of the log.
pub(super) fn frees_enough<'a>(segments: impl Iterator<Item = (&'a SegmentInfo, &'a u64)>) -> bool {
    let mut live = 0;
    let mut all = 0;
    segments.take_while(|(segment, _)| segment.sealed).any(|(segment, bytes)| {
        live += bytes;
        all += span(segment);
        is_half_dead(live, all)
    })
}

fn is_half_dead(live: u64, all: u64) -> bool {
    live <= all / 2
}

/// The level at which the last refused batch would be admitted, or else the smallest one.
fn wanted_level(store: &Store, reserve: ReserveState) -> u64 {
    // A snapshot may have been refused before a restart.
    let forgotten =
        if store.groups.has_raft_groups() { snapshot_file_bytes(SMALL_SNAPSHOT as u64) } else { 0 };
    let block = store.reserve.refused().unwrap_or(forgotten).max(block_of(0));
    reserve.level_for(store.admission().contents(), Purpose::Drops, block).min(reserve.target)
}

/// Frees the segments below `end` that are worth it. `release` frees those without a live record.
/// `limit` is the budget of the whole relocation, which only a refill of the reserve may exceed.
pub(super) fn free_with_reserve(
    store: &Store,
    end: Lsn,
    limit: u64,
    relocation: &mut Relocation<'_>,
    mut release: impl FnMut() -> Result<()>,
) -> Result<()> {
    let account = account(&store.wal, &store.groups, Accuracy::Exact)?;
    let segments = freeable(store, &account, end);
    let budget = limit.saturating_sub(relocation.bytes());
    let reserve = store.admission().state_for_purge();
    let planned = plan(reserve, wanted_level(store, reserve), budget, &segments);
    if planned == 0 && reserve.level < reserve.target {
        regain_unused_ends(store, relocation)?;
        if store.admission().state().level > reserve.level {
            return free_with_reserve(store, end, limit, relocation, release);
        }
    }
    let holders = account.holders_by_segment();
    let mut sources = account.segments.iter().zip(&holders);
    let (mut rest, _) = segments.split_at(planned);
    while !rest.is_empty() {
        // A reader or another program may have kept the space of the last step from the reserve.
        let reserve = store.admission().state_for_purge();
        let (step, later) = rest.split_at(reserve.step(rest));
        if step.is_empty() {
            break;
        }
        let live: u64 = step.iter().map(|segment| segment.live).sum();
        let Some(packing) = reserve.packing_for(live) else { break };
        let _claim = store.reserve.claim(packing.blocks_of(live));
        let is_complete = relocation.in_reserve(live, packing, |relocation| {
            for (PurgeCandidate { live, .. }, (segment, groups)) in step.iter().zip(&mut sources) {
                let policy = Policy { limit: u64::MAX, live: *live, is_urgent: true };
                // The last release has freed it if it had no live record.
                if store.wal.has_segment(segment.id) && !relocation.segment(segment, groups, policy)? {
                    return Ok(false);
                }
            }
            Ok(true)
        })?;
        release()?;
        if !is_complete {
            break;
        }
        rest = later;
    }
    Ok(())
}

/// A restart seals the newest segment, such as the piece of an interrupted purge. Its footer cuts
/// off the unused end, but is written only once the next segment has a block.
fn regain_unused_ends(store: &Store, relocation: &mut Relocation<'_>) -> Result<()> {
    if let Some(newest) = store.wal.segments().last().filter(|newest| newest.sealed) {
        let unused = newest.file_bytes.saturating_sub(DATA_START + span(newest));
        // The block must gain more than it costs.
        let max_piece = (unused / 2).min(store.admission().state().level);
        relocation.smallest_record(max_piece.saturating_sub(DATA_START))?;
        store.wal.sync()?;
    }
    store.wal.wait_for_footers();
    Ok(())
}

/// The bytes that relocating each segment writes. A State has the fields that were set since its
/// record.
fn relocated_bytes(store: &Store, account: &Account) -> Vec<u64> {
    let mut by_segment = account.live_by_segment();
    let mut state_size = StateSize::in_log(&store.wal);
    for live in &account.groups {
        let group = live.group.contents.read();
        let Some(record) = group.record else { continue };
        let segment = account.segments.partition_point(|segment| segment.end_lsn <= record.lsn);
        if let Some(bytes) = by_segment.get_mut(segment) {
            *bytes += state_size.of(&group).saturating_sub(record.bytes.into());
        }
    }
    by_segment
}

fn freeable(store: &Store, account: &Account, end: Lsn) -> Vec<PurgeCandidate> {
    let held_from = store.wal.lowest_hold().unwrap_or(Lsn::MAX);
    let is_freeable =
        |segment: &SegmentInfo| segment.sealed && segment.first_lsn < end && segment.end_lsn <= held_from;
    let all = account.segments.iter().zip(relocated_bytes(store, account));
    let sealed = all.take_while(|(segment, _)| is_freeable(segment));
    let mut segments = sealed
        .map(|(segment, live)| PurgeCandidate { file_bytes: freed_bytes(segment, live), live })
        .collect();
    store.admission().keep_relocatable(&mut segments);
    segments
}

/// The number of segments to free. Mostly live segments are relocated only to bring the reserve to
/// `wanted`, or as close to it as possible: the blocks that spent it are the newest of the log.
fn plan(reserve: ReserveState, wanted: u64, budget: u64, segments: &[PurgeCandidate]) -> usize {
    let mut best = PurgeOutcome { level: reserve.level, ..PurgeOutcome::default() };
    for outcome in reserve.purge_outcomes(segments) {
        let refills = best.level < wanted && best.level < outcome.level;
        let gained = outcome.file_bytes - best.file_bytes;
        let is_cheap = is_half_dead(outcome.live - best.live, gained) && outcome.cost < best.cost + gained;
        // One segment may exceed the budget, or it could never be freed.
        let is_affordable = outcome.live <= budget || (best.segments == 0 && budget > 0);
        if refills || (is_cheap && is_affordable) {
            best = outcome;
        }
    }
    best.segments
}
