//! The limits of a host's queues that no option changes. One command may exceed each of them.

#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Commands that one replica has sent and not yet applied, so that no member can fill the
    /// leader's memory and starve the others.
    pub(crate) sent_bytes: u64,
    /// Commands that a leader has appended and not yet applied. It is reached only with many
    /// members, commands that their proposers have abandoned, or old followers.
    pub(crate) appended_bytes: u64,
    /// Committed entries that a node hands to its applier at a time, and in total.
    pub(crate) apply_batch_bytes: u64,
    pub(crate) unapplied_bytes: u64,
    /// A follower drops appends while its applier has more than this. `unapplied_bytes` is not
    /// enough, because the node hands out one more entry for every append even beyond it.
    pub(crate) apply_queue_bytes: u64,
    /// One queue of frames to a peer. Further frames are dropped, and their origin resends them.
    pub(crate) send_queue_bytes: u64,
    /// Received frames that wait for the drivers. Beyond that, connections are not read.
    pub(crate) inbound_bytes: u32,
    /// Snapshots that are sent at the same time, besides one for each receiver.
    pub(crate) snapshot_transfers: usize,
    /// Snapshots for one member that are open, to be sent now or soon.
    pub(crate) snapshot_seats: usize,
    /// The members that a driver ticks before it handles messages again.
    pub(crate) ticks_per_turn: usize,
    /// The unanswered heartbeats that a driver repeats in a tick without backoff.
    pub(crate) repeated_heartbeats: usize,
    /// The members of a driver that run an election, or wait for one with a running timer.
    pub(crate) max_elections: usize,
    /// The same while elections are slow.
    pub(crate) min_elections: usize,
    /// A group with a smaller state accepts commands even while its disks are nearly full.
    pub(crate) small_group_bytes: u64,
    /// A new replica applies this many batches of commands on the blocking pool.
    pub(crate) probation_batches: u32,
    /// The producers that a stream remembers.
    pub(crate) stream_producers: u32,
}

impl Limits {
    pub(crate) const DEFAULT: Limits = Limits {
        sent_bytes: 16 << 20,
        appended_bytes: 64 << 20,
        apply_batch_bytes: 1 << 20,
        unapplied_bytes: 16 << 20,
        apply_queue_bytes: 32 << 20,
        send_queue_bytes: 32 << 20,
        inbound_bytes: 32 << 20,
        snapshot_transfers: 8,
        snapshot_seats: 32,
        ticks_per_turn: 128,
        repeated_heartbeats: 16,
        max_elections: 128,
        min_elections: 16,
        small_group_bytes: 1 << 20,
        probation_batches: 16,
        stream_producers: 1024,
    };

    /// Limits that a short simulation reaches.
    #[cfg(feature = "test-hooks")]
    pub(crate) const TINY: Limits = Limits {
        sent_bytes: 8 << 10,
        appended_bytes: 8 << 10,
        apply_batch_bytes: 1 << 10,
        unapplied_bytes: 4 << 10,
        apply_queue_bytes: 16 << 10,
        send_queue_bytes: 64 << 10,
        inbound_bytes: 16 << 10,
        snapshot_transfers: 2,
        snapshot_seats: 2,
        ticks_per_turn: 2,
        repeated_heartbeats: 1,
        max_elections: 4,
        min_elections: 2,
        small_group_bytes: 2 << 10,
        probation_batches: 1,
        stream_producers: 3,
    };

    /// The snapshots that are sent to one host at a time.
    pub(crate) fn transfers_per_receiver(&self) -> usize {
        self.snapshot_transfers.div_ceil(2)
    }
}
