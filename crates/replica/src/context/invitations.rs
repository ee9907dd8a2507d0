//! Passes a leader's requests for groups that do not run here to whoever may start them, and
//! an operator's requests to delete one.

use std::ops::RangeInclusive;

use parking_lot::RwLock;
use tokio::sync::{mpsc, oneshot};

use crate::error::Error;
use crate::wire::stamp::Stamp;

/// Further invitations are dropped. A leader repeats its request at every tick.
const MAX_INVITATIONS: usize = 4096;

/// A leader's request to this member, for a group that does not run here.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Invitation {
    pub(crate) group: u64,
    pub(crate) stamp: Stamp,
}

#[cfg_attr(not(feature = "admin"), allow(dead_code))]
pub(crate) enum GroupRequest {
    Join(Invitation),
    Delete { group: u64, reply: oneshot::Sender<Result<(), Error>> },
}

#[derive(Default)]
pub(crate) struct Invitations(RwLock<Vec<Subscription>>);

struct Subscription {
    groups: RangeInclusive<u64>,
    sender: mpsc::Sender<GroupRequest>,
}

impl Invitations {
    /// Returns `None` if one of the groups has a subscriber already.
    pub(crate) fn subscribe(&self, groups: RangeInclusive<u64>) -> Option<mpsc::Receiver<GroupRequest>> {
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

    fn subscriber_of(&self, group: u64) -> Option<mpsc::Sender<GroupRequest>> {
        let has_group = |it: &&Subscription| it.groups.contains(&group) && !it.sender.is_closed();
        self.0.read().iter().find(has_group).map(|subscription| subscription.sender.clone())
    }

    pub(crate) fn covers(&self, group: u64) -> bool {
        self.subscriber_of(group).is_some()
    }

    pub(crate) fn deliver(&self, invitation: Invitation) {
        if let Some(subscriber) = self.subscriber_of(invitation.group) {
            subscriber.try_send(GroupRequest::Join(invitation)).ok();
        }
    }

    #[cfg(feature = "admin")]
    pub(crate) fn request_deletion(&self, group: u64) -> impl Future<Output = Result<(), Error>> + use<> {
        let subscriber = self.subscriber_of(group);
        async move {
            let why = "only a group of `Partitions` can be deleted from outside".to_owned();
            let subscriber = subscriber.ok_or(Error::Refused { group, why })?;
            let (reply, result) = oneshot::channel();
            // If `Partitions` has ended, the reply is dropped with the request.
            drop(subscriber.send(GroupRequest::Delete { group, reply }).await);
            result.await.unwrap_or(Err(Error::Stopped { group }))
        }
    }
}
