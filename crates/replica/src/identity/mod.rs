//! Answers one question: is this the replica that made those promises? (Guarantees W16 and W22 in
//! `docs/reference/guarantees.md`.)
//!
//! Raft assumes that a member id always refers to the same durable state. Operators break this by
//! wiping, restoring or cloning a directory, and by deleting and moving groups. So Raft runs over
//! *replicas* instead of member ids:
//!
//! * A **replica id** stands for one member's copy of one group in one directory. It changes
//!   whenever the copy may have lost something. [`Incarnations`] derives it.
//! * A group's **registry** names at most one replica for each member. It is replicated, and
//!   changes by configuration changes, so Raft's rules for those apply to it.
//! * Every frame has a **stamp** with its sender's replica id and that of its addressee.
//!
//! [`Identity`] makes all decisions of a running replica. Its invariants:
//!
//! 1. A replica obeys only requests (appends, heartbeats, snapshots, vote requests) that are
//!    addressed to it. To others it answers with an announcement of its id.
//! 2. Votes and acknowledgements count only if they come from the registered replica.
//! 3. A replica leads only if its own registry names it.
//! 4. A leader replaces a replica in two entries: one unregisters the old replica, and the next
//!    registers the announced one. A member without a replica still counts towards the size of a
//!    quorum, so any quorums before and after one entry share a replica.
//!
//! A new replica is thus a new voter to Raft. It has made no promises, and may vote at once.
//!
//! **No replica leads on local evidence alone.** A group begins with a registry, which
//! [`init`](crate::init) writes. A replica that its registry does not name leads only if
//! `seawall recover` has run in its own directory, and only until it has changed the registry.
//!
//! **Restored groups.** Replicas that are restored from backups are not registered, and nor are
//! those in a copy of a directory (`fingerprint_file`). Until they meet a registered leader, they
//! vote for a replica that an operator has recovered, in a term that the old *history* cannot have
//! used. That leader begins a new registry and a new history, with a random id. A replica of the
//! old history is registered there only if it was restored from a backup that ends before the fork.
//!
//! **Groups that were stored without a registry** count as restored (`ReplicaRecord::at_start`), so
//! one forced recovery migrates them.
//!
//! **Rolled-back directories.** A disk image keeps its replica ids. Hosts therefore remember each
//! other's latest start, and a directory that has forgotten one takes new ids. So does one
//! whose log `seawall repair` has truncated, or whose last block had a flipped bit.

mod containment;
mod credentials;
mod directories;
mod dormant;
mod error;
mod fingerprint_file;
mod identity_file;
mod incarnations;
mod incarnations_file;
mod machine;
#[cfg(test)]
mod model;
mod record;
mod recovery_entries;
mod reservation;
mod stored_file;

pub(crate) use self::containment::{Containment, DisownedReplica};
pub(crate) use self::directories::Directories;
pub(crate) use self::dormant::{DormantIdentity, log_of_identity};
pub(crate) use self::error::IdentityError;
pub(crate) use self::fingerprint_file::{CopyCheck, check_for_copy};
pub(crate) use self::identity_file::IdentityFile;
pub(crate) use self::incarnations::Incarnations;
pub(crate) use self::incarnations_file::IncarnationsFile;
pub(crate) use self::machine::{
    Action, Awaited, Boot, FIRST_ENTRIES, ForcedMembers, FrameKind, Identity, IdentityEvent, IdentityTimer,
    PeerFacts, RaftFacts, SenderLog, Stamps,
};
pub(crate) use self::record::{GroupStart, JoinRule, ReplicaRecord, Standing, mix};
pub(crate) use self::recovery_entries::last_of_majority;
pub(crate) use self::reservation::ReservationKey;
pub(crate) use self::stored_file::{FileFormat, StoredFile, is_corrupt, read_unless_corrupt, store};
