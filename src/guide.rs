//! The guide, for developers and operators. Begin with [`start`]; the [`glossary`] defines the
//! terms.
//!
//! Each module below is a chapter, included from `docs/guide`, and its code is compiled with the
//! tests. The packages `seawall-replica` and `seawall-openraft` have their own guides.

/// Link targets for rustdoc, where chapters are modules. Each chapter ends with definitions that
/// point to files instead; this macro's definitions come first, and Markdown uses the first
/// definition of a label.
#[cfg(doc)]
#[rustfmt::skip]
macro_rules! links { () => { "
[a full disk]: operating#a-full-disk
[a member that lost data]: lost_data
[acknowledged entries are gone]: slow_disk#acknowledged-entries-are-gone
[after a crash]: durability#after-a-crash
[archives]: archive
[asynchronous programs]: asynchronous
[backups]: operating#backups
[by time and by size]: streams#by-time-and-by-size
[CLI]: cli
[cluster members]: cluster#members
[codecs]: codec
[command that fails on every member]: cluster#a-command-that-fails-on-every-member
[commands and errors]: replica#commands-and-errors
[compatibility]: compatibility
[corruption]: recovery#corruption
[disk usage]: operating#disk-usage
[durability]: durability
[errors]: errors
[ext4]: systems#when-ext4s-journal-aborts
[freeing space]: operating#freeing-space
[from its peers]: healing
[glossary]: glossary
[health]: observing#health
[identity]: cluster#identity
[legacy format]: from_another_store#from-the-legacy-format
[lost quorums]: lost_quorum
[members]: membership
[migration]: from_another_store
[observing]: observing
[openraft]: openraft#a-slow-or-failing-disk
[openraft stores]: openraft
[operation]: operating
[options]: options
[`RawNode`]: raw_node
[recovery]: recovery
[repair]: repair
[replace the member]: membership#replacing-a-member
[replace your store]: replace_your_store
[replicated service]: replica
[running a cluster]: cluster
[second disk]: second_disk
[slow or dying disk]: slow_disk
[state machines]: state_machine
[streams]: streams
[systems]: systems
[testing]: testing
[the bytes]: compatibility#the-bytes
[the first start]: mod@raft#the-first-start
[the promises]: durability#the-promises
[the whole cluster]: lost_quorum#from-backups
[upgrading the application]: cluster#upgrading-the-application
[when a write fails]: durability#when-a-write-fails
[written now, synced soon]: durability#written-now-synced-soon
" } }

// The modules exist in every build, so that other packages can link to them. Their text is included
// only when the documentation is built.

/// Opening a log, appending, reading and releasing.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/start.md"))]
pub mod start {}

/// The promises, their assumptions, and crash recovery.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/durability.md"))]
pub mod durability {}

/// Many logical logs in one, without Raft: partitions, outboxes, journals.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/streams.md"))]
pub mod streams {}

/// Futures, backpressure, callbacks, and the calls that block.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/async.md"))]
pub mod asynchronous {}

/// Disk usage, full and stalled disks, and backups.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/operating.md"))]
pub mod operating {}

/// The `seawall` command: verifying and inspecting a log, exit statuses and JSON output.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/cli.md"))]
pub mod cli {}

/// What to do after a failure, by symptom and layer; the remedies for corruption.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/recovery.md"))]
pub mod recovery {}

/// Restoring or replacing a Raft member that has lost acknowledged data.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/lost_data.md"))]
pub mod lost_data {}

/// Salvaging a corrupt log when there is no replica or backup.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/repair.md"))]
pub mod repair {}

/// Failover to a standby directory when a disk stalls, fails or fills up.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/second_disk.md"))]
pub mod second_disk {}

/// Statistics, health, metrics, traces and observers.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/observing.md"))]
pub mod observing {}

/// Point-in-time recovery of a log, a member or a cluster.
// This chapter's code needs `seawall-archive`, whose doctests compile it.
#[cfg_attr(all(doc, not(doctest)), doc = "", doc = links!(), doc = include_str!("../docs/guide/archive.md"))]
pub mod archive {}

/// Causes and remedies that the error messages leave out.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/errors.md"))]
pub mod errors {}

/// All options and their defaults.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/options.md"))]
pub mod options {}

/// Platform behaviour, limits and test coverage.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/systems.md"))]
pub mod systems {}

/// Compression and encryption.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/codec.md"))]
pub mod codec {}

/// Crash-testing your application on the simulated disk.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/testing.md"))]
pub mod testing {}

/// Format versions and API stability.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/compatibility.md"))]
pub mod compatibility {}

/// The project's terms, and public names that differ from the standard term.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/glossary.md"))]
pub mod glossary {}

/// `RaftLog` and `Node` in your own server.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/raft.md"))]
pub mod raft {}

/// State machines in memory, or in their own database.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/state_machine.md"))]
pub mod state_machine {}

/// Adding, removing and replacing members, and transferring leadership.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/membership.md"))]
pub mod membership {}

/// Writing your own Ready loop around `RawNode`, and the differences from `MemStorage`.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/raw_node.md"))]
pub mod raw_node {}

/// How the log and a Raft node react to a disk that stalls or is slow.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/slow_disk.md"))]
pub mod slow_disk {}

/// Scrubbing, and repairing corrupt entries and snapshots from other members.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/healing.md"))]
pub mod healing {}

/// Forcing a new membership after a majority of a group is permanently lost.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/lost_quorum.md"))]
pub mod lost_quorum {}

/// Importing a log from `raft::Storage`, raft-engine or the legacy format.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/from_another_store.md"))]
pub mod from_another_store {}

// The doctests of their own packages compile the code of the next four chapters.

/// Writing a replicated service with `seawall-replica`.
#[cfg_attr(all(doc, not(doctest)), doc = "", doc = links!(), doc = include_str!("../docs/guide/replica.md"))]
pub mod replica {}

/// Operating a replicated service: identity, members, overload, upgrades, TLS and metrics.
#[cfg_attr(all(doc, not(doctest)), doc = "", doc = links!(), doc = include_str!("../docs/guide/cluster.md"))]
pub mod cluster {}

/// The log stores for openraft.
#[cfg_attr(all(doc, not(doctest)), doc = "", doc = links!(), doc = include_str!("../docs/guide/openraft.md"))]
pub mod openraft {}

/// Moving an openraft service to Seawall.
#[cfg_attr(all(doc, not(doctest)), doc = "", doc = links!(), doc = include_str!("../docs/guide/replace_your_store.md"))]
pub mod replace_your_store {}

/// See [`from_another_store`], which covers raft-engine.
pub mod from_raft_engine {}

/// See [`state_machine`], which covers snapshots and compaction.
pub mod snapshots {}

/// See [`raft`](mod@raft), which covers many groups in one log.
pub mod many_groups {}
