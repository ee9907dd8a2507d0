//! [`Location`], the hosts on which a group runs.

use crate::api::running_host::RunningHost;
use crate::error::Error;
use crate::network;
use crate::wire::group_lookup::Whereabouts;

/// The hosts on which a group runs, as one of its members knew them: see
/// [`Host::locate`](crate::Host::locate).
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Location {
    /// The leader, if that member knew one.
    pub leader: Option<u64>,
    /// The members that vote. There is at least one.
    pub voters: Vec<u64>,
    /// The members that receive the log but do not vote.
    pub learners: Vec<u64>,
}

pub(super) async fn locate(host: &RunningHost, group: u64) -> Result<Location, Error> {
    host.log(group)?;
    let own_id = host.context().id;
    let view = host.running(group).and_then(|handle| handle.view()).ok();
    let own =
        view.filter(|view| view.members().any(|member| member == own_id)).map(|view| view.whereabouts());
    let found = match own {
        Some(own) if own.leader.is_some() => Some(own),
        // A replica without a leader may have missed its own removal.
        own => network::locate(host.network(), group).await.or(own),
    };
    let Some(Whereabouts { leader, voters, learners, .. }) = found else {
        let why = "no host that answered runs the group. It may not exist, or its hosts may be down, or may not \
                   know this host's address yet";
        return Err(Error::Unavailable { group, why: why.to_owned() });
    };
    Ok(Location { leader, voters, learners })
}
