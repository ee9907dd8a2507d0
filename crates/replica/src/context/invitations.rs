//! Passes a leader's requests for groups that do not run here to whoever may start them.

use std::ops::RangeInclusive;

use parking_lot::RwLock;
use tokio::sync::mpsc;

use crate::wire::stamp::Stamp;

/// Further invitations are dropped. A leader repeats its request at every tick.
const MAX_INVITATIONS: usize = 4096;

/// A leader's request to this member, for a group that does not run here.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Invitation {
    pub(crate) group: u64,
    pub(crate) stamp: Stamp,
}

#[derive(Default)]
pub(crate) struct Invitations(RwLock<Vec<Subscription>>);

struct Subscription {
    groups: RangeInclusive<u64>,
    sender: mpsc::Sender<Invitation>,
}

impl Invitations {
    /// Returns `None` if one of the groups has a subscriber already.
    pub(crate) fn subscribe(&self, groups: RangeInclusive<u64>) -> Option<mpsc::Receiver<Invitation>> {
        let mut subscriptions = self.0.write();
        subscriptions.retain(|other| !other.sender.is_closed());
        let overlaps = |other: &Subscription| {
            other.groups.start() <= groups.end() && groups.start() <= other.groups.end()
        };
        if subscriptions.iter().any(overlaps) {
            return None;
        }
        let (sender, receiver) = mpsc::channel(MAX_INVITATIONS);
        subscriptions.push(Subscription { groups, sender });
        Some(receiver)
    }

    pub(crate) fn has_subscriber(&self) -> bool {
        self.0.read().iter().any(|subscription| !subscription.sender.is_closed())
    }

    pub(crate) fn deliver(&self, invitation: Invitation) {
        if let Some(subscription) = self.0.read().iter().find(|it| it.groups.contains(&invitation.group)) {
            subscription.sender.try_send(invitation).ok();
        }
    }
}
