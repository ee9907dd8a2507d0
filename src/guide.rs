//! The guide: chapters for those who build on the log and those who operate it.
//!
//! | for | read |
//! |---|---|
//! | one log | [`start`], [`durability`], [`asynchronous`] |
//! | many logs in one | [`streams`] |
//! | Raft | [`raft`](mod@raft), [`state_machine`], [`membership`], [`snapshots`], [`many_groups`], [`raw_node`] |
//! | operation | [`operating`], [`second_disk`], [`slow_disk`], [`observing`], [`archive`], [`lost_quorum`], [`errors`], [`systems`] |
//! | more | [`glossary`], [`codec`], [`testing`], [`compatibility`], [`from_another_store`], [`from_raft_engine`] |
//!
//! The chapters are the files in `docs/guide`, and the code in them is compiled and run with the tests. The packages `seawall-replica` and
//! `seawall-openraft` have guides of their own.

/// Where the links of the chapters lead here. The files say it too, at their ends, for those who read them as files. Of
/// two definitions Markdown takes the first.
#[cfg(doc)]
#[rustfmt::skip]
macro_rules! links { () => { "
[`RawNode`]: raw_node
[a full disk]: operating#a-full-disk
[acknowledged entries are gone]: slow_disk#acknowledged-entries-are-gone
[archives]: archive
[asynchronous programs]: asynchronous
[by time and by size]: streams#by-time-and-by-size
[codecs]: codec
[compatibility]: compatibility
[durability]: durability
[errors]: errors
[from raft-engine]: from_raft_engine
[lost quorums]: lost_quorum
[many groups]: many_groups
[members]: membership
[observing]: observing
[operation]: operating
[second disk]: second_disk
[slow or dying disk]: slow_disk
[snapshots]: snapshots
[state machines]: state_machine
[systems]: systems
[the bytes]: compatibility#the-bytes
[the first start]: mod@raft#the-first-start
[the promises]: durability#the-promises
[written now, synced soon]: durability#written-now-synced-soon
" } }

// The modules are in every build, so that other packages can link to them. The text is only in that of the documentation.

/// First steps.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/start.md"))]
pub mod start {}

/// What is guaranteed, under which assumptions, and what happens after a crash.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/durability.md"))]
pub mod durability {}

/// Many logs in one without any Raft: partitions, outboxes, journals.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/streams.md"))]
pub mod streams {}

/// Awaiting room and durability; callbacks; what may wait for the disk and what does not.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/async.md"))]
pub mod asynchronous {}

/// Sizes, copies, full disks, and what to watch.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/operating.md"))]
pub mod operating {}

/// A log that keeps going in a second directory when its disk hangs, fails or is full.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/second_disk.md"))]
pub mod second_disk {}

/// Statistics, metrics, traces, and an observer of your own.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/observing.md"))]
pub mod observing {}

/// Point-in-time recovery: of a log, a member, or a whole cluster.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/archive.md"))]
pub mod archive {}

/// Every error: what happened, what it means for acknowledged data, what to do.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/errors.md"))]
pub mod errors {}

/// What each promise rests on, by system, and what was tried where.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/systems.md"))]
pub mod systems {}

/// A codec of your own for stored payloads.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/codec.md"))]
pub mod codec {}

/// Simulated crashes at every call, for your own program.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/testing.md"))]
pub mod testing {}

/// Compatibility of bytes, names and versions.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/compatibility.md"))]
pub mod compatibility {}

/// The project's terms, and public names that differ from the standard term.
#[cfg_attr(doc, doc = "", doc = links!(), doc = include_str!("../docs/guide/glossary.md"))]
pub mod glossary {}

/// A working node, and what remains for your program to do.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/raft.md"))]
pub mod raft {}

/// A state machine in memory, and one in a database of its own.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/state_machine.md"))]
pub mod state_machine {}

/// How a group gets and loses members, and who leads it.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/membership.md"))]
pub mod membership {}

/// When to save a snapshot, what compaction gives up, and what happens to lagging members.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/snapshots.md"))]
pub mod snapshots {}

/// Ten thousand groups in one log: batching their writes and reclaiming space.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/many_groups.md"))]
pub mod many_groups {}

/// The whole loop for programs that drive `RawNode` themselves, and what differs from `MemStorage`.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/raw_node.md"))]
pub mod raw_node {}

/// What a Raft node does on a disk that hangs, is slow, or has lost something.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/slow_disk.md"))]
pub mod slow_disk {}

/// A group that has lost a majority of its members for good: what can be kept, and how it continues.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/lost_quorum.md"))]
pub mod lost_quorum {}

/// A Raft group moves here with its log.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/from_another_store.md"))]
pub mod from_another_store {}

/// Which call corresponds to which, and how to migrate a log.
#[cfg_attr(all(doc, feature = "raft"), doc = "", doc = links!(), doc = include_str!("../docs/guide/from_raft_engine.md"))]
pub mod from_raft_engine {}
