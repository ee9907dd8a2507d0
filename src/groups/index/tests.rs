use super::*;
use crate::SegmentId;
use proptest::prelude::*;
use std::collections::BTreeMap;

fn array(segment: u64, first_lsn: u64, distances: &[u32]) -> Arc<SegmentPositions> {
    let body: Vec<u8> = distances.iter().flat_map(|d| d.to_le_bytes()).collect();
    Arc::new(SegmentPositions {
        segment: SegmentId::new(segment),
        first_lsn: Lsn::new(first_lsn),
        end_lsn: Lsn::new(first_lsn + 1000),
        width: Width::Four,
        body: body.into(),
    })
}

fn written(index: u64, lsn: u64) -> Written {
    Written { index, lsn: Lsn::new(lsn), size: size_at(Lsn::new(lsn)) as u32 }
}

fn slice(first: u64, count: u32) -> Slice {
    Slice { first, count, at: 0, bytes: None }
}

/// The records in these tests have distinct sizes.
fn size_at(lsn: Lsn) -> u64 {
    1 + lsn.get() % 1009
}

fn measured_by(p: &mut Positions, bounds: &[Lsn], mut size: impl FnMut(Lsn) -> u64) -> Vec<(Lsn, u64)> {
    let mut counted = Counted::default();
    loop {
        match p.measure(bounds, &counted, Accuracy::Exact) {
            Ok(pieces) => return pieces,
            Err(uncounted) => {
                for some in uncounted {
                    counted.add(some, |lsn| Ok::<_, ()>(size(lsn))).unwrap();
                }
            }
        }
    }
}

/// Checks that the measured size is the sum over the entries, in each segment of `span` bytes.
fn check_sizes(p: &mut Positions, span: u64) {
    let bounds: Vec<Lsn> = (0..100_000 / span).map(|n| Lsn::new(n * span)).collect();
    let mut measured = BTreeMap::new();
    for (lsn, bytes) in measured_by(p, &bounds, size_at) {
        *measured.entry(lsn.get() / span).or_insert(0) += bytes;
    }
    let mut counted = BTreeMap::new();
    for (_, lsn) in all(p) {
        *counted.entry(lsn / span).or_insert(0) += size_at(Lsn::new(lsn));
    }
    assert_eq!(measured, counted);
}

fn all(p: &Positions) -> Vec<(u64, u64)> {
    match (p.first(), p.end()) {
        (Some(lo), Some(hi)) => {
            let mut out = Vec::new();
            p.copy(lo, hi, &mut out);
            assert_eq!(out.len() as u64, hi - lo);
            let listed: Vec<_> = (lo..hi).zip(out.iter().map(|l| l.get())).collect();
            for (index, lsn) in &listed {
                assert_eq!(p.lsn(*index), Some(Lsn::new(*lsn)));
            }
            listed
        }
        _ => Vec::new(),
    }
}

fn filled(range: std::ops::Range<u64>) -> Positions {
    let mut p = Positions::default();
    for i in range {
        p.push(written(i, i * 10).alone());
    }
    p
}

#[test]
fn adopting_a_summary_preserves_positions() {
    // Entries 95..305 at LSN 950..3050; the segment holds LSN 1000..2000, entries 100..200.
    let mut p = filled(95..305);
    let before = all(&p);
    let body: Vec<u32> = (0..100).map(|n| n * 10).collect();
    p.adopt(slice(100, 100), &array(1, 1000, &body));
    assert_eq!(all(&p), before);
    assert_eq!(p.in_memory().sum::<usize>(), 110);
}

/// A purge relocates the oldest entries, so a range can start in memory and continue in old
/// segments.
#[test]
fn a_range_is_in_memory_only_if_all_of_it_is() {
    let mut p = filled(95..305);
    let body: Vec<u32> = (0..100).map(|n| n * 10).collect();
    p.adopt(slice(100, 100), &array(1, 1000, &body));
    p.relocate(&[written(100, 9000), written(101, 9010)]);
    let are = |range| p.are_in_memory(&range);
    assert_eq!([are(95..102), are(100..102), are(200..305)], [true; 3]);
    assert_eq!([are(95..103), are(101..250), are(150..160)], [false; 3]);
}

#[test]
fn adopting_a_summary_excludes_overwritten_and_purged_entries() {
    let mut p = filled(95..250);
    p.cut_from(150);
    for i in 150..160 {
        p.push(written(i, 5000 + i).alone());
    }
    p.drop_below(110);
    let before = all(&p);
    let body: Vec<u32> = (0..100).map(|n| n * 10).collect();
    p.adopt(slice(100, 100), &array(1, 1000, &body));
    assert_eq!(all(&p), before);
    assert_eq!(p.in_memory().sum::<usize>(), 10);
}

#[test]
fn an_array_that_disagrees_is_not_taken() {
    let mut p = filled(100..200);
    let before = all(&p);
    let body: Vec<u32> = (0..100).map(|n| n * 10 + u32::from(n == 50)).collect();
    p.adopt(slice(100, 100), &array(1, 1000, &body));
    assert_eq!(all(&p), before);
    assert_eq!(p.in_memory().sum::<usize>(), 100);
}

#[test]
fn an_array_that_is_too_short_is_not_taken() {
    let mut p = filled(100..200);
    let body: Vec<u32> = (0..99).map(|n| n * 10).collect();
    p.adopt(slice(100, 100), &array(1, 1000, &body));
    assert_eq!(p.in_memory().sum::<usize>(), 100);
}

/// A `Run` (the LSNs of consecutive entries) ends when it has 1,024 entries, or when an LSN is 4
/// GiB away from its first.
#[test]
fn large_append_spills_into_the_next_run() {
    for (size, count, runs) in [(48, 3000, 3), (1 << 30, 10, 3)] {
        let sizes: Vec<u32> = (0..count).map(|n| size + 8 * (n % 5)).collect();
        let starts =
            sizes.iter().scan(800, |next, size| Some(std::mem::replace(next, *next + u64::from(*size))));
        let expected: Vec<(u64, u64)> = (7..).zip(starts).collect();
        let mut p = Positions::default();
        for (from, to) in [(0, 3), (3, sizes.len())] {
            let (first, lsn) = expected[from];
            p.push(Adjacent { first, lsn: Lsn::new(lsn), sizes: &sizes[from..to] });
        }
        assert_eq!((all(&p), p.in_memory().count()), (expected, runs));
        let pieces = measured_by(&mut p, &[], |_| panic!("all sizes are known"));
        let bytes: u64 = pieces.iter().map(|(_, bytes)| bytes).sum();
        assert_eq!(bytes, sizes.iter().map(|size| u64::from(*size)).sum::<u64>());
    }
}

#[test]
fn an_array_replaces_an_earlier_copy_of_itself() {
    let body: Vec<u32> = (0..100).map(|n| n * 10).collect();
    let mut p = Positions::default();
    p.push_mapped(slice(100, 100), &array(1, 1000, &body));
    p.drop_below(120);
    p.cut_from(180);
    let before = all(&p);
    let fresh = array(1, 1000, &body);
    p.adopt(slice(100, 100), &fresh);
    assert_eq!(all(&p), before);
    assert!(Arc::strong_count(&fresh) > 1);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// Entries are appended, truncated, compacted and relocated. A segment is sealed every `span`
    /// bytes, and at some later point the index adopts the positions that the segment held when it
    /// was sealed.
    #[test]
    fn positions_are_those_of_a_plain_list(
        ops in proptest::collection::vec((0u8..9, 0u64..40), 1..120),
        span in 100u64..700,
    ) {
        let mut p = Positions::default();
        let mut list = BTreeMap::new();
        let mut next = 1u64;
        let mut lsn = 1000u64;
        let mut compacted = 0u64;
        let mut segments: BTreeMap<u64, BTreeMap<u64, u64>> = BTreeMap::new();
        for (op, n) in ops {
            match op {
                0..=2 => {
                    for _ in 0..n {
                        p.push(written(next, lsn).alone());
                        list.insert(next, lsn);
                        let held = segments.entry(lsn / span).or_default();
                        held.retain(|index, _| *index < next);
                        held.insert(next, lsn);
                        next += 1;
                        lsn += 1 + n % 13;
                    }
                }
                3 => {
                    next = next.saturating_sub(n).max(compacted + 1);
                    p.cut_from(next);
                    list.retain(|index, _| *index < next);
                }
                4 => {
                    compacted = (compacted + n).min(next - 1);
                    p.drop_below(compacted + 1);
                    list.retain(|index, _| *index > compacted);
                }
                5 | 6 => {
                    // Relocate some entries of the oldest segment that has any.
                    let Some(oldest) = list.values().map(|l| l / span).min() else { continue };
                    let lsns = Lsn::new(oldest * span)..Lsn::new((oldest + 1) * span);
                    lsn = lsn.max(lsns.end.get());
                    let found = p.within(&lsns);
                    let listed = list.iter().filter(|(_, l)| **l / span == oldest);
                    prop_assert_eq!(
                        found.iter().map(|(i, l)| (*i, l.get())).collect::<Vec<_>>(),
                        listed.map(|(i, l)| (*i, *l)).collect::<Vec<_>>()
                    );
                    let mut moved = Vec::new();
                    for (index, _) in found.iter().skip(n as usize % 3).take(1 + n as usize) {
                        moved.push(written(*index, lsn));
                        list.insert(*index, lsn);
                        segments.entry(lsn / span).or_default().insert(*index, lsn);
                        lsn += 1 + n % 11;
                    }
                    p.relocate(&moved);
                }
                7 => check_sizes(&mut p, span),
                _ => {
                    let ended = segments.keys().copied().filter(|s| (s + 1) * span <= lsn).nth(n as usize % 3);
                    let Some((s, held)) = ended.and_then(|s| segments.remove_entry(&s)) else { continue };
                    adopt(&mut p, s, span, &held);
                }
            }
            prop_assert_eq!(all(&p), list.iter().map(|(i, l)| (*i, *l)).collect::<Vec<_>>());
            prop_assert_eq!(p.gap(), None);
            let lowest = p.lowest().map(|l| l.get() / span);
            prop_assert_eq!(lowest, list.values().map(|l| l / span).min());
        }
        check_sizes(&mut p, span);
    }
}

/// Seals the segment that holds these entries, and adopts its positions.
fn adopt(p: &mut Positions, segment: u64, span: u64, held: &BTreeMap<u64, u64>) {
    let body: Vec<u8> = held.values().flat_map(|l| ((l - segment * span) as u32).to_le_bytes()).collect();
    let from = Arc::new(SegmentPositions {
        segment: SegmentId::new(segment),
        first_lsn: Lsn::new(segment * span),
        end_lsn: Lsn::new((segment + 1) * span),
        width: Width::Four,
        body: body.into(),
    });
    for slice in slices(held) {
        p.adopt(slice, &from);
    }
}

/// The consecutive parts of a segment's contents, as its summary lists them.
fn slices(held: &BTreeMap<u64, u64>) -> Vec<Slice> {
    let mut slices: Vec<Slice> = Vec::new();
    for (at, (index, lsn)) in held.iter().enumerate() {
        let size = size_at(Lsn::new(*lsn));
        match slices.last_mut() {
            Some(s) if s.first + u64::from(s.count) == *index => {
                s.count += 1;
                s.bytes = s.bytes.map(|b| b + size);
            }
            _ => slices.push(Slice { first: *index, count: 1, at: at as u32, bytes: Some(size) }),
        }
    }
    slices
}

#[test]
fn entries_placed_between_others_close_the_gap() {
    let mut p = filled(20..30);
    p.push_mapped(Slice { first: 40, count: 2, at: 0, bytes: None }, &array(1, 1000, &[0, 8]));
    assert_eq!(p.gap(), Some(30));
    p.place_mapped(Slice { first: 28, count: 12, at: 0, bytes: None }, &array(2, 3000, &[0; 12]));
    assert_eq!((p.gap(), p.lsn(27), p.lsn(28)), (None, Some(Lsn::new(270)), Some(Lsn::new(3000))));
    let overlaps: Vec<_> = p.overlaps(10, 29).collect();
    assert_eq!(overlaps, [20..28, 28..29]);
}

/// The LSNs whose sizes are read, in order, and the total size.
fn asked(p: &mut Positions, bounds: &[Lsn]) -> (Vec<u64>, u64) {
    let mut asked = Vec::new();
    let pieces = measured_by(p, bounds, |lsn| {
        asked.push(lsn.get());
        size_at(lsn)
    });
    (asked, pieces.iter().map(|(_, bytes)| bytes).sum())
}

#[test]
fn only_the_trimmed_prefix_of_a_long_run_is_measured() {
    let distances: Vec<u32> = (0..900).collect();
    let sum = |range: std::ops::Range<u64>| range.map(|lsn| size_at(Lsn::new(lsn))).sum::<u64>();
    let mut p = Positions::default();
    let all = Slice { first: 100, count: 900, at: 0, bytes: Some(sum(0..900)) };
    p.push_mapped(all, &array(1, 0, &distances));
    assert_eq!(asked(&mut p, &[]), (vec![], sum(0..900)));
    p.drop_below(105);
    assert_eq!(asked(&mut p, &[]), ((0..5).collect(), sum(5..900)));
    // More entries are trimmed while the sizes of the previously trimmed ones are being read.
    p.drop_below(107);
    let mut counted = Counted::default();
    let some = p.measure(&[], &counted, Accuracy::Exact).unwrap_err().remove(0);
    counted.add(some, |lsn| Ok::<_, ()>(size_at(lsn))).unwrap();
    p.drop_below(110);
    assert_eq!(p.measure(&[], &counted, Accuracy::Exact).unwrap_err()[0].part.len(), 3);
    assert_eq!(asked(&mut p, &[]), ((7..10).collect(), sum(10..900)));
    // The trimmed prefix is corrupt, so the remaining entries are measured instead.
    p.drop_below(120);
    let some = p.measure(&[], &Counted::default(), Accuracy::Exact).unwrap_err().remove(0);
    counted.add(some, |_| Err(())).unwrap();
    let rest = p.measure(&[], &counted, Accuracy::Exact).unwrap_err().remove(0).part;
    assert_eq!((rest.first, rest.end()), (120, 1000));
    assert_eq!(asked(&mut p, &[]), ((20..900).collect(), sum(20..900)));
    // Fewer entries remain than were trimmed, so the remaining ones are measured.
    p.drop_below(990);
    assert_eq!(asked(&mut p, &[]), ((890..900).collect(), sum(890..900)));
}

/// The size that a purge estimates without reading any record.
fn about(p: &mut Positions, bounds: &[Lsn]) -> u64 {
    let pieces = p.measure(bounds, &Counted::default(), Accuracy::Estimate).unwrap();
    pieces.iter().map(|(_, bytes)| bytes).sum()
}

#[test]
fn trimmed_runs_are_estimated_without_reads() {
    let size = |p: &Positions| all(p).iter().map(|(_, lsn)| size_at(Lsn::new(*lsn))).sum::<u64>();
    let is_near = |p: &mut Positions, bounds: &[Lsn]| {
        let exact = size(p);
        let about = about(p, bounds);
        // The sizes in these tests rise within a run: the worst case.
        assert!(about.abs_diff(exact) <= exact / 4, "{about} of {exact}");
    };
    // Positions that are in memory: first spanning segment boundaries, then after a compaction.
    let mut p = filled(95..305);
    is_near(&mut p, &[Lsn::new(1000), Lsn::new(2000)]);
    p.drop_below(130);
    is_near(&mut p, &[]);
    // The segment's summary arrives, and more entries are trimmed.
    let body: Vec<u32> = (0..100).map(|n| n * 10).collect();
    let bytes = (100..200).map(|i| size_at(Lsn::new(i * 10))).sum();
    p.adopt(Slice { bytes: Some(bytes), ..slice(100, 100) }, &array(1, 1000, &body));
    is_near(&mut p, &[]);
    p.drop_below(150);
    is_near(&mut p, &[]);
    p.cut_from(290);
    is_near(&mut p, &[]);
    // Only runs that are unchanged since the last purge are measured.
    let lasting = |p: &mut Positions| p.measure(&[], &Counted::default(), Accuracy::ExactIfStable).is_ok();
    assert_eq!([lasting(&mut p), lasting(&mut p)], [true, false]);
    measured_by(&mut p, &[], size_at);
    p.drop_below(160);
    assert_eq!([lasting(&mut p), lasting(&mut p)], [true, false]);
    assert_eq!(measured_by(&mut p, &[], size_at).iter().map(|(_, bytes)| bytes).sum::<u64>(), size(&p));
}

#[test]
fn estimate_error_decays() {
    let mut p = Positions::default();
    let push = |p: &mut Positions, range: std::ops::Range<u64>, size| {
        range.for_each(|index| p.push(Written { index, lsn: Lsn::new(index), size }.alone()));
    };
    push(&mut p, 0..500, 1_000_000);
    for end in (1000..5000).step_by(500) {
        push(&mut p, end - 500..end, 100);
        p.drop_below(end - 200);
    }
    let about = about(&mut p, &[]);
    assert!((20_000..40_000).contains(&about), "{about} bytes of 20000");
}

#[test]
fn a_position_beyond_the_array_is_none() {
    let mut p = Positions::default();
    p.push_mapped(slice(1, 5), &array(1, 0, &[0, 1]));
    assert_eq!(p.lsn(2), Some(Lsn::new(1)));
    assert_eq!(p.lsn(3), None);
    assert_eq!(p.lsn(6), None);
}

#[test]
fn memory_stays_within_eight_bytes_an_entry() {
    let p = filled(1..100_001);
    let bytes: usize = p.runs().map(|run| run.capacity() * 4 + size_of::<Run>()).sum();
    assert!(bytes <= 8 * 100_000, "{bytes} bytes");
}

#[test]
fn cutting_and_dropping_everything_leaves_nothing() {
    let mut p = filled(5..2500);
    p.drop_below(2500);
    assert_eq!(p.first(), None);
    let mut p = filled(5..2500);
    p.cut_from(5);
    assert_eq!(p.end(), None);
}
