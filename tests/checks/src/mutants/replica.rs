//! The mutants of `seawall-replica`.

use super::suites::{SIMULATOR, at};
use super::{Mutant, edit, mutant};

#[rustfmt::skip]
pub(super) const MUTANTS: &[Mutant] = &[
    mutant("AnyCluster", "a host accepts the frames of another cluster", &[SIMULATOR], &[
        edit("crates/replica/src/identity/machine/frames.rs",
            "«»let is_addressed = stamp.to == Addressee::Replica(self.credentials.id);", "return Judgement::Accept"),
        edit("crates/replica/src/member/invariants.rs",
            "«»let is_from_registered = || self.own_registry_names(member, stamp.sender);", "return"),
        edit("crates/replica/src/network/cluster_id_check.rs",
            "«»let ours = route.stamp().cluster_id;", "return Ok(Some(route))"),
        edit("crates/replica/src/network/handshake.rs", "if !«is_same_cluster»", "true"),
        edit("crates/replica/src/network/handshake.rs",
            "context.incarnations.remember(peer, theirs.starts.latest()); if «is_replaced» {", "false"),
        edit("crates/replica/src/network/handshake.rs", "if !«is_recorded» {", "true"),
        edit("crates/replica/src/network/handshake.rs",
            "«»if context.incarnations.remembered(peer.id()).is_some_and(is_other_incarnation) {",
            "return Ok(())"),
    ]),
    mutant("AnyReplica", "a replica that has lost its data counts as its member", &[SIMULATOR], &[
        edit("crates/replica/src/identity/machine/frames.rs",
            "«»let is_addressed = stamp.to == Addressee::Replica(self.credentials.id);",
            "if class != MessageClass::Other { return Judgement::Accept; }"),
        edit("crates/replica/src/identity/machine/mod.rs",
            "!self.members.is_empty() && !self.record.is_removed && «is_eligible»", "true"),
        edit("crates/replica/src/member/invariants.rs",
            "«»let is_from_registered = || self.own_registry_names(member, stamp.sender);", "return"),
        edit("crates/replica/src/network/handshake.rs",
            "theirs.starts.has_forgotten(start)", "false"),
        edit("crates/replica/src/network/handshake.rs",
            "context.incarnations.remember(peer, theirs.starts.latest()); if «is_replaced» {", "false"),
        edit("crates/replica/src/network/network.rs",
            "context.incarnations.check_rollback(remembered, may_exist)", "false"),
    ]),
    mutant("AnyRemoval", "a replica is deleted without proof that its group has its data", &[SIMULATOR], &[
        edit("crates/replica/src/identity/machine/removal.rs",
            "replica.containment(evidence)", "Containment::Proven"),
    ]),
    mutant("AnyTail", "a truncated tail with a flipped bit counts as unacknowledged", &[SIMULATOR], &[
        edit("crates/replica/src/context/truncated_tail.rs",
            "cuts.iter().any(|cut| cut.has_flipped_bit)", "false"),
    ]),
    mutant("AnyLag", "a health check ignores members that lag", &[SIMULATOR], &[
        edit("crates/replica/src/admin/probe.rs",
            "«»let settings = &host.context().settings;", "return Laggards::default()"),
    ]),
    mutant("AnyVersion", "an old application applies commands that need a newer one", &[SIMULATOR], &[
        edit("crates/replica/src/api/replica.rs",
            "«»if required == 0 || self.shared.mailbox.has_ended() {", "return Ok(())"),
        edit("crates/replica/src/apply/replicated_state.rs", "«»if required > own {", "return Ok(())"),
    ]),
    mutant("AnyMajority", "a change of the members may leave no live majority", &[SIMULATOR], &[
        edit("crates/replica/src/leader/admin_queue.rs", "«»if self.request.is_forced {", "return None"),
    ]),
    mutant("AnyCertificate", "a new certificate is installed without a check", &[SIMULATOR], &[
        edit("crates/replica/src/network/tls.rs", "new.check_usable(member)?", "()"),
    ]),
    mutant("OldCertificates", "a new certificate is not installed", &[SIMULATOR], &[
        edit("crates/replica/src/network/tls.rs", "«»*self.0.write() = new;", "return Ok(())"),
    ]),
    mutant("EarlySequencer", "a stream's leader assigns offsets before it has applied its log",
        &[SIMULATOR], &[
        edit("crates/replica/src/apply/replicated_state.rs", "self.applied.index >= index", "true"),
    ]),
    mutant("UnstrippedCopy", "a repeated batch is appended to a stream again", &[SIMULATOR], &[
        edit("crates/replica/src/stream/sequencer.rs", "self.dedup.is_new(&header)", "true"),
    ]),
    mutant("NoPreemption", "a stalled snapshot transfer keeps other members waiting", &[SIMULATOR], &[
        edit("crates/replica/src/apply/view_offer.rs", "} else if «is_preempted»", "false"),
    ]),
    mutant("NoAdmission", "pending commands are not limited", &[SIMULATOR], &[
        edit("crates/replica/src/mailbox/mod.rs", "settings.max_pending_bytes", "u64::MAX"),
        edit("crates/replica/src/mailbox/mod.rs", "settings.backlog_limit(timeout)", "Duration::MAX"),
    ]),
    mutant("NoFailureDetection", "a silent host counts as alive", &[SIMULATOR], &[
        edit("crates/replica/src/member/driver_clock.rs",
            "self.hosts.tick(«self.network.received_heartbeats()»)",
            "let mut received = self.network.received_heartbeats(); received.iter_mut().for_each(|(_, received)| received.host_heartbeats = self.now); received"),
    ]),
    mutant("EarlyFounding", "`init` succeeds when only the coordinator has the group",
        &[at("replica", &["init::any_host_may_be_lost_once"])], &[
        edit("crates/replica/src/init/caller.rs", "«»if holders.values().all(|known| known.is_tentative) {", "return Ok(())"),
    ]),
    mutant("UnreportedStall", "a stalled coordinator blocks the founding",
        &[at("replica", &["init::a_partition_is_founded_while_its_first_voter_is_stalled"])], &[
        edit("crates/replica/src/init/responder.rs", "self.stalls.is_stuck(limit)", "false"),
    ]),
    mutant("NoTakeover", "a dead coordinator blocks the founding",
        &[at("replica", &["init::a_new_partition_is_founded_once_whenever"])], &[
        edit("crates/replica/src/init/responder.rs", "held.shares_replica_with(wanted)", "false"),
    ]),
    mutant("KeepsSuperseded", "a coordinator that was taken over never joins the partition",
        &[at("replica", &["init::a_new_partition_is_founded_once_whenever"])], &[
        edit("crates/replica/src/partitions/supervisor.rs", "!replica.is_superseded(network).await", "true"),
    ]),
];
