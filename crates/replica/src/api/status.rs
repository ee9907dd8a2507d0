//! The status of a replica, for operators and monitoring.

use std::fmt;
use std::time::Duration;

use seawall::raft::{Membership, NodeStatus, PeerState};

use crate::context::troubles::Troubles;
use crate::identity::Awaited;
use crate::mailbox::Mailbox;
use crate::mailbox::route::Report;
use crate::network::Network;
use crate::reason::TroubleReason;
use crate::wire::cluster_id::ClusterId;

/// After this time without a leader, the status no longer suggests that waiting is enough.
const LONG_ELECTION: Duration = Duration::from_secs(10);

/// A replica's view of its group: the leader or why there is none, lagging members, pending work
/// and recent problems. `Display` formats it for an operator.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Status {
    /// The group's id.
    pub group: u64,
    /// This member's id.
    pub id: u64,
    /// The leader, if one is known.
    pub leader: Option<u64>,
    /// The time since this member last saw `leader` change.
    pub since: Duration,
    /// Why there is no leader, as far as this member can tell.
    pub why_no_leader: Option<String>,
    /// Entries that are in the log and not committed.
    pub uncommitted: u64,
    /// Entries that are committed and not applied here.
    pub unapplied: u64,
    /// Snapshots that this replica has installed from another member since it started.
    pub snapshots_received: u64,
    /// The members, including this one.
    pub members: Vec<MemberStatus>,
    /// Recent problems that did not end the replica, each with its age, its count, and the remote
    /// address if there is one. Those of the group come first, then those of the host, up to 8
    /// each.
    pub troubles: Vec<String>,
    /// The reason of each of the `troubles`, in the same order.
    pub trouble_reasons: Vec<TroubleReason>,
    /// The status of the Raft node.
    pub node: NodeStatus,
    /// The group's cluster id in hexadecimal. An empty replica has none.
    pub cluster_id: Option<String>,
    /// The lowest application version among the members; see
    /// [`View::lowest_version`](crate::View::lowest_version).
    pub lowest_version: u32,
    /// Whether the group is idle and this member has stopped its timers for it. One heartbeat for
    /// the whole host then replaces those of the group.
    pub is_quiescent: bool,
    /// Whether this replica has its group's record of which replica counts for each member. An
    /// empty replica lacks it, and so does a group that was stored without one and awaits its
    /// migration.
    pub is_protected: bool,
    /// Whether the replica is empty and has never met its group, so that it waits for a leader or
    /// for [`Host::init`](crate::Host::init).
    pub awaits_init: bool,
    /// Whether the replica waits for a leader or for `seawall recover`, because it is restored,
    /// copied or rolled back, or because its group needs a migration.
    pub awaits_recovery: bool,
}

/// One member, as this replica sees it.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct MemberStatus {
    /// The member's id.
    pub id: u64,
    /// Its address, if this host knows it.
    pub address: Option<String>,
    /// True for a voter, false for a learner.
    pub votes: bool,
    /// Entries that the member has not replicated yet. Only the leader knows.
    pub lacks: Option<u64>,
    /// How the leader replicates to the member. Only the leader knows.
    pub state: Option<PeerState>,
    /// Whether the member has responded within the last ten ticks. Only the leader knows.
    pub is_active: Option<bool>,
    /// Why this host cannot reach the member.
    pub trouble: Option<String>,
    /// The member's [application version](crate::HostOptions::application_version) at the last
    /// connection.
    pub application_version: Option<u32>,
    /// How far the member's state machine is behind, if that is more than 250 ms, or a quarter of
    /// [`HostOptions::max_backlog`](crate::HostOptions::max_backlog) if that is set.
    pub apply_lag: Option<Duration>,
    /// The index at which the member's [digest](crate::StateMachine::digest) differed from the
    /// majority's, in its latest comparison.
    pub diverged_at: Option<u64>,
}

impl Status {
    pub(crate) fn new(
        report: Report,
        mailbox: &Mailbox,
        network: &Network,
        cluster_id: Option<ClusterId>,
    ) -> Status {
        let Report { ref node, is_quiescent, awaited, has_registry, since, ref lags, ref diverged, .. } =
            report;
        let view = mailbox.view().borrow().clone();
        let members = view.members().map(|id| {
            let peer = node.peers.iter().find(|peer| peer.id == id);
            MemberStatus {
                id,
                address: network.address(id),
                votes: view.voters.contains(&id),
                lacks: peer.map(|peer| node.last.saturating_sub(peer.matched)),
                state: peer.map(|peer| peer.state).filter(|_| id != node.id),
                is_active: peer.map(|peer| peer.recent_active),
                trouble: network.error(id),
                application_version: network.application_version(id),
                apply_lag: lags.iter().find(|(member, _)| *member == id).map(|(_, lag)| *lag),
                diverged_at: diverged.iter().find(|(member, _)| *member == id).map(|(_, index)| *index),
            }
        });
        let members: Vec<_> = members.collect();
        let context = network.context();
        let why_no_leader = node.leader.is_none().then(|| {
            if node.last == 0 && context.inventory.is_rebuilt(node.group) {
                why_rebuild_waits(&context.set_aside.paths())
            } else if let Some(awaited) = awaited {
                why_replica_waits(awaited).to_owned()
            } else {
                why_no_leader(&report, &members)
            }
        });
        let mut status = Status {
            group: node.group,
            id: node.id,
            leader: node.leader,
            since: since.elapsed(),
            why_no_leader,
            uncommitted: node.last.saturating_sub(node.commit),
            unapplied: node.commit.saturating_sub(node.applied),
            snapshots_received: 0,
            members,
            troubles: Vec::new(),
            trouble_reasons: Vec::new(),
            node: report.node,
            cluster_id: cluster_id.map(|id| id.to_string()),
            lowest_version: view.lowest_version,
            is_quiescent,
            is_protected: has_registry,
            awaits_init: awaited == Some(Awaited::Init),
            awaits_recovery: matches!(awaited, Some(Awaited::Recovery | Awaited::Migration)),
        };
        status.add_troubles(mailbox.troubles());
        status
    }

    pub(crate) fn add_troubles(&mut self, troubles: &Troubles) {
        for trouble in troubles.recent() {
            self.troubles.push(trouble.line);
            self.trouble_reasons.push(trouble.reason);
        }
    }
}

fn why_replica_waits(awaited: Awaited) -> &'static str {
    match awaited {
        Awaited::Init => {
            "this replica is empty. If the group is new, run `seawall cluster init`. Otherwise the replica waits \
             for the group's leader: start the other members, or add this one if it is new"
        }
        Awaited::Recovery => {
            "this replica is restored, copied or rolled back, and waits for the group's leader: start the other \
             members. After `seawall restore --host`, start the first leader that it has named. If all members \
             run and none leads, stop them, and run `seawall recover --restored` on the most advanced one"
        }
        Awaited::Migration => {
            "this replica was stored without a registry, and waits for the group's leader: start the other members. \
             If the group has no leader, migrate it: stop all members, and run `seawall recover --restored` once, \
             on the most advanced one, with all voters in `--voters`. See \"Groups without a registry\" in \
             CHANGELOG.md"
        }
    }
}

fn why_rebuild_waits(set_aside: &[String]) -> String {
    let place = match set_aside {
        [] => "a directory that has since been removed".to_owned(),
        [only] => only.clone(),
        several => format!("the newest of {}", several.join(", ")),
    };
    format!(
        "this member's log was corrupt, and was set aside in {place}. The member does not vote until a leader has \
         rebuilt it: start the other members. If a majority has lost its logs, and `seawall repair` can repair \
         that directory without dropping data, stop this member, repair the directory, and make it the member's. \
         Otherwise use `seawall recover`. Delete the group here only if this member was removed from it"
    )
}

fn why_no_leader(report: &Report, members: &[MemberStatus]) -> String {
    let Report { node, unregistered, silent, .. } = report;
    let is_lost = |member: &&MemberStatus| member.votes && unregistered.contains(&member.id);
    let lost: Vec<_> = members.iter().filter(is_lost).map(|member| member.id).collect();
    let voters = members.iter().filter(|member| member.votes).count();
    let unreachable = members.iter().filter(|member| member.votes && member.trouble.is_some()).count();
    let lacks_majority = !lost.is_empty() && 2 * (voters - lost.len()).saturating_sub(unreachable) <= voters;
    if node.membership == Membership::None && node.forgotten.is_none() {
        "this member is not in the group: it waits to be added".to_owned()
    } else if node.stuck {
        "this member's log is stuck: a write has not completed".to_owned()
    } else if node.forgotten.is_some() {
        "this member has lost acknowledged data, and does not vote until it has caught up. If a majority has lost \
         data, use `seawall recover`"
            .to_owned()
    } else if node.corrupt.iter().any(|entry| entry.is_lost) {
        "no member has an intact copy of an entry that may be committed".to_owned()
    } else if lacks_majority && !report.is_any_replaced {
        format!(
            "the voters {lost:?} have not received the group yet, as when they were down at its founding, and \
             cannot vote before a leader has registered them. Start the other voters. If those are gone for \
             good, run `seawall recover` without {lost:?} in `--voters`: see docs/recover/lost-quorum.md"
        )
    } else if 2 * (voters - lost.len()) <= voters {
        format!(
            "the voters {lost:?} have lost their data, and the others are no majority. Start them on their own \
             directories, or on the logs that they have set aside if a repair drops nothing (see their \
             statuses), or else use `seawall recover`, with only the others in `--voters`. But if they have \
             deleted the group on purpose, delete it here too"
        )
    } else if lacks_majority {
        format!(
            "the voters {lost:?} have lost their data, and {unreachable} more cannot be reached from here. Start \
             those. If they are gone for good, run `seawall recover` without {lost:?} in `--voters`: see \
             docs/recover/lost-quorum.md"
        )
    } else if 2 * (voters - unreachable) <= voters {
        format!("{unreachable} of {voters} voters cannot be reached from here")
    } else if node.awaits_snapshot {
        "this member's snapshot is corrupt or its database is older than its log. It needs a snapshot, and cannot lead \
         until a peer has sent one. Start a member that has an intact snapshot or database. Otherwise restore the \
         database from its backup, or a snapshot with `seawall repair --from`"
            .to_owned()
    } else if let Some(entry) = node.corrupt.first() {
        format!(
            "entry {} is corrupt here, and no peer has sent a copy yet. Start the members that are down",
            entry.index
        )
    } else if report.since.elapsed() > LONG_ELECTION {
        why_elections_fail(node.id, members, silent)
    } else {
        "an election is under way".to_owned()
    }
}

/// A host that accepts connections need not have a replica of the group.
fn why_elections_fail(own: u64, members: &[MemberStatus], silent: &[u64]) -> String {
    let voters: Vec<_> = members.iter().filter(|member| member.votes).collect();
    let reachable = voters.iter().filter(|member| member.trouble.is_none()).map(|member| member.id);
    let (unanswered, answering): (Vec<_>, Vec<_>) = reachable.partition(|id| silent.contains(id));
    if voters.iter().all(|member| member.id != own) {
        // A learner asks for no votes, so it cannot tell who would answer.
        "no leader has contacted this learner: see the voters' statuses. If the data of a majority of the \
         voters is gone for good, use `seawall recover`, which can also make a learner the only voter: see \
         docs/recover/lost-quorum.md"
            .to_owned()
    } else if 2 * answering.len() <= voters.len() {
        format!(
            "the hosts of the voters {unanswered:?} can be reached but do not answer for this group, and the \
             others are no majority. Check that they run it, on their own directories. If they have \
             deleted it, delete it here too. An empty replica does not vote, so if their data is gone for \
             good, run `seawall recover` without them in `--voters`: see docs/recover/lost-quorum.md"
        )
    } else {
        "no election has succeeded, although a majority answers: see the other members' statuses".to_owned()
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "group {}, member {}: ", self.group, self.id)?;
        match self.leader {
            Some(leader) if leader == self.id => write!(f, "leads")?,
            Some(leader) => write!(f, "member {leader} leads")?,
            None => write!(f, "nobody leads")?,
        }
        write!(f, ", for {} s, in term {}", self.since.as_secs(), self.node.term)?;
        if self.is_quiescent {
            f.write_str(", quiescent")?;
        }
        if let Some(why) = &self.why_no_leader {
            write!(f, ": {why}")?;
        }
        if let Some(id) = &self.cluster_id {
            write!(f, "\n  cluster id {id}, lowest application version {}", self.lowest_version)?;
        }
        write!(
            f,
            "\n  entries: {} in all, {} not committed, {} committed and not applied here",
            self.node.last, self.uncommitted, self.unapplied
        )?;
        if self.node.awaits_snapshot {
            f.write_str("\n  its snapshot is corrupt or its database is older than its log: it waits for a peer's snapshot")?;
        }
        for entry in &self.node.corrupt {
            let state = if entry.is_lost { "LOST: no member has it" } else { "being repaired" };
            write!(f, "\n  corrupt entry {} (term {}): {state}", entry.index, entry.term)?;
        }
        self.members.iter().try_for_each(|member| write_member(f, member))?;
        self.troubles.iter().try_for_each(|trouble| write!(f, "\n  trouble: {trouble}"))
    }
}

fn write_member(f: &mut fmt::Formatter<'_>, member: &MemberStatus) -> fmt::Result {
    let role = if member.votes { "voter" } else { "learner" };
    write!(f, "\n  member {:<3} {role:<8} {}", member.id, member.address.as_deref().unwrap_or("no address"))?;
    let notes = [
        member
            .lacks
            .map(|lacks| if lacks == 0 { "up to date".to_owned() } else { format!("lacks {lacks} entries") }),
        (member.state == Some(PeerState::Snapshot)).then(|| "gets a snapshot".to_owned()),
        (member.is_active == Some(false)).then(|| "silent".to_owned()),
        member.apply_lag.map(|lag| format!("slow to apply: {} ms behind", lag.as_millis())),
        member.diverged_at.map(|index| format!("DIVERGED at index {index}")),
        member.trouble.as_ref().map(|trouble| format!("cannot be reached: {trouble}")),
    ];
    notes.into_iter().flatten().try_for_each(|note| write!(f, "  {note}"))
}
