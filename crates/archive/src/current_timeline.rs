//! Decides which timeline is in production.
//!
//! Every copy of a log (restored, cloned or rolled back) archives on a timeline of its own, so no
//! copy can overwrite another's history. The *current* timeline is the one that
//! [`Moment::Latest`](crate::Moment::Latest) means. Each new timeline is compared with the current
//! one:
//!
//! | the current timeline's writer | the new timeline |
//! |---|---|
//! | saw the new one while it held its lease | is a side branch: a trial restore |
//! | had stopped cleanly, or stayed silent while the new one ran for a whole lease | becomes current |
//! | is silent, but its lease may not have run out | contests it, until one of the above holds |
//! | came back after it had stopped or been silent | contests it, until an operator promotes one |
//!
//! A writer holds its *lease* for a fixed time after each manifest that it writes
//! ([`Point::lease`]). Two timelines *contest* each other if either may be the one in production. A
//! side branch that keeps running after the current timeline has ended contests it too. Leases are
//! measured on the new timeline's own clock, so clock skew between machines cannot end one.

use crate::catalog::Catalog;
use crate::error::{Error, Result};
use crate::layout::envelope;
use crate::layout::identity_and_claims::{MAX_SESSION, Promotion};
use crate::layout::manifest::Lineage;
use crate::layout::restore_point::Point;
use crate::store::{Client, Store};
use crate::time::Seconds;

/// The shortest time for which a side branch (such as a trial restore) must outlive
/// the current timeline before it too may be the one in production.
const MIN_OUTLIVED: Seconds = Seconds::new(600);

/// Which timelines have been in production (*current*), and which others may be now.
#[derive(Debug, Default)]
pub(crate) struct Succession {
    /// The timelines that have been current, in order. The last one still is, unless it has rivals.
    mainline: Vec<u32>,
    /// The timelines that may be in production instead of the last one in `mainline`.
    rivals: Vec<u32>,
}

impl Succession {
    pub(crate) fn of(catalog: &Catalog<'_>) -> Succession {
        let promotion = catalog.promotion().filter(|promotion| catalog.latest(promotion.timeline).is_some());
        let mut succession = Succession::default();
        let mut undecided = Vec::new();
        // Each side branch, with the timeline beside which it began.
        let mut sides: Vec<(u32, u32)> = Vec::new();
        for timeline in catalog.timelines() {
            if let Some(promotion) = promotion.filter(|p| (p.timeline..=p.newest).contains(&timeline)) {
                if timeline == promotion.timeline {
                    (succession.rivals, undecided, sides) = Default::default();
                    succession.mainline.push(timeline);
                }
                continue;
            }
            let Some(&current) = succession.mainline.last() else {
                succession.mainline.push(timeline);
                continue;
            };
            let mut candidates = [current].into_iter().chain(succession.rivals.iter().copied());
            let witness = candidates.find(|other| began_beside(catalog, timeline, *other));
            match witness {
                _ if catalog.lineage(timeline).is_split => succession.rivals.push(timeline),
                Some(witness) => sides.push((timeline, witness)),
                None if timeline <= catalog.lineage(current).seen_on_return => {
                    succession.rivals.push(timeline)
                }
                None if takes_over(catalog, timeline, current) => {
                    succession.mainline.push(timeline);
                    sides.extend(undecided.drain(..).map(|side| (side, timeline)));
                }
                None => undecided.push(timeline),
            }
        }
        let current = succession.mainline.last().copied().unwrap_or_default();
        sides.retain(|(side, witness)| {
            outlives(catalog, *side, *witness) && outlives(catalog, *side, current)
        });
        succession.rivals.extend(undecided.into_iter().chain(sides.into_iter().map(|(side, _)| side)));
        succession.rivals.sort_unstable();
        succession
    }

    pub(crate) fn mainline(&self) -> &[u32] {
        &self.mainline
    }

    pub(crate) fn rivals(&self) -> &[u32] {
        &self.rivals
    }

    /// The current timeline, if it is beyond doubt.
    pub(crate) fn current(&self) -> Result<u32> {
        let current = *self.mainline.last().ok_or(Error::NoMoment)?;
        if self.rivals.is_empty() {
            return Ok(current);
        }
        let mut timelines = [&[current], &*self.rivals].concat();
        timelines.sort_unstable();
        Err(Error::Contested { timelines })
    }
}

/// Whether the writer of `other` held its lease when it discovered `timeline`.
fn began_beside(catalog: &Catalog<'_>, timeline: u32, other: u32) -> bool {
    let sightings = catalog.sightings().iter().filter(|it| it.witness == other && it.covers(timeline));
    // A run that failed before its manifest may have seen it alive, and a later one on return.
    if let Some(is_alive) = sightings.map(|sighting| sighting.is_alive).max() {
        return is_alive;
    }
    // An earlier release has left only two marks: the highest timeline that it found in each way.
    // A timeline below both is no candidate if it has stopped.
    let Lineage { seen_while_alive, seen_on_return, .. } = catalog.lineage(other);
    if timeline > seen_while_alive || timeline == seen_on_return {
        return false;
    }
    timeline > seen_on_return || catalog.latest(timeline).is_some_and(Point::has_stopped)
}

/// Whether the writer of `old` had stopped, or was silent for a whole lease of `new`'s time.
fn takes_over(catalog: &Catalog<'_>, new: u32, old: u32) -> bool {
    let (Some(last_of_old), Some(last_of_new)) = (catalog.latest(old), catalog.latest(new)) else {
        return false;
    };
    let has_run_for = last_of_new.until().saturating_sub(catalog.lineage(new).started);
    catalog.head(old).is_some_and(|head| head.point.id == last_of_old.id)
        && catalog.head(new).is_some()
        && (last_of_old.has_stopped() || has_run_for > last_of_old.lease)
}

/// Whether `side` kept running after `other`, beside which it began, had ended. Their clocks may
/// differ, so the dates count only as far as the order of their claims and `side`'s own clock
/// allow.
fn outlives(catalog: &Catalog<'_>, side: u32, other: u32) -> bool {
    let (Some(last_of_side), Some(last_of_other)) = (catalog.latest(side), catalog.latest(other)) else {
        return false;
    };
    // A clean stop does not record its time, which may be as late as the end of the lease before
    // it.
    let versions = catalog
        .superseded()
        .iter()
        .filter(|version| last_of_other.has_stopped() && version.id == last_of_other.id);
    let margin =
        versions.chain([last_of_other]).map(|version| version.lease).fold(MIN_OUTLIVED, Seconds::max);
    let by_dates = last_of_side.until().saturating_sub(last_of_other.until());
    let has_run_for = last_of_side.until().saturating_sub(catalog.lineage(side).started);
    let contradicts_claims = last_of_other.id.epoch > last_of_side.id.epoch && by_dates > MAX_SESSION;
    by_dates > margin && has_run_for > margin && !contradicts_claims
}

/// Declares that `timeline` is the one in production: [`Moment::Latest`](crate::Moment::Latest)
/// refers to it from now on, and all other existing timelines become side branches or history.
/// [`Moment::At`](crate::Moment::At) uses it for every second since it began, even before this
/// call.
///
/// This resolves [`Error::Contested`]. It deletes nothing, and can be repeated with another
/// timeline.
///
/// # Errors
/// [`Error::NoSuchTimeline`]; [`Error::Store`].
pub fn promote(store: &dyn Store, timeline: u32) -> Result<()> {
    let catalog = Catalog::load(Client::new(store))?;
    catalog.latest(timeline).ok_or(Error::NoSuchTimeline { timeline })?;
    let serial = catalog.promotion().map_or(1, |last| last.serial.saturating_add(1));
    let newest = catalog.timelines().last().copied().unwrap_or(timeline);
    catalog.client().put(&Promotion { serial, newest, timeline }.name(), &envelope::encode(""))
}
