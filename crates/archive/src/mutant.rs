//! Negative controls for the model test: each [`Mutant`] disables one safeguard.
//!
//! The notation is that of the library's `mutant!`, and an ordinary build likewise compiles only
//! the correct code. With `--cfg mutation`, a test selects a mutant for its own thread.

/// Expands to the correct code.
#[cfg(not(mutation))]
macro_rules! mutant {
    ($name:ident => $more:expr) => {};
    ($right:expr, $name:ident => $wrong:expr) => {
        $right
    };
}

/// Expands to the correct code, or to a mutant's code if that mutant is selected.
#[cfg(mutation)]
macro_rules! mutant {
    ($name:ident => $more:expr) => {
        if crate::mutant::Mutant::$name.is_selected() {
            $more
        }
    };
    ($right:expr, $name:ident => $wrong:expr) => {
        if crate::mutant::Mutant::$name.is_selected() { $wrong } else { $right }
    };
}

pub(crate) use mutant;

/// A safeguard to disable.
#[cfg(mutation)]
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// Accept a listing that lacks the sentinel object, which proves a listing complete.
    TrustListing,
    /// Do not check that the store still holds the same archive.
    SkipIdentity,
    /// Do not check, while archiving, that the file data uploaded earlier still exists.
    SkipPresenceCheck,
    /// Do not read uploaded file data back to find corruption.
    SkipScrub,
    /// Continue a timeline that another copy of the log has written to.
    SkipFence,
    /// Treat the newest timeline as the current one.
    NewestTimelineWins,
    /// Do not mark a restored log as restored, so that its Raft members vote at once.
    SkipRestoredMark,
    /// Treat a panic in `Store::put` as success.
    SwallowPanic,
    /// Restore the latest point for a time past the end of the archive.
    RoundDownPastEnd,
    /// Treat a gap between two restore points as if all its records were archived.
    IgnoreGaps,
    /// Drop the whole block that contains a requested LSN.
    RoundToBlock,
    /// Report time ranges as restorable without checking that their file data is in the store.
    StatusIgnoresParts,
    /// If a second occurs twice because the clock stepped back, restore its later occurrence
    /// instead of refusing it. Also take jumps of the clock for elapsed time.
    TrustClock,
    /// Count clock jumps toward the age of restore points.
    AgeByClock,
    /// Do not expire old restore points after a failed run of the archiver.
    ExpireOnlyAfterSuccess,
    /// Take a long step of the clock for a wrong clock, however often it recurs.
    DistrustRoutineSteps,
    /// Take an object that cannot be read for a store that is down.
    UnreadableIsOutage,
    /// Retain the whole log for an archiver that has just started.
    RetainWholeLog,
    /// Do not mark a claim that the log's directory could not record.
    HideUnrecordedClaim,
}

#[cfg(mutation)]
thread_local! {
    static SELECTED: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

#[cfg(mutation)]
impl Mutant {
    /// Selects the mutant for the current thread.
    pub fn select(mutant: Option<Mutant>) {
        SELECTED.set(mutant);
    }

    pub(crate) fn is_selected(self) -> bool {
        SELECTED.get() == Some(self)
    }
}
