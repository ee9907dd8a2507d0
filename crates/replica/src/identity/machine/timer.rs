//! The timers of an [`Identity`](super::Identity). It only starts them, and is told when they
//! expire. No timer protects a group that has several voters.

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum IdentityTimer {
    /// A waiting replica has not heard from its group for so long that it may have been deleted.
    GroupSilence,
    /// The time between two announcements.
    Announcement,
    /// No leader sends to this replica any more.
    LeaderSilence,
    /// The time without a leader before a replica asks whether it was removed, and between its
    /// questions.
    Question,
    /// The same for a replica that has a reason for its doubt.
    UrgentQuestion,
    /// The leader of another group has fallen silent.
    RivalSilence,
    /// That leader has lasted. One that has lost its majority steps down much sooner.
    RivalLasting,
    /// A leader forgets the replica that this member has announced.
    Announced(u64),
}

/// Frames of a deleted group may still be in flight when it is founded again. The new replica
/// believes that the old group lives on only after hearing from it in this many ticks, and that it
/// is gone after a silence of as many.
pub(super) const PROOF_OF_LIFE_TICKS: u8 = 10;

impl IdentityTimer {
    pub(crate) fn ticks(self) -> u64 {
        match self {
            IdentityTimer::Announcement => 1,
            IdentityTimer::UrgentQuestion => 3,
            IdentityTimer::GroupSilence => PROOF_OF_LIFE_TICKS.into(),
            IdentityTimer::RivalSilence | IdentityTimer::Announced(_) => u64::from(PROOF_OF_LIFE_TICKS) + 1,
            IdentityTimer::LeaderSilence | IdentityTimer::Question => 30,
            IdentityTimer::RivalLasting => 50,
        }
    }

    /// The timer's bit in [`RunningTimers`]; none if its timeout changes another state.
    fn bit(self) -> u8 {
        match self {
            IdentityTimer::Announced(_) => 0,
            IdentityTimer::GroupSilence => 1,
            IdentityTimer::Announcement => 1 << 1,
            IdentityTimer::LeaderSilence => 1 << 2,
            IdentityTimer::Question => 1 << 3,
            IdentityTimer::UrgentQuestion => 1 << 4,
            IdentityTimer::RivalSilence => 1 << 5,
            IdentityTimer::RivalLasting => 1 << 6,
        }
    }
}

/// The timers that were started and have not expired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct RunningTimers(u8);

impl RunningTimers {
    pub(super) fn contains(self, timer: IdentityTimer) -> bool {
        debug_assert_ne!(timer.bit(), 0, "{timer:?} is not recorded");
        self.0 & timer.bit() != 0
    }

    pub(super) fn insert(&mut self, timer: IdentityTimer) {
        self.0 |= timer.bit();
    }

    pub(super) fn remove(&mut self, timer: IdentityTimer) {
        self.0 &= !timer.bit();
    }
}
