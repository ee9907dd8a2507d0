//! Passes a leader's requests for groups that do not run here to whoever may start them, and
//! an operator's requests to found or delete one.

use std::any::Any;
use std::ops::RangeInclusive;
use std::sync::Arc;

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
    /// A leader sends heartbeats only to members. It also sends an append to a removed member, to
    /// tell it of its removal.
    pub(crate) is_heartbeat: bool,
}

#[cfg_attr(not(feature = "admin"), allow(dead_code))]
pub(crate) enum GroupRequest {
    Join(Invitation),
    StartEmpty { group: u64, reply: oneshot::Sender<Result<(), Error>> },
    Delete { group: u64, reply: oneshot::Sender<Result<(), Error>> },
}

/// Takes a `Replica` that has just started, if it has the subscriber's state machine.
pub(crate) type Adopter = Arc<dyn Fn(&dyn Any) + Send + Sync>;

#[derive(Default)]
pub(crate) struct Invitations(RwLock<Vec<Subscription>>);

struct Subscription {
    groups: RangeInclusive<u64>,
    sender: mpsc::Sender<GroupRequest>,
    adopt: Adopter,
}

impl Invitations {
    /// Returns `None` if one of the groups has a subscriber already.
    pub(crate) fn subscribe(
        &self,
        groups: RangeInclusive<u64>,
        adopt: Adopter,
    ) -> Option<mpsc::Receiver<GroupRequest>> {
        let mut subscriptions = self.0.write();
        subscriptions.retain(|other| !other.sender.is_closed());
        let overlaps = |other: &Subscription| {
            other.groups.start() <= groups.end() && groups.start() <= other.groups.end()
        };
        if subscriptions.iter().any(overlaps) {
            return None;
        }
        let (sender, receiver) = mpsc::channel(MAX_INVITATIONS);
        subscriptions.push(Subscription { groups, sender, adopt });
        Some(receiver)
    }

    pub(crate) fn has_subscriber(&self) -> bool {
        self.0.read().iter().any(|subscription| !subscription.sender.is_closed())
    }

    fn of_subscription<T>(&self, group: u64, part: impl FnOnce(&Subscription) -> T) -> Option<T> {
        self.0.read().iter().find(|it| it.groups.contains(&group) && !it.sender.is_closed()).map(part)
    }

    fn subscriber_of(&self, group: u64) -> Option<mpsc::Sender<GroupRequest>> {
        self.of_subscription(group, |subscription| subscription.sender.clone())
    }

    /// Shows a group's subscriber the `Replica` that has just started, whoever has started it.
    pub(crate) fn offer(&self, group: u64, replica: &dyn Any) {
        if let Some(adopt) = self.of_subscription(group, |subscription| Arc::clone(&subscription.adopt)) {
            adopt(replica);
        }
    }

    /// Has the group's subscriber, if there is one, start a replica unless the log has the group.
    pub(crate) async fn request_empty_replica(&self, group: u64) -> Result<(), Error> {
        let Some(subscriber) = self.subscriber_of(group) else { return Ok(()) };
        let (reply, result) = oneshot::channel();
        // If `Partitions` has ended, the reply is dropped with the request.
        drop(subscriber.send(GroupRequest::StartEmpty { group, reply }).await);
        result.await.unwrap_or(Err(Error::Stopped { group }))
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
