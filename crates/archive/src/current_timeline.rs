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
use crate::layout::identity_and_claims::Promotion;
use crate::layout::restore_point::Point;
use crate::mutant::Mutant;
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
        let (mut undecided, mut side) = (Vec::new(), Vec::new());
        for timeline in catalog.timelines() {
            if let Some(promotion) = promotion.filter(|p| (p.timeline..=p.newest).contains(&timeline)) {
                if timeline == promotion.timeline {
                    (succession.rivals, undecided, side) = Default::default();
                    succession.mainline.push(timeline);
                }
                continue;
            }
            let current = succession.mainline.last().filter(|_| !Mutant::NewestTimelineWins.is_on());
            let (Some(old), Some(new)) = (current.and_then(|t| catalog.latest(*t)), catalog.latest(timeline))
            else {
                succession.mainline.push(timeline);
                continue;
            };
            let (seen, lineage) = (catalog.lineage(old.id.timeline), catalog.lineage(timeline));
            let is_readable =
                |point: &Point| catalog.head(point.id.timeline).is_some_and(|h| h.point.id == point.id);
            if lineage.is_split || timeline <= seen.seen_on_return {
                succession.rivals.push(timeline);
            } else if timeline <= seen.seen_while_alive {
                side.push(timeline);
            } else if is_readable(old)
                && catalog.head(timeline).is_some()
                && (old.has_stopped() || new.until().saturating_sub(lineage.started) > old.lease)
            {
                succession.mainline.push(timeline);
                side.append(&mut undecided);
            } else {
                undecided.push(timeline);
            }
        }
        if let Some(current) = succession.mainline.last().and_then(|timeline| catalog.latest(*timeline)) {
            let end = current.until() + current.lease.max(MIN_OUTLIVED);
            side.retain(|timeline| catalog.latest(*timeline).is_some_and(|point| point.until() > end));
        }
        succession.rivals.extend(undecided.into_iter().chain(side));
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

/// Declares that `timeline` is the one in production: [`Moment::Latest`](crate::Moment::Latest)
/// refers to it from now on, and all other existing timelines become side branches or history.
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
